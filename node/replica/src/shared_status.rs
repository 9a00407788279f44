//! The status that every request reads, without a lock or a copy.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use raftery_raft::{LogIndex, MemberId, RoleKind, Status};
use raftery_state::auth::Auth;
use raftery_state::{Alarms, ClusterVersion, LeaseClock, Leases, Members};
use tokio::sync::watch;

use crate::availability::Availability;
use crate::volume::VolumeSpace;

const NOT_POISONED: &str = "no holder of the lock panics";

/// The few values that each request needs. The driver updates role, leader, term and last index; the
/// apply task updates the rest. The values aren't updated together, so a reader may see some of them
/// earlier than others.
#[derive(Debug, Default)]
pub struct SharedStatus {
    is_learner: AtomicBool,
    has_been_voter: AtomicBool,
    is_established_leader: AtomicBool,
    /// The ID of the leader; 0 if none is known.
    leader: AtomicU64,
    term: AtomicU64,
    /// The index of the last log entry.
    last_index: AtomicU64,
    is_open: AtomicBool,
    is_importing: AtomicBool,
    /// Whether an attempt to finish a move was cancelled, and no other has begun.
    is_taken_back: AtomicBool,
    /// Whether clients' requests wait for the end of a move.
    holds_clients: watch::Sender<bool>,
    /// The lineages that this one has replaced. Only the handshakes of peers read this.
    ended_lineages: Mutex<Vec<u64>>,
    revision: AtomicI64,
    /// Bytes of keys and values in the store.
    logical_bytes: AtomicU64,
    /// The part of them that no compaction can free.
    live_bytes: AtomicU64,
    /// The revision to which this process last compacted to stay below the quota; 0 if it never did.
    compacted_for_quota: AtomicI64,
    volume: Mutex<Option<VolumeSpace>>,
    /// The number of leases.
    leases: AtomicU64,
    /// The earliest deadline of a lease; 0 without leases.
    first_lease_deadline_ms: AtomicU64,
    lease_clock_ms: AtomicU64,
    cluster_version: AtomicU32,
    /// Whether this member's disk is full.
    is_full: AtomicBool,
    refuses_new_data: AtomicBool,
    /// Only health checks and requests for the alarms read this.
    alarms: Mutex<Alarms>,
    members: watch::Sender<Members>,
    auth: watch::Sender<Arc<Auth>>,
    /// Whether `auth` is enabled. Requests read this without a lock.
    is_auth_enabled: AtomicBool,
    /// The first revision that the watchers haven't got; 0 if there are no watchers.
    watched_from: AtomicI64,
    /// The size of the store's files.
    file_bytes: AtomicU64,
    availability: watch::Sender<Availability>,
    /// Whether `availability` is `Serving`. Requests read this without a lock.
    is_serving: AtomicBool,
    /// Whether the driver doesn't run, and so can't update `availability`.
    is_hanging: AtomicBool,
    /// The number of snapshots that are being received.
    snapshots_incoming: AtomicU32,
}

impl SharedStatus {
    /// Updates role, leader and term.
    pub fn set_raft(&self, status: &Status) {
        let is_established = status.role == RoleKind::Leader && status.has_committed_in_term;
        self.is_established_leader
            .store(is_established, Ordering::Relaxed);
        let is_learner = status.role == RoleKind::Learner;
        self.is_learner.store(is_learner, Ordering::Relaxed);
        self.has_been_voter.fetch_or(!is_learner, Ordering::Relaxed);
        self.leader
            .store(status.leader.map_or(0, |id| id.0), Ordering::Relaxed);
        self.term.store(status.term.0, Ordering::Relaxed);
    }

    /// Updates the index of the last log entry. The driver calls this before any new entry can be
    /// acknowledged.
    pub fn set_last_index(&self, last_index: LogIndex) {
        self.last_index.store(last_index.0, Ordering::Release);
    }

    /// Returns the index of the last log entry. Every entry that this member has acknowledged is at or
    /// before this index.
    #[must_use]
    pub fn last_index(&self) -> LogIndex {
        LogIndex(self.last_index.load(Ordering::Acquire))
    }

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

    /// Publishes the availability. Returns true if it has changed.
    pub(crate) fn set_availability(&self, availability: Availability) -> bool {
        let is_serving = availability == Availability::Serving;
        if self.is_serving.swap(is_serving, Ordering::Relaxed) && is_serving {
            return false;
        }
        let replace = |old: &mut Availability| std::mem::replace(old, availability) != availability;
        self.availability.send_if_modified(replace)
    }

