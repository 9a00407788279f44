//! The writes of some keys within a part of the history, collected from the keys' own histories.
//!
//! Applied revisions never change. So a window stays true while it is collected in steps, and all watchers of a
//! range can share it.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use crate::history::KeyHistory;
use crate::key::Key;
use crate::key_range::KeyRange;
use crate::record::Revision;

/// A window ends early rather than hold more writes. One response to a lagging watcher has about as many.
const WRITES_MAX: usize = if cfg!(test) { 8 } else { 1024 };
/// A walk over fewer keys is cheap to repeat, and isn't kept.
const SHARED_KEYS_MIN: usize = if cfg!(test) { 3 } else { 64 };
/// The limits of [`SharedWalks`].
const SHARED_WALKS_MAX: usize = 256;
const SHARED_BYTES_MAX: usize = 512 << 10;

/// Invariant: `writes` has all writes within `span` of the keys that were added, and none after it.
#[derive(Debug)]
pub(crate) struct WriteWindow {
    pub(crate) span: Range<Revision>,
    writes: BTreeSet<Revision>,
}

impl WriteWindow {
    /// Creates a window that reaches up to and including revision `newest`. Adding keys narrows it.
    pub(crate) fn up_to(newest: i64) -> Self {
        let start_of = |main| Revision { main, sub: 0 };
        Self {
            span: start_of(i64::MIN)..start_of(newest + 1),
            writes: BTreeSet::new(),
        }
    }

    /// Adds the writes of a key from `from` on. Returns the number of writes that it has visited.
    pub(crate) fn add_key(&mut self, history: &KeyHistory, from: Revision) -> usize {
        let writes = history.writes();
        let (older, newer) = writes.split_at(writes.partition_point(|it| it.revision() < from));
        if let Some(omitted) = older.last() {
            let Revision { main, sub } = omitted.revision();
            self.span.start = self.span.start.max(Revision { main, sub: sub + 1 });
        }
        self.add(newer.iter().map(|write| write.revision()))
    }

    /// Like [`WriteWindow::add_key`], for all keys of a window that contains `from`.
    fn add_window(&mut self, other: &Self, from: Revision) -> usize {
        self.span = self.span.start.max(from)..self.span.end.min(other.span.end);
        self.writes.split_off(&self.span.end);
        self.add(other.writes_from(from))
    }

    fn add(&mut self, sorted: impl Iterator<Item = Revision>) -> usize {
        let mut visits = 0;
        for write in sorted {
            if write >= self.span.end {
                break;
            }
            visits += 1;
            self.writes.insert(write);
            if self.writes.len() > WRITES_MAX
                && let Some(last) = self.writes.pop_last()
            {
                self.span.end = last;
            }
        }
        visits
    }

    pub(crate) fn writes_from(&self, from: Revision) -> impl Iterator<Item = Revision> {
        self.writes.range(from..).copied()
    }
}

/// Collects the window of one range, in key order.
#[derive(Debug)]
pub(crate) struct RangeWalk {
    range: KeyRange,
    /// The keys that it hasn't visited. `None` once it is complete.
    rest: Option<KeyRange>,
    /// The position of the watcher that began it. Watchers that are further must not narrow the window.
    from: Revision,
    keys: usize,
    window: WriteWindow,
}

impl RangeWalk {
    /// Continues for about `visits_max` keys and writes, and returns their number.
    pub(crate) fn step<'a, I: Iterator<Item = (&'a Key, &'a KeyHistory)>>(
        &mut self,
        visits_max: usize,
        histories: impl FnOnce(&KeyRange) -> I,
    ) -> usize {
        let Some(rest) = self.rest.take() else {
            return 0;
        };
        let mut visits = 0;
        for (key, history) in histories(&rest) {
            self.keys += 1;
            visits += 1 + self.window.add_key(history, self.from);
            if visits >= visits_max {
                self.rest = Some(rest.after_key(key));
                break;
            }
        }
        visits
    }

    /// Adds its writes to `window` and returns their number, if it is complete and contains `from`.
    pub(crate) fn add_to(&self, window: &mut WriteWindow, from: Revision) -> Option<usize> {
        (self.rest.is_none() && self.window.span.contains(&from))
            .then(|| window.add_window(&self.window, from))
    }

    fn bytes(&self) -> usize {
        let end_bytes = match &self.range {
            KeyRange::Span { end, .. } => end.len(),
            KeyRange::Key(_) | KeyRange::From(_) => 0,
        };
        let rest_bytes = self.rest.as_ref().map_or(0, |rest| rest.start().len());
        // The nodes of a B-tree are about half full.
        let write_bytes = 2 * size_of::<Revision>() * self.window.writes.len();
        self.range.start().len() + end_bytes + rest_bytes + write_bytes
    }
}

/// The latest walks, complete or not. The one that was used last is at the back.
#[derive(Debug, Default)]
pub(crate) struct SharedWalks {
    walks: VecDeque<RangeWalk>,
    bytes: usize,
}

impl SharedWalks {
    /// Removes the most useful walk of `range` that contains `from`, or begins one up to revision `newest`.
    pub(crate) fn take(&mut self, range: &KeyRange, from: Revision, newest: i64) -> RangeWalk {
        let best = (self.walks.iter().enumerate())
            .filter(|(_, walk)| walk.window.span.contains(&from) && walk.range == *range)
            .max_by_key(|(_, walk)| (walk.rest.is_none(), walk.window.span.end))
            .map(|(at, _)| at);
        best.and_then(|at| self.remove(at))
            .unwrap_or_else(|| RangeWalk {
                range: range.clone(),
                rest: Some(range.clone()),
                from,
                keys: 0,
                window: WriteWindow::up_to(newest),
            })
    }

    pub(crate) fn keep(&mut self, walk: RangeWalk) {
        if walk.rest.is_none() && walk.keys < SHARED_KEYS_MIN {
            return;
        }
        self.bytes += walk.bytes();
        self.walks.push_back(walk);
        while self.walks.len() > SHARED_WALKS_MAX || self.bytes > SHARED_BYTES_MAX {
            self.remove(0);
        }
    }

    fn remove(&mut self, at: usize) -> Option<RangeWalk> {
        self.walks
            .remove(at)
            .inspect(|walk| self.bytes -= walk.bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_walks_are_limited_in_number_and_size() {
        for (key_bytes, expected) in [(4, SHARED_WALKS_MAX), (SHARED_BYTES_MAX / 64, 32)] {
            let mut shared = SharedWalks::default();
            for number in 0..300_u32 {
                let range = KeyRange::From(number.to_be_bytes().repeat(key_bytes / 4).into());
                let walk = shared.take(&range, Revision { main: 1, sub: 0 }, 9);
                shared.keep(walk);
            }
            assert_eq!(shared.walks.len(), expected);
        }
    }
}
