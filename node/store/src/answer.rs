//! Limits the size of answers to clients, and the number of keys that an operation visits.

use raftery_fs::Fs;

use crate::error::StoreError;
use crate::history::VisibleWrite;
use crate::index::Index;
use crate::key_range::KeyRange;
use crate::op::{Compare, PutOp, RangeOp, SortTarget, TxnOp, TxnRequestOp, WriteOp};
use crate::result::KeyValue;
use crate::store::Store;

/// Memory that each key-value pair of an answer takes in addition to its key and value.
pub(crate) const PAIR_OVERHEAD_BYTES: u64 = 256;

/// Reading so many bytes takes about as long as visiting a key.
const BYTES_PER_VISIT: usize = 1 << 10;

/// Skipping so many deleted keys counts as reading one key.
const SKIPS_PER_VISIT: usize = 5;

/// A write that visits more keys at once lets others read meanwhile.
pub(crate) const LONG_VISITS: usize = 1_000;

/// Returns how many visits a key counts for, of which so many bytes are read.
pub(crate) fn visits_for(bytes: usize) -> usize {
    1 + bytes / BYTES_PER_VISIT
}

/// What the answer to a write contains, and how large it may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AnswerOptions {
    /// True if a client waits for the answer. Otherwise the answer contains no key-value pairs, and
    /// no values are read for it.
    pub is_awaited: bool,
    /// Every member refuses the write if its answer would be larger than this.
    pub bytes_max: Option<u64>,
}

impl AnswerOptions {
    /// Returns the whole answer, without a size limit.
    pub const UNLIMITED: Self = Self {
        is_awaited: true,
        bytes_max: None,
    };

    /// As `bytes_max`, marks a write that was proposed when nothing limited the values that a write keeps,
    /// or the keys that it deletes. Other members may have applied it then, so no member may refuse it.
    pub const BEFORE_LIMITS: Option<u64> = Some(u64::MAX);
}

/// Adds up the size of an answer while the write is executed.
#[derive(Debug)]
pub(crate) struct AnswerSize {
    pub(crate) is_awaited: bool,
    bytes_max: Option<u64>,
    bytes: u64,
}

impl AnswerSize {
    pub(crate) fn new(answering: AnswerOptions) -> Self {
        Self {
            is_awaited: answering.is_awaited,
            bytes_max: answering.bytes_max,
            bytes: 0,
        }
    }

    /// Adds the size that `bytes` returns, which is only called if the answer's size is limited.
    pub(crate) fn add(&mut self, bytes: impl FnOnce() -> u64) -> Result<(), StoreError> {
        let Some(bytes_max) = self.bytes_max else {
            return Ok(());
        };
        self.bytes = self.bytes.saturating_add(bytes());
        if self.bytes > bytes_max {
            return Err(StoreError::AnswerTooLarge { bytes_max });
        }
        Ok(())
    }
}

/// Returns the size of a key-value pair in an answer.
pub(crate) fn pair_bytes(key: &[u8], seen: VisibleWrite<'_>) -> u64 {
    PAIR_OVERHEAD_BYTES + key.len() as u64 + u64::from(seen.write.value_bytes())
}

/// Like [`pair_bytes`], without the value if `op` asks only for keys.
pub(crate) fn answered_bytes(op: &RangeOp, key: &[u8], seen: VisibleWrite<'_>) -> u64 {
    match op.keys_only {
        true => PAIR_OVERHEAD_BYTES + key.len() as u64,
        false => pair_bytes(key, seen),
    }
}

/// Like [`pair_bytes`], for a pair that has been read.
pub(crate) fn kv_bytes(kv: &KeyValue) -> u64 {
    PAIR_OVERHEAD_BYTES + (kv.key.len() + kv.value.len()) as u64
}

impl WriteOp {
    /// Returns true if the answer can contain more than one key-value pair.
    #[must_use]
    pub fn returns_several_pairs(&self) -> bool {
        self.pairs_max() > 1
    }

    /// Returns true if the answer can contain a key-value pair.
    #[must_use]
    pub fn returns_pairs(&self) -> bool {
        self.pairs_max() > 0
    }

    fn pairs_max(&self) -> usize {
        match self {
            Self::Put(op) => usize::from(op.prev_kv),
            Self::DeleteRange(op) => pairs_max(&op.range, op.prev_kv),
            Self::Txn(op) => op.pairs_max(),
            Self::Compact { .. } => 0,
        }
    }
}

