//! Sorts the pairs of a range without keeping all of them in memory.
//!
//! Pairs are found in key order. Whenever they take more than [`RUN_BYTES_MAX`], they are sorted, and
//! only their keys are kept: this is a run. In the end, the pairs of all runs are read again and
//! merged. If all pairs fit into memory, there are no runs and nothing is read twice.

use std::cmp::Ordering;
use std::vec::IntoIter;

use bytes::Bytes;

use crate::answer::kv_bytes;
use crate::key::Key;
use crate::op::{RangeOp, SortOrder, SortTarget};
use crate::result::KeyValue;

/// Memory for pairs that haven't been sorted into a run.
const RUN_BYTES_MAX: u64 = if cfg!(test) { 600 } else { 4 << 20 };

/// A merge reads about a 64th of a run at a time. A visit stands for a KiB.
pub(crate) const RUN_READ_VISITS: usize = RUN_BYTES_MAX.div_ceil(64 << 10) as usize;

/// More pairs than this are sorted in a step of their own.
const SORTED_AT_ONCE_MAX: usize = if cfg!(test) { 2 } else { 1_000 };

/// The pairs of an answer that isn't in key order.
#[derive(Debug, Default, Clone)]
pub(crate) struct Sorter {
    /// The pairs that were found last, with the index's references to their keys.
    found: Vec<(Key, KeyValue)>,
    found_bytes: u64,
    /// For each run, the keys of the pairs that haven't been read again.
    runs: Vec<IntoIter<Key>>,
    /// For each run, the pairs that were read again and aren't in `heads` yet.
    ahead: Vec<IntoIter<KeyValue>>,
    is_complete: bool,
    /// The runs that have no pair in `heads`.
    unread: Vec<usize>,
    /// The next pair of each run, with the number of the run. The next pair of the answer is the
    /// last one.
    heads: Vec<(usize, KeyValue)>,
    /// The number of pairs that were taken out of `heads`.
    pub(crate) merged: usize,
}

impl Sorter {
    /// Returns true if a pair that was found must be added with its value.
    pub(crate) fn needs_value(&self, op: &RangeOp) -> bool {
        op.sort_target == SortTarget::Value || (!op.keys_only && self.holds_answer(op))
    }

    /// Returns true if the found pairs have everything that the answer needs. If there are runs, pairs
    /// are read again. If there is a limit, values are read last, and only those that it leaves.
    fn holds_answer(&self, op: &RangeOp) -> bool {
        let has_values = op.sort_target == SortTarget::Value || op.limit_or_max() == usize::MAX;
        self.runs.is_empty() && (op.keys_only || has_values)
    }

    /// Adds the next pair in key order.
    pub(crate) fn add(&mut self, key: &Key, kv: KeyValue) {
        self.found_bytes += kv_bytes(&kv);
        self.found.push((key.clone(), kv));
    }

    /// Returns true if the found pairs must become a run before others are added.
    pub(crate) fn is_full(&self) -> bool {
        self.found_bytes > RUN_BYTES_MAX
    }

    /// Returns true if sorting the found pairs takes long.
    pub(crate) fn sorts_long(&self) -> bool {
        self.found.len() > SORTED_AT_ONCE_MAX
    }

