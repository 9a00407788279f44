//! Counts live keys and bytes by prefix, for quotas. The counts are only in memory, and no answer depends on them.

use raftery_fs::Fs;

use crate::op::PutOp;
use crate::prefix_counters::{CountScope, LiveCount, PrefixCounter};
use crate::store::Store;

impl<F: Fs> Store<F> {
    /// Chooses the prefixes to count. New ones need [`Store::count_prefixes`]. A store that was just opened, or that has
    /// installed a snapshot, counts none.
    pub fn set_count_scopes(&mut self, scopes: impl Iterator<Item = CountScope>) {
        self.index.prefixes.set(scopes);
    }

    /// Counts about `visits_max` of the keys that are older than their scope. Returns true if more are left. Entries
    /// may be applied between two calls.
    pub fn count_prefixes(&mut self, visits_max: usize) -> bool {
        self.index.count_prefixes(visits_max)
    }

    /// Returns the counters, in the order of their scopes.
    #[must_use]
    pub fn prefix_counters(&self) -> &[PrefixCounter] {
        &self.index.prefixes.counters
    }

    /// Returns the counted prefixes of `key`, each with the position of its counter.
    pub fn counted_prefixes_of<'k>(
        &self,
        key: &'k [u8],
    ) -> impl Iterator<Item = (usize, &'k [u8])> {
        self.index.prefixes.matching(key)
    }

    /// Returns the live bytes and keys that a put would add now. A put that shrinks its key adds nothing.
    #[must_use]
    pub fn growth_of(&self, put: &PutOp) -> LiveCount {
        if put.ignore_value {
            // The key keeps its size, and the put fails if there is no key.
            return LiveCount::default();
        }
        let seen = self.index.at(&put.key, self.revision());
        let old = LiveCount::of(&put.key, seen.map(|seen| seen.write));
        LiveCount {
            bytes: put.added_bytes().saturating_sub(old.bytes),
            keys: 1 - old.keys,
        }
    }
}
