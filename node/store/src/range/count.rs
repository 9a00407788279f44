//! Counts the keys of a range that its answer doesn't contain.

use crate::index::Index;
use crate::key_range::KeyRange;
use crate::recent_counts::KnownCount;

/// Counts a range in several steps. One is enough unless keys in it were created or deleted after the revision.
#[derive(Debug, Clone)]
pub(super) struct RangeCount {
    range: KeyRange,
    revision: i64,
    /// The count of an earlier page. With it, only the keys between the two starts are counted.
    earlier: Option<KnownCount>,
    /// What is still to be counted.
    rest: KeyRange,
    count: i64,
}

impl RangeCount {
    /// Only a read that `may_pause` uses an earlier page: that visits keys outside of the range, which the limits of
    /// a transaction don't cover.
    pub(super) fn new(
        index: &Index,
        range: &KeyRange,
        revision: i64,
        may_pause: bool,
    ) -> Box<Self> {
        let earlier = (may_pause && revision < index.revision)
            .then(|| index.recent_counts.find(range, revision))
            .flatten();
        let rest = match &earlier {
            Some(earlier) => KeyRange::Span {
                start: earlier.start.clone(),
                end: range.start().clone(),
            },
            None => range.clone(),
        };
        Box::new(Self {
            range: range.clone(),
            revision,
            earlier,
            rest,
            count: 0,
        })
    }

    /// Visits about `visits_left` keys. Returns the count once it is complete.
    pub(super) fn step(&mut self, index: &Index, visits_left: &mut usize) -> Option<i64> {
        let (count, paused_after) = index.count(&self.rest, self.revision, visits_left);
        self.count += count;
        if let Some(key) = paused_after {
            self.rest = self.rest.after_key(key);
            return None;
        }
        let earlier = self.earlier.as_ref();
        let count = earlier.map_or(self.count, |earlier| earlier.count - self.count);
        // An import can still add to the newest revision, and a running write can be rolled back.
        if self.revision < index.revision {
            index
                .recent_counts
                .remember(&self.range, self.revision, count, earlier);
        }
        Some(count)
    }
}
