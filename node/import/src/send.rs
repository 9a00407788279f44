//! Sends a prepared file, and continues after failures.

use std::sync::Arc;
use std::time::Duration;

use raftery_etcd_file::{FileError, Record};
use raftery_proto::imports::step_request::Step;
use raftery_proto::imports::{self as pb, Position, Progress, StepRequest};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use crate::prepare::Prepared;
use crate::step_size::StepSize;

/// What a record takes in a step besides its key and value, at most.
pub const RECORD_OVERHEAD_BYTES: usize = 64;
/// The most leases in one step.
pub const LEASES_PER_STEP: usize = 50_000;
const RETRY_AFTER: Duration = Duration::from_millis(200);
/// The import is given up after so long without progress.
const PATIENCE: Duration = Duration::from_secs(60);
/// A connection can break without notice. The last step reads all data, so it gets more time.
const STEP_TIMEOUT: Duration = Duration::from_secs(20);
const HASHED_BYTES_PER_SECOND_MIN: u64 = 10 << 20;
/// Several steps are in memory at once, each at a multiple of its size. So a step takes at most 1/256 of a memory limit.
const STEP_MEMORY_FRACTION: u64 = 256;
/// The answer of version 0.5.0 to a step with users.
const UNKNOWN_STEP: &str = "the source or the step is missing";
const TOO_OLD_FOR_USERS: &str = "the data has users or roles, but this member is older than Raftery 0.6.0. \
                                 Upgrade all members, or add --drop-users";

/// Why an import has ended before it was finished.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The file was changed, or became unreadable, after it was checked.
    #[error(transparent)]
    File(#[from] FileError),
    /// The cluster will never take this file.
    #[error("{}", .0.message())]
    Refused(Status),
    /// The cluster may take the rest later.
    #[error("no progress for {PATIENCE:?}: {}. {}Repeat the import to continue it", .0.message(), remedy(.0))]
    Stalled(Status),
}

/// etcd's error for a lack of space reads as if only the quota could cause it.
fn remedy(status: &Status) -> &'static str {
    if status.message().contains("database space exceeded") {
        "A member's disk or the quota is full, and `raftery status` says which. Make room there. "
    } else {
        ""
    }
}

/// Imports a file, or the rest of it. `call` is `Import.Step`. Returns the cluster's last answer.
///
/// If the cluster refuses the whole file, it is offered [`Prepared::without_history`]. The whole file comes first, since
/// it needs no memory for the keys, and since an earlier release may have begun with it.
///
/// # Errors
/// See [`SendError`].
pub async fn send<F: Future<Output = Result<Progress, Status>>>(
    prepared: &Arc<Prepared>,
    call: impl FnMut(StepRequest) -> F,
    on_progress: impl FnMut(&Progress),
) -> Result<Progress, SendError> {
    send_within(prepared, u64::MAX, call, on_progress).await
}

/// Like [`send`], for a sender that shares a memory limit of `limit_bytes` with the imported keys.
///
/// # Errors
/// See [`SendError`].
pub async fn send_within<F: Future<Output = Result<Progress, Status>>>(
    prepared: &Arc<Prepared>,
    limit_bytes: u64,
    mut call: impl FnMut(StepRequest) -> F,
    mut on_progress: impl FnMut(&Progress),
) -> Result<Progress, SendError> {
    let step_bytes_max = (limit_bytes / STEP_MEMORY_FRACTION) as usize;
    // A cluster that has begun with the whole file takes no other source.
    let mut has_begun = false;
    let on_answer = |progress: &Progress| {
        has_begun = true;
        on_progress(progress);
    };
    let refusal = match send_patiently(prepared, step_bytes_max, &mut call, on_answer).await {
        // The quota is too small, or the cluster has begun without the history.
        Err(SendError::Refused(status))
            if !has_begun
                && matches!(status.code(), Code::OutOfRange | Code::FailedPrecondition) =>
        {
            status
        }
        ended => return ended,
    };
    let whole = Arc::clone(prepared);
    match tokio::task::spawn_blocking(move || whole.without_history_within(limit_bytes)).await {
        Ok(Ok(Some(live))) => {
            send_patiently(&Arc::new(live), step_bytes_max, call, on_progress).await
        }
        Ok(Err(error)) => Err(error.into()),
        Ok(Ok(None)) | Err(_) => Err(SendError::Refused(refusal)),
    }
}

async fn send_patiently<F: Future<Output = Result<Progress, Status>>>(
    prepared: &Arc<Prepared>,
    step_bytes_max: usize,
    mut call: impl FnMut(StepRequest) -> F,
    mut on_progress: impl FnMut(&Progress),
) -> Result<Progress, SendError> {
    // Patience counts from a failure: the last step, and finding the place to resume, take long with much data.
    let (mut done_bytes, mut give_up_at) = (0, Some(Instant::now() + PATIENCE));
    // The cluster checks the users once. When it has opened, it may refuse a message of their size.
    let mut unchecked = prepared.users.as_ref();
    loop {
        let begin = unchecked
            .cloned()
            .map_or(Step::Begin(pb::Begin {}), Step::BeginWithUsers);
        let attempt = attempt(prepared, step_bytes_max, begin, &mut call, |progress| {
            unchecked = None;
            if progress.done_bytes > done_bytes {
                (done_bytes, give_up_at) = (progress.done_bytes, None);
            }
            on_progress(progress);
        });
        match attempt.await {
            Err(SendError::Stalled(_))
                if Instant::now() < *give_up_at.get_or_insert(Instant::now() + PATIENCE) =>
            {
                sleep(RETRY_AFTER).await;
            }
            ended => return ended,
        }
    }
}

