//! Reading a log without opening it for writing.

use std::path::Path;

use raftery_fs::Fs;

use crate::recover::{RecoveredLog, recover};
use crate::{RecoveredState, WalError, repair};

/// What a log holds. [`Wal::replace_files`](crate::Wal::replace_files) can make a new log of it.
#[derive(Debug)]
pub struct LogContents {
    /// Of a damaged log, the readable part and the entry that a repair has to reach.
    pub state: RecoveredState,
    /// Whether the log has damage that the leader can repair.
    pub is_damaged: bool,
}

impl LogContents {
    /// Reads the log in `dir`, and changes none of its files. Returns `None` if there is none.
    ///
    /// # Errors
    /// As [`Wal::open`](crate::Wal::open), except for [`WalError::Repairable`].
    pub fn read<F: Fs>(fs: &F, dir: &Path) -> Result<Option<Self>, WalError> {
        repair::finish_renaming(fs, dir)?;
        Ok(recover(fs, dir)?.map(|log| match log {
            RecoveredLog::Damaged(damaged) => Self {
                state: damaged.into_recovered().0,
                is_damaged: true,
            },
            RecoveredLog::Intact(log) => Self {
                state: RecoveredState {
                    identity: log.segment.identity,
                    hard_state: log.replay.hard_state,
                    base: log.replay.base,
                    entries: log.replay.entries,
                    repair_until: log.replay.repair_until,
                    torn_tail: log.torn_tail,
                },
                is_damaged: false,
            },
        }))
    }
}
