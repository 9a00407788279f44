//! The queue between the watch task and the client of a stream.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};

use futures::Stream;
use raftery_watch::{StreamId, WatchContent, WatchResponse};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc};

use super::metrics::{EventMetrics, PendingEvents};
use super::{StreamRequest, WatchInput};
use crate::error::RequestError;
use crate::limits::accounts::Account;
use crate::limits::caller::Caller;
use crate::limits::pool::{Held, Pool, Transfer};

/// The most memory that unread responses of a stream take. Beyond that, its watchers read the history
/// later. A single response may be larger.
const UNREAD_BYTES_MAX: usize = 256 << 10;
/// Lagging watchers read on once fewer bytes than this are unread.
const UNREAD_BYTES_LOW: usize = UNREAD_BYTES_MAX / 2;
/// New events take memory from the pool in blocks of this size, so that most small ones needn't lock it.
pub(super) const BLOCK_BYTES: usize = 16 << 10;
/// Events take memory twice: as they were read, and encoded.
pub(super) const EVENT_COPIES: usize = 2;
/// Memory that a response takes besides its events.
const RESPONSE_OVERHEAD_BYTES: usize = 256;
/// The most requests of a stream whose responses are unread. Further ones wait in the connection.
const REQUESTS_MAX: usize = 16;

/// The unread bytes of a stream.
#[derive(Debug, Default)]
pub(super) struct Room {
    unread_bytes: AtomicUsize,
    has_room: Notify,
    pub(super) caller: Caller,
    pub(super) transfer: Arc<Transfer>,
}

/// The client of a stream has left.
const CLOSED: usize = usize::MAX / 2;

impl Room {
    /// Waits until the client has read most responses, or has left.
    pub(super) async fn wait(&self) {
        while (UNREAD_BYTES_LOW..CLOSED).contains(&self.unread_bytes.load(Ordering::Relaxed)) {
            self.has_room.notified().await;
        }
    }

    /// Waits until the client has left.
    pub(super) async fn closed(&self) {
        while !self.is_closed() {
            self.has_room.notified().await;
        }
    }

    /// Returns true if the client has left.
    pub(super) fn is_closed(&self) -> bool {
        self.unread_bytes.load(Ordering::Relaxed) >= CLOSED
    }

    fn on_read(&self, bytes: usize) {
        let before = self.unread_bytes.fetch_sub(bytes, Ordering::Relaxed);
        if before >= UNREAD_BYTES_LOW && before - bytes < UNREAD_BYTES_LOW {
            self.has_room.notify_one();
        }
    }

    fn close(&self) {
        self.unread_bytes.fetch_add(CLOSED, Ordering::Relaxed);
        self.has_room.notify_one();
    }
}

#[derive(Debug)]
struct QueuedResponse {
    response: WatchResponse,
    bytes: usize,
    claim: Option<Claim>,
    _pending: Option<PendingEvents>,
}

/// What a response holds until the client has read it.
#[derive(Debug)]
pub(super) enum Claim {
    /// The place of the request that it answers.
    Request { _permit: OwnedSemaphorePermit },
    /// Memory for events, which several responses may share.
    Memory { _held: Arc<Held> },
}

impl Claim {
    pub(super) fn memory(held: Arc<Held>) -> Self {
        Self::Memory { _held: held }
    }
}

/// The watch task's end of a stream.
#[derive(Debug)]
pub(super) struct StreamQueue {
    responses: mpsc::UnboundedSender<QueuedResponse>,
    room: Arc<Room>,
    events: Arc<Pool>,
    metrics: EventMetrics,
    /// The bytes of new events since the last whole block.
    uncounted_bytes: usize,
    /// The watcher whose last response was a fragment. Go's client joins fragments only if no other response
    /// comes between them.
    fragmenting: Option<i64>,
    /// The responses that wait for its last fragment. They have no events.
    deferred: Vec<(WatchResponse, Option<Claim>)>,
    /// The memory of the stream's watchers.
    watchers: Option<Held>,
    pub(super) account: Option<Arc<Account>>,
}

impl StreamQueue {
    /// Adds a response, whether there is room or not.
    pub(super) fn push(&mut self, response: WatchResponse, claim: Option<Claim>) {
        // A client may give a watcher the ID that refusals have.
        let is_refusal = matches!(response.content, WatchContent::Refused(_));
        if self
            .fragmenting
            .is_some_and(|id| id != response.watch_id || is_refusal)
        {
            self.deferred.push((response, claim));
            return;
        }
        self.fragmenting =
            matches!(response.content, WatchContent::Fragment(..)).then_some(response.watch_id);
        self.send(response, claim);
        if self.fragmenting.is_none() {
            for (response, claim) in std::mem::take(&mut self.deferred) {
                self.send(response, claim);
            }
        }
    }

    fn send(&self, response: WatchResponse, claim: Option<Claim>) {
        let bytes = response_bytes(&response);
        self.room.unread_bytes.fetch_add(bytes, Ordering::Relaxed);
        let pending = match &response.content {
            WatchContent::Events(list, _) | WatchContent::Fragment(list, _) => {
                Some(self.metrics.add(list.events().len()))
            }
            _ => None,
        };
        // An error means that the client has left. The watch task will learn that.
        let _ = self.responses.send(QueuedResponse {
            response,
            bytes,
            claim,
            _pending: pending,
        });
    }

