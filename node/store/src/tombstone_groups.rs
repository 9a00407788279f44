//! Lets consecutive tombstones of a revision share one entry in the index's list of changes.
//!
//! A tombstone in a group takes 8 bytes instead of 24. That is less than its key took in the set of its lease, so the
//! end of a lease, which nobody can refuse, does not make the list outgrow the memory that it frees.

use std::collections::BTreeMap;

use crate::key::Key;
use crate::record::Revision;
use crate::size_class::allocated_bytes;

/// The first changes of a revision form no group, because a small one saves nothing.
const FIRST_SUB: u32 = if cfg!(test) { 1 } else { 16 };
const FURTHER_KEYS_MAX: usize = if cfg!(test) { 3 } else { 256 };
/// The memory of a group in the map, whose nodes are about half full.
const GROUP_BYTES: u64 = 88;

/// The keys of the tombstones that follow the first one of each group. No list is empty.
#[derive(Debug, Default)]
pub(crate) struct TombstoneGroups {
    further: BTreeMap<Revision, Vec<Key>>,
    pub(crate) key_count: usize,
    pub(crate) memory_bytes: u64,
}

impl TombstoneGroups {
    /// Returns the keys that follow the change at `first` in its group.
    pub(crate) fn after(&self, first: Revision) -> &[Key] {
        if first.sub < FIRST_SUB {
            return &[];
        }
        self.further.get(&first).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn after_mut(&mut self, first: Revision) -> &mut [Key] {
        self.further.get_mut(&first).map_or(&mut [], |keys| keys)
    }

    /// Adds the tombstone at `at` to the group of the one at `first`. Returns false if it doesn't belong there.
    pub(crate) fn try_push(&mut self, first: Revision, at: Revision, key: &Key) -> bool {
        let count = self.after(first).len();
        let is_next = at.main == first.main && at.sub as usize == first.sub as usize + count + 1;
        let belongs = is_next && first.sub >= FIRST_SUB && count < FURTHER_KEYS_MAX;
        if belongs {
            self.update(first, |keys| keys.push(key.clone()));
        }
        belongs
    }

    /// Keeps only so many of the keys that follow the change at `first`.
    pub(crate) fn truncate(&mut self, first: Revision, count: usize) {
        if self.after(first).len() > count {
            self.update(first, |keys| keys.truncate(count));
        }
    }

    fn update(&mut self, first: Revision, change: impl FnOnce(&mut Vec<Key>)) {
        let bytes = |keys: &Vec<Key>| match keys.len() {
            0 => 0,
            _ => GROUP_BYTES + allocated_bytes(keys.capacity() * size_of::<Key>()),
        };
        let keys = self.further.entry(first).or_default();
        self.key_count -= keys.len();
        self.memory_bytes -= bytes(keys);
        change(keys);
        self.key_count += keys.len();
        self.memory_bytes += bytes(keys);
        if keys.is_empty() {
            self.further.remove(&first);
        }
    }
}
