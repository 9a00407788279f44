//! Replicates the writes of clients.

use std::sync::Arc;
use std::time::Duration;

use raftery_state::MemoryNeed;
use raftery_state::auth::Need;
use raftery_state::command::{Command, Outcome};
use raftery_store::{StoreError, WriteOp, WriteResult};
use tokio::sync::OwnedSemaphorePermit;

use super::{Client, reading};
use crate::error::RequestError;
use crate::handle::Header;
use crate::limits::answers::{ReservedMemory, SMALL_ANSWER_BYTES_MAX, UNRESERVED_BYTES_MAX};
use crate::limits::caller::Caller;
use crate::memory_gate::AdmittedWrite;
use crate::prefix_gate::ReservedRoom;
use crate::request_threads;
use crate::running::RunningMember;

const FETCH_WAIT_MAX: Duration = Duration::from_millis(500);

impl Client {
    /// Replicates a client's write and waits until it is applied here. A large response comes with the
    /// memory that was reserved for it before the write was proposed. The caller must hold that
    /// reservation until the response is sent.
    ///
    /// # Errors
    /// See [`RequestError`]. After `LeaderChanged`, `TimedOut` and `LeaderFailed`, the write may or may not
    /// be applied.
    pub async fn write(
        &self,
        op: WriteOp,
    ) -> Result<(Header, WriteResult, Option<ReservedMemory>), RequestError> {
        self.authorize_keys(Need::Write(&op)).await?;
        if op.keeps_values() {
            // The future of each request is copied several times. Boxes for rare cases keep it small.
            return Box::pin(self.write_keeping_values(op)).await;
        }
        self.check_and_write(op).await
    }

    /// Replicates a write with `ignore_value`. A request of a few bytes can write megabytes, so the limit on
    /// proposed bytes doesn't hold it back. Thousands would pass the check of the quota before the first one
    /// is applied, and then fill the disks of all members.
    async fn write_keeping_values(
        &self,
        op: WriteOp,
    ) -> Result<(Header, WriteResult, Option<ReservedMemory>), RequestError> {
        let timeout = self.handle().running_and_serving()?.request_timeout;
        let permit = Arc::clone(&self.shared.keeping_values).acquire_owned();
        let Ok(Ok(permit)) = tokio::time::timeout(timeout, permit).await else {
            return Err(RequestError::TooManyRequests);
        };
        let client = self.clone();
        spawn_write(permit, async move { client.check_and_write(op).await }).await
    }

    async fn check_and_write(
        &self,
        op: WriteOp,
    ) -> Result<(Header, WriteResult, Option<ReservedMemory>), RequestError> {
        let running = self.handle().running_and_serving()?;
        let permit = match &op {
            WriteOp::Txn(txn) => self.shared.long_txns.admit(running, txn).await?,
            WriteOp::Put(_) | WriteOp::DeleteRange(_) | WriteOp::Compact { .. } => None,
        };
        let Some(permit) = permit else {
            return self.write_admitted(running, op).await;
        };
        let (client, running) = (self.clone(), Arc::clone(running));
        let write = async move { client.write_admitted(&running, op).await };
        spawn_write(permit, write).await
    }

    async fn write_admitted(
        &self,
        running: &Arc<RunningMember>,
        op: WriteOp,
    ) -> Result<(Header, WriteResult, Option<ReservedMemory>), RequestError> {
        // This check comes first, so that a write to a full prefix never raises the alarm NOSPACE.
        let mut room = None;
        if running.shared.has_prefix_quotas() && op.adds() {
            room = self.admit_to_prefixes(running, &op).await?;
        }
        let room = room.as_ref();
        if op.reads_values(true) {
            Box::pin(fetch_values(running, &op)).await?;
        }
        // The quota is checked before the write is proposed, as in etcd. A write that is in the log is
        // always executed.
        if op.adds()
            && !running
                .quota()
                .fits(running.shared.logical_bytes(), op.added_bytes())
        {
            Box::pin(self.wait_for_quota(running, op.added_bytes())).await?;
        }
        let _admitted = admit_to_memory(running, &op).await?;
        if op.returns_several_pairs() {
            return Box::pin(self.write_with_large_answer(running, room, op)).await;
        }
        let mut reserved = None;
        if op.returns_pairs() {
            let reserve = async {
                let bytes = reading::answer_bytes(running, &op).await?;
                reserve_for_answer(running, bytes).await
            };
            reserved = Box::pin(reserve).await?;
        }
        let command = Command::Write {
            op,
            answer_bytes_max: None,
        };
        match running
            .proposer
            .replicate_in(room, &self.login, &command)
            .await?
        {
            (_, Outcome::Write(result)) => Ok((self.handle().header(), result?, reserved)),
            _ => Err(RequestError::LeaderChanged),
        }
    }

