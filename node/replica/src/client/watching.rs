//! A client's stream of watchers. It ends before it delivers anything that its user may no longer read.

mod watched_ranges;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use parking_lot::Mutex;
use raftery_state::auth::{Auth, AuthError, Login, Need};
use raftery_store::KeyRange;
use raftery_watch::{NO_WATCH_ID, WatchContent, WatchError, WatchRequest, WatchResponse};
use tokio::sync::watch;

use self::watched_ranges::WatchedRanges;
use super::Client;
use crate::error::RequestError;
use crate::limits::caller::Caller;
use crate::limits::pool::Transfer;
use crate::watch::StreamRequest;
use crate::watch::{WatchRequests, WatchResponses};

/// The ranges of the requested watchers that have no response yet, oldest first.
type Requested = Arc<Mutex<VecDeque<KeyRange>>>;

/// Sends the requests of a stream.
#[derive(Debug)]
pub struct WatchSender {
    client: Client,
    requests: WatchRequests,
    requested: Requested,
}

/// Receives the responses of a stream. The stream is closed when this is dropped.
#[derive(Debug)]
pub struct WatchReceiver {
    client: Client,
    caller: Caller,
    responses: WatchResponses,
    requested: Requested,
    /// The ranges of the watchers, as of the last response that was returned. Only the ranges of users are
    /// kept apart: other logins may read all keys or none.
    watched: WatchedRanges,
    auth: watch::Receiver<Arc<Auth>>,
}

impl Client {
    /// Opens a stream of watchers.
    ///
    /// # Errors
    /// If the cluster isn't open, or this member is no voter.
    pub fn watch(&self) -> Result<(WatchSender, WatchReceiver), RequestError> {
        let running = self.handle().running_for_stream()?;
        let (requests, responses) = running.watch.open(self.account.clone());
        let sender = WatchSender {
            client: self.clone(),
            requests,
            requested: Requested::default(),
        };
        let receiver = WatchReceiver {
            client: self.clone(),
            caller: Caller::current(),
            responses,
            requested: Arc::clone(&sender.requested),
            watched: WatchedRanges::default(),
            auth: running.shared.auth().subscribe(),
        };
        Ok((sender, receiver))
    }
}

impl WatchSender {
    /// Creates a watcher. The response contains its ID, or the reason why it wasn't created.
    ///
    /// # Errors
    /// [`RequestError::Stopped`].
    pub async fn create(&mut self, request: WatchRequest) -> Result<(), RequestError> {
        let allowed = self.client.authorize_keys(Need::Read(&request.range)).await;
        self.requested.lock().push_back(copy(&request.range));
        let request = match allowed {
            // As in etcd, a negative revision is the first reason for a refusal.
            Err(denial) if request.start_revision >= 0 => StreamRequest::Refuse(refusal(denial)),
            _ => StreamRequest::Create(request),
        };
        self.requests.send(request).await
    }

    /// Cancels a watcher. There is no response if it doesn't exist.
    ///
    /// # Errors
    /// [`RequestError::Stopped`].
    pub async fn cancel(&self, watch_id: i64) -> Result<(), RequestError> {
        self.requests.send(StreamRequest::Cancel(watch_id)).await
    }

    /// Asks for the revision up to which all watchers of the stream have got their events. There is no
    /// response if one of them lags or begins later.
    ///
    /// # Errors
    /// [`RequestError::Stopped`].
    pub async fn request_progress(&self) -> Result<(), RequestError> {
        self.requests.send(StreamRequest::Progress).await
    }
}

impl WatchReceiver {
    /// Returns the next response. Nothing is lost if the call is cancelled.
    ///
    /// # Errors
    /// `RightLost`, or `Stopped` if this member can't serve the stream any more.
    pub async fn next(&mut self) -> Result<WatchResponse, RequestError> {
        loop {
            let response = tokio::select! {
                biased;
                response = self.responses.next() => Some(response.ok_or(RequestError::Stopped)?),
                Ok(()) = self.auth.changed() => None,
            };
            // Rights are published before any later event can be read.
            if response.is_none() || self.auth.has_changed().unwrap_or(true) {
                self.auth.mark_unchanged();
                self.watched
                    .check(|range| self.client.check_stream(Need::Read(range)))?;
            }
            if let Some(response) = response {
                self.follow(&response)?;
                return Ok(response);
            }
        }
    }

    /// See [`WatchResponses::transfer`].
    #[must_use]
    pub fn transfer(&self) -> Arc<Transfer> {
        self.responses.transfer()
    }

    fn follow(&mut self, response: &WatchResponse) -> Result<(), RequestError> {
        match response.content {
            WatchContent::Events(..) | WatchContent::Fragment(..) | WatchContent::Progress => {}
            WatchContent::Created => {
                let range = self.requested.lock().pop_front();
                let range = range.ok_or(RequestError::Stopped)?;
                self.client.check_stream(Need::Read(&range))?;
                let is_user = matches!(self.client.login, Login::User { .. });
                let id = if is_user {
                    response.watch_id
                } else {
                    NO_WATCH_ID
                };
                self.watched.insert(id, range);
            }
            WatchContent::Refused(_) => drop(self.requested.lock().pop_front()),
            WatchContent::Cancelled | WatchContent::Compacted { .. } => {
                self.watched.remove(response.watch_id);
            }
            WatchContent::TooLarge { revision } => {
                self.watched.remove(response.watch_id);
                self.client.shared.skipped.add(self.caller, revision);
            }
        }
        Ok(())
    }
}

/// Copies a range, so that it doesn't keep the buffer of its connection alive.
fn copy(range: &KeyRange) -> KeyRange {
    let copy = |key: &Bytes| Bytes::copy_from_slice(key);
    match range {
        KeyRange::Key(key) => KeyRange::Key(copy(key)),
        KeyRange::From(start) => KeyRange::From(copy(start)),
        KeyRange::Span { start, end } => KeyRange::Span {
            start: copy(start),
            end: copy(end),
        },
    }
}

/// Go's client recognises the first three texts, and then logs in again.
fn refusal(denial: AuthError) -> WatchError {
    WatchError::Denied(match denial {
        AuthError::InvalidToken => {
            "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"
        }
        AuthError::OldRevision => {
            "rpc error: code = InvalidArgument desc = etcdserver: revision of auth store is old"
        }
        AuthError::UserEmpty => {
            "rpc error: code = InvalidArgument desc = etcdserver: user name is empty"
        }
        _ => "rpc error: code = PermissionDenied desc = etcdserver: permission denied",
    })
}
