//! Operations on the store. The Raft log contains them in postcard encoding, so variants and fields
//! may only be added at the end.

use std::cell::Cell;

use bytes::Bytes;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::error::RequestError;
use crate::history::tombstone_bytes;
use crate::key_range::KeyRange;

/// The sort order of a range's answer. `None` sorts by key, or in ascending order if another sort
/// target is given.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum SortOrder {
    /// In key order, unless a sort target is given.
    #[default]
    None,
    /// Ascending.
    Ascend,
    /// Descending.
    Descend,
}

impl TryFrom<i32> for SortOrder {
    type Error = RequestError;

    /// Converts from etcd's `RangeRequest.SortOrder`.
    fn try_from(number: i32) -> Result<Self, RequestError> {
        match number {
            0 => Ok(Self::None),
            1 => Ok(Self::Ascend),
            2 => Ok(Self::Descend),
            _ => Err(RequestError::InvalidSortOption),
        }
    }
}

/// The field that a range's answer is sorted by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum SortTarget {
    /// The key.
    #[default]
    Key,
    /// The key's version.
    Version,
    /// The create revision.
    CreateRevision,
    /// The mod revision.
    ModRevision,
    /// The value.
    Value,
}

impl TryFrom<i32> for SortTarget {
    type Error = RequestError;

    /// Converts from etcd's `RangeRequest.SortTarget`.
    fn try_from(number: i32) -> Result<Self, RequestError> {
        match number {
            0 => Ok(Self::Key),
            1 => Ok(Self::Version),
            2 => Ok(Self::CreateRevision),
            3 => Ok(Self::ModRevision),
            4 => Ok(Self::Value),
            _ => Err(RequestError::InvalidSortOption),
        }
    }
}

/// Reads keys. The caller of the store decides whether the read is linearizable or serializable.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RangeOp {
    /// The keys to read.
    pub range: KeyRange,
    /// The maximum number of keys to return; 0 or less for all.
    pub limit: i64,
    /// The revision to read at; 0 or less for the newest.
    pub revision: i64,
    /// The sort order of the answer.
    pub sort_order: SortOrder,
    /// The field that the answer is sorted by.
    pub sort_target: SortTarget,
    /// Return keys without their values.
    pub keys_only: bool,
    /// Return only the number of keys.
    pub count_only: bool,
    /// Omit keys with a smaller mod revision; 0 for no limit.
    pub min_mod_revision: i64,
    /// Omit keys with a larger mod revision; 0 for no limit.
    pub max_mod_revision: i64,
    /// Omit keys with a smaller create revision; 0 for no limit.
    pub min_create_revision: i64,
    /// Omit keys with a larger create revision; 0 for no limit.
    pub max_create_revision: i64,
}

impl WriteOp {
    /// Returns true if the operation can make the store larger. Others are accepted even if the
    /// store has reached its quota.
    #[must_use]
    pub fn adds(&self) -> bool {
        self.has_put(|_| true)
    }

    /// Returns the most logical bytes that the operation's puts add, without values that they keep.
    #[must_use]
    pub fn added_bytes(&self) -> u64 {
        match self {
            Self::Put(put) => put.added_bytes(),
            Self::DeleteRange(_) | Self::Compact { .. } => 0,
            Self::Txn(txn) => txn.added_bytes(),
        }
    }

    /// Returns true if a put has `ignore_value`. The write may then be far larger than the request.
    #[must_use]
    pub fn keeps_values(&self) -> bool {
        self.has_put(|put| put.ignore_value)
    }

