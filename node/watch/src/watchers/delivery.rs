//! Passes the newest events to the watchers that are up to date.

use std::sync::Arc;

use raftery_store::Event;

use super::Watchers;
use crate::range::WatchedRange;
use crate::response::{WatchContent, WatchResponse};
use crate::stream::{StreamId, WatcherId, WatcherState};

impl Watchers {
    /// Returns true if an up-to-date watcher follows `key`.
    #[must_use]
    pub fn is_watched(&self, key: &[u8]) -> bool {
        self.up_to_date.is_watched(key)
    }

    /// Counts the pairs of a key and a watched range that contains it. Returns the position of the key with
    /// which they exceed `max`.
    pub fn first_beyond<'a>(
        &self,
        max: usize,
        mut keys: impl Iterator<Item = &'a [u8]>,
    ) -> Option<usize> {
        let mut matches = 0;
        keys.position(|key| {
            matches += self.up_to_date.count_ranges_with(key);
            matches > max
        })
    }

    /// Passes on the events from [`Watchers::next_revision`] up to, but not including, revision `next`.
    /// `send` returns false if a stream has no room. The watcher then reads these events from the history
    /// later.
    pub fn on_new_events(
        &mut self,
        events: &[Arc<Event>],
        next: i64,
        mut send: impl FnMut(StreamId, WatchResponse) -> bool,
    ) {
        for (range, list) in self.up_to_date.sort(events) {
            let mut without_room = Vec::new();
            for id in self.up_to_date.watchers_of(&range) {
                let stream = self.streams.get_mut(&id.stream);
                let watcher = stream.and_then(|stream| stream.watchers.get_mut(&id.watch_id));
                let watcher = watcher.expect("the index contains only existing watchers");
                let response = watcher.events_response(id.watch_id, &list, next - 1);
                let Some((first, response)) = response else {
                    continue;
                };
                if send(id.stream, response) {
                    watcher.is_quiet = false;
                } else {
                    without_room.push((*id, first));
                }
            }
            self.fall_behind(&range, &without_room);
        }
        self.next_revision = next;
        self.answer_progress_requests(&mut send);
    }

    /// Makes the up-to-date watchers of `key` read the history from `revision` on. This is for revisions
    /// with so many events that the others shouldn't wait for them.
    pub fn leave_to_history(&mut self, key: &[u8], revision: i64) {
        for range in self.up_to_date.ranges_with(key) {
            let watchers = self.up_to_date.watchers_of(&range);
            let watchers: Vec<_> = watchers.map(|id| (*id, revision)).collect();
            self.fall_behind(&range, &watchers);
        }
    }

    /// Makes up-to-date watchers of a range read the history, each from a revision on.
    fn fall_behind(&mut self, range: &WatchedRange, watchers: &[(WatcherId, i64)]) {
        for (id, revision) in watchers {
            let Some(stream) = self.streams.get_mut(&id.stream) else {
                continue;
            };
            let Some(watcher) = stream.watchers.get_mut(&id.watch_id) else {
                continue;
            };
            if *revision < watcher.next {
                continue; // It begins later.
            }
            watcher.next = *revision;
            watcher.state = WatcherState::Lagging;
            watcher.starts_in_future = false;
            stream.lagging.insert((watcher.next, id.watch_id));
            self.to_catch_up.insert(id.stream);
            self.counts.lagging += 1;
            self.up_to_date.remove(range, *id);
        }
    }

    /// Ends all up-to-date watchers that need events before the compact revision. This happens if a
    /// snapshot has replaced the store, and the leader had compacted the events in the meantime.
    pub fn on_compacted(
        &mut self,
        compact_revision: i64,
        mut send: impl FnMut(StreamId, WatchResponse),
    ) {
        let position = self.next_revision;
        for (stream_id, stream) in &mut self.streams {
            for (watch_id, watcher) in &mut stream.watchers {
                if watcher.state != WatcherState::UpToDate
                    || watcher.next.max(position) >= compact_revision
                {
                    continue;
                }
                watcher.state = WatcherState::Ended;
                let id = WatcherId {
                    stream: *stream_id,
                    watch_id: *watch_id,
                };
                self.up_to_date.remove(&watcher.range, id);
                send(*stream_id, compacted(*watch_id, compact_revision));
            }
        }
        self.next_revision = position.max(compact_revision);
    }
}

/// Returns the response that ends a watcher because of a compaction.
pub(super) fn compacted(watch_id: i64, compact_revision: i64) -> WatchResponse {
    WatchResponse {
        watch_id,
        revision: 0,
        content: WatchContent::Compacted { compact_revision },
    }
}
