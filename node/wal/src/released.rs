//! Segments that the log no longer needs. Some still hold entries for lagging members; the others
//! are kept to become the next segments.
//!
//! While a member fetches a snapshot of gigabytes, clients write more than memory can hold. Without the old segments,
//! that member would need another snapshot, and would never catch up.

use std::collections::VecDeque;

use raftery_raft::LogIndex;

/// Number of released segments that are kept for reuse. Any more are removed.
const REUSABLE_SEGMENTS_MAX: usize = 2;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ReleasedSegment {
    number: u64,
    /// The last entry that a reader may need from this segment.
    last: LogIndex,
}

/// The released segments, oldest first.
#[derive(Default, Debug)]
pub(crate) struct ReleasedSegments {
    segments: VecDeque<ReleasedSegment>,
    /// Readers need only entries after this index.
    keep_after: LogIndex,
}

impl ReleasedSegments {
    /// Returns the list of segments that an earlier process released. No reader needs them.
    pub(crate) fn from_disk(numbers: Vec<u64>) -> Self {
        let last = LogIndex(0);
        let segments = numbers
            .into_iter()
            .map(|number| ReleasedSegment { number, last });
        Self {
            segments: segments.collect(),
            keep_after: last,
        }
    }

    /// Records that readers need only entries after `index`.
    pub(crate) fn keep_after(&mut self, index: LogIndex) {
        self.keep_after = self.keep_after.max(index);
    }

    /// Returns true if a segment whose last entry is `last` should be kept when it is released.
    pub(crate) fn should_keep(&self, last: LogIndex) -> bool {
        last > self.keep_after || self.reusable_positions().count() < REUSABLE_SEGMENTS_MAX
    }

    pub(crate) fn push(&mut self, number: u64, last: LogIndex) {
        self.segments.push_back(ReleasedSegment { number, last });
    }

    /// Returns the newest segment that no reader needs, and removes it from the list.
    pub(crate) fn take_reusable(&mut self) -> Option<u64> {
        let place = self.reusable_positions().next_back()?;
        self.segments.remove(place).map(|old| old.number)
    }

    /// Like [`ReleasedSegments::take_reusable`], but returns `None` if there are only as many
    /// segments as should be kept for reuse.
    pub(crate) fn take_surplus(&mut self) -> Option<u64> {
        self.has_surplus().then(|| self.take_reusable()).flatten()
    }

    pub(crate) fn has_surplus(&self) -> bool {
        self.reusable_positions().count() > REUSABLE_SEGMENTS_MAX
    }

    /// Returns the oldest released segment, even if a reader may still need it, and removes it from
    /// the list.
    pub(crate) fn take_oldest(&mut self) -> Option<u64> {
        self.segments.pop_front().map(|old| old.number)
    }

    fn reusable_positions(&self) -> impl DoubleEndedIterator<Item = usize> + '_ {
        let segments = self.segments.iter().enumerate();
        let is_unread = |old: &ReleasedSegment| old.last <= self.keep_after;
        segments.filter_map(move |(place, old)| is_unread(old).then_some(place))
    }
}
