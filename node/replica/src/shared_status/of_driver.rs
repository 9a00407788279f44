//! The values that the driver task writes.

use std::sync::atomic::Ordering;
use std::time::Duration;

use raftery_driver::availability::{Availability, Shedding};
use raftery_driver::{Clients, Divergence, Driver, Stamp};
use raftery_raft::{Instant, LogIndex, MemberId, RoleKind, Status};

use super::SharedStatus;
use crate::clock;

impl SharedStatus {
    /// Updates role, leader and term.
    pub fn set_raft(&self, status: &Status) {
        let is_established = status.role == RoleKind::Leader && status.has_committed_in_term;
        self.is_established_leader
            .store(is_established, Ordering::Relaxed);
        let is_learner = status.role == RoleKind::Learner;
        self.is_learner.store(is_learner, Ordering::Relaxed);
        self.has_been_voter.fetch_or(!is_learner, Ordering::Relaxed);
        if status.leader.is_none() && self.leader().is_some() {
            (self.leader_lost_ms).store(clock::now_ms(), Ordering::Relaxed);
        }
        self.leader
            .store(status.leader.map_or(0, |id| id.0), Ordering::Release);
        self.term.store(status.term.0, Ordering::Relaxed);
        (self.membership_index).store(status.membership.index.0, Ordering::Relaxed);
    }

    /// Returns the index of the last log entry. Every entry that this member has acknowledged is at or
    /// before this index.
    #[must_use]
    pub fn last_index(&self) -> LogIndex {
        LogIndex(self.last_index.load(Ordering::Acquire))
    }

    pub(crate) fn held(&self) -> Stamp {
        *self.held.lock()
    }

    pub(crate) fn membership_index(&self) -> LogIndex {
        LogIndex(self.membership_index.load(Ordering::Relaxed))
    }

    pub(crate) fn set_divergence(&self, divergence: Divergence) {
        // Only the first proof counts.
        let _ = self.divergence.set(divergence);
    }

    pub(crate) fn divergence(&self) -> Option<Divergence> {
        self.divergence.get().copied()
    }

    pub(crate) fn set_availability(&self, availability: Availability) {
        let is_serving = availability == Availability::Serving;
        self.is_serving.store(is_serving, Ordering::Relaxed);
        self.availability.send_replace(availability);
    }

    /// Returns the earlier value. New evidence alone wakes no connection.
    pub(crate) fn set_shedding(&self, mut shedding: Option<Shedding>) -> Option<Shedding> {
        self.shedding.send_if_modified(|value| {
            std::mem::swap(value, &mut shedding);
            value.is_some() != shedding.is_some()
        });
        shedding
    }

    pub(crate) fn shedding(&self) -> Option<Shedding> {
        *self.shedding.borrow()
    }

    pub(crate) async fn wait_for_shedding(&self, is_shedding: bool) {
        let mut changes = self.shedding.subscribe();
        // This value owns the sender, so there is no error.
        let _ = changes.wait_for(|it| it.is_some() == is_shedding).await;
    }

    /// Updates what may change in each turn. The driver task calls this before it executes the effects of the turn.
    pub(crate) fn set_driver_values(&self, driver: &Driver<impl Clients>) {
        // This happens before any new entry can be acknowledged.
        (self.last_index).store(driver.raft().last_index().0, Ordering::Release);
        *self.held.lock() = driver.held();
        self.is_full.store(!driver.has_space(), Ordering::Relaxed);
        (self.refuses_new_data).store(driver.refuses_new_data(), Ordering::Relaxed);
        if let Some(ms) = driver.lease_clock().estimate() {
            self.lease_clock_ms.store(ms, Ordering::Relaxed);
        }
        let ms = u64::try_from(driver.last_turn().0.as_millis()).unwrap_or(u64::MAX);
        self.last_write_turn_ms.store(ms, Ordering::Relaxed);
    }

    /// Returns when a write that had to wait was last admitted.
    pub(crate) fn last_write_turn(&self) -> Instant {
        let ms = self.last_write_turn_ms.load(Ordering::Relaxed);
        Instant(Duration::from_millis(ms))
    }

    /// Returns the lease clock as of the last commit or linearizable read. The one in the state may be ten seconds old.
    pub(crate) fn lease_clock_ms(&self) -> u64 {
        self.lease_clock_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn set_pending_sync(&self, age: Duration) {
        (self.pending_sync_micros).store(age.as_micros() as u64, Ordering::Relaxed);
    }

    pub(crate) fn pending_sync(&self) -> Duration {
        Duration::from_micros(self.pending_sync_micros.load(Ordering::Relaxed))
    }

    /// Returns true if this member's disk is full. Writes that add data are refused then, and the member
    /// should not lead.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Returns true if writes that add data are refused, because the disk of this member, of the leader
    /// or of a majority is full.
    #[must_use]
    pub fn refuses_new_data(&self) -> bool {
        self.refuses_new_data.load(Ordering::Relaxed)
    }

    /// Returns true if this member has been a voter since the process started.
    #[must_use]
    pub fn has_been_voter(&self) -> bool {
        self.has_been_voter.load(Ordering::Relaxed)
    }

    /// Returns true if this member is a learner.
    #[must_use]
    pub fn is_learner(&self) -> bool {
        self.is_learner.load(Ordering::Relaxed)
    }

    /// Returns true if this member leads and has committed an entry in its term.
    pub(crate) fn is_established_leader(&self) -> bool {
        self.is_established_leader.load(Ordering::Relaxed)
    }

    /// Returns for how long no leader has been known; `None` if one is.
    pub(crate) fn time_without_leader(&self) -> Option<Duration> {
        let lost_ms = || self.leader_lost_ms.load(Ordering::Relaxed);
        (self.leader().is_none())
            .then(|| Duration::from_millis(clock::now_ms().saturating_sub(lost_ms())))
    }

    /// Returns the leader, if one is known.
    #[must_use]
    pub fn leader(&self) -> Option<MemberId> {
        let leader = self.leader.load(Ordering::Acquire);
        (leader != 0).then_some(MemberId(leader))
    }

    /// Returns this member's term.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.term.load(Ordering::Relaxed)
    }
}
