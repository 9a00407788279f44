//! The watch task owns the watchers of this member.
//!
//! It wakes up when a higher revision is applied, reads the new events once for all watchers that are up to
//! date, and puts them into the queues of their streams. It never waits for a client: if a queue is full,
//! the watcher reads the history later, as fast as its client reads.
//!
//! ```text
//! apply task ── revision ──> watch task ── responses ──> queue of a stream ──> client
//!                             ▲      │ lagging watchers                 │ has room again
//!                             └── history.rs <──────────────────────────┘
//! ```

mod disk_pace;
mod history;
mod metrics;
mod queue;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use raftery_raft::LogIndex;
use raftery_store::{HistoryPosition, LocatedEvent, LocatedEvents, StoreIoError};
use raftery_watch::{
    CatchUp, Laggard, NO_WATCH_ID, StreamId, WatchContent, WatchError, WatchRequest, WatchResponse,
    Watchers,
};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot, watch};
use tracing::error;

use self::disk_pace::DiskPace;
use self::history::{HistoryReader, ReadPart};
use self::metrics::{EventMetrics, WatchMetrics};
use self::queue::{Claim, StreamQueue};
pub use self::queue::{WatchRequests, WatchResponses};
use crate::data::state_lock::{self, StateLock};
use crate::limits::accounts::Account;
use crate::limits::answers::AnswerBudget;
use crate::limits::caller::Caller;
use crate::limits::memory::MemoryUse;
use crate::limits::pool::Pool;
use crate::metrics::Metrics;
use crate::repair_wait::expects_repair;
use crate::shared_status::SharedStatus;

/// How many new writes are visited while the state is locked. The watchers of a revision with more writes
/// read it from the history.
const NEW_EVENTS_VISITS: usize = 1_000;
/// The most pairs of a new event and a watched range that are handled in one step. The watchers of a
/// revision with more read it from the history.
const NEW_EVENTS_MATCHES: usize = 50_000;
/// How long this task works on a large revision before other tasks have their turn.
const TURN_TIME: Duration = Duration::from_millis(2);
/// Pause after new writes that nobody watches. Looking at each one at once would cost more CPU time than all
/// the rest that idle watchers need.
const UNWATCHED_PAUSE: Duration = Duration::from_millis(1);
/// While concurrent writes go to many watchers, the next events are collected for this time for each response that
/// was just sent. A response costs the member and its client far more than a further event in it.
const FAN_OUT_PAUSE_PER_RESPONSE: Duration = Duration::from_micros(20);
const FAN_OUT_PAUSE_MAX: Duration = Duration::from_millis(5);
const FAN_OUT_RESPONSES_MIN: u32 = 50;

/// A stream that lags, with the account of its client.
pub type LaggingStream = (Laggard, Option<Arc<Account>>);

#[derive(Debug)]
enum WatchInput {
    Open(StreamId, StreamQueue),
    /// A request of a stream. The permit is released with the response.
    Request(StreamId, StreamRequest, OwnedSemaphorePermit),
    Close(StreamId),
    /// Asks for so many of the streams that are furthest behind.
    Laggards(usize, oneshot::Sender<Vec<LaggingStream>>),
    /// A part of the history was read for lagging watchers.
    History(CatchUp, Result<ReadPart, StoreIoError>),
}

#[derive(Debug)]
pub(crate) enum StreamRequest {
    Create(WatchRequest),
    /// Answers a request for a watcher in its turn, without creating one.
    /// Refuses a watcher after all earlier requests are answered.
    Refuse(WatchError),
    Cancel(i64),
    Progress,
}

/// Opens streams for watchers.
#[derive(Debug)]
pub(crate) struct WatchOpener {
    inputs: mpsc::UnboundedSender<WatchInput>,
    next_stream: AtomicU64,
    /// The memory for unread events.
    events: Arc<Pool>,
    metrics: EventMetrics,
}

impl WatchOpener {
    /// Opens a stream for the current caller. It is closed when the responses are dropped.
    pub(crate) fn open(&self, account: Option<Arc<Account>>) -> (WatchRequests, WatchResponses) {
        let id = StreamId(self.next_stream.fetch_add(1, Ordering::Relaxed));
        let (mut queue, requests, responses) = queue::new_stream(
            id,
            Caller::current(),
            &self.events,
            &self.metrics,
            &self.inputs,
        );
        queue.account = account;
        // An error means that the node is stopping. The responses end at once then.
        let _ = self.inputs.send(WatchInput::Open(id, queue));
        (requests, responses)
    }

