//! The replicated table of leases: how long each of them lives, by the lease clock.
//!
//! The store knows which keys are attached to a lease. [`crate::lease_clock`] explains the clock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::error::LeaseError;

/// The most leases that a cluster may have. Each takes up to 300 bytes of memory on every member, and 20
/// bytes of each checkpoint.
pub const LEASES_MAX: usize = 1_000_000;
/// The longest time to live in seconds: etcd's limit.
pub const LEASE_TTL_MAX_S: u64 = 9_000_000_000;
/// When a lease is granted or renewed, the lease clock may be this much behind. The lease lives longer
/// by that time.
pub(crate) const CLOCK_LAG_MAX: Duration = Duration::from_millis(CLOCK_LAG_MAX_MS);
const CLOCK_LAG_MAX_MS: u64 = 100;
/// A renewal that had to wait for a leader counts from its arrival. But at least the rest of the time to
/// live remains after this fraction, since clients renew a lease after a third of it.
const WAITED_FRACTION_MAX: u64 = 3;

/// A lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Lease {
    /// The time to live after each renewal, in seconds.
    pub ttl_s: u64,
    /// The value of the lease clock at which the lease expires.
    deadline_ms: u64,
}

/// A client's renewal of a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LeaseRenewal {
    /// The lease.
    pub lease: i64,
    /// How long the request had waited when this command was proposed.
    pub waited_ms: u32,
}

impl LeaseRenewal {
    /// Returns how long a lease lives at least after its renewal was proposed. The request had `waited` before.
    #[must_use]
    pub fn lasts_at_least(ttl_s: u64, waited: Duration) -> Duration {
        let waited_max = Duration::from_millis(ttl_s.saturating_mul(1_000) / WAITED_FRACTION_MAX);
        Duration::from_secs(ttl_s) - waited.min(waited_max)
    }
}

/// All leases, and the lease clock.
///
/// Invariants: `by_deadline` contains the deadline of each lease, and nothing else.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(from = "RecordedLeases")]
pub struct Leases {
    clock_ms: u64,
    leases: BTreeMap<i64, Lease>,
    #[serde(skip_serializing)]
    by_deadline: BTreeSet<(u64, i64)>,
}

/// The serialized fields of [`Leases`].
#[derive(Deserialize)]
struct RecordedLeases {
    clock_ms: u64,
    leases: BTreeMap<i64, Lease>,
}

impl From<RecordedLeases> for Leases {
    fn from(RecordedLeases { clock_ms, leases }: RecordedLeases) -> Self {
        let deadlines = leases.iter().map(|(id, lease)| (lease.deadline_ms, *id));
        Self {
            clock_ms,
            by_deadline: deadlines.collect(),
            leases,
        }
    }
}

impl Leases {
    /// Returns the lease clock as of the last applied entry.
    #[must_use]
    pub fn clock_ms(&self) -> u64 {
        self.clock_ms
    }

    /// Moves the leases into new allocations. The old ones are freed meanwhile.
    pub(crate) fn reallocate(&mut self) {
        let leases = std::mem::take(&mut self.leases);
        self.leases.extend(leases);
        let deadlines = std::mem::take(&mut self.by_deadline);
        self.by_deadline.extend(deadlines);
    }

    /// Returns the number of leases.
    #[must_use]
    pub fn len(&self) -> usize {
        self.leases.len()
    }

    /// Returns true if there are no leases.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    /// Returns a lease; `None` if it doesn't exist.
    #[must_use]
    pub fn get(&self, lease: i64) -> Option<&Lease> {
        self.leases.get(&lease)
    }

    /// Returns the IDs of all leases, in order.
    pub fn ids(&self) -> impl Iterator<Item = i64> {
        self.leases.keys().copied()
    }

    /// Returns all leases with their IDs, in order.
    pub fn iter(&self) -> impl Iterator<Item = (i64, &Lease)> {
        self.leases.iter().map(|(id, lease)| (*id, lease))
    }

    /// Returns the IDs of all leases. The one that expires first comes first.
    pub fn ids_by_deadline(&self) -> impl Iterator<Item = i64> {
        self.by_deadline.iter().map(|(_, lease)| *lease)
    }

