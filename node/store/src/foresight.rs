//! Finds the values that a write or a transaction will need from the disk, so that they can be fetched before the store
//! is locked for it. A wrong guess costs only time.

use raftery_fs::Fs;

use crate::answer::LONG_VISITS;
use crate::key_range::KeyRange;
use crate::op::{Compare, DeleteRangeOp, PutOp, TxnOp, TxnRequestOp, WriteOp};
use crate::range::{ColdPairs, ColdSearch};
use crate::store::Store;

struct Foresight<'a, F: Fs> {
    store: &'a Store<F>,
    search: ColdSearch<'a, F>,
    is_awaited: bool,
}

impl WriteOp {
    /// Returns true if executing it may read values, also those for the answer if `is_awaited`.
    #[must_use]
    pub fn reads_values(&self, is_awaited: bool) -> bool {
        (is_awaited && self.returns_pairs())
            || self.keeps_values()
            || matches!(self, Self::Txn(op) if compares_values(op))
    }
}

fn compares_values(op: &TxnOp) -> bool {
    let mut nested = op.success.iter().chain(&op.failure);
    op.compare.iter().any(Compare::reads_values)
        || nested.any(|op| matches!(op, TxnRequestOp::Txn(op) if compares_values(op)))
}

impl<F: Fs> Store<F> {
    /// Returns the values that `op` would read now and that aren't in memory. It is quick, since it looks only at the
    /// first thousand keys.
    pub fn cold_values(&self, op: &WriteOp, is_awaited: bool) -> ColdPairs<F> {
        let mut foresight = Foresight::new(self, is_awaited);
        match op {
            _ if !op.reads_values(is_awaited) => {}
            WriteOp::Put(op) => foresight.put(op),
            WriteOp::DeleteRange(op) => foresight.delete(op),
            WriteOp::Txn(op) => foresight.txn(op),
            WriteOp::Compact { .. } => {}
        }
        foresight.search.finish()
    }

    /// Like [`Store::cold_values`], for a transaction whose client waits.
    pub fn cold_txn_values(&self, op: &TxnOp) -> ColdPairs<F> {
        let mut foresight = Foresight::new(self, true);
        foresight.txn(op);
        foresight.search.finish()
    }
}

impl<'a, F: Fs> Foresight<'a, F> {
    fn new(store: &'a Store<F>, is_awaited: bool) -> Self {
        let search = ColdSearch::new(store, LONG_VISITS);
        Self {
            store,
            search,
            is_awaited,
        }
    }

    fn put(&mut self, op: &PutOp) {
        if op.ignore_value || (op.prev_kv && self.is_awaited) {
            self.newest_values(&KeyRange::Key(op.key.clone()));
        }
    }

    fn delete(&mut self, op: &DeleteRangeOp) {
        if op.prev_kv && self.is_awaited {
            self.newest_values(&op.range);
        }
    }

    fn txn(&mut self, op: &TxnOp) {
        for compare in op.compare.iter().filter(|it| it.reads_values()) {
            self.newest_values(&compare.range);
        }
        // Kubernetes asks for the old value only in the branch that is rarely taken.
        let is_cheap = |it: &Compare| !it.reads_values() && matches!(it.range, KeyRange::Key(_));
        let is_known = !self.store.is_writing() && op.compare.iter().all(is_cheap);
        let holds = is_known
            .then(|| self.store.compares_hold(&op.compare).ok())
            .flatten();
        let success = op.success.iter().filter(|_| holds != Some(false));
        for op in success.chain(op.failure.iter().filter(|_| holds != Some(true))) {
            match op {
                TxnRequestOp::Range(op) if self.is_awaited && !op.count_only => {
                    let revision = op.revision_or(self.store.revision());
                    (self.search).look_at(
                        &op.range,
                        revision,
                        !op.keys_only,
                        op.pairs_needed_max(),
                    );
                }
                TxnRequestOp::Range(_) => {}
                TxnRequestOp::Put(op) => self.put(op),
                TxnRequestOp::DeleteRange(op) => self.delete(op),
                TxnRequestOp::Txn(op) => self.txn(op),
            }
        }
    }

    fn newest_values(&mut self, range: &KeyRange) {
        (self.search).look_at(range, self.store.revision(), true, usize::MAX);
    }
}