    /// Adds a response. Returns false if there is no room or no memory for it.
    pub(super) fn try_push(&mut self, response: WatchResponse) -> bool {
        let unread = self.room.unread_bytes.load(Ordering::Relaxed);
        let bytes = response_bytes(&response);
        if self.fragmenting.is_some() || (unread > 0 && unread + bytes > UNREAD_BYTES_MAX) {
            return false;
        }
        let mut uncounted = self.uncounted_bytes + bytes;
        let mut claim = None;
        if uncounted >= BLOCK_BYTES {
            let amount = (EVENT_COPIES * std::mem::take(&mut uncounted)) as u64;
            let Some(held) = self.events.try_take(self.room.caller, amount) else {
                return false;
            };
            held.depends_on(&self.room.transfer);
            claim = Some(Claim::memory(Arc::new(held)));
        }
        self.uncounted_bytes = uncounted;
        self.push(response, claim);
        true
    }

    /// Holds `bytes` of `pool` for the stream's watchers. Returns false if the client can't have that much.
    pub(super) fn try_hold_watchers(&mut self, pool: &Arc<Pool>, bytes: u64) -> bool {
        // The pool would count a larger amount as less.
        let fits = bytes <= pool.counted_max();
        if let Some(held) = &mut self.watchers {
            return (fits || bytes <= held.amount()) && held.try_resize(bytes);
        }
        self.watchers = pool.try_take(self.room.caller, bytes).filter(|_| fits);
        self.watchers.is_some()
    }

    pub(super) fn room(&self) -> Arc<Room> {
        Arc::clone(&self.room)
    }
}

fn response_bytes(response: &WatchResponse) -> usize {
    let events = match &response.content {
        WatchContent::Events(events, _) | WatchContent::Fragment(events, _) => events.bytes(),
        _ => 0,
    };
    RESPONSE_OVERHEAD_BYTES + events
}

/// Sends the requests of a stream.
#[derive(Debug)]
pub struct WatchRequests {
    stream: StreamId,
    inputs: mpsc::UnboundedSender<WatchInput>,
    permits: Arc<Semaphore>,
}

impl WatchRequests {
    pub(crate) async fn send(&self, request: StreamRequest) -> Result<(), RequestError> {
        let stopped = |_| RequestError::Stopped;
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        let permit = permit.map_err(stopped)?;
        let input = WatchInput::Request(self.stream, request, permit);
        self.inputs.send(input).map_err(|_| RequestError::Stopped)
    }
}

/// The responses of a stream. The stream is closed when this is dropped. It ends if this member can't serve
/// it any more.
#[derive(Debug)]
pub struct WatchResponses {
    stream: StreamId,
    inputs: mpsc::UnboundedSender<WatchInput>,
    responses: mpsc::UnboundedReceiver<QueuedResponse>,
    room: Arc<Room>,
    /// The size of the response that was returned last. It counts as unread until the caller wants the next
    /// one.
    last_bytes: usize,
    /// What that response holds.
    last_claim: Option<Claim>,
}

impl WatchResponses {
    /// Returns the transfer that the memory of unread events depends on. Its content should own these
    /// responses, so that the stream can give way if the client reads nothing.
    #[must_use]
    pub fn transfer(&self) -> Arc<Transfer> {
        Arc::clone(&self.room.transfer)
    }
}

impl Stream for WatchResponses {
    type Item = WatchResponse;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<WatchResponse>> {
        self.last_claim = None;
        let last_bytes = std::mem::take(&mut self.last_bytes);
        if last_bytes > 0 {
            self.room.on_read(last_bytes);
        }
        let next = ready!(self.responses.poll_recv(cx));
        Poll::Ready(next.map(|next| {
            self.last_bytes = next.bytes;
            self.last_claim = next.claim;
            next.response
        }))
    }
}

impl Drop for WatchResponses {
    fn drop(&mut self) {
        self.room.close();
        // An error means that the node is stopping.
        let _ = self.inputs.send(WatchInput::Close(self.stream));
    }
}

/// Creates all ends of a stream.
pub(super) fn new_stream(
    stream: StreamId,
    caller: Caller,
    events: &Arc<Pool>,
    metrics: &EventMetrics,
    inputs: &mpsc::UnboundedSender<WatchInput>,
) -> (StreamQueue, WatchRequests, WatchResponses) {
    let (responses_out, responses) = mpsc::unbounded_channel();
    let room = Arc::new(Room {
        caller,
        ..Room::default()
    });
    let queue = StreamQueue {
        responses: responses_out,
        room: Arc::clone(&room),
        events: Arc::clone(events),
        metrics: metrics.clone(),
        uncounted_bytes: 0,
        fragmenting: None,
        deferred: Vec::new(),
        watchers: None,
        account: None,
    };
    let requests = WatchRequests {
        stream,
        inputs: inputs.clone(),
        permits: Arc::new(Semaphore::new(REQUESTS_MAX)),
    };
    let responses = WatchResponses {
        stream,
        inputs: inputs.clone(),
        responses,
        room,
        last_bytes: 0,
        last_claim: None,
    };
    (queue, requests, responses)
}