    /// Returns the value of the lease clock at which the next lease expires.
    #[must_use]
    pub fn first_deadline_ms(&self) -> Option<u64> {
        Some(self.by_deadline.first()?.0)
    }

    /// Returns the leases that have expired and aren't revoked yet.
    pub(crate) fn expired(&self) -> impl Iterator<Item = i64> {
        let expired = self.by_deadline.range(..=(self.clock_ms, i64::MAX));
        expired.map(|(_, lease)| *lease)
    }

    pub(crate) fn is_expired(&self, lease: i64) -> bool {
        let lease = self.leases.get(&lease);
        lease.is_some_and(|lease| lease.deadline_ms <= self.clock_ms)
    }

    /// Returns how many whole seconds a lease has left. Like in etcd, this is one less than the time to
    /// live right after a renewal. `estimate_ms` comes from [`crate::LeaseClock::estimate`].
    #[must_use]
    pub fn remaining_s(&self, lease: &Lease, estimate_ms: u64) -> u64 {
        let left_ms = lease
            .deadline_ms
            .saturating_sub(self.clock_ms.max(estimate_ms));
        left_ms.saturating_sub(CLOCK_LAG_MAX_MS + 1) / 1_000
    }

    /// Advances the clock. It never goes back.
    pub(crate) fn advance_clock(&mut self, to_ms: u64) {
        self.clock_ms = self.clock_ms.max(to_ms);
    }

    /// Advances the clock and gives each lease its whole time to live from then on, even if it has expired.
    pub(crate) fn restart(&mut self, to_ms: u64) {
        self.advance_clock(to_ms);
        let mut leases = std::mem::take(&mut self.leases);
        for lease in leases.values_mut() {
            lease.deadline_ms = self.deadline_after(lease.ttl_s, 0);
        }
        let clock_ms = self.clock_ms;
        *self = RecordedLeases { clock_ms, leases }.into();
    }

    /// Adds a lease and returns its ID.
    pub(crate) fn grant(&mut self, id: i64, ttl_s: u64) -> Result<i64, LeaseError> {
        if self.leases.contains_key(&id) {
            return Err(LeaseError::Exists(id));
        }
        if self.leases.len() >= LEASES_MAX {
            return Err(LeaseError::TooMany);
        }
        let deadline_ms = self.deadline_after(ttl_s, 0);
        self.leases.insert(id, Lease { ttl_s, deadline_ms });
        self.by_deadline.insert((deadline_ms, id));
        Ok(id)
    }

    /// Renews leases and returns their times to live; 0 for a lease that doesn't exist.
    pub(crate) fn renew(&mut self, renewals: &[LeaseRenewal]) -> Vec<u64> {
        renewals
            .iter()
            .map(|renewal| self.renew_one(renewal))
            .collect()
    }

    fn renew_one(&mut self, renewal: &LeaseRenewal) -> u64 {
        let id = renewal.lease;
        let Some(Lease { ttl_s, deadline_ms }) = self.leases.get(&id).copied() else {
            return 0;
        };
        let renewed_ms = self.deadline_after(ttl_s, renewal.waited_ms.into());
        if renewed_ms > deadline_ms {
            self.by_deadline.remove(&(deadline_ms, id));
            self.by_deadline.insert((renewed_ms, id));
            let deadline_ms = renewed_ms;
            self.leases.insert(id, Lease { ttl_s, deadline_ms });
        }
        ttl_s
    }

    fn deadline_after(&self, ttl_s: u64, waited_ms: u64) -> u64 {
        let ttl_ms = ttl_s.saturating_mul(1_000);
        let left_ms = ttl_ms - waited_ms.min(ttl_ms / WAITED_FRACTION_MAX);
        self.clock_ms
            .saturating_add(CLOCK_LAG_MAX_MS)
            .saturating_add(left_ms)
    }

    pub(crate) fn remove(&mut self, id: i64) -> Result<(), LeaseError> {
        let lease = self.leases.remove(&id).ok_or(LeaseError::NotFound(id))?;
        self.by_deadline.remove(&(lease.deadline_ms, id));
        Ok(())
    }
}

