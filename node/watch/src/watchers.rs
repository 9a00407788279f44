//! All watchers of a member.

mod catch_up;
mod delivery;
mod laggards;
mod progress;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

pub use self::catch_up::{CatchUp, HistoryPart, SortedEvents};
pub use self::laggards::Laggard;
use crate::index::WatcherIndex;
use crate::range::WatchedRange;
use crate::request::{WatchError, WatchRequest};
use crate::response::{NO_WATCH_ID, WatchContent, WatchResponse};
use crate::shrink::shrink_if_sparse;
use crate::stream::{Stream, StreamId, Watcher, WatcherId, WatcherState};

/// Memory that a watcher takes besides the keys of its range.
const WATCHER_BYTES: usize = 400;

/// All watchers of a member, and how far each has got.
///
/// Invariants:
/// - `up_to_date` contains exactly the watchers in this state
/// - they have got all their events before `next_revision`, which has no meaning if there are none
#[derive(Debug, Default)]
pub struct Watchers {
    streams: HashMap<StreamId, Stream>,
    up_to_date: WatcherIndex,
    next_revision: i64,
    /// Streams with lagging watchers for which nothing is being read, and maybe others.
    to_catch_up: BTreeSet<StreamId>,
    /// Streams that want to know when they have got everything up to a revision.
    progress_requests: BTreeMap<StreamId, i64>,
    /// When the watchers of a stream are told of progress.
    notifications: BTreeSet<(Instant, StreamId)>,
    counts: WatcherCounts,
}

/// Numbers for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WatcherCounts {
    /// Open streams.
    pub streams: usize,
    /// Watchers that the clients haven't cancelled.
    pub watchers: usize,
    /// Watchers that read the history.
    pub lagging: usize,
    /// Watchers that get previous key-value pairs.
    pub with_prev_kv: usize,
}

impl Watchers {
    /// Opens a stream. Its watchers can be told of progress each `notify_interval`.
    pub fn open(&mut self, stream: StreamId, notify_interval: Duration) {
        self.counts.streams += 1;
        self.streams.insert(stream, Stream::new(notify_interval));
    }

    /// Closes a stream with all its watchers.
    pub fn close(&mut self, stream: StreamId) {
        let Some(closed) = self.streams.remove(&stream) else {
            return;
        };
        self.counts.streams -= 1;
        for (&watch_id, watcher) in &closed.watchers {
            if watcher.state == WatcherState::UpToDate {
                self.up_to_date
                    .remove(&watcher.range, WatcherId { stream, watch_id });
            }
            self.forget(watcher);
        }
        if let Some(at) = closed.notify_at {
            self.notifications.remove(&(at, stream));
        }
    }

    /// Creates a watcher. `applied` is the newest revision, of which the client may know. Returns `None`
    /// if the stream is closed.
    pub fn create(
        &mut self,
        stream: StreamId,
        request: &WatchRequest,
        applied: i64,
        now: Instant,
    ) -> Option<WatchResponse> {
        let response = |watch_id, content| WatchResponse {
            watch_id,
            revision: applied,
            content,
        };
        Some(match self.try_create(stream, request, applied, now)? {
            Ok(watch_id) => response(watch_id, WatchContent::Created),
            Err(error) => response(NO_WATCH_ID, WatchContent::Refused(error)),
        })
    }

    fn try_create(
        &mut self,
        id: StreamId,
        request: &WatchRequest,
        applied: i64,
        now: Instant,
    ) -> Option<Result<i64, WatchError>> {
        let stream = self.streams.get_mut(&id)?;
        let start = request.start_revision;
        if start < 0 {
            return Some(Err(WatchError::NegativeRevision));
        }
        let Some(range) = WatchedRange::new(&request.range) else {
            return Some(Err(WatchError::EmptyRange));
        };
        let Some(watch_id) = stream.choose_id(request.watch_id) else {
            return Some(Err(WatchError::DuplicateId));
        };
        stream.bytes += WATCHER_BYTES + range.bytes();
        self.counts.watchers += 1;
        self.counts.with_prev_kv += usize::from(request.options.prev_kv);
        if request.options.progress_notify && stream.notify_at.is_none() {
            let at = now + stream.notify_interval;
            stream.notify_at = Some(at);
            self.notifications.insert((at, id));
        }
        let mut watcher = Watcher {
            range,
            next: if start == 0 { applied + 1 } else { start },
            state: WatcherState::UpToDate,
            options: request.options,
            starts_in_future: start > applied,
            is_quiet: true,
        };
        if watcher.next <= applied {
            watcher.state = WatcherState::Lagging;
            stream.lagging.insert((start, watch_id));
            self.to_catch_up.insert(id);
            self.counts.lagging += 1;
        } else {
            if self.up_to_date.is_empty() {
                self.next_revision = applied + 1;
            }
            let id = WatcherId {
                stream: id,
                watch_id,
            };
            self.up_to_date.insert_sharing(&mut watcher.range, id);
        }
        stream.watchers.insert(watch_id, watcher);
        Some(Ok(watch_id))
    }

    /// Cancels a watcher. Returns `None` if there is none with this ID.
    pub fn cancel(
        &mut self,
        stream: StreamId,
        watch_id: i64,
        applied: i64,
    ) -> Option<WatchResponse> {
        let state = self.streams.get_mut(&stream)?;
        let watcher = state.watchers.remove(&watch_id)?;
        shrink_if_sparse(&mut state.watchers);
        state.bytes -= WATCHER_BYTES + watcher.range.bytes();
        match watcher.state {
            WatcherState::UpToDate => {
                let id = WatcherId { stream, watch_id };
                self.up_to_date.remove(&watcher.range, id);
            }
            WatcherState::Lagging => {
                state.lagging.remove(&(watcher.next, watch_id));
                state.fragmenting.take_if(|it| it.watch_id == watch_id);
                if let Some(reading) = &mut state.reading {
                    reading.remove(&watch_id);
                }
            }
            WatcherState::Ended => {}
        }
        self.forget(&watcher);
        Some(WatchResponse {
            watch_id,
            revision: applied,
            content: WatchContent::Cancelled,
        })
    }

    fn forget(&mut self, watcher: &Watcher) {
        self.counts.watchers -= 1;
        self.counts.with_prev_kv -= usize::from(watcher.options.prev_kv);
        self.counts.lagging -= usize::from(watcher.state == WatcherState::Lagging);
    }

    /// Returns the first revision that the up-to-date watchers haven't got; `None` if there are none.
    #[must_use]
    pub fn next_revision(&self) -> Option<i64> {
        (!self.up_to_date.is_empty()).then_some(self.next_revision)
    }

    /// Returns the memory that the watchers of a stream take.
    #[must_use]
    pub fn bytes_of(&self, stream: StreamId) -> usize {
        self.streams.get(&stream).map_or(0, |stream| stream.bytes)
    }

    /// Returns the present numbers of streams and watchers.
    #[must_use]
    pub fn counts(&self) -> WatcherCounts {
        self.counts
    }
}
