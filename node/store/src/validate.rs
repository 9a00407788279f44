//! Checks requests before they are proposed to Raft, with the same rules as etcd (see its
//! `v3rpc/key.go`).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::error::RequestError;
use crate::key_range::KeyRange;
use crate::op::{DeleteRangeOp, PutOp, RangeOp, TxnOp, TxnRequestOp, WriteOp};

/// The most levels of transactions below the outermost one. The protobuf decoder accepts 100 levels of messages, and
/// each transaction takes two.
pub const NESTED_TXNS_MAX: usize = 49;

/// The default of etcd's `--max-txn-ops`.
#[cfg(test)]
pub(crate) const MAX_TXN_OPS_DEFAULT: usize = 128;

impl WriteOp {
    /// Checks a write request before it is proposed to Raft.
    ///
    /// # Errors
    /// As the `validate` method of the operation.
    pub fn validate(&self, ops_max: usize) -> Result<(), RequestError> {
        match self {
            Self::Put(op) => op.validate(),
            Self::DeleteRange(op) => op.validate(),
            Self::Txn(op) => op.validate(ops_max),
            // Whether this revision can be compacted depends on the state; [`crate::Store::apply`]
            // decides.
            Self::Compact { .. } => Ok(()),
        }
    }
}

impl RangeOp {
    /// Checks a range request before it is executed.
    ///
    /// # Errors
    /// [`RequestError::EmptyKey`].
    pub fn validate(&self) -> Result<(), RequestError> {
        require_key(self.range.start())
    }
}

impl PutOp {
    /// Checks a put request before it is proposed to Raft.
    ///
    /// # Errors
    /// [`RequestError::EmptyKey`], [`RequestError::ValueProvided`],
    /// [`RequestError::LeaseProvided`].
    pub fn validate(&self) -> Result<(), RequestError> {
        require_key(&self.key)?;
        if self.ignore_value && !self.value.is_empty() {
            return Err(RequestError::ValueProvided);
        }
        if self.ignore_lease && self.lease != 0 {
            return Err(RequestError::LeaseProvided);
        }
        Ok(())
    }
}

impl DeleteRangeOp {
    /// Checks a delete request before it is proposed to Raft.
    ///
    /// # Errors
    /// [`RequestError::EmptyKey`].
    pub fn validate(&self) -> Result<(), RequestError> {
        require_key(self.range.start())
    }
}

impl TxnOp {
    /// Checks the transaction and all its operations.
    ///
    /// As in etcd, each of a transaction's three lists may have at most `ops_max` items. A nested
    /// transaction may use what the longest list of its parent leaves over.
    ///
    /// Unlike etcd, this also limits the whole tree of nested transactions: to `ops_max` compares,
    /// and to twice as many operations, because each transaction has two branches. This only
    /// affects transactions that contain several nested ones side by side.
    ///
    /// # Errors
    /// [`RequestError::TooManyOps`], [`RequestError::NestedTooDeeply`], [`RequestError::DuplicateKey`], and the
    /// errors of the operations' own `validate` methods.
    pub fn validate(&self, ops_max: usize) -> Result<(), RequestError> {
        let mut tree = TxnAllowance {
            compares: ops_max,
            ops: ops_max.saturating_mul(2),
        };
        self.validate_ops(ops_max, 0, &mut tree)?;
        collect_written_keys(&self.success)?;
        collect_written_keys(&self.failure)?;
        Ok(())
    }

    fn validate_ops(
        &self,
        ops_max: usize,
        depth: usize,
        tree: &mut TxnAllowance,
    ) -> Result<(), RequestError> {
        if depth > NESTED_TXNS_MAX {
            return Err(RequestError::NestedTooDeeply);
        }
        let ops = self
            .compare
            .len()
            .max(self.success.len())
            .max(self.failure.len());
        let left = ops_max.checked_sub(ops).ok_or(RequestError::TooManyOps)?;
        tree.take(self)?;
        for compare in &self.compare {
            require_key(compare.range.start())?;
        }
        for op in self.success.iter().chain(&self.failure) {
            match op {
                TxnRequestOp::Range(op) => op.validate()?,
                TxnRequestOp::Put(op) => op.validate()?,
                TxnRequestOp::DeleteRange(op) => op.validate()?,
                TxnRequestOp::Txn(op) => op.validate_ops(left, depth + 1, tree)?,
            }
        }
        Ok(())
    }
}

