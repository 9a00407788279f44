//! The leases that exist, and the keys that are attached to each.

use std::collections::{BTreeMap, BTreeSet};

use crate::key::Key;

/// The leases that exist, with their keys. A key is attached to the lease of its newest write, so the
/// index updates this with each write. Keys without a lease take no space and no time here.
#[derive(Debug, Default)]
pub(crate) struct LeaseKeys(BTreeMap<i64, BTreeSet<Key>>);

impl LeaseKeys {
    pub(crate) fn exists(&self, lease: i64) -> bool {
        self.0.contains_key(&lease)
    }

    /// Returns all existing leases, in order.
    pub(crate) fn leases(&self) -> impl Iterator<Item = i64> {
        self.0.keys().copied()
    }

    /// Returns the leases from `first` on, with their keys.
    pub(crate) fn starting_at(&self, first: i64) -> impl Iterator<Item = (&i64, &BTreeSet<Key>)> {
        self.0.range(first..)
    }

    /// Returns the keys of a lease, in order. There are none if the lease doesn't exist.
    pub(crate) fn keys(&self, lease: i64) -> impl DoubleEndedIterator<Item = &Key> {
        self.0.get(&lease).into_iter().flatten()
    }

    pub(crate) fn key_count(&self, lease: i64) -> usize {
        self.0.get(&lease).map_or(0, BTreeSet::len)
    }

    pub(crate) fn add(&mut self, lease: i64) {
        self.0.entry(lease).or_default();
    }

    pub(crate) fn remove(&mut self, lease: i64) {
        self.0.remove(&lease);
    }

    /// Moves a key from one lease to another; 0 stands for no lease.
    #[inline]
    pub(crate) fn move_key(&mut self, key: &Key, from: i64, to: i64) {
        if from != to {
            self.move_between(key, from, to);
        }
    }

    fn move_between(&mut self, key: &Key, from: i64, to: i64) {
        if let Some(keys) = self.0.get_mut(&from) {
            keys.remove(key);
        }
        if to != 0 {
            // While the store is loaded, a lease isn't known before its first key.
            self.0.entry(to).or_default().insert(key.clone());
        }
    }

    /// Keeps exactly these leases, with the keys that they have.
    pub(crate) fn set_existing(&mut self, leases: impl Iterator<Item = i64>) {
        let mut known = std::mem::take(&mut self.0);
        let with_keys = |lease| (lease, known.remove(&lease).unwrap_or_default());
        self.0 = leases.map(with_keys).collect();
    }
}
