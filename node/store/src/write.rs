//! Executes puts and deletes as one revision.

use std::sync::Arc;

use raftery_fs::Fs;

use crate::answer::{AnswerOptions, AnswerSize, pair_bytes};
use crate::deleted_ranges::DeletedRanges;
use crate::delta_list::DeltaList;
use crate::error::{ReadError, StoreError};
use crate::history::{Attributes, Location};
use crate::index::IndexedWrite;
use crate::key::Key;
use crate::op::{DeleteRangeOp, PutOp, RangeOp};
use crate::operation_counts::OperationCounts;
use crate::packing::pack;
use crate::record::{Namespace, Put, Record, Revision};
use crate::result::{DeleteRangeResult, KeyValue, PutResult, RangeResult};
use crate::segment::FRAME_WINDOW_BYTES;
use crate::store::Store;
use crate::write_lock::WriteLock;

/// The most bytes of keys that one write may delete. All of them are written in one frame. Ten million
/// keys of 100 bytes stay below this.
const DELETED_BYTES_MAX: u64 = 1 << 30;
/// The most bytes of values that one write may keep with `ignore_value`. They are written again, although the
/// request doesn't contain them. The largest value stays below this.
const KEPT_BYTES_MAX: u64 = 16 << 20;
/// Tombstones that take less in the log are handled one by one, which is faster.
const BATCH_BYTES_MIN: usize = if cfg!(test) { 100 } else { 4 << 10 };
const BATCH_BYTES_MAX: usize = if cfg!(test) {
    150
} else {
    FRAME_WINDOW_BYTES as usize
};

/// The keys that a write is about to delete, in batches whose tombstones the log encodes at once.
#[derive(Default)]
pub(crate) struct KeysToDelete {
    batches: Vec<Arc<[Key]>>,
    rest: Vec<Key>,
    /// The size of the tombstones of `rest`.
    rest_bytes: usize,
}

impl KeysToDelete {
    pub(crate) fn push(&mut self, key: &Key) {
        self.rest.push(key.clone());
        self.rest_bytes += Record::tombstone_bytes(key);
        self.end_batch_at(BATCH_BYTES_MAX);
    }

    fn end_batch_at(&mut self, bytes: usize) {
        if self.rest_bytes >= bytes {
            self.batches.push(self.rest.drain(..).collect());
            self.rest_bytes = 0;
        }
    }
}

/// What a rollback needs to remove changes from the index.
enum Undo {
    Write(IndexedWrite),
    /// Deleted keys, and the attributes that each had before.
    Deletes(Arc<[Key]>, DeltaList),
}

/// A write that is being executed. Its own reads see the newest state, including its changes.
pub(crate) struct RunningWrite<'a, L> {
    pub(crate) store: &'a mut L,
    /// The revision before the one that is being written.
    previous_revision: i64,
    /// The number of changes in the revision that is being written.
    changes: u32,
    undo: Vec<Undo>,
    /// Whether the write may still fail after it has deleted keys. If not, large deletes keep nothing in `undo`.
    pub(crate) may_fail_after_delete: bool,
    deleted: DeletedRanges,
    deleted_bytes: u64,
    kept_bytes: u64,
    /// Whether these two numbers have limits.
    is_limited: bool,
    answer: AnswerSize,
    operations: OperationCounts,
}

impl<'a, F: Fs, L: WriteLock<Target = Store<F>>> RunningWrite<'a, L> {
    /// Starts to execute a write. [`crate::log::Log::begin_frame`] must have been called.
    pub(crate) fn new(store: &'a mut L, answering: AnswerOptions) -> Self {
        Self {
            previous_revision: store.revision(),
            store,
            changes: 0,
            undo: Vec::new(),
            may_fail_after_delete: true,
            deleted: DeletedRanges::default(),
            deleted_bytes: 0,
            kept_bytes: 0,
            is_limited: answering.bytes_max != AnswerOptions::BEFORE_LIMITS,
            answer: AnswerSize::new(answering),
            operations: OperationCounts::default(),
        }
    }

    /// Returns the revision that reads within this write see: the next revision once the write has
    /// changed something.
    pub(crate) fn revision(&self) -> i64 {
        self.previous_revision + i64::from(self.changes > 0)
    }

    /// Reads a range. If no client waits for the answer, this reads nothing: the range was already
    /// checked.
    pub(crate) fn range(&mut self, op: &RangeOp) -> Result<RangeResult, ReadError> {
        self.operations.ranges += 1;
        self.store.share_if(|store| store.reads_long(op));
        let revision = self.revision();
        self.answer
            .add(|| self.store.range_bytes_at(op, revision))?;
        if self.answer.is_awaited {
            return self.store.range_at(op, revision);
        }
        Ok(RangeResult {
            kvs: Vec::new(),
            more: false,
            count: 0,
            revision,
        })
    }

