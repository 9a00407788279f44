//! The leases that exist, and the keys that are attached to each.

use std::collections::{BTreeMap, BTreeSet};

use crate::key::Key;

/// The memory of a lease in the map, whose nodes are a little more than half full.
const LEASE_BYTES: u64 = 64;
/// A set with up to so many keys has one node,
const NODE_KEYS_MAX: usize = 11;
/// which has this size.
const NODE_BYTES: u64 = 112;
/// The memory of each key in a larger set.
const KEY_BYTES: u64 = 20;

/// The leases that exist, with their keys. A key is attached to the lease of its newest write, so the
/// index updates this with each write. Keys without a lease take no space and no time here.
#[derive(Debug, Default)]
pub(crate) struct LeaseKeys {
    sets: BTreeMap<i64, BTreeSet<Key>>,
    /// The sum of [`set_bytes`].
    sets_bytes: u64,
    /// The most leases since the map was built.
    count_peak: usize,
}

impl LeaseKeys {
    pub(crate) fn exists(&self, lease: i64) -> bool {
        self.sets.contains_key(&lease)
    }

    /// Returns all existing leases, in order.
    pub(crate) fn leases(&self) -> impl Iterator<Item = i64> {
        self.sets.keys().copied()
    }

    /// Returns the leases from `first` on, with their keys.
    pub(crate) fn starting_at(&self, first: i64) -> impl Iterator<Item = (&i64, &BTreeSet<Key>)> {
        self.sets.range(first..)
    }

    /// Returns the keys of a lease, in order. There are none if the lease doesn't exist.
    pub(crate) fn keys(&self, lease: i64) -> impl DoubleEndedIterator<Item = &Key> {
        self.sets.get(&lease).into_iter().flatten()
    }

    pub(crate) fn key_count(&self, lease: i64) -> usize {
        self.sets.get(&lease).map_or(0, BTreeSet::len)
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.sets.len() as u64 * LEASE_BYTES + self.sets_bytes
    }

    /// Returns the memory of a lease with so many keys.
    pub(crate) fn bytes_for(keys: u32) -> u64 {
        LEASE_BYTES + set_bytes_for(keys as usize)
    }

    pub(crate) fn add(&mut self, lease: i64) {
        self.sets.entry(lease).or_default();
    }

    pub(crate) fn remove(&mut self, lease: i64) {
        self.count_peak = self.count_peak.max(self.sets.len());
        self.sets_bytes -= self.sets.remove(&lease).as_ref().map_or(0, set_bytes);
    }

    /// Moves a key from one lease to another; 0 stands for no lease.
    #[inline]
    pub(crate) fn move_key(&mut self, key: &Key, from: i64, to: i64) {
        if from != to {
            self.move_between(key, from, to);
        }
    }

    fn move_between(&mut self, key: &Key, from: i64, to: i64) {
        if let Some(keys) = self.sets.get_mut(&from) {
            self.sets_bytes -= set_bytes(keys);
            keys.remove(key);
            self.sets_bytes += set_bytes(keys);
            if keys.is_empty() {
                // This frees the last node.
                *keys = BTreeSet::new();
            }
        }
        if to != 0 {
            // While the store is loaded, a lease isn't known before its first key.
            let keys = self.sets.entry(to).or_default();
            self.sets_bytes -= set_bytes(keys);
            keys.insert(key.clone());
            self.sets_bytes += set_bytes(keys);
        }
    }

    /// Replaces a key of a lease by an equal one. The set moves into new allocations with its first key. Returns the
    /// number of keys that this has visited.
    pub(crate) fn replace(&mut self, lease: i64, key: &Key) -> usize {
        let Some(keys) = self.sets.get_mut(&lease) else {
            return 0;
        };
        keys.replace(key.clone());
        if keys.first() != Some(key) {
            return 1;
        }
        *keys = std::mem::take(keys).into_iter().collect();
        keys.len()
    }

    /// Moves the map into new allocations and returns true, if it has lost an eighth of its leases.
    pub(crate) fn defragment(&mut self) -> bool {
        let has_gaps = self.sets.len() < self.count_peak / 8 * 7;
        if has_gaps {
            let old = std::mem::take(&mut self.sets);
            self.sets.extend(old);
            self.count_peak = 0;
        }
        has_gaps
    }

    /// Keeps exactly these leases, with the keys that they have.
    pub(crate) fn set_existing(&mut self, leases: impl Iterator<Item = i64>) {
        let mut known = std::mem::take(&mut self.sets);
        let with_keys = |lease| (lease, known.remove(&lease).unwrap_or_default());
        self.sets = leases.map(with_keys).collect();
        self.sets_bytes = self.sets.values().map(set_bytes).sum();
    }
}

/// Estimates the memory of a set's nodes.
fn set_bytes(keys: &BTreeSet<Key>) -> u64 {
    set_bytes_for(keys.len())
}

fn set_bytes_for(keys: usize) -> u64 {
    match keys {
        0 => 0,
        1..=NODE_KEYS_MAX => NODE_BYTES,
        len => NODE_BYTES + len as u64 * KEY_BYTES,
    }
}