/// How many compares and operations a transaction may still contain, including all nested ones.
struct TxnAllowance {
    compares: usize,
    ops: usize,
}

impl TxnAllowance {
    fn take(&mut self, op: &TxnOp) -> Result<(), RequestError> {
        let compares = self.compares.checked_sub(op.compare.len());
        let ops = self.ops.checked_sub(op.success.len() + op.failure.len());
        self.compares = compares.ok_or(RequestError::TooManyOps)?;
        self.ops = ops.ok_or(RequestError::TooManyOps)?;
        Ok(())
    }
}

fn require_key(key: &Bytes) -> Result<(), RequestError> {
    if key.is_empty() {
        Err(RequestError::EmptyKey)
    } else {
        Ok(())
    }
}

/// The end of a key range: after `key` if it is included, otherwise before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RangeEnd<'a> {
    key: &'a [u8],
    is_included: bool,
}

impl<'a> RangeEnd<'a> {
    fn before(key: &'a [u8]) -> Self {
        Self {
            key,
            is_included: false,
        }
    }
}

/// A set of keys, stored as ranges that don't overlap. The map's key is the start of a range.
#[derive(Default)]
struct KeySet<'a>(BTreeMap<&'a [u8], RangeEnd<'a>>);

impl<'a> KeySet<'a> {
    fn contains(&self, key: &[u8]) -> bool {
        let nearest = self.0.range(..=key).next_back();
        nearest.is_some_and(|(_, end)| *end > RangeEnd::before(key))
    }

    fn insert(&mut self, mut start: &'a [u8], mut end: RangeEnd<'a>) {
        if end <= RangeEnd::before(start) {
            return;
        }
        if let Some((first, reached)) = self.0.range(..=start).next_back()
            && *reached > RangeEnd::before(start)
        {
            start = first;
        }
        while let Some((first, reached)) = self.0.range(start..).next()
            && RangeEnd::before(first) < end
        {
            let first = *first;
            end = end.max(*reached);
            self.0.remove(first);
        }
        self.0.insert(start, end);
    }
}

/// The keys that the operations of one branch put and delete.
#[derive(Default)]
struct WrittenKeys<'a> {
    puts: BTreeSet<&'a Bytes>,
    deletes: KeySet<'a>,
}

impl<'a> WrittenKeys<'a> {
    fn add_put(&mut self, key: &'a Bytes) -> Result<(), RequestError> {
        if !self.deletes.contains(key) && self.puts.insert(key) {
            Ok(())
        } else {
            Err(RequestError::DuplicateKey)
        }
    }

    /// A delete of all keys from a start key on never counts as a duplicate. etcd compares the raw
    /// `range_end` `"\0"` here, and clients rely on "delete all, then put" in one transaction.
    fn add_delete(&mut self, range: &'a KeyRange) {
        match range {
            KeyRange::From(_) => {}
            KeyRange::Key(key) => self.deletes.insert(
                key,
                RangeEnd {
                    key,
                    is_included: true,
                },
            ),
            KeyRange::Span { start, end } => self.deletes.insert(start, RangeEnd::before(end)),
        }
    }
}

