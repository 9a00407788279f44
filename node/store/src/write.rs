//! Executes puts and deletes as one revision.

use raftery_fs::Fs;

use crate::answer::{AnswerOptions, AnswerSize, pair_bytes};
use crate::deleted_ranges::DeletedRanges;
use crate::error::{ReadError, StoreError};
use crate::index::IndexedWrite;
use crate::key::Key;
use crate::op::{DeleteRangeOp, PutOp, RangeOp};
use crate::operation_counts::OperationCounts;
use crate::packing::pack;
use crate::record::{Namespace, Put, Record, Revision};
use crate::result::{DeleteRangeResult, KeyValue, PutResult, RangeResult};
use crate::store::Store;
use crate::write_lock::WriteLock;

/// The most bytes of keys that one write may delete. All of them are in memory at the same time. Ten million
/// keys of 100 bytes stay below this.
const DELETED_BYTES_MAX: u64 = 1 << 30;
/// The most bytes of values that one write may keep with `ignore_value`. They are written again, although the
/// request doesn't contain them. The largest value stays below this.
const KEPT_BYTES_MAX: u64 = 16 << 20;

/// A write that is being executed. Its own reads see the newest state, including its changes.
pub(crate) struct RunningWrite<'a, L> {
    pub(crate) store: &'a mut L,
    /// The revision before the one that is being written.
    previous_revision: i64,
    pushed: Vec<IndexedWrite>,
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
            pushed: Vec::new(),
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
        self.previous_revision + i64::from(!self.pushed.is_empty())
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
        let mut gone: Vec<Key> = Vec::new();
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
            gone.push(Key::clone(key));
            L::report_progress(self.store);
        }
        for key in &gone {
            self.push(key, None);
        }
        Ok(DeleteRangeResult {
            deleted: gone.len() as i64,
            prev_kvs,
            revision: self.revision(),
        })
    }

    pub(crate) fn push(&mut self, key: &[u8], put: Option<Put<'_>>) {
        let sub = u32::try_from(self.pushed.len()).expect("a request changes fewer than 2^32 keys");
        let record = Record {
            namespace: Namespace::Keys,
            key,
            revision: Revision {
                main: self.previous_revision + 1,
                sub,
            },
            put,
        };
        let pushed = self.store.append(record);
        self.pushed
            .push(pushed.expect("no write is newer than the next revision"));
        self.store.pause();
    }

    /// Gives all further changes the next revision. The earlier ones can't be rolled back any more.
    pub(crate) fn end_revision(&mut self) {
        self.previous_revision = self.revision();
        self.pushed.clear();
    }

    /// Makes all changes visible.
    pub(crate) fn commit(self) {
        self.store.index.revision = self.revision();
        self.store.operations.add_write(self.operations);
    }

    pub(crate) fn roll_back(self) {
        for pushed in self.pushed.iter().rev() {
            if let Some(write) = self.store.index.pop(pushed) {
                self.store.log.undo_push(&pushed.key, &write);
            }
            self.store.pause();
        }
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
        let put = record.put.map(|put| match &packed {
            Some(value) => Put {
                value,
                plain_bytes: Some(put.value.len()),
                ..put
            },
            None => put,
        });
        let record = Record { put, ..record };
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
