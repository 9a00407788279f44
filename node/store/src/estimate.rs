//! Calculates the size of an answer from the index, before any value is read.

use std::convert::Infallible;

use raftery_fs::Fs;

use crate::answer::answered_bytes;
use crate::key_range::KeyRange;
use crate::op::{RangeOp, TxnOp, TxnRequestOp, WriteOp};
use crate::range::split_off_tail;
use crate::store::Store;

/// Adds up the size of a range's answer in several steps, so that writes can proceed between them.
#[derive(Debug)]
pub struct RangeEstimate<'a> {
    op: &'a RangeOp,
    /// The part of the range that hasn't been visited; `None` before the first step.
    rest: Option<KeyRange>,
    /// How many more pairs have to be found.
    pairs_left: usize,
    bytes: u64,
    largest_pair: u64,
}

impl<'a> RangeEstimate<'a> {
    /// Begins with the first key of the range.
    #[must_use]
    pub fn new(op: &'a RangeOp) -> Self {
        Self {
            op,
            rest: None,
            pairs_left: op.pairs_needed_max(),
            bytes: 0,
            largest_pair: 0,
        }
    }

    /// Visits up to `visits_max` keys. Returns an upper limit for the size of the answer once all keys
    /// are visited. If keys were written between two steps, the answer may be larger.
    pub fn step<F: Fs>(&mut self, store: &Store<F>, visits_max: usize) -> Option<u64> {
        self.step_at(store, store.revision(), visits_max)
    }

    /// Like [`RangeEstimate::step`], while `current_revision` is the newest revision.
    fn step_at<F: Fs>(
        &mut self,
        store: &Store<F>,
        current_revision: i64,
        visits_max: usize,
    ) -> Option<u64> {
        let op = self.op;
        let revision = op.revision_or(current_revision);
        let tail = || Some(split_off_tail(&store.index, op, revision)?.1);
        let range = (self.rest.take().or_else(tail)).unwrap_or_else(|| op.range.clone());
        let mut last = None;
        for (visits, (key, history)) in store.index.candidates(&range, revision).enumerate() {
            if self.pairs_left == 0 {
                break;
            }
            if let Some(last) = last
                && visits >= visits_max
            {
                self.rest = Some(range.after_key(last));
                return None;
            }
            last = Some(key);
            let Some(seen) = history.at(revision) else {
                continue;
            };
            self.pairs_left -= 1;
            if !op.includes_mod_revision(seen.write.revision().main) {
                continue;
            }
            let bytes = answered_bytes(op, key, seen);
            self.bytes += bytes;
            self.largest_pair = self.largest_pair.max(bytes);
        }
        Some(match u64::try_from(op.limit) {
            Ok(limit) if limit > 0 => self.bytes.min(self.largest_pair.saturating_mul(limit)),
            _ => self.bytes,
        })
    }
}

impl WriteOp {
    /// Returns an upper limit for the size of the answer. `bytes_of` returns that of each range in it.
    ///
    /// # Errors
    /// The first error of `bytes_of`.
    pub fn answer_bytes<E>(
        &self,
        bytes_of: &mut impl FnMut(&RangeOp) -> Result<u64, E>,
    ) -> Result<u64, E> {
        match self {
            Self::Put(op) if op.prev_kv => bytes_of(&RangeOp::new(KeyRange::Key(op.key.clone()))),
            Self::DeleteRange(op) if op.prev_kv => bytes_of(&RangeOp::new(op.range.clone())),
            Self::Txn(op) => op.answer_bytes(bytes_of),
            Self::Put(_) | Self::DeleteRange(_) | Self::Compact { .. } => Ok(0),
        }
    }
}

impl TxnOp {
    /// Like [`WriteOp::answer_bytes`]. Returns the size of the larger branch's answer.
    fn answer_bytes<E>(
        &self,
        bytes_of: &mut impl FnMut(&RangeOp) -> Result<u64, E>,
    ) -> Result<u64, E> {
        let mut branch_bytes = |ops: &[TxnRequestOp]| -> Result<u64, E> {
            ops.iter().try_fold(0, |sum: u64, op| {
                let bytes = match op {
                    TxnRequestOp::Range(op) => bytes_of(op)?,
                    TxnRequestOp::Put(op) if op.prev_kv => {
                        bytes_of(&RangeOp::new(KeyRange::Key(op.key.clone())))?
                    }
                    TxnRequestOp::DeleteRange(op) if op.prev_kv => {
                        bytes_of(&RangeOp::new(op.range.clone()))?
                    }
                    TxnRequestOp::Put(_) | TxnRequestOp::DeleteRange(_) => 0,
                    TxnRequestOp::Txn(op) => op.answer_bytes(bytes_of)?,
                };
                Ok(sum.saturating_add(bytes))
            })
        };
        let succeeded = branch_bytes(&self.success)?;
        Ok(succeeded.max(branch_bytes(&self.failure)?))
    }
}

impl<F: Fs> Store<F> {
    /// Returns an upper limit for the size of the answer if `op` were applied now.
    #[must_use]
    pub fn answer_bytes(&self, op: &WriteOp) -> u64 {
        let bytes_of = &mut |range: &RangeOp| Ok::<_, Infallible>(self.range_answer_bytes(range));
        let Ok(bytes) = op.answer_bytes(bytes_of);
        bytes
    }

    /// Like [`Store::answer_bytes`], for a transaction.
    #[must_use]
    pub fn txn_answer_bytes(&self, op: &TxnOp) -> u64 {
        let bytes_of = &mut |range: &RangeOp| Ok::<_, Infallible>(self.range_answer_bytes(range));
        let Ok(bytes) = op.answer_bytes(bytes_of);
        bytes
    }

    /// Like [`Store::answer_bytes`], for reading a range.
    #[must_use]
    pub fn range_answer_bytes(&self, op: &RangeOp) -> u64 {
        self.range_bytes_at(op, self.revision())
    }

    /// Returns the maximum size of a range's answer while `current_revision` is the newest
    /// revision.
    pub(crate) fn range_bytes_at(&self, op: &RangeOp, current_revision: i64) -> u64 {
        let bytes = RangeEstimate::new(op).step_at(self, current_revision, usize::MAX);
        bytes.expect("a step without a limit visits all keys")
    }
}