    pub(crate) fn put(&mut self, op: &PutOp) -> Result<PutResult, ReadError> {
        self.operations.puts += 1;
        self.store.check_put(op)?;
        let revision = self.previous_revision + 1;
        let seen = self.store.index.at(&op.key, self.revision());
        let previous = seen.map(|seen| self.store.read_attributes(&op.key, seen));
        let previous = previous.transpose()?;
        let mut previous_kv = None;
        if let Some(seen) = seen {
            if op.prev_kv {
                self.answer.add(|| pair_bytes(&op.key, seen))?;
            }
            if op.ignore_value {
                self.kept_bytes += u64::from(seen.write.value_bytes());
                if self.is_limited && self.kept_bytes > KEPT_BYTES_MAX {
                    let bytes_max = KEPT_BYTES_MAX;
                    return Err(StoreError::KeepsTooMuch { bytes_max }.into());
                }
            }
            if op.ignore_value || (op.prev_kv && self.answer.is_awaited) {
                previous_kv = Some(self.store.key_value(&op.key, seen)?);
            }
        }
        let kept_value = previous_kv.as_ref().filter(|_| op.ignore_value);
        let put = Put {
            create_revision: previous.map_or(revision, |previous| previous.create_revision),
            version: previous.map_or(0, |previous| previous.version) + 1,
            lease: match &previous {
                Some(previous) if op.ignore_lease => previous.lease,
                _ => op.lease,
            },
            value: kept_value.map_or(&op.value, |kv| &kv.value),
            plain_bytes: None,
        };
        self.push(&op.key, Some(put));
        self.deleted.remove(&op.key);
        Ok(PutResult {
            prev_kv: previous_kv.filter(|_| op.prev_kv),
            revision,
        })
    }

    pub(crate) fn delete_range(
        &mut self,
        op: &DeleteRangeOp,
    ) -> Result<DeleteRangeResult, ReadError> {
        self.operations.deletes += 1;
        let revision = self.revision();
        let ranges = self.deleted.insert(&op.range);
        let is_long = |store: &Store<F>| store.scans_long(&ranges, op.prev_kv);
        self.store.share_if(is_long);
        let index = &self.store.index;
        let found = ranges
            .iter()
            .flat_map(|range| index.visible_pairs(range, revision));
        let mut gone = KeysToDelete::default();
        let mut prev_kvs: Vec<KeyValue> = Vec::new();
        for (key, seen) in found {
            if op.prev_kv {
                self.answer.add(|| pair_bytes(key, seen))?;
                if self.answer.is_awaited {
                    prev_kvs.push(self.store.key_value(key, seen)?);
                }
            }
            self.deleted_bytes += key.len() as u64;
            if self.is_limited && self.deleted_bytes > DELETED_BYTES_MAX {
                let bytes_max = DELETED_BYTES_MAX;
                return Err(StoreError::DeletesTooMuch { bytes_max }.into());
            }
            gone.push(key);
            L::report_progress(self.store);
        }
        let changes_before = self.changes;
        self.delete(gone);
        Ok(DeleteRangeResult {
            deleted: i64::from(self.changes - changes_before),
            prev_kvs,
            revision: self.revision(),
        })
    }

    pub(crate) fn delete(&mut self, mut keys: KeysToDelete) {
        keys.end_batch_at(BATCH_BYTES_MIN);
        for batch in keys.batches {
            self.delete_batch(batch);
        }
        for key in &keys.rest {
            self.push(key, None);
        }
    }

    fn delete_batch(&mut self, keys: Arc<[Key]>) {
        let first = self.next_change();
        let mut location = self.store.log.push_tombstones(first, Arc::clone(&keys));
        let mut attributes = Vec::with_capacity(keys.len());
        for key in &*keys {
            let record = Record::tombstone(key, self.next_change());
            let pushed = self.store.index.push(&record, location);
            let before = self.on_pushed(pushed).before;
            attributes.push([before.create_revision, before.version, before.lease]);
            let next = location.offset() + record.encoded_bytes() as u64;
            location = Location::new(location.slot, next);
        }
        if self.may_fail_after_delete {
            self.undo
                .push(Undo::Deletes(keys, DeltaList::new(&attributes)));
        }
    }

