//! Transactions: evaluate the compares against the state before the transaction, then execute one
//! branch. All its changes get the same revision.
//!
//! First, the branches of all nested transactions are chosen, also against the state before the
//! outermost transaction. The choices are stored in preorder. Two further passes, which check and
//! execute the operations, read them in the same order.

use std::cmp::Ordering;

use bytes::Bytes;
use raftery_fs::Fs;

use crate::error::{ReadError, StoreError, StoreIoError};
use crate::history::{Attributes, VisibleWrite};
use crate::key::Key;
use crate::op::{Compare, CompareResult, CompareTarget, RangeOp, TxnOp, TxnRequestOp};
use crate::result::{TxnResponseOp, TxnResult};
use crate::store::Store;
use crate::write::RunningWrite;
use crate::write_lock::WriteLock;

/// A compare reads about so many bytes of records at once.
const COMPARED_BYTES_AT_ONCE: u64 = 64 << 10;

impl<F: Fs> Store<F> {
    /// Executes a read-only transaction.
    ///
    /// # Errors
    /// [`StoreError::Compacted`], [`StoreError::FutureRevision`]; [`StoreError::WriteInReadTxn`]
    /// unless [`TxnOp::is_read_only`]; [`ReadError::Io`] if a value can't be read.
    pub fn read_txn(&self, op: &TxnOp) -> Result<TxnResult, ReadError> {
        let (succeeded, ranges) = self.begin_read_txn(op)?;
        let read = |op| Ok(TxnResponseOp::Range(self.range(op)?));
        Ok(TxnResult {
            succeeded,
            responses: ranges
                .into_iter()
                .map(read)
                .collect::<Result<_, ReadError>>()?,
            revision: self.revision(),
        })
    }

