//! The windows of a calm cluster wait here for the next write, so that an idle cluster syncs rarely.
//!
//! Each window is still an entry of its own. Those that wait are lost with their leader; they hold only rewards.

use std::collections::VecDeque;

use bytes::Bytes;
use raftery_ledger::LedgerBatch;
use raftery_raft::{Instant, Payload, ProposeError, Raft};
use raftery_state::command::{self, Command, NO_CLIENT};

/// At most so many windows are written together,
const WINDOWS_MAX: u64 = 10;
/// and they cover at most this time.
const COVERED_MS_MAX: u64 = 10_000;

/// Encoded batches, oldest first.
#[derive(Debug, Default)]
pub(super) struct HeldWindows(VecDeque<Bytes>);

impl HeldWindows {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Holds a batch if it `may_wait` and the next window fits, too. Otherwise appends it behind those that wait.
    /// After an error, the batch is neither held nor in the log.
    pub(super) fn add(
        &mut self,
        now: Instant,
        raft: &mut Raft,
        batch: LedgerBatch,
        may_wait: bool,
        window_ms: u64,
    ) -> Result<(), ProposeError> {
        let data = command::encode(NO_CLIENT, &Command::Ledger(batch));
        let data = data.expect("numbers and lists always encode");
        let with_next = self.0.len() as u64 + 2;
        if may_wait && with_next <= WINDOWS_MAX && with_next * window_ms <= COVERED_MS_MAX {
            self.0.push_back(data);
            return Ok(());
        }
        self.write(now, raft)?;
        raft.propose(now, Payload::Data(data)).map(drop)
    }

    /// Appends the batches to the log. After an error, the rest goes on waiting.
    pub(super) fn write(&mut self, now: Instant, raft: &mut Raft) -> Result<(), ProposeError> {
        while let Some(data) = self.0.front() {
            raft.propose(now, Payload::Data(data.clone()))?;
            self.0.pop_front();
        }
        Ok(())
    }
}
