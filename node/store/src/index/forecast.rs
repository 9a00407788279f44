//! Calculates the memory of a stage's index from its writes, without building it.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::num::NonZeroU32;

use super::Change;
use crate::chunked_queue::ChunkedQueue;
use crate::history::KeyHistory;
use crate::key::Key;
use crate::key_map::KeyMap;
use crate::lease_keys::LeaseKeys;
use crate::record::Revision;
use crate::tombstone_groups::TombstoneGroups;

/// The upper bound has a margin of this fraction (1/64), for keys and leases with equal hashes.
const MARGIN_FRACTION: u64 = 64;

/// Bounds [`crate::Stage::memory_bytes`]. It holds a hash in place of each key, and nothing for further writes.
#[derive(Debug, Default)]
pub struct IndexForecast {
    exact_bytes_max: u64,
    keys: HashMap<[u8; 8], KeyState>,
    /// The number of keys of each lease.
    leases: HashMap<NonZeroU32, u32>,
    changes: usize,
    /// The newest change, if it is a tombstone, and its group.
    group_start: Option<Revision>,
    group: TombstoneGroups,
    /// Keys, histories and earlier groups.
    heap_bytes: u64,
    lease_bytes: u64,
    lease_bytes_peak: u64,
    /// The writes that count as new keys in the upper bound, and what those keys and their leases allocate.
    untracked_writes: usize,
    untracked_bytes: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct KeyState {
    writes: u32,
    is_deleted: bool,
    lease: Option<NonZeroU32>,
}

impl IndexForecast {
    /// Once the index exceeds `exact_bytes_max`, the forecast stops growing, and its bounds move apart.
    #[must_use]
    pub fn exact_up_to(exact_bytes_max: u64) -> Self {
        Self {
            exact_bytes_max,
            ..Self::default()
        }
    }

    /// Adds the next write. `lease` is `None` for a delete, and 0 for a put without a lease.
    pub fn add(&mut self, (main, sub): (i64, u32), key: &[u8], lease: Option<i64>) {
        let (id, is_deleted) = (hash(key).to_le_bytes(), lease.is_none());
        let lease = (lease.filter(|it| *it != 0)).map(|it| NonZeroU32::MIN | hash(it) as u32);
        let key_bytes = || Key::from(key).memory_bytes();
        self.add_change(Revision { main, sub }, key, is_deleted);
        let is_new =
            lease.is_some_and(|it| !self.leases.contains_key(&it)) || !self.keys.contains_key(&id);
        if is_new && self.min_bytes() > self.exact_bytes_max {
            self.untracked_writes += 1;
            self.untracked_bytes += key_bytes() + lease.map_or(0, |_| LeaseKeys::bytes_for(1));
            return;
        }
        let state = self.keys.entry(id).or_default();
        let before = *state;
        *state = KeyState {
            writes: before.writes.saturating_add(1),
            is_deleted,
            lease,
        };
        let history_bytes = |it: KeyState| KeyHistory::bytes_for(it.writes as usize, it.is_deleted);
        self.heap_bytes += match before.writes {
            0 => key_bytes(),
            _ => history_bytes(*state) - history_bytes(before),
        };
        self.count_lease_keys(before.lease, -1);
        self.count_lease_keys(lease, 1);
    }

    /// Returns the least memory that the index takes now.
    #[must_use]
    pub fn min_bytes(&self) -> u64 {
        let (map_bytes, _) = KeyMap::<KeyHistory>::bytes_for(self.keys.len());
        self.known_bytes() + map_bytes + self.lease_bytes
    }

    /// Returns the most memory that the index has taken so far.
    #[must_use]
    pub fn max_bytes(&self) -> u64 {
        let keys = self.keys.len() + self.untracked_writes;
        let (_, map_bytes) = KeyMap::<KeyHistory>::bytes_for(keys);
        let bytes = self.known_bytes() + map_bytes + self.lease_bytes_peak + self.untracked_bytes;
        bytes + bytes / MARGIN_FRACTION
    }

    fn known_bytes(&self) -> u64 {
        self.heap_bytes + self.group.memory_bytes + ChunkedQueue::<Change>::bytes_for(self.changes)
    }

    fn add_change(&mut self, at: Revision, key: &[u8], is_tombstone: bool) {
        let first = self.group_start.filter(|_| is_tombstone);
        if !first.is_some_and(|first| self.group.try_push(first, at, &Key::from(key))) {
            self.heap_bytes += std::mem::take(&mut self.group).memory_bytes;
            self.group_start = is_tombstone.then_some(at);
            self.changes += 1;
        }
    }

    fn count_lease_keys(&mut self, lease: Option<NonZeroU32>, change: i32) {
        let Some(lease) = lease else {
            return;
        };
        let keys = self.leases.get(&lease).copied().unwrap_or(0);
        let keys = keys.saturating_add_signed(change);
        let before = self.leases.insert(lease, keys);
        self.lease_bytes += LeaseKeys::bytes_for(keys);
        self.lease_bytes -= before.map_or(0, LeaseKeys::bytes_for);
        self.lease_bytes_peak = self.lease_bytes_peak.max(self.lease_bytes);
    }
}

/// Has no random seed, because nodes with equal data and equal limits must decide alike.
fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}
