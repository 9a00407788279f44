//! The values that the apply task writes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use raftery_fs::RealFs;
use raftery_raft::MemberId;
use raftery_state::State;
use raftery_state::auth::Auth;
use raftery_state::{Alarms, ClusterVersion, Members};
use tokio::sync::watch;

use super::SharedStatus;

/// The operator replaces two members an hour by default, and the ledger covers twelve hours.
const FORMER_MEMBERS_MAX: usize = 128;

impl SharedStatus {
    /// Publishes the values that applied entries change. The state must be locked, so that nobody reads newer keys
    /// with older rights.
    pub(crate) fn set_applied(&self, state: &State<RealFs>) {
        let State { cluster, store, .. } = state;
        if !Arc::ptr_eq(&self.auth.borrow(), &cluster.auth) {
            self.auth.send_replace(Arc::clone(&cluster.auth));
            (self.is_auth_enabled).store(cluster.auth.is_enabled(), Ordering::Release);
        }
        self.live_bytes.store(store.live_bytes(), Ordering::Relaxed);
        self.memory.publish(state);
        (self.logical_bytes).store(store.logical_bytes(), Ordering::Relaxed);
        self.revision.store(store.revision(), Ordering::Relaxed);
        (self.is_open).store(cluster.settings.is_open, Ordering::Relaxed);
        if self.is_importing() || cluster.is_importing() {
            let holds = cluster.holds_clients();
            (self.is_taken_back).store(cluster.is_move_taken_back(), Ordering::Relaxed);
            (self.holds_clients).send_if_modified(|old| std::mem::replace(old, holds) != holds);
            (self.is_importing).store(cluster.is_importing(), Ordering::Relaxed);
        }
        (self.ended_lineages.lock()).clone_from(&cluster.origin.ended_lineages);
        (self.leases).store(cluster.leases.len() as u64, Ordering::Relaxed);
        let deadline_ms = cluster.leases.first_deadline_ms().unwrap_or(0);
        (self.first_lease_deadline_ms).store(deadline_ms, Ordering::Relaxed);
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

    pub(crate) fn is_importing(&self) -> bool {
        self.is_importing.load(Ordering::Relaxed)
    }

    pub(crate) fn is_taken_back(&self) -> bool {
        self.is_taken_back.load(Ordering::Relaxed)
    }

    pub(crate) fn holds_clients(&self) -> &watch::Sender<bool> {
        &self.holds_clients
    }

    /// Returns the lineages that this one has replaced after a lost quorum, oldest first.
    #[must_use]
    pub fn ended_lineages(&self) -> Vec<u64> {
        self.ended_lineages.lock().clone()
    }

    pub(crate) fn live_bytes(&self) -> u64 {
        self.live_bytes.load(Ordering::Relaxed)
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
        let mut former = self.former_members.lock();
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
        let former = self.former_members.lock();
        former.iter().cloned().collect()
    }

    /// Returns the applied records of the members. A long read of the state doesn't delay access to them.
    pub(crate) fn members(&self) -> watch::Receiver<Members> {
        self.members.subscribe()
    }

    /// Sets the active alarms.
    pub fn set_alarms(&self, alarms: Alarms) {
        *self.alarms.lock() = alarms;
    }

    /// Returns the active alarms.
    #[must_use]
    pub fn alarms(&self) -> Alarms {
        self.alarms.lock().clone()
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
