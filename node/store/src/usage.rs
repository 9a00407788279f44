//! Adds up keys and bytes by prefix. It reads only the index.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};

use raftery_fs::Fs;

use crate::history::KeyHistory;
use crate::key::Key;
use crate::key_range::KeyRange;
use crate::store::Store;

const SEPARATOR: u8 = b'/';
/// Adding up so many writes of one key takes about as long as visiting another key.
pub(crate) const WRITES_PER_VISIT: usize = 16;

/// The space that some keys take. The order of the fields is the order of size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, derive_more::AddAssign)]
pub struct Usage {
    /// Their part of [`Store::logical_bytes`], which includes the history.
    pub total_bytes: u64,
    /// The part of it that the present values take.
    pub live_bytes: u64,
    /// The keys that exist.
    pub keys: u64,
    /// The puts and deletes that can still be read.
    pub versions: u64,
}

/// One key, or all keys that have the same text up to their next slash.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Child {
    /// Its size.
    pub usage: Usage,
    /// Of children with equal sizes, the first in key order counts as the largest.
    first_key: Reverse<Key>,
    name_length: usize,
    /// False for a single key.
    pub is_prefix: bool,
}

/// The children of a prefix.
#[derive(Debug, Default)]
pub struct Children {
    /// The largest ones, in the order of their size.
    pub largest: Vec<Child>,
    /// The number of all children.
    pub count: u64,
    /// The size of all children.
    pub total: Usage,
}

/// Visits the keys below a prefix in several steps, so that writes can proceed between them. Each key counts as it is
/// when it is visited.
#[derive(Debug)]
pub struct UsageScan {
    prefix_length: usize,
    /// The keys that haven't been visited.
    ranges: VecDeque<KeyRange>,
    children_max: usize,
    /// The child of the last key. The keys of a child follow each other.
    open: Option<Child>,
    largest: BinaryHeap<Reverse<Child>>,
    count: u64,
    total: Usage,
}

impl UsageScan {
    /// `ranges` are sorted, don't overlap, and contain only keys that begin with `prefix`.
    #[must_use]
    pub fn new(prefix: &[u8], ranges: Vec<KeyRange>, children_max: usize) -> Self {
        Self {
            prefix_length: prefix.len(),
            ranges: ranges.into(),
            children_max,
            open: None,
            largest: BinaryHeap::new(),
            count: 0,
            total: Usage::default(),
        }
    }

    /// Visits about `visits_max` keys. Returns the result once all keys are visited.
    pub fn step<F: Fs>(&mut self, store: &Store<F>, visits_max: usize) -> Option<Children> {
        let mut visits = 0;
        while let Some(range) = self.ranges.pop_front() {
            for (key, history) in store.index.histories(&range) {
                self.add(key, Usage::of(key, history, store.compact_revision()));
                visits += 1 + history.writes().len() / WRITES_PER_VISIT;
                if visits >= visits_max {
                    self.ranges.push_front(range.after_key(key));
                    return None;
                }
            }
        }
        self.close_child();
        let largest = std::mem::take(&mut self.largest).into_sorted_vec();
        Some(Children {
            largest: largest.into_iter().map(|Reverse(child)| child).collect(),
            count: self.count,
            total: self.total,
        })
    }

    fn add(&mut self, key: &Key, usage: Usage) {
        if usage.versions == 0 {
            return;
        }
        self.total += usage;
        if let Some(open) = &mut self.open
            && open.is_prefix
            && key.starts_with(open.name())
        {
            open.usage += usage;
            return;
        }
        self.close_child();
        let mut rest = key[self.prefix_length..].iter();
        let separator = rest.position(|byte| *byte == SEPARATOR);
        self.open = Some(Child {
            usage,
            first_key: Reverse(key.clone()),
            name_length: separator.map_or(key.len(), |at| self.prefix_length + at + 1),
            is_prefix: separator.is_some(),
        });
    }

    fn close_child(&mut self) {
        let Some(child) = self.open.take() else {
            return;
        };
        self.count += 1;
        if self.largest.len() < self.children_max {
            self.largest.push(Reverse(child));
        } else if let Some(mut smallest) = self.largest.peek_mut()
            && smallest.0 < child
        {
            smallest.0 = child;
        }
    }
}

impl Child {
    /// Returns the whole key, or the whole prefix with its slash.
    #[must_use]
    pub fn name(&self) -> &[u8] {
        &self.first_key.0[..self.name_length]
    }
}

impl Usage {
    pub(crate) fn of(key: &[u8], history: &KeyHistory, compact_revision: i64) -> Self {
        let writes = &history.writes()[history.unreadable_writes(compact_revision)..];
        let live = writes.last().filter(|write| !write.is_tombstone());
        Self {
            total_bytes: writes.iter().map(|write| write.logical_bytes(key)).sum(),
            live_bytes: live.map_or(0, |write| write.logical_bytes(key)),
            keys: live.is_some().into(),
            versions: writes.len() as u64,
        }
    }
}