/// Returns true if each pair of an ID and a time to live could be granted.
pub(crate) fn are_possible(leases: &[(i64, u64)]) -> bool {
    let fits = |(id, ttl_s): &(i64, u64)| *id != 0 && (1..=LEASE_TTL_MAX_S).contains(ttl_s);
    leases.iter().all(fits)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn renewal(lease: i64, waited_ms: u32) -> LeaseRenewal {
        LeaseRenewal { lease, waited_ms }
    }

    fn expired(leases: &Leases) -> Vec<i64> {
        leases.expired().collect()
    }

    #[test]
    fn a_lease_expires_its_time_to_live_after_the_last_renewal() {
        let mut leases = Leases::default();
        leases.advance_clock(5_000);
        assert_eq!(leases.grant(7, 10), Ok(7));
        assert_eq!(leases.grant(8, 2), Ok(8));
        assert_eq!(leases.grant(7, 10), Err(LeaseError::Exists(7)));
        leases.advance_clock(7_099);
        assert!(expired(&leases).is_empty());
        assert_eq!(leases.renew(&[renewal(7, 0), renewal(9, 0)]), [10, 0]);
        leases.advance_clock(7_100);
        assert_eq!(expired(&leases), [8]);
        assert_eq!(leases.renew(&[renewal(8, 0)]), [2], "it isn't revoked yet");
        assert!(expired(&leases).is_empty());
        leases.advance_clock(17_199);
        assert_eq!(expired(&leases), [8, 7]);
        assert_eq!(leases.remove(8), Ok(()));
        assert_eq!(leases.remove(8), Err(LeaseError::NotFound(8)));
        assert_eq!(expired(&leases), [7]);
    }

    #[test]
    fn a_renewal_that_waited_counts_from_its_arrival() {
        let mut leases = Leases::default();
        leases.grant(7, 9).unwrap();
        leases.advance_clock(2_000);
        leases.renew(&[renewal(7, 500)]);
        leases.advance_clock(10_599);
        assert!(expired(&leases).is_empty());
        leases.advance_clock(10_600);
        assert_eq!(expired(&leases), [7]);
        leases.renew(&[renewal(7, u32::MAX)]);
        leases.advance_clock(16_699);
        assert!(expired(&leases).is_empty(), "two thirds remain at least");
        leases.renew(&[renewal(7, 0), renewal(7, 3_000)]);
        leases.advance_clock(25_798);
        assert!(
            expired(&leases).is_empty(),
            "a late renewal shortens nothing"
        );
    }

    #[test]
    fn a_restart_gives_each_lease_its_whole_time() {
        let mut leases = Leases::default();
        leases.grant(7, 10).unwrap();
        leases.grant(8, 2).unwrap();
        leases.advance_clock(3_000);
        assert_eq!(expired(&leases), [8]);
        leases.restart(60_000);
        for (clock_ms, expected) in [(62_099, &[][..]), (70_099, &[8]), (70_100, &[8, 7])] {
            leases.advance_clock(clock_ms);
            assert_eq!(expired(&leases), expected);
        }
    }

    #[test]
    fn the_remaining_time_is_counted_like_in_etcd() {
        let mut leases = Leases::default();
        leases.grant(7, 10).unwrap();
        let remaining = |leases: &Leases| leases.remaining_s(leases.get(7).unwrap(), 0);
        assert_eq!(remaining(&leases), 9);
        assert_eq!(leases.remaining_s(leases.get(7).unwrap(), 5_000), 4);
        leases.advance_clock(1_000);
        assert_eq!(remaining(&leases), 8);
        leases.advance_clock(99_000);
        assert_eq!(remaining(&leases), 0);
    }

    #[test]
    fn leases_are_the_same_after_they_were_recorded() {
        let mut leases = Leases::default();
        leases.grant(7, LEASE_TTL_MAX_S).unwrap();
        leases.grant(-8, 1).unwrap();
        leases.advance_clock(3_000);
        let recorded = postcard::to_vec(&leases).unwrap();
        let read: Leases = postcard::from_bytes(&recorded).unwrap();
        assert_eq!(read, leases);
        assert_eq!(expired(&read), [-8]);
    }
}