async fn attempt<F: Future<Output = Result<Progress, Status>>>(
    prepared: &Arc<Prepared>,
    step_bytes_max: usize,
    mut step: Step,
    call: &mut impl FnMut(StepRequest) -> F,
    mut on_progress: impl FnMut(&Progress),
) -> Result<Progress, SendError> {
    let source = prepared.source;
    let (mut steps, size) = (None, Arc::new(StepSize::default()));
    loop {
        let limit = match step {
            Step::Finish(_) | Step::FinishWithUsers(_) => {
                STEP_TIMEOUT + Duration::from_secs(source.bytes / HASHED_BYTES_PER_SECOND_MIN)
            }
            Step::Begin(_) | Step::BeginWithUsers(_) | Step::Records(_) | Step::Leases(_) => {
                STEP_TIMEOUT
            }
        };
        let (began, bytes) = (Instant::now(), step_bytes(&step));
        let request = StepRequest {
            source: Some(source),
            step: Some(step),
        };
        let answer = timeout(limit, call(request)).await;
        let answer = answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no response")));
        let progress = answer.map_err(classify)?;
        size.on_answered(bytes, began.elapsed());
        on_progress(&progress);
        if progress.is_finished {
            return Ok(progress);
        }
        let steps = steps.get_or_insert_with(|| {
            read_ahead(
                Arc::clone(prepared),
                progress.newest,
                Arc::clone(&size),
                step_bytes_max,
            )
        });
        let unfinished = || SendError::Stalled(Status::unknown("the last step had no effect"));
        step = steps.recv().await.ok_or_else(unfinished)??;
    }
}

fn step_bytes(step: &Step) -> usize {
    let Step::Records(batch) = step else {
        return 0;
    };
    let bytes = |it: &pb::Record| it.key.len() + it.value.len() + RECORD_OVERHEAD_BYTES;
    batch.records.iter().map(bytes).sum()
}

fn classify(status: Status) -> SendError {
    match status.code() {
        Code::InvalidArgument if status.message() == UNKNOWN_STEP => {
            SendError::Refused(Status::unimplemented(TOO_OLD_FOR_USERS))
        }
        Code::InvalidArgument
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::DataLoss
        | Code::Unimplemented
        | Code::PermissionDenied
        | Code::Unauthenticated => SendError::Refused(status),
        _ => SendError::Stalled(status),
    }
}

/// Reads the steps that follow `after` on another thread, until the receiver is dropped.
fn read_ahead(
    prepared: Arc<Prepared>,
    after: Option<Position>,
    size: Arc<StepSize>,
    step_bytes_max: usize,
) -> mpsc::Receiver<Result<Step, FileError>> {
    let (steps, receiver) = mpsc::channel(1);
    tokio::task::spawn_blocking(move || {
        let deliver = |step| steps.blocking_send(step).ok();
        let mut batch = pb::Records {
            after,
            records: Vec::new(),
        };
        let mut bytes = 0;
        for record in prepared.records().take_while(|_| !steps.is_closed()) {
            let record = match record {
                Ok(record) => record,
                Err(error) => return deliver(Err(error)),
            };
            if after.is_some_and(|at| (record.revision, record.sub) <= (at.revision, at.sub)) {
                continue;
            }
            let added = record.bytes() + RECORD_OVERHEAD_BYTES;
            if bytes + added > size.bytes().min(step_bytes_max)
                && let Some(&pb::Record { revision, sub, .. }) = batch.records.last()
            {
                let next = pb::Records {
                    after: Some(Position { revision, sub }),
                    records: Vec::new(),
                };
                deliver(Ok(Step::Records(std::mem::replace(&mut batch, next))))?;
                bytes = 0;
            }
            batch.records.push(encode(record));
            bytes += added;
        }
        if !batch.records.is_empty() {
            deliver(Ok(Step::Records(batch)))?;
        }
        for leases in prepared.leases.chunks(LEASES_PER_STEP) {
            deliver(Ok(Step::Leases(pb::Leases {
                leases: leases.to_vec(),
            })))?;
        }
        let users = prepared.users.clone();
        deliver(Ok(
            users.map_or(Step::Finish(pb::Finish {}), Step::FinishWithUsers)
        ))
    });
    receiver
}

/// Converts a record for a step.
#[must_use]
pub fn encode(
    Record {
        revision,
        sub,
        key,
        put,
    }: Record,
) -> pb::Record {
    let is_delete = put.is_none();
    let put = put.unwrap_or_default();
    pb::Record {
        revision,
        sub,
        key,
        is_delete,
        create_revision: put.create_revision,
        version: put.version,
        lease: put.lease,
        value: put.value,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lack_of_space_is_blamed_on_the_disk() {
        let text = |cause| classify(Status::resource_exhausted(cause)).to_string();
        assert!(text("etcdserver: mvcc: database space exceeded").contains("disk or the quota"));
        assert!(text("etcdserver: too many requests").contains("requests. Repeat"));
    }
}