    /// Returns the memory that the pairs and keys take.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let keys: usize = self.runs.iter().map(IntoIter::len).sum();
        let heads: u64 = self.heads.iter().map(|(_, kv)| kv_bytes(kv)).sum();
        let ahead: u64 = self
            .ahead
            .iter()
            .flat_map(IntoIter::as_slice)
            .map(kv_bytes)
            .sum();
        self.found_bytes + heads + ahead + (keys * size_of::<Key>()) as u64
    }

    /// Sorts the found pairs, and makes them a run unless the limit leaves only few. Returns true if
    /// the limit has cut off a pair.
    pub(crate) fn sort_run(&mut self, op: &RangeOp) -> bool {
        let is_cut = self.sort_found(op);
        if self.found_bytes > RUN_BYTES_MAX / 2 {
            self.end_run();
        }
        is_cut
    }

    /// Must be called once all pairs are found. Appends them to `answer` if no merge is necessary.
    /// Returns true if the limit has cut off a pair.
    pub(crate) fn complete(&mut self, op: &RangeOp, answer: &mut Vec<KeyValue>) -> bool {
        if std::mem::replace(&mut self.is_complete, true) {
            return false;
        }
        let is_cut = self.sort_found(op);
        if self.holds_answer(op) {
            let found = std::mem::take(&mut self.found).into_iter();
            answer.extend(found.map(|(_, kv)| answer_pair(op, kv)));
            self.found_bytes = 0;
        } else {
            self.end_run();
        }
        is_cut
    }

    /// Sorts the found pairs and drops those that the limit excludes. Pairs with equal fields remain
    /// in key order.
    fn sort_found(&mut self, op: &RangeOp) -> bool {
        let limit = op.limit_or_max();
        let order = |(_, a): &(Key, KeyValue), (_, b): &(Key, KeyValue)| {
            compare(op, a, b).then_with(|| a.key.cmp(&b.key))
        };
        let is_cut = self.found.len() > limit;
        if is_cut {
            self.found.select_nth_unstable_by(limit, order);
            self.found.truncate(limit);
            // Pairs that were read together share memory, and the few that are left would keep all of it.
            for (_, kv) in &mut self.found {
                kv.key = Bytes::copy_from_slice(&kv.key);
                kv.value = Bytes::copy_from_slice(&kv.value);
            }
            self.found_bytes = self.found.iter().map(|(_, kv)| kv_bytes(kv)).sum();
        }
        self.found.sort_by(order);
        is_cut
    }

    fn end_run(&mut self) {
        let keys: Vec<Key> = self.found.drain(..).map(|(key, _)| key).collect();
        self.found_bytes = 0;
        self.unread.push(self.runs.len());
        self.runs.push(keys.into_iter());
        self.ahead.push(IntoIter::default());
    }

    /// Returns true if no pair is left to merge.
    pub(crate) fn is_merged(&self) -> bool {
        self.unread.is_empty() && self.heads.is_empty()
    }

    /// Returns true if the merge compares values or the answer contains them.
    pub(crate) fn merges_values(&self, op: &RangeOp) -> bool {
        !op.keys_only || (op.sort_target == SortTarget::Value && self.runs.len() > 1)
    }

    /// Returns the number of a run and its remaining keys, if the first pairs of these must be read and given to
    /// [`Sorter::add_read`]. Otherwise [`Sorter::take_next`] returns the next pair.
    pub(crate) fn next_to_read(&mut self, op: &RangeOp) -> Option<(usize, &[Key])> {
        while let Some(&run) = self.unread.last() {
            if let Some(kv) = self.ahead[run].next() {
                self.merge(op, run, kv);
            } else if self.runs[run].len() > 0 {
                return Some((run, self.runs[run].as_slice()));
            }
            self.unread.pop();
        }
        None
    }

    pub(crate) fn add_read(&mut self, run: usize, pairs: Vec<KeyValue>) {
        self.runs[run].nth(pairs.len() - 1);
        self.ahead[run] = pairs.into_iter();
    }

    fn merge(&mut self, op: &RangeOp, run: usize, kv: KeyValue) {
        // Of pairs with equal fields, those of earlier runs come first: they have smaller keys.
        let at = self.heads.partition_point(|(other_run, other)| {
            compare(op, other, &kv).then(other_run.cmp(&run)).is_gt()
        });
        self.heads.insert(at, (run, kv));
    }

    /// Returns the next pair of the answer.
    pub(crate) fn take_next(&mut self, op: &RangeOp) -> Option<KeyValue> {
        let (run, kv) = self.heads.pop()?;
        self.unread.push(run);
        self.merged += 1;
        Some(answer_pair(op, kv))
    }
}

/// Compares two pairs by the requested order.
fn compare(op: &RangeOp, a: &KeyValue, b: &KeyValue) -> Ordering {
    let ascending = match op.sort_target {
        SortTarget::Key => a.key.cmp(&b.key),
        SortTarget::Value => a.value.cmp(&b.value),
        SortTarget::ModRevision => a.mod_revision.cmp(&b.mod_revision),
        SortTarget::CreateRevision => a.create_revision.cmp(&b.create_revision),
        SortTarget::Version => a.version.cmp(&b.version),
    };
    match op.sort_order {
        SortOrder::None | SortOrder::Ascend => ascending,
        SortOrder::Descend => ascending.reverse(),
    }
}

/// Removes the value if only keys were requested.
fn answer_pair(op: &RangeOp, kv: KeyValue) -> KeyValue {
    if !op.keys_only || kv.value.is_empty() {
        return kv;
    }
    KeyValue {
        // Key and value are parts of one buffer.
        key: Bytes::copy_from_slice(&kv.key),
        value: Bytes::new(),
        ..kv
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestStore;
    use crate::{KeyRange, PutOp, WriteOp};

    const KEYS: usize = 100;

    /// Returns a store whose values are in another order than its keys. Ten keys share each value.
    fn store() -> TestStore {
        let mut store = TestStore::new();
        for number in 0..KEYS {
            let op = PutOp {
                key: format!("key-{number:03}").into(),
                value: format!("{:0100}", number * 7 % 10).into(),
                ..PutOp::default()
            };
            store.apply(&WriteOp::Put(op)).expect("valid");
        }
        store
    }

    #[test]
    fn a_sort_by_value_returns_all_keys_and_keeps_few_pairs_in_memory() {
        let store = store();
        let all = RangeOp::new(KeyRange::From(Bytes::from_static(b"\0")));
        let mut expected = store.range(&all).expect("readable").kvs;
        let total: u64 = expected.iter().map(kv_bytes).sum();
        expected.sort_by(|a, b| b.value.cmp(&a.value));
        for keys_only in [false, true] {
            let op = RangeOp {
                sort_target: SortTarget::Value,
                sort_order: SortOrder::Descend,
                keys_only,
                ..all.clone()
            };
            let mut read = store.begin_range(op.clone()).expect("readable");
            let (mut found, mut most) = (Vec::new(), 0);
            while !read.step(&store, 5).expect("readable") {
                read.sort();
                most = most.max(read.memory_bytes());
                found.append(&mut read.take_pairs());
            }
            found.append(&mut read.take_pairs());
            let expected = expected.iter().cloned().map(|kv| answer_pair(&op, kv));
            assert_eq!(found, expected.collect::<Vec<_>>());
            assert!(most < total * 2 / 3, "{most} of {total} bytes");
        }
    }
}
