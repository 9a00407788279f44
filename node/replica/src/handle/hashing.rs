//! Hashes the store on a separate thread. Each step locks the state for a few milliseconds at most.

use std::sync::Arc;

use raftery_store::KvHash;
use tokio::sync::{OwnedMutexGuard, oneshot};

use crate::disk_share::DiskShare;
use crate::error::RequestError;
use crate::running::RunningMember;

/// Returns the hash of all keys up to `revision`. Stops early if the caller has given up waiting.
pub(super) async fn hash_kv(
    running: &Arc<RunningMember>,
    revision: i64,
    permit: OwnedMutexGuard<()>,
) -> Result<KvHash, RequestError> {
    let running = Arc::clone(running);
    let (reply, answer) = oneshot::channel();
    tokio::task::spawn_blocking(move || {
        let hash = compute_hash(&running, revision, &reply);
        drop(permit);
        // Ignore a caller that has given up waiting.
        let _ = reply.send(hash);
    });
    answer.await.map_err(|_| RequestError::Stopped)?
}

fn compute_hash(
    running: &RunningMember,
    revision: i64,
    reply: &oneshot::Sender<Result<KvHash, RequestError>>,
) -> Result<KvHash, RequestError> {
    let mut scope = running.lock_state().store.hash_kv(revision)?;
    let (mut hasher, mut share) = (None, DiskShare::default());
    while !reply.is_closed() {
        let Some(hasher) = &mut hasher else {
            hasher = running
                .state
                .read_between_entries()
                .store
                .visit_keys(&mut scope)?;
            continue;
        };
        let step = share.step(&running.shared, || hasher.step());
        if let Some(hash) = step.map_err(|error| RequestError::Unreadable(error.to_string()))? {
            return Ok(hash);
        }
    }
    Err(RequestError::Stopped)
}
