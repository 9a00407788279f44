//! Remembers how many keys were left after the latest page of each list.
//!
//! Every page of a list counts the rest of its range at the revision of the first page. The tree doesn't know that
//! number where keys were created or deleted since. But it never changes, so each page can subtract from the last.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use crate::key_range::KeyRange;

/// A further list displaces the one that has paused for longest, which then counts again.
const LISTS_MAX: usize = 128;
/// A range with longer bounds isn't remembered.
const BOUNDS_BYTES_MAX: usize = 4 << 10;

/// The counts of some ranges at past revisions. Only the cost of a read depends on them.
#[derive(Debug, Default)]
pub(crate) struct RecentCounts(Mutex<VecDeque<KnownCount>>);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KnownCount {
    revision: i64,
    pub(crate) start: Bytes,
    end: Option<Bytes>,
    pub(crate) count: i64,
}

impl RecentCounts {
    /// Returns the count of the smallest range that contains `range` and has the same end.
    pub(crate) fn find(&self, range: &KeyRange, revision: i64) -> Option<KnownCount> {
        let (start, end) = bounds(range)?;
        let counts = self.lock();
        let fits = |it: &&KnownCount| {
            it.revision == revision && it.end.as_deref() == end && *it.start <= *start
        };
        counts
            .iter()
            .filter(fits)
            .max_by_key(|it| &it.start)
            .cloned()
    }

    /// Stores a count in place of the one that it was derived from.
    pub(crate) fn remember(
        &self,
        range: &KeyRange,
        revision: i64,
        count: i64,
        replaced: Option<&KnownCount>,
    ) {
        let Some((start, end)) = bounds(range) else {
            return;
        };
        // The originals would keep the whole request in memory.
        let (start, end) = (
            Bytes::copy_from_slice(start),
            end.map(Bytes::copy_from_slice),
        );
        let mut counts = self.lock();
        if let Some(at) = counts.iter().position(|it| Some(it) == replaced) {
            counts.remove(at);
        }
        counts.truncate(LISTS_MAX - 1);
        counts.push_front(KnownCount {
            revision,
            start,
            end,
            count,
        });
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<KnownCount>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns `None` for a range that is never remembered.
fn bounds(range: &KeyRange) -> Option<(&[u8], Option<&[u8]>)> {
    let (start, end) = match range {
        KeyRange::From(start) => (start, None),
        KeyRange::Span { start, end } if start < end => (start, Some(&end[..])),
        KeyRange::Key(_) | KeyRange::Span { .. } => return None,
    };
    (start.len() + end.map_or(0, <[u8]>::len) <= BOUNDS_BYTES_MAX).then_some((start, end))
}