impl TxnOp {
    fn pairs_max(&self) -> usize {
        let of = |ops: &[TxnRequestOp]| {
            ops.iter().fold(0, |sum: usize, op| {
                sum.saturating_add(match op {
                    TxnRequestOp::Range(op) => pairs_max(&op.range, !op.count_only),
                    TxnRequestOp::Put(op) => usize::from(op.prev_kv),
                    TxnRequestOp::DeleteRange(op) => pairs_max(&op.range, op.prev_kv),
                    TxnRequestOp::Txn(op) => op.pairs_max(),
                })
            })
        };
        of(&self.success).max(of(&self.failure))
    }
}

fn pairs_max(range: &KeyRange, returns_pairs: bool) -> usize {
    match range {
        _ if !returns_pairs => 0,
        KeyRange::Key(_) => 1,
        KeyRange::From(_) | KeyRange::Span { .. } => usize::MAX,
    }
}

impl<F: Fs> Store<F> {
    /// Returns true if executing `op` visits more than `max` keys. Deleted keys count only for ranges that
    /// name a revision. Large keys and values count for several.
    #[must_use]
    pub fn visits_more_than(&self, max: usize, op: &WriteOp) -> bool {
        match op {
            WriteOp::Put(op) => {
                let mut left = Some(max);
                self.subtract_kept_value(op, &mut left);
                left.is_none()
            }
            // Compacting visits the changes at the new and at the previous compact revision.
            WriteOp::Compact { revision } => [*revision, self.compact_revision()]
                .iter()
                .any(|revision| self.index.has_more_changes_than(max, *revision)),
            WriteOp::DeleteRange(op) => {
                let mut left = Some(max);
                self.subtract_visits(Scan::newest(&op.range, op.prev_kv), &mut left);
                left.is_none()
            }
            WriteOp::Txn(op) => self.txn_visits_more_than(max, op),
        }
    }

    /// Like [`Store::visits_more_than`], for a transaction. Counts the keys of both branches.
    #[must_use]
    pub fn txn_visits_more_than(&self, max: usize, op: &TxnOp) -> bool {
        let mut left = Some(max);
        self.subtract_txn_visits(op, &mut left);
        left.is_none()
    }

    /// Returns how many visits a transaction makes in one step, for which all writes have to wait. It
    /// visits the keys that its comparisons look at and, if it also writes, those of its ranges. Returns
    /// `None` if it reads more than `max` keys.
    ///
    /// A range that names a revision may also visit deleted keys. They have a separate, higher limit: each of
    /// them may be skipped twice.
    #[must_use]
    pub fn visits_in_one_step(&self, max: usize, op: &TxnOp) -> Option<usize> {
        let skips_max = max * SKIPS_PER_VISIT + 2 * self.index.key_count();
        self.count_one_step(max, skips_max, op)
    }

    /// Returns true if the step of [`Store::visits_in_one_step`] is long. This call itself is always quick.
    #[must_use]
    pub fn has_long_step(&self, op: &TxnOp) -> bool {
        let visits = self.count_one_step(LONG_VISITS, LONG_VISITS * SKIPS_PER_VISIT, op);
        visits.is_none()
    }

    fn count_one_step(&self, max: usize, skips_max: usize, op: &TxnOp) -> Option<usize> {
        let mut scans = Vec::new();
        collect_scans_of_one_step(op, !op.is_read_only(), &mut scans);
        let (mut visits, mut skips) = (0, 0);
        for scan in scans.into_iter().filter(Scan::may_take_long) {
            for of_key in scan.visits(&self.index) {
                match of_key {
                    Some(more) => visits += more,
                    None => skips += 1,
                }
                if visits > max || skips > skips_max {
                    return None;
                }
            }
        }
        Some(visits + skips / SKIPS_PER_VISIT)
    }

    /// Returns true if the keys of these leases count for more than `max` visits.
    #[must_use]
    pub fn lease_visits_more_than(&self, max: usize, leases: &[i64]) -> bool {
        let mut left = Some(max);
        let keys = leases
            .iter()
            .flat_map(|lease| self.index.leases.keys(*lease));
        subtract(keys.map(|key| visits_for(key.len())), &mut left);
        left.is_none()
    }

    /// Returns true if a range visits more than [`LONG_VISITS`] keys.
    pub(crate) fn reads_long(&self, op: &RangeOp) -> bool {
        let mut left = Some(LONG_VISITS);
        self.subtract_visits(Scan::of_range(op, !op.keys_only), &mut left);
        left.is_none()
    }

