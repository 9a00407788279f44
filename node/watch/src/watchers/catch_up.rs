//! Lagging watchers read the history: one part at a time for each stream.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raftery_store::{Event, HistoryPosition, KeyRange};

use super::Watchers;
use super::delivery::compacted;
use crate::events::EventList;
use crate::index::WatcherIndex;
use crate::range::WatchedRange;
use crate::response::{WatchContent, WatchResponse};
use crate::stream::{Fragmenting, StreamId, WatcherId, WatcherState};

/// If no other watcher is up to date, one that lacks at most this many revisions counts as up to date.
/// Otherwise it would never catch up with constant writes.
const MISSING_REVISIONS_MAX: i64 = 100;
/// The most watchers for which a part of the history is read at once. The others of the stream follow.
const WATCHERS_PER_PART_MAX: usize = 512;

/// A part of the history that lagging watchers of one stream need.
#[derive(Debug)]
pub struct CatchUp {
    stream: StreamId,
    from: i64,
    index: WatcherIndex,
    /// The distinct ranges in `index`.
    ranges: Vec<WatchedRange>,
    needs_prev_kv: bool,
    /// The first revision that a watcher needs which allows fragments.
    fragments_from: i64,
    /// Set if the part is a fragment for this one watcher.
    fragmenting: Option<Fragmenting>,
}

/// Events by the ranges that are watched.
#[derive(Debug)]
pub struct SortedEvents(BTreeMap<WatchedRange, Arc<EventList>>);

/// The result of reading a part of the history.
#[derive(Debug)]
pub enum HistoryPart {
    /// All wanted events up to, but not including, revision `next`.
    Events {
        /// The events.
        events: SortedEvents,
        /// The first revision that wasn't read.
        next: i64,
    },
    /// The first revision with wanted events is large, and [`CatchUp::allows_fragments`] holds for it.
    NeedsFragments {
        /// The revision.
        revision: i64,
    },
    /// The wanted events of one revision from [`CatchUp::fragment_start`] on.
    Fragment {
        /// The events.
        events: Arc<EventList>,
        /// The first write that wasn't read. After the last fragment it is in a later revision.
        next: HistoryPosition,
    },
    /// The first revision to read was compacted.
    Compacted {
        /// The oldest revision that can be read.
        compact_revision: i64,
    },
    /// The first revision has more events than a response may contain.
    TooLarge {
        /// The revision.
        revision: i64,
    },
}

impl CatchUp {
    /// Returns the stream.
    #[must_use]
    pub fn stream(&self) -> StreamId {
        self.stream
    }

    /// Returns the first revision to read.
    #[must_use]
    pub fn from(&self) -> i64 {
        self.from
    }

    /// Returns where to read on, if the part must be a [`HistoryPart::Fragment`].
    #[must_use]
    pub fn fragment_start(&self) -> Option<HistoryPosition> {
        self.fragmenting.map(|it| it.next)
    }

    /// Returns true if one of the watchers needs `revision`, and takes it in fragments.
    #[must_use]
    pub fn allows_fragments(&self, revision: i64) -> bool {
        self.fragments_from <= revision
    }

    /// Returns the ranges that the watchers follow.
    #[must_use]
    pub fn ranges(&self) -> Vec<KeyRange> {
        self.ranges.iter().map(WatchedRange::to_key_range).collect()
    }

    /// Returns true if one of the watchers follows `key`.
    #[must_use]
    pub fn is_watched(&self, key: &[u8]) -> bool {
        self.index.is_watched(key)
    }

    /// Returns true if one of the watchers gets previous key-value pairs.
    #[must_use]
    pub fn needs_prev_kv(&self) -> bool {
        self.needs_prev_kv
    }

    /// Prepares events for [`Watchers::on_history`]. With many events this takes long.
    #[must_use]
    pub fn sort(&self, events: &[Arc<Event>]) -> SortedEvents {
        SortedEvents(self.index.sort(events))
    }
}

impl Watchers {
    /// Returns a part of the history to read, or `None` if no other part is needed at the moment. Only one
    /// part at a time is read for each stream.
    pub fn next_catch_up(&mut self) -> Option<CatchUp> {
        while let Some(id) = self.to_catch_up.pop_first() {
            let catch_up = self.begin_catch_up(id);
            if catch_up.is_some() {
                return catch_up;
            }
        }
        None
    }

    fn begin_catch_up(&mut self, id: StreamId) -> Option<CatchUp> {
        let stream = self.streams.get_mut(&id)?;
        if stream.reading.is_some() {
            return None;
        }
        let (first, _) = *stream.lagging.first()?;
        let fragmenting = stream.pop_fragmenting();
        let (from, reading) = match fragmenting {
            Some(it) => (it.next.revision(), BTreeSet::from([it.watch_id])),
            None => {
                let sharing = std::iter::from_fn(|| stream.pop_lagging(first));
                (first, sharing.take(WATCHERS_PER_PART_MAX).collect())
            }
        };
        let (mut index, mut ranges) = (WatcherIndex::default(), Vec::new());
        let (mut needs_prev_kv, mut fragments_from) = (false, i64::MAX);
        for &watch_id in &reading {
            let watcher = &stream.watchers[&watch_id];
            let watcher_id = WatcherId {
                stream: id,
                watch_id,
            };
            if index.watchers_of(&watcher.range).next().is_none() {
                ranges.push(watcher.range.clone());
            }
            index.insert(&watcher.range, watcher_id);
            if watcher.options.fragment {
                fragments_from = fragments_from.min(watcher.next);
            }
            needs_prev_kv |= watcher.options.prev_kv;
        }
        stream.reading = Some(reading);
        Some(CatchUp {
            stream: id,
            from,
            index,
            ranges,
            needs_prev_kv,
            fragments_from,
            fragmenting,
        })
    }

