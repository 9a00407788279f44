//! Decides whether a write fits the quotas of its prefixes, before it is proposed.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::hash::{DefaultHasher, Hasher};

use bytes::Bytes;
use raftery_fs::Fs;
use raftery_store::{LiveCount, PutOp, Store, TxnOp, TxnRequestOp, WriteOp};

use crate::prefix_rules::QuotaRule;
use crate::state::State;

/// Existing keys may grow by this fraction (1/10) beyond the limit, because Kubernetes deletes by updating.
const GROWTH_FRACTION: u64 = 10;
/// A write that adds no key and at most this much passes beyond that, so that deletes also work after a limit was lowered.
const SMALL_GROWTH_BYTES_MAX: u64 = 1 << 10;
/// Such writes may take this much further room for each key. The number of keys cannot rise there.
const SMALL_GROWTH_ROOM_BYTES: u64 = 32 << 10;
/// However many keys there are, that room is at most the limit itself, or this much for a smaller limit.
const ROOM_BYTES_MAX_OF_SMALL_LIMITS: u64 = 64 << 20;

/// The growth of each prefix through one member's writes that are admitted, but not applied yet.
#[derive(Debug, Default)]
pub struct QuotaAdmission {
    /// By a hash of the prefix, so that no request's buffer is kept. A collision could only make a write wait.
    in_flight: BTreeMap<u64, LiveCount>,
}

/// The decision about one write.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub enum QuotaVerdict {
    /// The write may be proposed.
    Admit(QuotaReservation),
    /// The write fits only if others to the same prefix take less than they have reserved. Ask again after a release.
    Wait(FullPrefix),
    /// The write does not fit the applied state.
    Refuse(FullPrefix),
}

/// The room that an admitted write holds until [`QuotaAdmission::release`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct QuotaReservation(Vec<(u64, LiveCount)>);

/// A prefix that has no room for a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FullPrefix {
    /// The rule whose limit the write would exceed.
    pub rule: QuotaRule,
    /// The rule's prefix, or its child.
    pub prefix: Bytes,
    /// The applied keys of that prefix.
    pub used: LiveCount,
}

/// The most that a write adds, by the position of the rule and the counted prefix.
///
/// Deletes and smaller values earn no credit. Concurrent transactions could all claim the credit for the same key,
/// and so grow a full prefix without end.
#[derive(Default)]
struct PrefixGrowth<'a>(BTreeMap<(usize, &'a [u8]), LiveCount>);

impl QuotaAdmission {
    /// Judges a write, and reserves its room if it is admitted.
    pub fn admit<F: Fs>(&mut self, state: &State<F>, op: &WriteOp) -> QuotaVerdict {
        let mut growth = PrefixGrowth::default();
        match op {
            WriteOp::Put(put) => growth.add_put(&state.store, put),
            WriteOp::Txn(txn) => growth.add_txn(&state.store, txn),
            WriteOp::DeleteRange(_) | WriteOp::Compact { .. } => {}
        }
        let (mut reserved, mut crowded) = (Vec::with_capacity(growth.0.len()), None);
        for (&(at, prefix), &added) in &growth.0 {
            let rule = &state.cluster.quota_rules[at];
            let used = state.store.prefix_counters()[at].get(prefix);
            let full = || FullPrefix {
                rule: rule.clone(),
                prefix: Bytes::copy_from_slice(prefix),
                used,
            };
            if !fits(rule, used, added) {
                return QuotaVerdict::Refuse(full());
            }
            let id = id_of(rule, prefix);
            let mut expected = self.in_flight.get(&id).copied().unwrap_or_default();
            expected += used;
            if !fits(rule, expected, added) {
                crowded.get_or_insert_with(full);
            }
            reserved.push((id, added));
        }
        if let Some(full) = crowded {
            return QuotaVerdict::Wait(full);
        }
        for &(id, added) in &reserved {
            *self.in_flight.entry(id).or_default() += added;
        }
        QuotaVerdict::Admit(QuotaReservation(reserved))
    }