    /// Returns true if these ranges have more than [`LONG_VISITS`] keys.
    pub(crate) fn scans_long(&self, ranges: &[KeyRange], reads_values: bool) -> bool {
        let mut left = Some(LONG_VISITS);
        for range in ranges {
            self.subtract_visits(Scan::newest(range, reads_values), &mut left);
        }
        left.is_none()
    }

    fn subtract_txn_visits(&self, op: &TxnOp, left: &mut Option<usize>) {
        for compare in &op.compare {
            self.subtract_visits(Scan::of_compare(compare), left);
        }
        for op in op.success.iter().chain(&op.failure) {
            match op {
                TxnRequestOp::Range(op) => {
                    self.subtract_visits(Scan::of_range(op, !op.keys_only), left);
                }
                TxnRequestOp::Put(op) => self.subtract_kept_value(op, left),
                TxnRequestOp::DeleteRange(op) => {
                    self.subtract_visits(Scan::newest(&op.range, op.prev_kv), left);
                }
                TxnRequestOp::Txn(op) => self.subtract_txn_visits(op, left),
            }
        }
    }

    fn subtract_kept_value(&self, op: &PutOp, left: &mut Option<usize>) {
        if op.ignore_value {
            self.subtract_visits(Scan::newest(&KeyRange::Key(op.key.clone()), true), left);
        }
    }

    fn subtract_visits(&self, scan: Scan<'_>, left: &mut Option<usize>) {
        if scan.may_take_long() {
            let visits = scan.visits(&self.index).map(|visits| visits.unwrap_or(1));
            subtract(visits, left);
        }
    }
}

/// An operation's pass over a range of keys.
#[derive(Clone, Copy)]
struct Scan<'a> {
    range: &'a KeyRange,
    revision: i64,
    reads_values: bool,
    /// The keys after so many are only counted.
    pairs_max: usize,
}

impl<'a> Scan<'a> {
    fn newest(range: &'a KeyRange, reads_values: bool) -> Self {
        Self {
            range,
            revision: i64::MAX,
            reads_values,
            pairs_max: usize::MAX,
        }
    }

    fn of_compare(compare: &'a Compare) -> Self {
        Self::newest(&compare.range, compare.reads_values())
    }

    /// Sorting by value reads the values even without `with_values`.
    fn of_range(op: &'a RangeOp, with_values: bool) -> Self {
        Self {
            range: &op.range,
            revision: op.revision_or(i64::MAX),
            reads_values: !op.count_only && (with_values || op.sort_target == SortTarget::Value),
            // An earlier delete of the transaction could bring larger values within the limit.
            pairs_max: if op.sort_target == SortTarget::Value {
                usize::MAX
            } else {
                op.pairs_needed_max()
            },
        }
    }

    /// Returns false for a single key that needs only the index. Looking it up would cost as much as
    /// executing the operation.
    fn may_take_long(&self) -> bool {
        self.reads_values || self.revision != i64::MAX || !matches!(self.range, KeyRange::Key(_))
    }

    /// Returns how many visits each key counts for; `None` if it doesn't exist at the revision.
    fn visits(self, index: &'a Index) -> impl Iterator<Item = Option<usize>> {
        // At a fixed revision, any write before the execution can make the counts of the tree useless.
        let keys = match self.revision {
            i64::MAX => index.candidates(self.range, i64::MAX).take(self.pairs_max),
            _ => index.candidates(self.range, i64::MIN).take(usize::MAX),
        };
        keys.map(move |(key, history)| {
            let seen = history.at(self.revision)?;
            Some(visits_for(
                key.len() + seen.value_bytes_read(self.reads_values),
            ))
        })
    }
}

fn collect_scans_of_one_step<'a>(op: &'a TxnOp, writes: bool, scans: &mut Vec<Scan<'a>>) {
    scans.extend(op.compare.iter().map(Scan::of_compare));
    for op in op.success.iter().chain(&op.failure) {
        match op {
            // The values that are returned don't count: the size of the answer limits them.
            TxnRequestOp::Range(op) if writes => scans.push(Scan::of_range(op, false)),
            TxnRequestOp::Txn(op) => collect_scans_of_one_step(op, writes, scans),
            TxnRequestOp::Range(_) | TxnRequestOp::Put(_) | TxnRequestOp::DeleteRange(_) => {}
        }
    }
}

/// Subtracts all `visits` from `left`. Sets it to `None` if there are more.
fn subtract(visits: impl Iterator<Item = usize>, left: &mut Option<usize>) {
    for visits in visits {
        let Some(max) = *left else {
            return;
        };
        *left = max.checked_sub(visits);
    }
}