    /// Passes a part of the history to the watchers that need it. Those that have read everything are up
    /// to date then. `applied` is the newest revision.
    pub fn on_history(
        &mut self,
        catch_up: &CatchUp,
        part: HistoryPart,
        applied: i64,
        mut send: impl FnMut(WatchResponse),
    ) {
        let id = catch_up.stream;
        let Some(stream) = self.streams.get_mut(&id) else {
            return;
        };
        // Without those that were cancelled in the meantime.
        let reading = stream.reading.take().unwrap_or_default();
        let mut is_at_large_revision = false;
        let next = match part {
            HistoryPart::Events { events, next } => {
                self.send_history(catch_up, &reading, &events, next, &mut send);
                next
            }
            HistoryPart::NeedsFragments { revision } => {
                (stream.large_revision, is_at_large_revision) = (revision, true);
                revision
            }
            HistoryPart::Fragment { events, next } => {
                if let Some(read) = catch_up.fragmenting.filter(|_| !reading.is_empty())
                    && let Some(response) = stream.on_fragment(read, &events, next)
                {
                    send(response);
                }
                is_at_large_revision = next.revision() == catch_up.from;
                next.revision().min(catch_up.from + 1)
            }
            HistoryPart::Compacted { compact_revision } => {
                self.end_before(id, &reading, compact_revision, |watch_id| {
                    send(compacted(watch_id, compact_revision));
                });
                compact_revision
            }
            HistoryPart::TooLarge { revision } => {
                self.end_before(id, &reading, revision + 1, |watch_id| {
                    send(WatchResponse {
                        watch_id,
                        revision,
                        content: WatchContent::TooLarge { revision },
                    });
                });
                revision + 1
            }
        };
        let is_up_to_date = if is_at_large_revision {
            false
        } else if !self.up_to_date.is_empty() {
            next >= self.next_revision
        } else if next + MISSING_REVISIONS_MAX > applied {
            self.next_revision = next;
            true
        } else {
            false
        };
        for watch_id in reading {
            let id = WatcherId {
                stream: id,
                watch_id,
            };
            self.continue_from(id, next, is_up_to_date);
        }
        self.to_catch_up.insert(id);
    }

    fn send_history(
        &mut self,
        catch_up: &CatchUp,
        reading: &BTreeSet<i64>,
        events: &SortedEvents,
        next: i64,
        send: &mut impl FnMut(WatchResponse),
    ) {
        let Some(stream) = self.streams.get_mut(&catch_up.stream) else {
            return;
        };
        for (range, list) in &events.0 {
            for WatcherId { watch_id, .. } in catch_up.index.watchers_of(range) {
                let watcher = stream.watchers.get_mut(watch_id);
                let Some(watcher) = watcher.filter(|_| reading.contains(watch_id)) else {
                    continue;
                };
                if let Some((_, response)) = watcher.events_response(*watch_id, list, next - 1) {
                    watcher.is_quiet = false;
                    send(response);
                }
            }
        }
    }

    /// Ends the watchers that need revisions before `first`, and calls `ended` for each.
    fn end_before(
        &mut self,
        stream: StreamId,
        reading: &BTreeSet<i64>,
        first: i64,
        mut ended: impl FnMut(i64),
    ) {
        let Some(stream) = self.streams.get_mut(&stream) else {
            return;
        };
        for watch_id in reading {
            let watcher = stream.watchers.get_mut(watch_id);
            if let Some(watcher) = watcher.filter(|watcher| watcher.next < first) {
                watcher.state = WatcherState::Ended;
                self.counts.lagging -= 1;
                ended(*watch_id);
            }
        }
    }

    /// Lets a lagging watcher continue at revision `next`, unless it is further already.
    fn continue_from(&mut self, id: WatcherId, next: i64, is_up_to_date: bool) {
        let Some(stream) = self.streams.get_mut(&id.stream) else {
            return;
        };
        let Some(watcher) = stream.watchers.get_mut(&id.watch_id) else {
            return;
        };
        if watcher.state != WatcherState::Lagging {
            return;
        }
        watcher.next = watcher.next.max(next);
        if is_up_to_date {
            watcher.state = WatcherState::UpToDate;
            self.up_to_date.insert_sharing(&mut watcher.range, id);
            self.counts.lagging -= 1;
        } else {
            stream.lagging.insert((watcher.next, id.watch_id));
        }
    }
}
