//! One stream of a client, with its watchers.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use raftery_store::{Event, HistoryPosition};

use crate::events::EventList;
use crate::range::WatchedRange;
use crate::request::WatchOptions;
use crate::response::{WatchContent, WatchResponse};

/// Identifies an open stream. IDs are never used again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub u64);

/// Identifies a watcher of this member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WatcherId {
    pub(crate) stream: StreamId,
    /// The ID in the stream.
    pub(crate) watch_id: i64,
}

/// How a watcher gets its next events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WatcherState {
    /// It gets the newest events.
    UpToDate,
    /// It reads the history.
    Lagging,
    /// It gets no more events, because it was told of a compaction or an error. As in etcd, its ID stays
    /// in use until the client cancels it.
    Ended,
}

#[derive(Debug)]
pub(crate) struct Watcher {
    pub(crate) range: WatchedRange,
    /// The first revision that it may still get. While it is up to date, this isn't updated.
    pub(crate) next: i64,
    pub(crate) state: WatcherState,
    pub(crate) options: WatchOptions,
    /// The client has asked for a revision that didn't exist yet.
    pub(crate) starts_in_future: bool,
    /// It has got no event since the last progress notification was due.
    pub(crate) is_quiet: bool,
}

impl Watcher {
    /// Returns true if it has got everything up to `revision`, and if it has begun by then.
    pub(crate) fn is_complete_at(&self, revision: i64) -> bool {
        self.state == WatcherState::UpToDate && !(self.starts_in_future && revision < self.next)
    }

    /// Returns the events of `list` that it wants.
    fn choose_events(&self, list: &Arc<EventList>) -> Option<Arc<EventList>> {
        let WatchOptions {
            no_put, no_delete, ..
        } = self.options;
        let is_wanted = |event: &Arc<Event>| {
            let is_omitted = if event.is_delete { no_delete } else { no_put };
            event.kv.mod_revision >= self.next && !is_omitted
        };
        if list.events().iter().all(is_wanted) {
            return Some(Arc::clone(list));
        }
        let chosen = list.events().iter().filter(|event| is_wanted(event));
        let chosen: Vec<_> = chosen.cloned().collect();
        (!chosen.is_empty()).then(|| Arc::new(EventList::new(chosen)))
    }

    /// Returns the response with the events of `list` that it wants, and their first revision. `revision`
    /// is the newest one that was read.
    pub(crate) fn events_response(
        &self,
        watch_id: i64,
        list: &Arc<EventList>,
        revision: i64,
    ) -> Option<(i64, WatchResponse)> {
        let events = self.choose_events(list)?;
        let first = events.events().first()?.kv.mod_revision;
        let response = WatchResponse {
            watch_id,
            revision,
            content: WatchContent::Events(events, self.options),
        };
        Some((first, response))
    }
}

/// How far a watcher has got in a revision that it reads in fragments.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fragmenting {
    pub(crate) watch_id: i64,
    pub(crate) next: HistoryPosition,
    /// Its client has got a fragment, and waits for the last one.
    has_sent: bool,
}

/// Invariant: `lagging` and `reading` together contain the IDs of exactly the lagging watchers.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) watchers: HashMap<i64, Watcher>,
    /// The memory that `watchers` take.
    pub(crate) bytes: usize,
    /// The lagging watchers, by their positions.
    pub(crate) lagging: BTreeSet<(i64, i64)>,
    /// The lagging watchers for which the history is being read.
    pub(crate) reading: Option<BTreeSet<i64>>,
    /// The revision that was last found to need fragments, or 0.
    pub(crate) large_revision: i64,
    /// The watcher in `lagging` that is between two fragments. It reads before all others.
    pub(crate) fragmenting: Option<Fragmenting>,
    /// The ID that the server chooses next, unless the client uses it.
    next_id: i64,
    /// How often the watchers that want it are told of progress.
    pub(crate) notify_interval: Duration,
    /// When they are told next; `None` if no watcher wants it.
    pub(crate) notify_at: Option<Instant>,
}

impl Stream {
    pub(crate) fn new(notify_interval: Duration) -> Self {
        Self {
            watchers: HashMap::new(),
            bytes: 0,
            lagging: BTreeSet::new(),
            reading: None,
            large_revision: 0,
            fragmenting: None,
            next_id: 0,
            notify_interval,
            notify_at: None,
        }
    }

    /// Returns the ID for a new watcher; `None` if the client has chosen one that is in use.
    pub(crate) fn choose_id(&mut self, requested: i64) -> Option<i64> {
        if requested != 0 {
            return (!self.watchers.contains_key(&requested)).then_some(requested);
        }
        while self.watchers.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        Some(self.next_id - 1)
    }

    /// Removes the watcher from `lagging` that reads a fragment now, if there is one.
    pub(crate) fn pop_fragmenting(&mut self) -> Option<Fragmenting> {
        let fragmenting = self.fragmenting.take().or_else(|| {
            let &(next, watch_id) = self.lagging.first()?;
            self.needs_fragments(watch_id).then(|| Fragmenting {
                watch_id,
                next: HistoryPosition::start_of(next),
                has_sent: false,
            })
        })?;
        self.lagging
            .remove(&(fragmenting.next.revision(), fragmenting.watch_id));
        Some(fragmenting)
    }

    /// Removes the first watcher from `lagging`, if it can share a part that begins at revision `from`. The
    /// keys of a watcher that has passed the large revision would make that too large for the others.
    pub(crate) fn pop_lagging(&mut self, from: i64) -> Option<i64> {
        let &(next, watch_id) = self.lagging.first()?;
        if self.needs_fragments(watch_id) || (from..next).contains(&self.large_revision) {
            return None;
        }
        self.lagging.pop_first();
        Some(watch_id)
    }

    /// Takes the events from `read` up to `next`. Returns the response for them, if one is due.
    pub(crate) fn on_fragment(
        &mut self,
        read: Fragmenting,
        events: &Arc<EventList>,
        next: HistoryPosition,
    ) -> Option<WatchResponse> {
        let (watch_id, revision) = (read.watch_id, read.next.revision());
        let watcher = self.watchers.get_mut(&watch_id)?;
        let chosen = watcher
            .choose_events(events)
            .filter(|it| !it.events().is_empty());
        let has_sent = read.has_sent || chosen.is_some();
        let content = if next.revision() == revision {
            self.fragmenting = Some(Fragmenting {
                watch_id,
                next,
                has_sent,
            });
            WatchContent::Fragment(chosen?, watcher.options)
        } else {
            WatchContent::Events(chosen.unwrap_or_default(), watcher.options)
        };
        watcher.is_quiet &= !has_sent;
        has_sent.then_some(WatchResponse {
            watch_id,
            revision,
            content,
        })
    }

    fn needs_fragments(&self, watch_id: i64) -> bool {
        let watcher = &self.watchers[&watch_id];
        watcher.options.fragment && watcher.next == self.large_revision
    }

    /// Returns true if it has watchers, and all of them have got everything up to `revision`.
    pub(crate) fn is_complete_at(&self, revision: i64) -> bool {
        let mut watchers = self.watchers.values();
        !self.watchers.is_empty() && watchers.all(|watcher| watcher.is_complete_at(revision))
    }
}
