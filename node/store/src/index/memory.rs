//! The memory of the index, and how much of it a compaction frees.

use super::{Change, Index};
use crate::key::Key;

/// A tombstone in its group, and in the log's buffer until it is written.
const DELETE_BYTES: u64 = 17;
/// A history that is allocated separately grows by about this, and by at most two thirds.
const HISTORY_GROWTH_BYTES: u64 = 32;

/// The memory of the index: keys, histories, the list of changes, the keys of leases, the counters of prefixes, hash
/// tables and the tree.
///
/// It differs slightly between members, so applying an entry must not depend on it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct IndexMemory {
    /// The memory in use, rounded up as the allocator does. It falls while a compaction is swept.
    pub bytes: u64,
    /// The part of it that existing keys and leases need. It falls as soon as keys are deleted.
    ///
    /// Compactions free the rest. A compaction keeps the changes of its own revision, so the memory of a large delete
    /// is freed only by a compaction at a *later* revision, which needs another write.
    pub live_bytes: u64,
}

impl Index {
    pub(crate) fn memory(&self) -> IndexMemory {
        let live_bytes =
            self.live_key_memory() + self.leases.memory_bytes() + self.prefixes.memory_bytes;
        let history = self.deleted_key_memory()
            + self.heap.histories
            + self.changed.memory_bytes()
            + self.groups.memory_bytes;
        IndexMemory {
            bytes: live_bytes + history,
            live_bytes,
        }
    }

    /// Returns the oldest revision at which a compaction frees about `bytes`, or else the newest one.
    ///
    /// Looking up millions of keys would block writes for too long. So all tombstones get equal shares of the
    /// memory of deleted keys, and all overwrites equal shares of the memory of histories.
    pub(crate) fn revision_that_frees_memory(&self, bytes: u64) -> i64 {
        let changes = || self.changed.range(0..self.changed.len());
        let tombstones =
            changes().filter(|change| change.is_tombstone()).count() + self.groups.key_count;
        let unswept = changes().skip(self.swept);
        let overwrites = unswept.filter(|it| it.lets_compaction_free()).count()
            + self.groups.key_count
            - self.swept_in_groups;
        let per_tombstone = self.deleted_key_memory() / tombstones.max(1) as u64;
        let per_overwrite = self.heap.histories / overwrites.max(1) as u64;
        let mut freed = 0;
        for (at, change) in changes().enumerate() {
            let share = per_tombstone * u64::from(change.is_tombstone())
                + per_overwrite * u64::from(at >= self.swept && change.lets_compaction_free());
            let further = self.groups.after(change.at()).len() as u64;
            freed +=
                size_of::<Change>() as u64 + share + further * (size_of::<Key>() as u64 + share);
            if freed >= bytes {
                // A compaction keeps the changes of its own revision.
                return (change.main.max(self.compact_revision) + 1).min(self.revision);
            }
        }
        self.revision
    }

    pub(crate) fn memory_for_deleting(&self, keys: u64) -> u64 {
        keys * DELETE_BYTES + (keys * HISTORY_GROWTH_BYTES).min(self.heap.histories / 3 * 2)
    }

    pub(crate) fn uncompacted_writes(&self) -> u64 {
        (self.changed.len() - self.swept + self.groups.key_count - self.swept_in_groups) as u64
    }

    fn live_key_memory(&self) -> u64 {
        self.heap.live_keys + self.keys.memory_bytes_with(self.live_keys as usize)
    }

    fn deleted_key_memory(&self) -> u64 {
        self.heap.keys + self.keys.memory_bytes_with(self.keys.len()) - self.live_key_memory()
    }
}