    /// Replicates a write whose response may be large. The command contains the number of reserved
    /// bytes. If the response exceeds them when the write is applied, no member executes the write. It
    /// is then proposed again with twice as much memory.
    async fn write_with_large_answer(
        &self,
        running: &Arc<RunningMember>,
        room: Option<&Arc<ReservedRoom>>,
        op: WriteOp,
    ) -> Result<(Header, WriteResult, Option<ReservedMemory>), RequestError> {
        let mut expected = reading::answer_bytes(running, &op).await?;
        loop {
            let reserved = reserve_for_answer(running, expected).await?;
            let bytes = expected.max(SMALL_ANSWER_BYTES_MAX);
            let command = Command::Write {
                op: op.clone(),
                answer_bytes_max: Some(bytes),
            };
            match running
                .proposer
                .replicate_in(room, &self.login, &command)
                .await?
            {
                (_, Outcome::Write(Err(StoreError::AnswerTooLarge { .. }))) => {
                    expected = running.answers.next_size(bytes);
                }
                (_, Outcome::Write(result)) => {
                    return Ok((self.handle().header(), result?, reserved));
                }
                _ => return Err(RequestError::LeaderChanged),
            }
        }
    }
}

/// Checks that all voters have memory for a write. Far from the limit, only deletes of ranges look at the state.
async fn admit_to_memory<'a>(
    running: &'a RunningMember,
    op: &WriteOp,
) -> Result<Option<AdmittedWrite<'a>>, RequestError> {
    let gate = &running.memory_gate;
    if gate.limit().is_none() {
        return Ok(None);
    }
    match MemoryNeed::at_most(op) {
        // A compaction, or a transaction without writes.
        Some(need) if need.bytes == 0 => return Ok(None),
        Some(need) => {
            if let Ok(admitted) = gate.try_admit(need) {
                return Ok(Some(admitted));
            }
        }
        None => {}
    }
    let admit = async {
        let need = MemoryNeed::of(op, &*running.read_state().await);
        gate.admit(need, running.request_timeout).await
    };
    Box::pin(admit).await.map(Some)
}

/// Brings the values that a write will read into memory. Once it is in the log, all later writes would wait for that.
async fn fetch_values(running: &RunningMember, op: &WriteOp) -> Result<(), RequestError> {
    let cold = running.read_state().await.store.cold_values(op, true);
    if cold.is_empty() {
        return Ok(());
    }
    // Long reads may have all threads, and a write must not wait for them.
    let thread = running.answers.threads.take(Caller::current(), 1);
    if let Ok(thread) = tokio::time::timeout(FETCH_WAIT_MAX, thread).await {
        let fetched = request_threads::spawn(move || {
            let _thread = thread;
            cold.fetch();
        });
        tokio::time::timeout(running.request_timeout, fetched)
            .await
            .map_err(|_| RequestError::TimedOut)?
            .map_err(|_| RequestError::Stopped)?;
    }
    Ok(())
}

/// Reserves memory for the answer to a write, unless it is tiny. The write waits for that, rather than its
/// answer being dropped once it is applied.
async fn reserve_for_answer(
    running: &RunningMember,
    bytes: u64,
) -> Result<Option<ReservedMemory>, RequestError> {
    if bytes <= UNRESERVED_BYTES_MAX {
        return Ok(None);
    }
    let reserved = running.answers.reserve(bytes, running.request_timeout);
    reserved.await.map(Some)
}

/// Starts a write in a task that holds `permit`, since the write is applied even if its client leaves.
fn spawn_write<T: Send + 'static>(
    permit: OwnedSemaphorePermit,
    write: impl Future<Output = Result<T, RequestError>> + Send + 'static,
) -> impl Future<Output = Result<T, RequestError>> {
    let written = tokio::spawn(Caller::current().scope(async move {
        let _permit = permit;
        write.await
    }));
    async { written.await.map_err(|_| RequestError::Stopped)? }
}