    fn has_put(&self, is_wanted: fn(&PutOp) -> bool) -> bool {
        let mut is_found = false;
        self.for_each_put(|put| is_found |= is_wanted(put));
        is_found
    }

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

impl PutOp {
    pub(crate) fn added_bytes(&self) -> u64 {
        tombstone_bytes(&self.key) + self.value.len() as u64
    }
}

impl TxnOp {
    fn added_bytes(&self) -> u64 {
        let added = |op: &TxnRequestOp| match op {
            TxnRequestOp::Put(put) => put.added_bytes(),
            TxnRequestOp::Txn(txn) => txn.added_bytes(),
            TxnRequestOp::Range(_) | TxnRequestOp::DeleteRange(_) => 0,
        };
        let branch = |ops: &[TxnRequestOp]| ops.iter().map(added).sum::<u64>();
        branch(&self.success).max(branch(&self.failure))
    }
}

impl RangeOp {
    /// Returns the limit, or the highest number if there is none.
    pub(crate) fn limit_or_max(&self) -> usize {
        let limit = usize::try_from(self.limit).ok();
        limit.filter(|limit| *limit > 0).unwrap_or(usize::MAX)
    }

    /// Returns the revision to read at, if `newest` is the newest one.
    pub(crate) fn revision_or(&self, newest: i64) -> i64 {
        if self.revision > 0 {
            self.revision
        } else {
            newest
        }
    }

    pub(crate) fn has_filters(&self) -> bool {
        self.min_mod_revision != 0
            || self.max_mod_revision != 0
            || self.min_create_revision != 0
            || self.max_create_revision != 0
    }

    pub(crate) fn is_in_key_order(&self) -> bool {
        self.sort_target == SortTarget::Key && self.sort_order != SortOrder::Descend
    }

    /// Returns true if keys with this mod revision pass the filters.
    pub(crate) fn includes_mod_revision(&self, revision: i64) -> bool {
        is_within(revision, self.min_mod_revision, self.max_mod_revision)
    }

    /// Returns true if keys with this create revision pass the filters.
    pub(crate) fn includes_create_revision(&self, revision: i64) -> bool {
        is_within(revision, self.min_create_revision, self.max_create_revision)
    }

    /// Returns how many pairs must be found before they are sorted and limited. In key order and
    /// without filters, one more than the limit is enough to know if there are more. Otherwise all
    /// are needed. As in etcd, a sort target without a sort order doesn't count as an order here,
    /// although the answer is sorted by it.
    pub(crate) fn pairs_needed_max(&self) -> usize {
        let is_limited_first = self.sort_order == SortOrder::None || self.is_in_key_order();
        match self.limit_or_max() {
            _ if self.count_only => 0,
            limit if is_limited_first && !self.has_filters() => limit.saturating_add(1),
            _ => usize::MAX,
        }
    }

    /// Reads all keys of `range` at the newest revision. Set other fields with struct update
    /// syntax.
    #[must_use]
    pub fn new(range: KeyRange) -> Self {
        Self {
            range,
            limit: 0,
            revision: 0,
            sort_order: SortOrder::None,
            sort_target: SortTarget::Key,
            keys_only: false,
            count_only: false,
            min_mod_revision: 0,
            max_mod_revision: 0,
            min_create_revision: 0,
            max_create_revision: 0,
        }
    }
}

/// Writes one key.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PutOp {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The lease to attach the key to; 0 for none.
    pub lease: i64,
    /// Return the previous key-value pair.
    pub prev_kv: bool,
    /// Keep the key's current value instead of writing `value`.
    pub ignore_value: bool,
    /// Keep the key's current lease instead of attaching `lease`.
    pub ignore_lease: bool,
}

/// Deletes all keys of a range.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteRangeOp {
    /// The keys to delete.
    pub range: KeyRange,
    /// Return the deleted key-value pairs.
    pub prev_kv: bool,
}

/// The operator of a [`Compare`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompareResult {
    /// The stored value equals the given one.
    Equal,
    /// The stored value is greater than the given one.
    Greater,
    /// The stored value is less than the given one.
    Less,
    /// The stored value differs from the given one.
    NotEqual,
}

/// The field that a [`Compare`] looks at, and the given value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompareTarget {
    /// The key's version; 0 if the key doesn't exist.
    Version(i64),
    /// The create revision; 0 if the key doesn't exist.
    CreateRevision(i64),
    /// The mod revision; 0 if the key doesn't exist.
    ModRevision(i64),
    /// The value. If the key doesn't exist, the compare is false for every operator.
    Value(Bytes),
    /// The lease; 0 if the key doesn't exist.
    Lease(i64),
}

