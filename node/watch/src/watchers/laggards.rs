//! Names the watchers that are furthest behind.

use std::sync::Arc;

use super::Watchers;
use crate::range::{Span, WatchedRange};
use crate::stream::StreamId;

/// The watcher of a stream that is furthest behind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Laggard {
    /// Its stream.
    pub stream: StreamId,
    /// The number of lagging watchers in the stream.
    pub watchers: usize,
    /// The first revision that it may still get.
    pub next_revision: i64,
    /// Its key, or the start of its range.
    pub key: Arc<[u8]>,
    /// As in etcd: empty for one key, a zero byte for all keys from `key` on.
    pub range_end: Arc<[u8]>,
}

impl Watchers {
    /// Describes up to `limit` streams with lagging watchers. The one that is furthest behind comes first.
    #[must_use]
    pub fn laggards(&self, limit: usize) -> Vec<Laggard> {
        let of_streams = self.streams.iter().filter_map(|(id, stream)| {
            let reading = stream.reading.iter().flatten();
            let first = stream.lagging.first().map(|(_, watch_id)| watch_id);
            let watchers = reading.clone().chain(first);
            let watchers = watchers.filter_map(|watch_id| stream.watchers.get(watch_id));
            let last = watchers.min_by_key(|watcher| watcher.next)?;
            let (key, range_end) = match last.range.clone() {
                WatchedRange::Key(key) => (key, Arc::default()),
                WatchedRange::Span(Span { start, end }) => {
                    (start, end.unwrap_or_else(|| Arc::from([0])))
                }
            };
            Some(Laggard {
                stream: *id,
                watchers: stream.lagging.len() + reading.count(),
                next_revision: last.next,
                key,
                range_end,
            })
        });
        let mut laggards = Vec::from_iter(of_streams);
        laggards.sort_unstable_by_key(|laggard| (laggard.next_revision, laggard.stream));
        laggards.truncate(limit);
        laggards
    }
}
