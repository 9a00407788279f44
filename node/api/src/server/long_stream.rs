//! Streams that stay open for days, such as etcd's Watch, and requests that wait for others, such as for a
//! lock. Other limits apply to them than to single requests.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderMap, Request};
use futures::{Stream, stream};
use raftery_config::NodeConfig;
use raftery_replica::error::RequestError;
use raftery_replica::handle::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

/// So many ordinary calls of a connection need no place in a pool.
const FREE_CALLS: usize = 8;
/// How often a request looks again while it [`awaits_leader`].
pub(crate) const LEADER_CHECK_PERIOD: Duration = Duration::from_millis(10);

/// Returns true if the client wants an error rather than to wait for a leader. etcd's clients say so
/// with the metadata `hasleader: true`.
pub(crate) fn requires_leader(headers: &HeaderMap) -> bool {
    headers
        .get("hasleader")
        .is_some_and(|value| value.as_bytes() == b"true")
}

/// Returns true if a request that requires a leader should wait for the election. The watches of a failed leader resume
/// at this very moment, and Go's client ends them for good if they are refused.
pub(crate) fn awaits_leader(handle: &Handle, headers: &HeaderMap) -> bool {
    handle.expects_leader() && requires_leader(headers)
}

/// The places for long streams on one connection: three quarters of `--max-concurrent-streams`. Clients would
/// wait for ever if idle streams took all places.
#[derive(Clone)]
pub(crate) struct StreamPlaces {
    places: Arc<Semaphore>,
    total: u32,
    /// The calls of the connection that need no place in a pool.
    free_calls: Arc<Semaphore>,
}

/// A place that a stream or a waiting request takes until it ends. It travels in the extensions of the
/// request.
#[derive(Clone)]
struct StreamPlace {
    _permit: Arc<OwnedSemaphorePermit>,
}

impl StreamPlaces {
    pub(crate) fn new(config: &NodeConfig) -> Self {
        let total = config.max_concurrent_streams - config.max_concurrent_streams / 4;
        Self {
            places: Arc::new(Semaphore::new(total as usize)),
            total,
            free_calls: Arc::new(Semaphore::new(FREE_CALLS)),
        }
    }

    /// Takes one of the places for ordinary calls that each connection has, whatever others do.
    pub(crate) fn take_free_call(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.free_calls).try_acquire_owned().ok()
    }

    /// Takes a place for the stream that `request` opens.
    ///
    /// # Errors
    /// If the connection has too many long streams already.
    pub(crate) fn take<B>(&self, request: &mut Request<B>) -> Result<(), Status> {
        let permit = Arc::clone(&self.places).try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(format!(
                "etcdserver: this connection has {} streams and waiting requests already: open another \
                 connection",
                self.total
            ))
        })?;
        request.extensions_mut().insert(StreamPlace {
            _permit: Arc::new(permit),
        });
        Ok(())
    }
}

/// Keeps the place of a long stream until `answers` ends. The stream fails once this member can't keep up
/// with its cluster, or is quarantined. If the client requires a leader, it also fails once this member has known none for
/// three election timeouts, as in etcd.
pub(crate) fn serve_long<M, T, A: Stream<Item = Result<T, Status>>>(
    handle: Handle,
    request: &tonic::Request<M>,
    answers: A,
) -> impl Stream<Item = Result<T, Status>> + use<M, T, A> {
    let place = request.extensions().get::<StreamPlace>().cloned();
    let requires_leader = requires_leader(request.metadata().as_ref());
    let failure = async move {
        let _place = place;
        let error = tokio::select! {
            () = handle.leader_lost(), if requires_leader => RequestError::NoLeader,
            error = handle.stopped_serving() => error,
        };
        Err(error.into())
    };
    stream::select(answers, stream::once(failure))
}