    pub(crate) fn availability(&self) -> Availability {
        if self.is_hanging() {
            Availability::Behind
        } else if self.is_serving.load(Ordering::Relaxed) {
            Availability::Serving
        } else {
            *self.availability.borrow()
        }
    }

    /// Returns the availability once `is_wanted` accepts it.
    pub(crate) async fn wait_for_availability(
        &self,
        is_wanted: fn(Availability) -> bool,
    ) -> Availability {
        let mut changes = self.availability.subscribe();
        loop {
            let availability = self.availability();
            if is_wanted(availability) {
                return availability;
            }
            changes.changed().await.expect("this value owns the sender");
        }
    }

    pub(crate) fn set_hanging(&self, is_hanging: bool) {
        self.is_hanging.store(is_hanging, Ordering::Relaxed);
        self.availability.send_modify(|_| {});
    }

    pub(crate) fn is_hanging(&self) -> bool {
        self.is_hanging.load(Ordering::Relaxed)
    }

    /// Counts a snapshot as being received until `receive` has ended.
    pub(crate) async fn while_receiving_snapshot(&self, receive: impl Future<Output = ()>) {
        self.snapshots_incoming.fetch_add(1, Ordering::Relaxed);
        receive.await;
        self.snapshots_incoming.fetch_sub(1, Ordering::Relaxed);
    }

    pub(crate) fn is_receiving_snapshot(&self) -> bool {
        self.snapshots_incoming.load(Ordering::Relaxed) > 0
    }

    pub(crate) fn set_file_bytes(&self, bytes: u64) {
        self.file_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn file_bytes(&self) -> u64 {
        self.file_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_live_bytes(&self, bytes: u64) {
        self.live_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn live_bytes(&self) -> u64 {
        self.live_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_compacted_for_quota(&self, revision: i64) {
        self.compacted_for_quota.store(revision, Ordering::Relaxed);
    }

    pub(crate) fn compacted_for_quota(&self) -> i64 {
        self.compacted_for_quota.load(Ordering::Relaxed)
    }

    pub(crate) fn set_volume(&self, space: Option<VolumeSpace>) {
        *self.volume.lock().expect(NOT_POISONED) = space;
    }

    /// Returns the last measurement of the data directory's volume.
    pub(crate) fn volume(&self) -> Option<VolumeSpace> {
        *self.volume.lock().expect(NOT_POISONED)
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

    pub(crate) fn set_lease_clock(&self, lease_clock: &LeaseClock) {
        if let Some(ms) = lease_clock.estimate() {
            self.lease_clock_ms.store(ms, Ordering::Relaxed);
        }
    }

    /// Returns the lease clock as of the last commit or linearizable read. The one in the state may be ten seconds old.
    pub(crate) fn lease_clock_ms(&self) -> u64 {
        self.lease_clock_ms.load(Ordering::Relaxed)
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

    /// Sets whether this member's disk is full.
    pub fn set_full(&self, is_full: bool) {
        self.is_full.store(is_full, Ordering::Relaxed);
    }

    /// Returns true if this member's disk is full. Writes that add data are refused then, and the member
    /// should not lead.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Sets the value of [`Self::refuses_new_data`].
    pub fn set_refuses_new_data(&self, refuses: bool) {
        self.refuses_new_data.store(refuses, Ordering::Relaxed);
    }

    /// Returns true if writes that add data are refused, because the disk of this member, of the leader
    /// or of a majority is full.
    #[must_use]
    pub fn refuses_new_data(&self) -> bool {
        self.refuses_new_data.load(Ordering::Relaxed)
    }

    pub(crate) fn set_members(&self, members: Members) {
        self.members.send_replace(members);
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

    /// Sets the first revision that the up-to-date watchers haven't got; `None` if there are none. The watch
    /// task updates it.
    pub fn set_watched_from(&self, revision: Option<i64>) {
        self.watched_from
            .store(revision.unwrap_or(0), Ordering::Relaxed);
    }

    /// Returns true if no up-to-date watcher needs the history before `revision`. The events of `revision`
    /// itself need it for their previous values.
    #[must_use]
    pub fn has_watched_until(&self, revision: i64) -> bool {
        let from = self.watched_from.load(Ordering::Relaxed);
        from == 0 || from > revision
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

    /// Returns the leader, if one is known.
    #[must_use]
    pub fn leader(&self) -> Option<MemberId> {
        let leader = self.leader.load(Ordering::Relaxed);
        (leader != 0).then_some(MemberId(leader))
    }

    /// Returns this member's term.
    #[must_use]
    pub fn term(&self) -> u64 {
        self.term.load(Ordering::Relaxed)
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
