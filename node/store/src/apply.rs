//! Applies committed entries to the store.

use raftery_fs::Fs;

use crate::answer::AnswerOptions;
use crate::applied::AppliedId;
use crate::blobs::{self, Blob};
use crate::error::{ReadError, StoreError, StoreIoError};
use crate::op::WriteOp;
use crate::result::WriteResult;
use crate::store::Store;
use crate::write::RunningWrite;
use crate::write_lock::WriteLock;

impl<F: Fs> Store<F> {
    /// Applies one committed operation. Entry `at` must be newer than all previous ones. Returns
    /// the whole answer.
    ///
    /// Each request gets one revision, as in etcd: a transaction increases the revision once, and a
    /// request that changes nothing doesn't increase it. If the state machine refuses the
    /// operation, every member returns the same [`StoreError`], and the entry counts as applied.
    ///
    /// # Errors
    /// [`StoreIoError`] if a required value can't be read, or if a full buffer or segment can't be
    /// written. The entry isn't applied then, and nothing has changed.
    pub fn apply(
        &mut self,
        at: AppliedId,
        op: &WriteOp,
    ) -> Result<Result<WriteResult, StoreError>, StoreIoError> {
        Self::apply_with_options(self, at, op, AnswerOptions::UNLIMITED)
    }

    /// Like [`Store::apply`], with control over the answer. `answering.is_awaited` doesn't
    /// influence how the store changes.
    ///
    /// # Errors
    /// As [`Store::apply`].
    pub fn apply_with_options(
        mut store: impl WriteLock<Target = Self>,
        at: AppliedId,
        op: &WriteOp,
        answering: AnswerOptions,
    ) -> Result<Result<WriteResult, StoreError>, StoreIoError> {
        store.log.begin_frame()?;
        if let WriteOp::Compact { revision } = op {
            return Ok(Self::compact(store, at, *revision));
        }
        let mut write = RunningWrite::new(&mut store, answering);
        write.may_fail_after_delete = !matches!(op, WriteOp::DeleteRange(_));
        let result = match op {
            WriteOp::Put(op) => write.put(op).map(WriteResult::Put),
            WriteOp::DeleteRange(op) => write.delete_range(op).map(WriteResult::DeleteRange),
            WriteOp::Txn(op) => write.txn(op).map(WriteResult::Txn),
            WriteOp::Compact { .. } => unreachable!("handled above"),
        };
        let result = match result {
            Ok(result) => {
                write.commit();
                Ok(result)
            }
            Err(ReadError::Refused(refusal)) => {
                write.roll_back();
                store.log.clear_frame();
                Err(refusal)
            }
            Err(ReadError::Io(error)) => {
                write.roll_back();
                store.log.cancel_frame();
                return Err(error);
            }
        };
        store.log.finish_frame(at, None, None);
        Ok(result)
    }

    /// Records that entry `at` was applied, although it contains no operation for the store. The
    /// entry must be newer than all previous ones.
    ///
    /// `meta` describes what the entry changed in the caller's own state; [`Store::open`] returns
    /// it. `blob` is data that the caller keeps on disk instead of in memory. It stays readable
    /// until it is dropped, even if its segment is rewritten.
    ///
    /// # Errors
    /// If a full buffer or segment can't be written. Nothing is recorded then.
    ///
    /// # Panics
    /// If the blob's number isn't greater than all previous ones.
    pub fn record_applied(
        &mut self,
        at: AppliedId,
        meta: Option<&[u8]>,
        blob: Option<Blob<'_>>,
    ) -> Result<(), StoreIoError> {
        self.log.begin_frame()?;
        if let Some(Blob { number, bytes }) = blob {
            let key = blobs::blob_key(number);
            let record = blobs::blob_record(&key, bytes);
            let location = self.log.push(&record);
            let is_newer = self.blobs.push(&record, location);
            assert!(
                is_newer,
                "blob {number} isn't greater than all previous ones"
            );
        }
        self.log.finish_frame(at, None, meta);
        Ok(())
    }

    fn compact(
        mut store: impl WriteLock<Target = Self>,
        at: AppliedId,
        revision: i64,
    ) -> Result<WriteResult, StoreError> {
        let refusal = if revision <= store.index.compact_revision {
            Some(StoreError::Compacted {
                requested: revision,
                compact_revision: store.index.compact_revision,
            })
        } else if revision > store.index.revision {
            Some(StoreError::FutureRevision {
                requested: revision,
                current_revision: store.index.revision,
            })
        } else {
            None
        };
        if let Some(refusal) = refusal {
            store.log.finish_frame(at, None, None);
            return Err(refusal);
        }
        store.share_if(|_| true);
        let freed = store.index.bytes_freed_by_compaction(revision);
        store.index.compact(revision, freed);
        store.log.finish_frame(at, Some(revision), None);
        Ok(WriteResult::Compact {
            revision: store.index.revision,
        })
    }
}
