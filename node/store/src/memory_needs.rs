//! Estimates what a write adds to the index, before it is proposed.

use raftery_fs::Fs;

use crate::key_range::KeyRange;
use crate::op::{PutOp, RangeOp, TxnRequestOp, WriteOp};
use crate::store::Store;

impl WriteOp {
    /// Calls `visit` for each put, in both branches of a transaction.
    pub fn for_each_put(&self, mut visit: impl FnMut(&PutOp)) {
        self.for_each_write(&mut visit, &mut |_| {});
    }

    /// Calls `visit` for each range that may be deleted.
    pub fn for_each_delete(&self, mut visit: impl FnMut(&KeyRange)) {
        self.for_each_write(&mut |_| {}, &mut visit);
    }

    fn for_each_write(&self, put: &mut impl FnMut(&PutOp), delete: &mut impl FnMut(&KeyRange)) {
        match self {
            Self::Put(op) => put(op),
            Self::DeleteRange(op) => delete(&op.range),
            Self::Txn(txn) => visit_branches([&txn.success, &txn.failure], put, delete),
            Self::Compact { .. } => {}
        }
    }
}

fn visit_branches(
    branches: [&[TxnRequestOp]; 2],
    put: &mut impl FnMut(&PutOp),
    delete: &mut impl FnMut(&KeyRange),
) {
    for op in branches.into_iter().flatten() {
        match op {
            TxnRequestOp::Put(op) => put(op),
            TxnRequestOp::DeleteRange(op) => delete(&op.range),
            TxnRequestOp::Txn(txn) => visit_branches([&txn.success, &txn.failure], put, delete),
            TxnRequestOp::Range(_) => {}
        }
    }
}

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
