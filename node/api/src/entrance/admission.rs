//! Holds or refuses the calls that need this member's data while it lags behind its cluster. Calls
//! for its status, for alarms and for members always pass. A quarantined member refuses even more calls.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, Response};
use raftery_replica::availability::{Availability, patience};
use raftery_replica::error::RequestError;
use raftery_replica::handle::Handle;
use tonic::Status;

use crate::methods::{Kind, Method, Service};
use crate::server::stream_move::GO_CLIENT_VERSION;

/// Go's client repeats a write on its next endpoint only after an `Unavailable` with exactly this message.
const GO_REPEATS_WRITE: &str = "there is no connection available";

/// A call that may have to wait, or to be refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Admission {
    /// It waits until its client's deadline: Go's client doesn't repeat a refused write.
    Call,
    /// It has no deadline, and would miss events for as long as it waits.
    ResumedStream,
}

impl Admission {
    /// Returns `None` if a call may be served at once.
    pub(crate) fn of(handle: &Handle, method: &Method) -> Option<Self> {
        match handle.availability() {
            Availability::Serving | Availability::Leaderless => None,
            Availability::Quarantined => (!method.is_served_in_quarantine()).then_some(Self::Call),
            Availability::CatchingUp | Availability::Behind => {
                if method.kind == Kind::TwoWay {
                    return Some(Self::ResumedStream);
                }
                method.needs_data().then_some(Self::Call)
            }
        }
    }

    /// Waits until the call may be served.
    ///
    /// # Errors
    /// If the client should try another member.
    pub(crate) async fn wait(self, handle: &Handle) -> Result<(), RequestError> {
        let limit = match self {
            Self::Call => Duration::MAX,
            Self::ResumedStream => patience(handle.config().election_timeout),
        };
        match tokio::time::timeout(limit, handle.catching_up_ended()).await {
            Ok(Availability::Serving | Availability::Leaderless) => Ok(()),
            // The others would have replaced this leader if they could do better. Its data can
            // still be read, and deletes may free space.
            Ok(Availability::Behind) if self == Self::Call && handle.is_running_leader() => Ok(()),
            Ok(Availability::Quarantined) => Err(RequestError::Quarantined),
            Ok(Availability::Behind | Availability::CatchingUp) | Err(_) => {
                Err(RequestError::Behind)
            }
        }
    }
}

/// Returns the response to a call that was not admitted, and so had no effect.
///
/// Go's client keeps a quarantined member among its endpoints, because the member still accepts connections. Its writes
/// must not fail for as long as the quarantine lasts.
pub(crate) fn refusal(error: RequestError, method: &Method, headers: &HeaderMap) -> Status {
    let may_write = method.service == Service::Kv && !method.name().starts_with("Range");
    match error {
        RequestError::Quarantined if may_write && headers.contains_key(GO_CLIENT_VERSION) => {
            Status::unavailable(GO_REPEATS_WRITE)
        }
        error => error.into(),
    }
}

/// Cancels a call that may wait for ever, such as for a lock, once the member can't keep up or is quarantined.
pub(crate) async fn unless_behind(
    handle: Handle,
    call: impl Future<Output = Result<Response<Body>, Infallible>>,
) -> Result<Response<Body>, Infallible> {
    tokio::select! {
        biased;
        answer = call => answer,
        error = handle.stopped_serving() => Ok(Status::from(error).into_http()),
    }
}
