//! The memory that the replicated state takes, and what a write adds to it.

use raftery_fs::Fs;
use raftery_store::{KeyRange, WriteOp};

use crate::import::ImportSource;
use crate::state::State;

/// A lease in both trees of [`crate::Leases`]. The index counts the set of its keys.
const LEASE_BYTES: u64 = 84;
/// The most that a put adds besides its key, and that a grant adds.
const WRITE_BYTES_MAX: u64 = 256;
/// The least that the index takes for a write.
const WRITE_BYTES_MIN: u64 = 48;
/// A transaction keeps about this for each deleted key until it can no longer fail.
const ROLLBACK_BYTES: u64 = 7;
/// kube-apiserver compacts only after it has written this key.
const KUBERNETES_COMPACTION_KEY: &[u8] = b"compact_rev_key";

/// The memory of the index, the leases and the users. The ledger keeps a fixed number of batches on disk, so it is part
/// of an idle process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredMemory {
    /// All of it.
    pub bytes: u64,
    /// The part that no compaction can free.
    pub live_bytes: u64,
    /// The number of writes after the compact revision.
    pub uncompacted_writes: u64,
    /// Whether `bytes` is still falling after a compaction.
    pub is_sweeping: bool,
}

/// How a write makes the state grow. Earlier kinds are refused earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// It may create a key or a lease.
    Create,
    /// It writes only keys that exist.
    Overwrite,
    /// It is a step of an import.
    Import,
    /// It is a step towards freeing memory.
    Cleanup,
}

/// The memory that a write needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryNeed {
    /// The kind of the write.
    pub growth: Growth,
    /// About the most that it adds.
    pub bytes: u64,
    /// The part of that for deleted ranges, which the size of the request doesn't limit.
    pub range_bytes: u64,
}

impl StoredMemory {
    /// Measures a state in constant time. `auth_bytes` comes from [`crate::auth::Auth::memory_bytes`].
    #[must_use]
    pub fn of<F: Fs>(state: &State<F>, auth_bytes: u64) -> Self {
        let (index, cluster) = (state.store.index_memory(), &state.cluster);
        let imported = cluster.origin.import.as_ref();
        let leases = cluster.leases.len() + imported.map_or(0, |it| it.leases.len());
        let others = leases as u64 * LEASE_BYTES + auth_bytes;
        Self {
            bytes: index.bytes + others,
            live_bytes: index.live_bytes + others,
            uncompacted_writes: state.store.uncompacted_writes(),
            is_sweeping: state.store.is_sweep_pending(),
        }
    }

    /// Returns the memory without which a cluster begins no import of so many writes and leases.
    #[must_use]
    pub fn import_bytes_min(writes: u64, leases: u64) -> u64 {
        (writes.saturating_mul(WRITE_BYTES_MIN)).saturating_add(leases.saturating_mul(LEASE_BYTES))
    }
}

impl MemoryNeed {
    /// The need of a new lease, or of a new short key.
    pub const CREATE: Self = Self {
        growth: Growth::Create,
        bytes: WRITE_BYTES_MAX,
        range_bytes: 0,
    };
    /// The need of a step of an import. Steps follow each other, so their sizes don't add up.
    pub const IMPORT: Self = Self {
        growth: Growth::Import,
        ..Self::CREATE
    };

    /// Returns the need if all keys are new. Returns `None` if the write deletes ranges.
    #[must_use]
    pub fn at_most(op: &WriteOp) -> Option<Self> {
        let (bytes, has_ranges) = single_key_bytes(op);
        (!has_ranges).then_some(Self {
            bytes,
            ..Self::CREATE
        })
    }

    /// Returns the need of a write in this state, whichever branch a transaction takes.
    #[must_use]
    pub fn of<F: Fs>(op: &WriteOp, state: &State<F>) -> Self {
        let (store, mut growth, mut keys) = (&state.store, Growth::Cleanup, 0);
        op.for_each_put(|put| {
            if growth != Growth::Create && put.key != KUBERNETES_COMPACTION_KEY {
                growth = match store.live_keys_in(&KeyRange::Key(put.key.clone())) {
                    0 => Growth::Create,
                    _ => Growth::Overwrite,
                };
            }
        });
        op.for_each_delete(|range| {
            if !matches!(range, KeyRange::Key(_)) {
                keys += store.live_keys_in(range);
            }
        });
        let mut range_bytes = store.memory_for_deleting(keys);
        if matches!(op, WriteOp::Txn(_)) {
            range_bytes += keys.min(store.live_keys()) * ROLLBACK_BYTES;
        }
        Self {
            growth,
            bytes: single_key_bytes(op).0 + range_bytes,
            range_bytes,
        }
    }
}

/// Returns the most that the writes of single keys add, and whether there are others.
fn single_key_bytes(op: &WriteOp) -> (u64, bool) {
    let (mut bytes, mut has_ranges) = (0, false);
    op.for_each_put(|put| bytes += WRITE_BYTES_MAX + put.key.len() as u64);
    op.for_each_delete(|range| match range {
        KeyRange::Key(_) => bytes += WRITE_BYTES_MIN,
        KeyRange::From(_) | KeyRange::Span { .. } => has_ranges = true,
    });
    (bytes, has_ranges)
}

impl ImportSource {
    /// Returns the least memory that the import takes. The source doesn't say how many keys it has.
    pub(crate) fn memory_bytes_min(&self) -> u64 {
        StoredMemory::import_bytes_min(self.writes, self.leases.into())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::auth::{Access, Auth, Permission, TableUser, TokenKey};
    use crate::leases::Leases;

    #[test]
    fn a_lease_counts_for_what_it_allocates() {
        const COUNT: u64 = 20_000;
        for is_random in [false, true] {
            let (mut leases, mut random) = (Leases::default(), fastrand::Rng::with_seed(1));
            let allocated = allocation_counter::measure(|| {
                for next in 0..COUNT.cast_signed() {
                    let id = if is_random { random.i64(..) } else { next };
                    leases.grant(id, 60).unwrap();
                }
            });
            let each = allocated.bytes_current.unsigned_abs() / COUNT;
            assert!(
                (LEASE_BYTES * 3 / 4..=LEASE_BYTES).contains(&each),
                "{each}"
            );
        }
    }

    #[test]
    fn users_and_roles_count_for_what_they_allocate() {
        for permissions in [1, 20] {
            let mut auth = Auth::default();
            let allocated = allocation_counter::measure(|| {
                let names = || (0..200).map(|number| format!("service-{number}"));
                let prefix = |n| {
                    Permission::of_prefix(Access::ReadWrite, format!("/apps/{n:04}/").as_bytes())
                };
                let role = |name| (name, Vec::from_iter((0..permissions).map(prefix)).into());
                let user = |name: String| {
                    let (password, roles) = (None, [name.clone()].into());
                    (name, TableUser { password, roles })
                };
                let mut table = auth.export();
                table.roles = BTreeMap::from_iter(names().map(role));
                table.users = BTreeMap::from_iter(names().map(user));
                auth = auth.import(table, TokenKey([7; 32])).unwrap();
            });
            let (real, counted) = (allocated.bytes_current.unsigned_abs(), auth.memory_bytes());
            assert!((counted / 3..=counted).contains(&real), "{real} {counted}");
        }
    }
}