    fn push(&mut self, key: &[u8], put: Option<Put<'_>>) {
        let record = Record {
            namespace: Namespace::Keys,
            key,
            revision: self.next_change(),
            put,
        };
        let pushed = self.store.append(record);
        let pushed = self.on_pushed(pushed);
        self.undo.push(Undo::Write(pushed));
    }

    fn next_change(&self) -> Revision {
        Revision {
            main: self.previous_revision + 1,
            sub: self.changes,
        }
    }

    fn on_pushed(&mut self, pushed: Option<IndexedWrite>) -> IndexedWrite {
        let changes = self.changes.checked_add(1);
        self.changes = changes.expect("a request changes fewer than 2^32 keys");
        self.store.pause();
        pushed.expect("no write is newer than the next revision")
    }

    /// Gives all further changes the next revision. The earlier ones can't be rolled back any more.
    pub(crate) fn end_revision(&mut self) {
        self.previous_revision = self.revision();
        self.changes = 0;
        self.undo.clear();
    }

    /// Makes all changes visible.
    pub(crate) fn commit(self) {
        self.store.index.revision = self.revision();
        self.store.operations.add_write(self.operations);
    }

    pub(crate) fn roll_back(mut self) {
        while let Some(undo) = self.undo.pop() {
            match undo {
                Undo::Write(pushed) => self.pop(&pushed),
                Undo::Deletes(keys, attributes) => {
                    let deleted = keys.iter().cloned().zip(attributes.rows());
                    for (key, [create_revision, version, lease]) in deleted.rev() {
                        let before = Attributes {
                            create_revision,
                            version,
                            lease,
                        };
                        self.pop(&IndexedWrite { key, before });
                    }
                }
            }
        }
    }

    fn pop(&mut self, pushed: &IndexedWrite) {
        if let Some(write) = self.store.index.pop(pushed) {
            self.store.log.undo_push(&pushed.key, &write);
        }
        self.store.pause();
    }
}

impl<F: Fs> Store<F> {
    /// Lets later writes pack large values. Builds before cluster version 7 can't read those. No answer, size or hash
    /// depends on it.
    pub fn set_packs_values(&mut self, packs_values: bool) {
        self.packs_values = packs_values;
    }

    /// Adds a write to the current frame and to the index. Returns `None` if its key has a later one.
    pub(crate) fn append(&mut self, record: Record<'_>) -> Option<IndexedWrite> {
        let packed = record
            .put
            .filter(|_| self.packs_values)
            .and_then(|put| pack(put.value));
        let record = record.with_packed(packed.as_deref());
        let location = self.log.push(&record);
        self.index.push(&record, location)
    }

    /// Checks what a put needs from the state: its lease, and the existing key if the put keeps a
    /// part of it.
    pub(crate) fn check_put(&self, op: &PutOp) -> Result<(), StoreError> {
        if op.lease != 0 && !self.index.leases.exists(op.lease) {
            return Err(StoreError::LeaseNotFound { lease: op.lease });
        }
        let keeps_part = op.ignore_value || op.ignore_lease;
        if keeps_part && self.index.at(&op.key, i64::MAX).is_none() {
            return Err(StoreError::KeyNotFound);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestStore;
    use crate::{KeyRange, TxnOp, TxnRequestOp, WriteOp};

    #[test]
    fn a_refused_transaction_restores_batches_of_deleted_keys() {
        let mut store = TestStore::new();
        store.grant(1);
        for number in 0..50 {
            let put = PutOp {
                key: format!("key-{:02}", number % 23).into(),
                lease: number % 2,
                ..PutOp::default()
            };
            store.apply(&WriteOp::Put(put)).unwrap();
        }
        let delete = |from: &'static str, prev_kv| DeleteRangeOp {
            range: KeyRange::From(from.into()),
            prev_kv,
        };
        // These tombstones stay in the buffer, before those that are rolled back.
        store
            .apply(&WriteOp::DeleteRange(delete("key-18", false)))
            .unwrap();
        let expected = (store.hash(), store.lease_key_count(1));
        let txn = WriteOp::Txn(TxnOp {
            compare: Vec::new(),
            success: [delete("key-02", false), delete("key", true)]
                .map(TxnRequestOp::DeleteRange)
                .to_vec(),
            failure: Vec::new(),
        });
        let answering = AnswerOptions {
            is_awaited: true,
            bytes_max: Some(1),
        };
        store.apply_with_options(&txn, answering).unwrap_err();
        store.check_invariants();
        assert_eq!((store.hash(), store.lease_key_count(1)), expected);
        store.sync();
        store.crash(&mut fastrand::Rng::with_seed(1));
        assert_eq!((store.hash(), store.lease_key_count(1)), expected);
    }
}
