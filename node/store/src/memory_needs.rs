//! Estimates what a write adds to the index, before it is proposed.

use raftery_fs::Fs;

use crate::key_range::KeyRange;
use crate::op::RangeOp;
use crate::store::Store;

impl<F: Fs> Store<F> {
    /// Returns the number of keys that exist in `range`.
    #[must_use]
    pub fn live_keys_in(&self, range: &KeyRange) -> u64 {
        let count = RangeOp {
            count_only: true,
            ..RangeOp::new(range.clone())
        };
        // A count at the newest revision reads no file, and so cannot fail.
        self.range(&count).map_or(0, |it| it.count.unsigned_abs())
    }

    /// Returns the most memory that deleting so many keys takes until it is compacted.
    #[must_use]
    pub fn memory_for_deleting(&self, keys: u64) -> u64 {
        self.index.memory_for_deleting(keys.min(self.live_keys()))
    }

    /// Returns the number of writes after the compact revision. It is too high while a compaction is swept.
    #[must_use]
    pub fn uncompacted_writes(&self) -> u64 {
        self.index.uncompacted_writes()
    }
}