/// A condition of a transaction. For a range it must hold for every key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    /// The keys to compare.
    pub range: KeyRange,
    /// The operator between the stored and the given value.
    pub result: CompareResult,
    /// The field to compare, and the given value.
    pub target: CompareTarget,
}

/// Executes `success` if all compares hold in the state before the transaction, otherwise
/// `failure`. All changes get the same revision.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct TxnOp {
    /// The conditions. If there are none, `success` is executed.
    pub compare: Vec<Compare>,
    /// Operations to execute if all conditions hold.
    pub success: Vec<TxnRequestOp>,
    /// Operations to execute otherwise.
    pub failure: Vec<TxnRequestOp>,
}

/// Transactions nested deeper than this aren't decoded. Without a limit, a few bytes per level
/// could overflow the stack. Validation has a lower limit.
const DECODED_TXNS_MAX: u32 = 64;

thread_local! {
    /// How many enclosing transactions this thread is decoding.
    static NESTED: Cell<u32> = const { Cell::new(0) };
}

/// Counts one level of nesting in [`NESTED`] until it is dropped.
struct NestingGuard;

impl NestingGuard {
    fn enter() -> Option<Self> {
        let depth = NESTED.get();
        (depth < DECODED_TXNS_MAX).then(|| {
            NESTED.set(depth + 1);
            Self
        })
    }
}

impl Drop for NestingGuard {
    fn drop(&mut self) {
        NESTED.set(NESTED.get() - 1);
    }
}

impl<'de> Deserialize<'de> for TxnOp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let _nested =
            NestingGuard::enter().ok_or_else(|| D::Error::custom(RequestError::NestedTooDeeply))?;
        // This calls the function that serde derived for `remote = "Self"`, not itself.
        Self::deserialize(deserializer)
    }
}

impl Serialize for TxnOp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

impl TxnOp {
    /// Returns true if both branches contain only ranges. As in etcd, a nested transaction counts
    /// as a write, even if it only reads.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        self.success
            .iter()
            .chain(&self.failure)
            .all(|op| matches!(op, TxnRequestOp::Range(_)))
    }

    /// Returns true if [`crate::Store::visits_in_one_step`] has ranges to look at.
    #[must_use]
    pub fn reads_ranges_in_one_step(&self) -> bool {
        self.has_ranges(!self.is_read_only())
    }

    fn has_ranges(&self, writes: bool) -> bool {
        let is_range = |range: &KeyRange| !matches!(range, KeyRange::Key(_));
        let mut ops = self.success.iter().chain(&self.failure);
        let is_large = |compare: &Compare| compare.reads_values() || is_range(&compare.range);
        self.compare.iter().any(is_large)
            || ops.any(|op| match op {
                TxnRequestOp::Range(op) => writes && is_range(&op.range),
                TxnRequestOp::Txn(op) => op.has_ranges(writes),
                TxnRequestOp::Put(_) | TxnRequestOp::DeleteRange(_) => false,
            })
    }
}

impl Compare {
    /// Returns true if the values have to be read.
    pub(crate) fn reads_values(&self) -> bool {
        matches!(self.target, CompareTarget::Value(_))
    }
}

/// Returns true if `revision` is between `min` and `max`. `max` is 0 if there is no upper limit.
fn is_within(revision: i64, min: i64, max: i64) -> bool {
    revision >= min && (max == 0 || revision <= max)
}

/// One operation of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TxnRequestOp {
    /// Reads keys.
    Range(RangeOp),
    /// Writes one key.
    Put(PutOp),
    /// Deletes keys.
    DeleteRange(DeleteRangeOp),
    /// A nested transaction. Its compares also see the state before the outermost transaction.
    Txn(TxnOp),
}

/// A write as the Raft log contains it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteOp {
    /// Writes one key.
    Put(PutOp),
    /// Deletes keys.
    DeleteRange(DeleteRangeOp),
    /// Executes a transaction.
    Txn(TxnOp),
    /// Discards the history that reads at `revision` or later don't need.
    Compact {
        /// The oldest revision that remains readable.
        revision: i64,
    },
}