    /// Called when an admitted write is applied on this member, or has failed.
    pub fn release(&mut self, reservation: QuotaReservation) {
        for (id, added) in reservation.0 {
            if let Entry::Occupied(mut sum) = self.in_flight.entry(id) {
                *sum.get_mut() -= added;
                if *sum.get() == LiveCount::default() {
                    sum.remove();
                }
            }
        }
    }
}

impl QuotaReservation {
    /// Returns true if the write makes no counted prefix grow, so that there is nothing to release.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<'a> PrefixGrowth<'a> {
    fn add_put<F: Fs>(&mut self, store: &Store<F>, put: &'a PutOp) {
        let mut growth = None;
        for prefix in store.counted_prefixes_of(&put.key) {
            let added = *growth.get_or_insert_with(|| store.growth_of(put));
            if added == LiveCount::default() {
                return;
            }
            *self.0.entry(prefix).or_default() += added;
        }
    }

    /// Adds the larger branch for each prefix.
    fn add_txn<F: Fs>(&mut self, store: &Store<F>, txn: &'a TxnOp) {
        let mut larger = Self::of_branch(store, &txn.success).0;
        for (prefix, other) in Self::of_branch(store, &txn.failure).0 {
            let added = larger.entry(prefix).or_default();
            added.bytes = added.bytes.max(other.bytes);
            added.keys = added.keys.max(other.keys);
        }
        for (prefix, added) in larger {
            *self.0.entry(prefix).or_default() += added;
        }
    }

    fn of_branch<F: Fs>(store: &Store<F>, ops: &'a [TxnRequestOp]) -> Self {
        let mut growth = Self::default();
        for op in ops {
            match op {
                TxnRequestOp::Put(put) => growth.add_put(store, put),
                TxnRequestOp::Txn(txn) => growth.add_txn(store, txn),
                TxnRequestOp::Range(_) | TxnRequestOp::DeleteRange(_) => {}
            }
        }
        growth
    }
}

fn fits(rule: &QuotaRule, mut total: LiveCount, added: LiveCount) -> bool {
    total += added;
    let bytes_max = rule.bytes_max.unwrap_or(u64::MAX);
    if added.keys == 0 {
        let is_small = added.bytes <= SMALL_GROWTH_BYTES_MAX;
        let room_max = bytes_max.max(ROOM_BYTES_MAX_OF_SMALL_LIMITS);
        let room = u64::from(is_small) * room_max.min(total.keys * SMALL_GROWTH_ROOM_BYTES);
        let with_growth = bytes_max.saturating_add(bytes_max / GROWTH_FRACTION);
        return total.bytes <= with_growth.saturating_add(room);
    }
    total.bytes <= bytes_max && rule.keys_max.is_none_or(|max| total.keys <= max)
}

/// The result survives changes of the rule's name and limits. Rules that count the same prefix get different ones,
/// because their own prefixes differ in length.
fn id_of(rule: &QuotaRule, prefix: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(prefix);
    hasher.finish() ^ rule.prefix.len() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_small_keys_give_a_writer_no_more_room() {
        const MIB: u64 = 1 << 20;
        for (limit, keys, bound) in [
            (500 * MIB, 200_000, 1_050 * MIB),
            (10 * MIB, 100_000, 75 * MIB),
            (0, 100_000, 64 * MIB),
            (10 * MIB, 32, 12 * MIB),
        ] {
            let rule = QuotaRule {
                name: "a".into(),
                prefix: Bytes::from_static(b"/a/"),
                each: false,
                bytes_max: Some(limit),
                keys_max: None,
            };
            let added = LiveCount { bytes: 1, keys: 0 };
            let passes = |bytes| fits(&rule, LiveCount { bytes, keys }, added);
            assert!(passes(bound - 1) && !passes(bound), "{limit}, {keys}");
        }
    }
}