/// Refuses two puts, or a put and a delete, of the same key.
///
/// Clients can observe the order of the checks, which is therefore etcd's: first the deletes of
/// this level, then the nested transactions one by one, then the puts of this level. As a
/// consequence, the deletes of a nested transaction don't conflict with the puts of an earlier one.
/// The two branches of one transaction exclude each other, so both may write the same key.
fn collect_written_keys(ops: &[TxnRequestOp]) -> Result<WrittenKeys<'_>, RequestError> {
    let mut written = WrittenKeys::default();
    for op in ops {
        if let TxnRequestOp::DeleteRange(op) = op {
            written.add_delete(&op.range);
        }
    }
    for op in ops {
        let TxnRequestOp::Txn(nested) = op else {
            continue;
        };
        let success = collect_written_keys(&nested.success)?;
        let failure = collect_written_keys(&nested.failure)?;
        for key in success.puts.union(&failure.puts) {
            written.add_put(key)?;
        }
        for (start, end) in success.deletes.0.into_iter().chain(failure.deletes.0) {
            written.deletes.insert(start, end);
        }
    }
    for op in ops {
        if let TxnRequestOp::Put(put) = op {
            written.add_put(&put.key)?;
        }
    }
    Ok(written)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A naive version of etcd's rule, which compares every key with every other.
    #[derive(Default)]
    struct Naive<'a> {
        puts: Vec<&'a Bytes>,
        deletes: Vec<&'a KeyRange>,
    }

    impl<'a> Naive<'a> {
        fn of(ops: &'a [TxnRequestOp]) -> Option<Self> {
            let mut all = Self::default();
            for op in ops {
                if let TxnRequestOp::DeleteRange(op) = op {
                    all.deletes.push(&op.range);
                }
            }
            for op in ops {
                if let TxnRequestOp::Txn(nested) = op {
                    let success = Self::of(&nested.success)?;
                    let failure = Self::of(&nested.failure)?;
                    let only = failure
                        .puts
                        .iter()
                        .filter(|key| !success.puts.contains(key));
                    for key in success.puts.iter().chain(only) {
                        all.put(key)?;
                    }
                    all.deletes.extend(success.deletes);
                    all.deletes.extend(failure.deletes);
                }
            }
            for op in ops {
                if let TxnRequestOp::Put(op) = op {
                    all.put(&op.key)?;
                }
            }
            Some(all)
        }

        fn put(&mut self, key: &'a Bytes) -> Option<()> {
            let is_deleted = self.deletes.iter().any(|range| match range {
                KeyRange::From(_) => false,
                KeyRange::Key(_) | KeyRange::Span { .. } => range.contains(key),
            });
            (!is_deleted && !self.puts.contains(&key)).then(|| self.puts.push(key))
        }
    }

    fn key(random: &mut fastrand::Rng) -> Bytes {
        let length = random.usize(1..4);
        (0..length).map(|_| random.u8(b'a'..b'd')).collect()
    }

    fn ops(random: &mut fastrand::Rng, depth: usize) -> Vec<TxnRequestOp> {
        let count = random.usize(0..5);
        let mut draw = |_| match random.u32(0..if depth == 0 { 5 } else { 7 }) {
            0..2 => TxnRequestOp::Put(PutOp {
                key: key(random),
                ..PutOp::default()
            }),
            2..5 => TxnRequestOp::DeleteRange(DeleteRangeOp {
                range: match random.u32(0..8) {
                    0 => KeyRange::From(key(random)),
                    1..4 => KeyRange::Key(key(random)),
                    _ => KeyRange::Span {
                        start: key(random),
                        end: key(random),
                    },
                },
                prev_kv: false,
            }),
            _ => TxnRequestOp::Txn(TxnOp {
                compare: vec![],
                success: ops(random, depth - 1),
                failure: ops(random, depth - 1),
            }),
        };
        (0..count).map(&mut draw).collect()
    }

    #[test]
    fn duplicate_keys_are_found_as_by_comparing_each_with_each() {
        let mut random = fastrand::Rng::with_seed(7);
        let mut refused = 0;
        for _ in 0..20_000 {
            let ops = ops(&mut random, 2);
            let expected = Naive::of(&ops).is_some();
            assert_eq!(collect_written_keys(&ops).is_ok(), expected, "{ops:?}");
            refused += u32::from(!expected);
        }
        assert!((2_000..18_000).contains(&refused), "{refused}");
    }

    /// Returns a transaction with `width` operations at each level. All levels but the lowest
    /// consist of nested transactions.
    fn tree(width: usize, depth: usize) -> TxnOp {
        let op = |_| match depth {
            0 => TxnRequestOp::Range(RangeOp::new(KeyRange::Key(Bytes::from_static(b"a")))),
            _ => TxnRequestOp::Txn(tree(width, depth - 1)),
        };
        TxnOp {
            success: (0..width).map(op).collect(),
            ..TxnOp::default()
        }
    }

    #[test]
    fn a_txn_is_bounded_with_all_that_is_nested_in_it() {
        // 42 × 42 × 42 ranges: each level satisfies the limit that its parent leaves.
        let large = tree(42, 2);
        assert_eq!(
            large.validate(MAX_TXN_OPS_DEFAULT),
            Err(RequestError::TooManyOps)
        );
        assert_eq!(tree(15, 1).validate(MAX_TXN_OPS_DEFAULT), Ok(()), "240");
        assert_eq!(
            tree(16, 1).validate(MAX_TXN_OPS_DEFAULT),
            Err(RequestError::TooManyOps),
            "272"
        );
    }
}
