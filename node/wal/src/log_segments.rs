//! The list of the log's segments, and which of them a cut may release.
//!
//! The log consists of the segments that exist. No second place says where it begins, so nothing can disagree with
//! them. But if somebody deletes the lowest segments, the log looks as if it had been cut there. So a node refuses a
//! log that begins after the last entry that its store has applied.

use std::collections::VecDeque;

use raftery_raft::{LogId, LogIndex};

/// The number of a segment, and where the log ended when the segment was started.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct SegmentStart {
    number: u64,
    /// The log's last index when this segment began. A log that starts after this index or a higher
    /// one needs no earlier segment. Zero if this segment or a later one contains a reset, which
    /// makes all earlier segments unnecessary.
    last_before: LogIndex,
}

/// The segments of the log in ascending order. The last one is being written.
#[derive(Clone, Default, Debug)]
pub(crate) struct LogSegments(VecDeque<SegmentStart>);

impl LogSegments {
    /// Adds a segment whose first seal says that the log ends at `last`.
    pub(crate) fn push(&mut self, number: u64, last: LogId) {
        let last_before = last.index;
        self.0.push_back(SegmentStart {
            number,
            last_before,
        });
    }

    /// Records that a reset was written to the newest segment. A recovery that starts at any of
    /// these segments reaches the reset and drops all earlier entries.
    pub(crate) fn on_reset_written(&mut self) {
        for start in &mut self.0 {
            start.last_before = LogIndex(0);
        }
    }

    /// Returns the oldest segment, if the log after `up_to` doesn't need it, and the last index
    /// that a reader may need from it.
    ///
    /// `up_to` is committed, but the seal that starts the next segment may name an entry that was
    /// replaced before its index was committed. Recovery then reads the replacement and uses its
    /// term ([`crate::replay`]).
    pub(crate) fn oldest_releasable(&self, up_to: LogIndex) -> Option<(u64, LogIndex)> {
        // Segments are released one at a time. After a crash, the log may have to start at the
        // second segment, even if the third one could start it as well.
        let next = self.0.get(1).filter(|next| next.last_before <= up_to)?;
        Some((self.0[0].number, next.last_before))
    }

    /// Returns the index after which the log starts, at the latest, once it is cut at `up_to`.
    pub(crate) fn base_after_cut(&self, up_to: LogIndex) -> LogIndex {
        let bases = self.0.iter().map(|start| start.last_before);
        bases.filter(|it| *it <= up_to).max().unwrap_or_default()
    }

    pub(crate) fn pop(&mut self) {
        self.0.pop_front();
    }

    pub(crate) fn lowest_number(&self) -> Option<u64> {
        self.0.front().map(|start| start.number)
    }
}