    /// Evaluates the compares of a read-only transaction. Returns whether they hold, and the ranges
    /// that the client gets.
    ///
    /// # Errors
    /// See [`Store::read_txn`].
    pub fn begin_read_txn<'a>(&self, op: &'a TxnOp) -> Result<(bool, Vec<&'a RangeOp>), ReadError> {
        if !op.is_read_only() {
            return Err(StoreError::WriteInReadTxn.into());
        }
        let succeeded = self.compares_hold(&op.compare)?;
        let mut ranges = Vec::new();
        for op in executed_ops(op, succeeded) {
            if let TxnRequestOp::Range(range) = op {
                self.check_range(range)?;
                ranges.push(range);
            }
        }
        Ok((succeeded, ranges))
    }

    pub(crate) fn compares_hold(&self, compares: &[Compare]) -> Result<bool, StoreIoError> {
        for compare in compares {
            if !self.compare_holds(compare)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn compare_holds(&self, compare: &Compare) -> Result<bool, StoreIoError> {
        let mut pairs = self
            .index
            .visible_pairs(&compare.range, self.revision())
            .peekable();
        if pairs.peek().is_none() {
            // A value can't express "missing", so a compare with a value never holds for a missing
            // key.
            let order = number_compared(compare, 0, Attributes::default());
            return Ok(order.is_some_and(|order| satisfies_compare(compare, order)));
        }
        if let CompareTarget::Value(value) = &compare.target {
            return self.all_values(pairs, |found| satisfies_compare(compare, found.cmp(value)));
        }
        for (key, seen) in pairs {
            let mod_revision = seen.write.revision().main;
            let number = number_compared(compare, mod_revision, self.read_attributes(key, seen)?);
            if !satisfies_compare(compare, number.expect("all other targets are numbers")) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns true if the values of all `pairs` pass. All writes wait for this, so neighbours are read at once.
    fn all_values<'a>(
        &self,
        mut pairs: impl Iterator<Item = (&'a Key, VisibleWrite<'a>)>,
        passes: impl Fn(&Bytes) -> bool,
    ) -> Result<bool, StoreIoError> {
        while let Some(first) = pairs.next() {
            let mut batch = vec![first];
            let mut bytes = first.1.write.record_bytes(first.0);
            while bytes < COMPARED_BYTES_AT_ONCE
                && let Some((key, seen)) = pairs.next()
            {
                bytes += seen.write.record_bytes(key);
                batch.push((key, seen));
            }
            let writes = batch.iter().map(|(key, seen)| (&key[..], seen.write));
            let mut all_pass = true;
            let is_in_memory =
                (self.log).read_many(writes, |_, record| all_pass &= passes(&record.value))?;
            if !all_pass {
                return Ok(false);
            }
            if !is_in_memory {
                for (key, seen) in batch {
                    if !passes(&self.key_value(key, seen)?.value) {
                        return Ok(false);
                    }
                }
            }
        }
        Ok(true)
    }

    /// Chooses the branches of `op` and its nested transactions, in preorder.
    fn choose_branches(&self, op: &TxnOp, choices: &mut Vec<bool>) -> Result<(), StoreIoError> {
        let succeeded = self.compares_hold(&op.compare)?;
        choices.push(succeeded);
        for op in executed_ops(op, succeeded) {
            if let TxnRequestOp::Txn(nested) = op {
                self.choose_branches(nested, choices)?;
            }
        }
        Ok(())
    }

    /// Checks all operations of a transaction in their order, before any is executed.
    fn check_txn(
        &self,
        op: &TxnOp,
        choices: &mut impl Iterator<Item = bool>,
    ) -> Result<(), StoreError> {
        for op in executed_ops(op, next_choice(choices)) {
            match op {
                TxnRequestOp::Range(op) => self.check_range(op)?,
                TxnRequestOp::Put(op) => self.check_put(op)?,
                TxnRequestOp::DeleteRange(_) => {}
                TxnRequestOp::Txn(op) => self.check_txn(op, choices)?,
            }
        }
        Ok(())
    }

    /// Checks a range's revision against the state before the transaction. Unlike outside of
    /// transactions, a negative revision counts as compacted.
    fn check_range(&self, op: &RangeOp) -> Result<(), StoreError> {
        if op.revision != 0 {
            self.check_readable(op.revision, self.revision())?;
        }
        Ok(())
    }
}

impl<F: Fs, L: WriteLock<Target = Store<F>>> RunningWrite<'_, L> {
    pub(crate) fn txn(&mut self, op: &TxnOp) -> Result<TxnResult, ReadError> {
        let mut choices = Vec::new();
        self.store.share_if(|_| true);
        self.store.choose_branches(op, &mut choices)?;
        self.store.check_txn(op, &mut choices.iter().copied())?;
        let mut result = self.execute_branch(op, &mut choices.iter().copied())?;
        result.revision = self.revision();
        Ok(result)
    }

    fn execute_branch(
        &mut self,
        op: &TxnOp,
        choices: &mut impl Iterator<Item = bool>,
    ) -> Result<TxnResult, ReadError> {
        let succeeded = next_choice(choices);
        let mut responses = Vec::new();
        for op in executed_ops(op, succeeded) {
            responses.push(match op {
                TxnRequestOp::Range(op) => TxnResponseOp::Range(self.range(op)?),
                TxnRequestOp::Put(op) => TxnResponseOp::Put(self.put(op)?),
                TxnRequestOp::DeleteRange(op) => TxnResponseOp::DeleteRange(self.delete_range(op)?),
                TxnRequestOp::Txn(op) => TxnResponseOp::Txn(self.execute_branch(op, choices)?),
            });
            self.store.pause();
        }
        Ok(TxnResult {
            succeeded,
            responses,
            revision: 0,
        })
    }
}

fn executed_ops(op: &TxnOp, succeeded: bool) -> &[TxnRequestOp] {
    if succeeded { &op.success } else { &op.failure }
}

fn next_choice(choices: &mut impl Iterator<Item = bool>) -> bool {
    choices
        .next()
        .expect("choose_branches() stored one choice for each executed transaction")
}

/// Compares the stored field with the given number. Returns `None` if the target is the value. All
/// numbers of a missing key are 0.
fn number_compared(
    compare: &Compare,
    mod_revision: i64,
    attributes: Attributes,
) -> Option<Ordering> {
    Some(match &compare.target {
        CompareTarget::Version(version) => attributes.version.cmp(version),
        CompareTarget::CreateRevision(revision) => attributes.create_revision.cmp(revision),
        CompareTarget::ModRevision(revision) => mod_revision.cmp(revision),
        CompareTarget::Value(_) => return None,
        CompareTarget::Lease(lease) => attributes.lease.cmp(lease),
    })
}

fn satisfies_compare(compare: &Compare, ordering: Ordering) -> bool {
    match compare.result {
        CompareResult::Equal => ordering == Ordering::Equal,
        CompareResult::NotEqual => ordering != Ordering::Equal,
        CompareResult::Greater => ordering == Ordering::Greater,
        CompareResult::Less => ordering == Ordering::Less,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestStore;
    use crate::{KeyRange, PutOp, WriteOp};

    #[test]
    fn a_compare_of_many_values_finds_the_only_one_that_differs() {
        // They fill three batches. `MemFs` lets some reads wait for the disk.
        const KEYS: usize = 150;
        let value = |byte| Bytes::from(vec![byte; 1_000]);
        let compare = [Compare {
            range: KeyRange::From("key".into()),
            result: CompareResult::Equal,
            target: CompareTarget::Value(value(0)),
        }];
        for other in 0..=KEYS {
            let mut store = TestStore::new();
            for number in 0..KEYS {
                let op = PutOp {
                    key: format!("key-{number:03}").into(),
                    value: value(u8::from(number == other)),
                    ..PutOp::default()
                };
                store.apply(&WriteOp::Put(op)).expect("valid");
            }
            store.sync();
            let holds = store.compares_hold(&compare).expect("readable");
            assert_eq!(holds, other == KEYS, "key {other} differs");
        }
    }
}
