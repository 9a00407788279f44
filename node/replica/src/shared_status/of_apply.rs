//! The values that the apply task writes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use raftery_raft::MemberId;
use raftery_state::auth::Auth;
use raftery_state::{Alarms, ClusterVersion, Leases, Members};
use tokio::sync::watch;

use super::{NOT_POISONED, SharedStatus};

/// The operator replaces two members an hour by default, and the ledger covers twelve hours.
const FORMER_MEMBERS_MAX: usize = 128;

impl SharedStatus {
    /// Updates the values that applied entries change.
    pub fn set_applied(&self, is_open: bool, revision: i64, logical_bytes: u64) {
        self.logical_bytes.store(logical_bytes, Ordering::Relaxed);
        self.revision.store(revision, Ordering::Relaxed);
        self.is_open.store(is_open, Ordering::Relaxed);
    }

    /// Publishes users and roles. The state must be locked, so that nobody reads newer keys with older rights.
    pub(crate) fn set_auth(&self, auth: &Arc<Auth>) {
        if !Arc::ptr_eq(&self.auth.borrow(), auth) {
            self.auth.send_replace(Arc::clone(auth));
            self.is_auth_enabled
                .store(auth.is_enabled(), Ordering::Release);
        }
    }

    pub(crate) fn is_auth_enabled(&self) -> bool {
        self.is_auth_enabled.load(Ordering::Acquire)
    }

    /// Returns users and roles, and tells of their changes.
    pub(crate) fn auth(&self) -> &watch::Sender<Arc<Auth>> {
        &self.auth
    }

    pub(crate) fn set_has_prefix_quotas(&self, has_rules: bool) {
        if !self.has_prefix_quotas.swap(has_rules, Ordering::Relaxed) && has_rules {
            self.first_prefix_quota.notify_one();
        }
    }

    pub(crate) fn has_prefix_quotas(&self) -> bool {
        self.has_prefix_quotas.load(Ordering::Relaxed)
    }

    /// Completes once for each time that a cluster without quotas by prefix gets one. Only one task may wait.
    pub(crate) async fn first_prefix_quota(&self) {
        self.first_prefix_quota.notified().await;
    }

    pub(crate) fn set_importing(&self, is_importing: bool) {
        self.is_importing.store(is_importing, Ordering::Relaxed);
    }

    pub(crate) fn is_importing(&self) -> bool {
        self.is_importing.load(Ordering::Relaxed)
    }

    pub(crate) fn set_taken_back(&self, is_taken_back: bool) {
        self.is_taken_back.store(is_taken_back, Ordering::Relaxed);
    }

    pub(crate) fn is_taken_back(&self) -> bool {
        self.is_taken_back.load(Ordering::Relaxed)
    }

    pub(crate) fn holds_clients(&self) -> &watch::Sender<bool> {
        &self.holds_clients
    }

    pub(crate) fn set_ended_lineages(&self, lineages: Vec<u64>) {
        *self.ended_lineages.lock().expect(NOT_POISONED) = lineages;
    }

    /// Returns the lineages that this one has replaced after a lost quorum, oldest first.
    #[must_use]
    pub fn ended_lineages(&self) -> Vec<u64> {
        self.ended_lineages.lock().expect(NOT_POISONED).clone()
    }

    pub(crate) fn set_live_bytes(&self, bytes: u64) {
        self.live_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn live_bytes(&self) -> u64 {
        self.live_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_leases(&self, leases: &Leases) {
        self.leases.store(leases.len() as u64, Ordering::Relaxed);
        let deadline_ms = leases.first_deadline_ms().unwrap_or(0);
        self.first_lease_deadline_ms
            .store(deadline_ms, Ordering::Relaxed);
    }

    pub(crate) fn first_lease_deadline_ms(&self) -> Option<u64> {
        Some(self.first_lease_deadline_ms.load(Ordering::Relaxed)).filter(|ms| *ms > 0)
    }

    /// Returns the number of leases.
    #[must_use]
    pub fn lease_count(&self) -> u64 {
        self.leases.load(Ordering::Relaxed)
    }

    /// Sets the cluster version: before the first message to a peer, and whenever the version is raised.
    pub fn set_cluster_version(&self, version: ClusterVersion) {
        self.cluster_version.store(version.0, Ordering::Relaxed);
    }

    /// Returns the present cluster version.
    #[must_use]
    pub fn cluster_version(&self) -> ClusterVersion {
        ClusterVersion(self.cluster_version.load(Ordering::Relaxed))
    }

    pub(crate) fn set_members(&self, members: Members) {
        let mut former = self.former_members.lock().expect(NOT_POISONED);
        for (id, record) in self.members.borrow().iter() {
            if !members.contains_key(id) {
                former.push_front((*id, record.name.clone()));
            }
        }
        former.truncate(FORMER_MEMBERS_MAX);
        self.members.send_replace(members);
    }

    /// Returns the IDs and names of the members that this process has seen leave, the latest first.
    pub(crate) fn former_members(&self) -> Vec<(MemberId, String)> {
        let former = self.former_members.lock().expect(NOT_POISONED);
        former.iter().cloned().collect()
    }

    /// Returns the applied records of the members. A long read of the state doesn't delay access to them.
    pub(crate) fn members(&self) -> watch::Receiver<Members> {
        self.members.subscribe()
    }

    /// Sets the active alarms.
    pub fn set_alarms(&self, alarms: Alarms) {
        *self.alarms.lock().expect(NOT_POISONED) = alarms;
    }

    /// Returns the active alarms.
    #[must_use]
    pub fn alarms(&self) -> Alarms {
        self.alarms.lock().expect(NOT_POISONED).clone()
    }

    /// Returns true if the cluster is open for clients.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Relaxed)
    }

    /// Returns the bytes of keys and values in the store.
    #[must_use]
    pub fn logical_bytes(&self) -> u64 {
        self.logical_bytes.load(Ordering::Relaxed)
    }

    /// Returns the store's newest revision.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.revision.load(Ordering::Relaxed)
    }
}