    /// Returns up to `limit` of the streams that are furthest behind.
    pub(crate) async fn laggards(&self, limit: usize) -> Vec<LaggingStream> {
        let (reply, answer) = oneshot::channel();
        // An error means that the node is stopping, and has no streams.
        let _ = self.inputs.send(WatchInput::Laggards(limit, reply));
        answer.await.unwrap_or_default()
    }
}

#[derive(Debug)]
pub(crate) struct WatchTask {
    state: Arc<StateLock>,
    shared: Arc<SharedStatus>,
    metrics: WatchMetrics,
    applied: watch::Receiver<LogIndex>,
    inputs: mpsc::UnboundedReceiver<WatchInput>,
    /// Sends parts of the history to this task.
    history_out: mpsc::UnboundedSender<WatchInput>,
    history: Arc<HistoryReader>,
    notify_interval: Duration,
    pace: Arc<DiskPace>,
    watchers: Watchers,
    watcher_memory: Arc<Pool>,
    queues: HashMap<StreamId, StreamQueue>,
    /// How long to collect new events before they are passed on.
    pause: Option<Duration>,
}

impl WatchTask {
    /// Creates the task of a member. Watchers are told of progress each `notify_interval`.
    pub(crate) fn new(
        state: Arc<StateLock>,
        shared: Arc<SharedStatus>,
        metrics: &Metrics,
        answers: Arc<AnswerBudget>,
        applied: watch::Receiver<LogIndex>,
        notify_interval: Duration,
    ) -> (WatchOpener, Self) {
        let (inputs_out, inputs) = mpsc::unbounded_channel();
        let pace = Arc::new(DiskPace::default());
        let watcher_memory = answers.clients.pool(MemoryUse::Watchers);
        let history = HistoryReader::new(
            Arc::clone(&state),
            Arc::clone(&shared),
            answers,
            Arc::clone(&pace),
            metrics,
        );
        let opener = WatchOpener {
            inputs: inputs_out.clone(),
            next_stream: AtomicU64::new(0),
            events: Arc::clone(&history.memory),
            metrics: EventMetrics::new(metrics),
        };
        let task = Self {
            history: Arc::new(history),
            pace,
            watcher_memory,
            state,
            shared,
            metrics: WatchMetrics::new(metrics),
            applied,
            inputs,
            history_out: inputs_out,
            notify_interval,
            watchers: Watchers::default(),
            queues: HashMap::new(),
            pause: None,
        };
        (opener, task)
    }

    /// Serves the watchers until the apply task has ended.
    pub(crate) async fn run(mut self) {
        loop {
            while let Ok(input) = self.inputs.try_recv() {
                self.handle(input);
            }
            self.applied.mark_unchanged();
            let next = self.watchers.next_revision();
            let new = next.filter(|next| *next <= self.shared.revision());
            let mut is_watched = false;
            if let Some(first) = new {
                is_watched = self
                    .pass_on_new_events(first)
                    .await
                    .unwrap_or_else(|error| {
                        error!(%error, "cannot read new events: closing all watch streams");
                        self.close_all();
                        false
                    });
            }
            self.read_history();
            self.shared.set_watched_from(self.watchers.next_revision());
            self.metrics.set(self.watchers.counts());
            let next = self.watchers.next_revision();
            let unwatched = (new.is_some() && !is_watched).then_some(UNWATCHED_PAUSE);
            if let Some(pause) = self.pause.take().or(unwatched) {
                if let Ok(Some(input)) = tokio::time::timeout(pause, self.inputs.recv()).await {
                    self.handle(input);
                }
            } else if is_watched && next.is_some_and(|next| next <= self.shared.revision()) {
                // Let the streams send what they have got.
                tokio::task::yield_now().await;
            } else if !self.wait().await {
                return;
            }
        }
    }

