//! Deletes a client's key once all calls that want it have failed or were cancelled.
//!
//! Calls with the same name and lease share one key, and on this member one claim. Their writes take turns
//! and run in tasks of their own, so the claim learns of each write even if its call is cancelled. When the
//! last call has ended, the claim deletes the key, unless
//! - a call has succeeded,
//! - the key owned the lock already when these calls first wrote it, so that a client may hold it, or
//! - somebody else has written the key since, such as a call on another member.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use raftery_proto::etcdserverpb as pb;
use raftery_replica::caller::Caller;
use raftery_replica::client::Client;
use raftery_replica::error::RequestError;
use raftery_replica::pool::Pool;
use tonic::Status;

use super::{Attempt, Entry, to_status};

/// Limits the keys that are being written. This work continues after its client has left, so the limits
/// on requests don't cover it.
const WRITES_MAX: u64 = 128;
const WRITE_WAIT_MAX: Duration = Duration::from_secs(10);

/// The claims of this member's calls, by their keys.
#[derive(Clone)]
pub(super) struct Claims {
    by_key: Arc<Mutex<HashMap<Bytes, Claim>>>,
    writes: Arc<Pool>,
    /// Deletes the keys. The last call of a key may have no right to it.
    member: Client,
}

/// Invariants: a claim exists while `calls + cleanups > 0`.
#[derive(Default)]
struct Claim {
    calls: usize,
    cleanups: usize,
    /// Held while the key is written or deleted.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// The key and the revision of its last write, if no client can hold the lock by it.
    unheld: Option<(Entry, i64)>,
}

/// A write of a client's key.
pub(super) struct Written {
    pub(super) entry: Entry,
    pub(super) header: pb::ResponseHeader,
    /// The revision of the previous write; 0 if this one has created the key.
    pub(super) replaced: i64,
    /// Whether this is the oldest key.
    pub(super) is_first: bool,
}

/// One call's share in a claim. It ends when it is dropped.
pub(super) struct Call {
    claims: Claims,
    key: Bytes,
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Claims {
    pub(super) fn new(member: Client) -> Self {
        Self {
            by_key: Arc::default(),
            writes: Arc::new(Pool::in_turns(
                "lock_writes",
                WRITES_MAX,
                member.handle().metrics(),
            )),
            member,
        }
    }

    pub(super) fn begin_call(&self, key: &Bytes) -> Call {
        let mut claims = self.by_key.lock();
        let claim = claims.entry(key.clone()).or_default();
        claim.calls += 1;
        Call {
            claims: self.clone(),
            key: key.clone(),
            turn: Arc::clone(&claim.turn),
        }
    }

    /// Returns true if no call is under way and all keys of failed calls are dealt with.
    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.by_key.lock().is_empty()
    }

    /// Changes the claim of a key, and forgets it if nothing needs it any more.
    fn change<T>(&self, key: &Bytes, change: impl FnOnce(&mut Claim) -> T) -> T {
        let mut claims = self.by_key.lock();
        let claim = claims.entry(key.clone()).or_default();
        let result = change(claim);
        if claim.calls + claim.cleanups == 0 {
            claims.remove(key);
        }
        result
    }
}

impl Claim {
    fn on_written(&mut self, written: &Written) {
        let replaces_unheld = self
            .unheld
            .take()
            .is_some_and(|(_, at)| at == written.replaced);
        if written.replaced == 0 || !written.is_first || replaces_unheld {
            self.unheld = Some((written.entry.clone(), written.header.revision));
        }
    }
}

impl Call {
    /// Runs an attempt to write the key. Once it has begun, it continues even if the call is cancelled.
    pub(super) async fn write(
        &self,
        attempt: impl Future<Output = Result<Attempt, Status>> + Send + 'static,
    ) -> Result<Attempt, Status> {
        let admitted = async {
            (
                Arc::clone(&self.turn).lock_owned().await,
                self.claims.writes.take(Caller::current(), 1).await,
            )
        };
        let admitted = tokio::time::timeout(WRITE_WAIT_MAX, admitted).await;
        let admitted = admitted.map_err(|_| to_status(RequestError::TooManyRequests))?;
        let (claims, key) = (self.claims.clone(), self.key.clone());
        let task = tokio::spawn(async move {
            let _admitted = admitted;
            let attempt = attempt.await;
            if let Ok(Attempt::Written(written)) = &attempt {
                claims.change(&key, |claim| claim.on_written(written));
            }
            attempt
        });
        task.await.map_err(|_| to_status(RequestError::Stopped))?
    }

    /// Records that the client is told that it holds the lock by this entry.
    pub(super) fn succeed(&self, held: &Entry) {
        self.claims.change(&self.key, |claim| {
            claim
                .unheld
                .take_if(|(entry, _)| entry.created == held.created);
        });
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let is_last = self.claims.change(&self.key, |claim| {
            claim.calls -= 1;
            claim.cleanups += usize::from(claim.calls == 0);
            claim.calls == 0
        });
        if !is_last {
            return;
        }
        let claims = self.claims.clone();
        let (key, turn) = (self.key.clone(), Arc::clone(&self.turn));
        tokio::spawn(async move {
            let _turn = turn.lock().await;
            // A call that has begun meanwhile takes the key over, with its place.
            let unheld = claims.change(&key, |claim| {
                let has_no_call = claim.calls == 0;
                claim.unheld.take_if(|_| has_no_call)
            });
            if let Some((entry, revision)) = unheld {
                entry.give_up(&claims.member, revision).await;
            }
            claims.change(&key, |claim| claim.cleanups -= 1);
        });
    }
}
