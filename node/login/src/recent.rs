//! A map that forgets the entries that were not used for the longest time.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;

/// Holds two generations of entries. When the newer one is full, the older one is dropped.
pub(crate) struct Recent<K, V> {
    /// Each value has the weight of its entry beside it.
    newer: HashMap<K, (V, usize)>,
    older: HashMap<K, (V, usize)>,
    newer_weight: usize,
    generation_weight_max: usize,
}

impl<K: Hash + Eq, V> Recent<K, V> {
    /// An entry stays at least until others of this total weight have been added or used.
    pub(crate) fn new(generation_weight_max: usize) -> Self {
        Self {
            newer: HashMap::new(),
            older: HashMap::new(),
            newer_weight: 0,
            generation_weight_max,
        }
    }

    /// Passes the value of `key` to `visit`, and counts that as a use.
    pub(crate) fn visit<Q, T>(&mut self, key: &Q, visit: impl FnOnce(&mut V) -> T) -> Option<T>
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ?Sized,
    {
        if let Some((value, _)) = self.newer.get_mut(key) {
            return Some(visit(value));
        }
        let (key, (mut value, weight)) = self.older.remove_entry(key)?;
        let result = visit(&mut value);
        self.insert(key, value, weight);
        Some(result)
    }

    pub(crate) fn insert(&mut self, key: K, value: V, weight: usize) {
        if self.newer_weight >= self.generation_weight_max {
            self.older = std::mem::take(&mut self.newer);
            self.newer_weight = 0;
        }
        let replaced = self.newer.insert(key, (value, weight));
        self.newer_weight += weight;
        self.newer_weight -= replaced.map_or(0, |(_, weight)| weight);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn used_entries_stay_and_the_size_is_bounded() {
        let mut recent = Recent::new(10);
        recent.insert(0, "used", 1);
        for key in 1..1000 {
            recent.insert(key, "unused", 2);
            assert_eq!(recent.visit(&0, |value| *value), Some("used"));
            assert!(recent.newer.len() + recent.older.len() <= 12);
        }
        assert_eq!(recent.visit(&1, |value| *value), None);
    }
}