    /// Waits until there is something to do. Returns false if the apply task has ended.
    async fn wait(&mut self) -> bool {
        let notification = self.watchers.next_notification();
        let notified = async {
            match notification {
                Some(at) => tokio::time::sleep_until(at.into()).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            Some(input) = self.inputs.recv() => self.handle(input),
            changed = self.applied.changed(), if self.watchers.next_revision().is_some() => {
                return changed.is_ok();
            }
            () = notified => {
                let queues = &mut self.queues;
                let send = |stream, response| try_push(queues, stream, response);
                self.watchers.notify_progress(Instant::now(), send);
            }
        }
        true
    }

    fn handle(&mut self, input: WatchInput) {
        match input {
            WatchInput::Open(stream, queue) => {
                self.queues.insert(stream, queue);
                // Streams that were opened at the same time shouldn't all be notified at once.
                let jitter = self.notify_interval.mul_f64(fastrand::f64() / 10.0);
                self.watchers.open(stream, self.notify_interval + jitter);
            }
            WatchInput::Request(stream, request, permit) => {
                if let Some(response) = self.answer(stream, &request)
                    && let Some(queue) = self.queues.get_mut(&stream)
                {
                    queue.push(response, Some(Claim::Request { _permit: permit }));
                }
            }
            WatchInput::Close(stream) => self.close(stream),
            WatchInput::Laggards(limit, reply) => {
                let with_account = |laggard: Laggard| {
                    let queue = self.queues.get(&laggard.stream);
                    (laggard, queue.and_then(|queue| queue.account.clone()))
                };
                let laggards = self.watchers.laggards(limit).into_iter();
                // Ignore a client that has left.
                let _ = reply.send(laggards.map(with_account).collect());
            }
            WatchInput::History(catch_up, Ok(read)) => {
                let Some(queue) = self.queues.get_mut(&catch_up.stream()) else {
                    return;
                };
                let applied = self.shared.revision();
                let memory = read.memory.map(Arc::new);
                self.watchers
                    .on_history(&catch_up, read.part, applied, |response| {
                        queue.push(response, memory.clone().map(Claim::memory));
                    });
            }
            WatchInput::History(catch_up, Err(error)) => {
                error!(%error, "cannot read the history for a watcher: closing its stream");
                self.close(catch_up.stream());
            }
        }
    }

    /// Executes a request. Returns its response, unless there is none or it comes later.
    fn answer(&mut self, stream: StreamId, request: &StreamRequest) -> Option<WatchResponse> {
        let applied = self.shared.revision();
        match request {
            StreamRequest::Create(request) => {
                let now = Instant::now();
                let created = self.watchers.create(stream, request, applied, now)?;
                if self.try_count_watchers(stream) {
                    return Some(created);
                }
                self.watchers.cancel(stream, created.watch_id, applied);
                self.watcher_memory.refuse();
                Some(WatchResponse {
                    watch_id: NO_WATCH_ID,
                    content: WatchContent::Refused(WatchError::TooManyWatchers),
                    ..created
                })
            }
            StreamRequest::Refuse(error) => Some(WatchResponse {
                watch_id: NO_WATCH_ID,
                revision: applied,
                content: WatchContent::Refused(*error),
            }),
            StreamRequest::Cancel(watch_id) => {
                let cancelled = self.watchers.cancel(stream, *watch_id, applied);
                self.try_count_watchers(stream);
                cancelled
            }
            StreamRequest::Progress => {
                let queues = &mut self.queues;
                let send = |stream, response| try_push(queues, stream, response);
                self.watchers.request_progress(stream, applied, send);
                None
            }
        }
    }

    /// Makes a stream hold as much memory as its watchers take. Returns false if it can't have that much.
    fn try_count_watchers(&mut self, stream: StreamId) -> bool {
        let bytes = self.watchers.bytes_of(stream) as u64;
        let queue = self.queues.get_mut(&stream);
        queue.is_some_and(|queue| queue.try_hold_watchers(&self.watcher_memory, bytes))
    }

    /// Closes a stream. Its client sees an error, and can continue at another member.
    fn close(&mut self, stream: StreamId) {
        self.queues.remove(&stream);
        self.watchers.close(stream);
    }

    fn close_all(&mut self) {
        let streams: Vec<_> = self.queues.keys().copied().collect();
        for stream in streams {
            self.close(stream);
        }
    }

    /// Passes some of the newest events, from revision `first` on, to the watchers that are up to date.
    /// Returns false if nobody watches them.
    async fn pass_on_new_events(&mut self, first: i64) -> Result<bool, StoreIoError> {
        let (located, compact_revision, newest) = {
            let state = state_lock::lock_for_reading(&self.state).await;
            let (store, from) = (&state.store, HistoryPosition::start_of(first));
            let is_watched = |key: &[u8]| self.watchers.is_watched(key);
            let located = store.locate_events(from, NEW_EVENTS_VISITS, is_watched);
            (located, store.compact_revision(), store.revision())
        };
        let Ok(LocatedEvents { mut events, next }) = located else {
            let queues = &mut self.queues;
            self.watchers
                .on_compacted(compact_revision, |stream, response| {
                    if let Some(queue) = queues.get_mut(&stream) {
                        queue.push(response, None);
                    }
                });
            return Ok(true);
        };
        let keys = events.iter().map(|event| event.key());
        let too_many = self.watchers.first_beyond(NEW_EVENTS_MATCHES, keys);
        let next = too_many.map_or(next.revision(), |at| events[at].revision());
        if next == first {
            self.leave_to_history(first).await;
            return Ok(true);
        }
        let needs_prev_kv = self.watchers.counts().with_prev_kv > 0;
        // If the last revision isn't complete, it is read again.
        events.retain(|event| event.revision() < next);
        let may_wait = expects_repair(&self.shared);
        let read = move |event: &LocatedEvent<_>| {
            history::read_event(event, needs_prev_kv, may_wait).map(Arc::new)
        };
        let is_in_memory = move |event: &LocatedEvent<_>| event.is_in_memory(needs_prev_kv);
        let ahead = move |rest: &[_]| LocatedEvent::read_ahead(rest, needs_prev_kv);
        let events = self.pace.read_all(events, is_in_memory, ahead, read);
        let events = match events.await {
            // Only the watchers that need the value wait for its repair.
            Some(Err(error)) if may_wait && error.is_damage() => {
                self.leave_to_history(first).await;
                return Ok(true);
            }
            Some(read) => read?,
            None => return Ok(true), // The node is stopping.
        };
        let (queues, mut responses) = (&mut self.queues, 0);
        self.watchers
            .on_new_events(&events, next, |stream, response| {
                responses += 1;
                try_push(queues, stream, response)
            });
        let revisions = events.chunk_by(|a, b| a.kv.mod_revision == b.kv.mod_revision);
        self.pause = fan_out_pause(responses, revisions.count()).filter(|_| next > newest);
        Ok(!events.is_empty())
    }

    /// Makes the watchers of a large revision read it from the history, so that the others don't wait.
    async fn leave_to_history(&mut self, revision: i64) {
        let mut next = HistoryPosition::start_of(revision);
        let mut turn_began = Instant::now();
        while next.revision() == revision {
            let located = {
                let state = state_lock::lock_for_reading(&self.state).await;
                state.store.locate_events(next, NEW_EVENTS_VISITS, |_| true)
            };
            let Ok(located) = located else {
                return; // It was compacted, which the next attempt to read it will handle.
            };
            next = located.next;
            for event in located.events {
                if event.revision() > revision {
                    break;
                }
                self.watchers.leave_to_history(event.key(), revision);
                if turn_began.elapsed() > TURN_TIME {
                    tokio::task::yield_now().await;
                    turn_began = Instant::now();
                }
            }
        }
        let queues = &mut self.queues;
        let send = |stream, response| try_push(queues, stream, response);
        self.watchers.on_new_events(&[], revision + 1, send);
    }

    /// Starts to read the history for lagging watchers.
    fn read_history(&mut self) {
        while let Some(catch_up) = self.watchers.next_catch_up() {
            let Some(queue) = self.queues.get(&catch_up.stream()) else {
                continue;
            };
            let (room, history) = (queue.room(), Arc::clone(&self.history));
            let inputs = self.history_out.clone();
            tokio::spawn(async move {
                room.wait().await;
                let stream = catch_up.stream();
                let input = match history.read(catch_up, &room).await {
                    Some((catch_up, part)) => WatchInput::History(catch_up, part),
                    None => WatchInput::Close(stream),
                };
                // Ignore an error: the watch task has ended.
                let _ = inputs.send(input);
            });
        }
    }
}

/// A single revision shows no concurrent writes, so the next event doesn't wait.
fn fan_out_pause(responses: u32, revisions: usize) -> Option<Duration> {
    (responses >= FAN_OUT_RESPONSES_MIN && revisions > 1)
        .then(|| (FAN_OUT_PAUSE_PER_RESPONSE * responses).min(FAN_OUT_PAUSE_MAX))
}

/// Returns false if the stream has no room.
fn try_push(
    queues: &mut HashMap<StreamId, StreamQueue>,
    stream: StreamId,
    response: WatchResponse,
) -> bool {
    queues
        .get_mut(&stream)
        .is_some_and(|queue| queue.try_push(response))
}

#[cfg(test)]
mod watch_test;
