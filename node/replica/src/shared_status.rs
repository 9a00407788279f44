//! The status that every request reads, without a lock or a copy.

mod of_apply;
mod of_driver;
mod of_memory;
mod of_peers;
mod of_store;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use raftery_driver::availability::{Availability, Shedding};
use raftery_driver::{Divergence, Stamp, VolumeStatus};
use raftery_raft::{LogIndex, MemberId};
use raftery_state::auth::Auth;
use raftery_state::{Alarms, Members};
use tokio::sync::{Notify, watch};

pub(crate) use self::of_peers::PeerReports;
use crate::data::state_lock::State;
use crate::data::volume::VolumeSpace;

/// The few values that each request needs. Each has one writer, which the comments name. The values aren't updated
/// together, so a reader may see some of them earlier than others.
#[derive(Debug, Default)]
pub struct SharedStatus {
    // The driver task.
    is_learner: AtomicBool,
    has_been_voter: AtomicBool,
    is_established_leader: AtomicBool,
    /// The ID of the leader; 0 if none is known.
    leader: AtomicU64,
    /// When the member last lost its leader, or started.
    leader_lost_ms: AtomicU64,
    term: AtomicU64,
    last_index: AtomicU64,
    /// See [`raftery_driver::Driver::held`].
    held: Mutex<Stamp>,
    /// The index of the committed membership.
    membership_index: AtomicU64,
    pub(crate) volume_status: watch::Sender<VolumeStatus>,
    divergence: OnceLock<Divergence>,
    lease_clock_ms: AtomicU64,
    /// Whether this member's disk is full.
    is_full: AtomicBool,
    refuses_new_data: AtomicBool,
    availability: watch::Sender<Availability>,
    /// Whether `availability` is `Serving`. Requests read this without a lock.
    is_serving: AtomicBool,
    last_write_turn_ms: AtomicU64,
    pending_sync_micros: AtomicU64,
    shedding: watch::Sender<Option<Shedding>>,

    // The apply task.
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
    leases: AtomicU64,
    /// The earliest deadline of a lease; 0 without leases.
    first_lease_deadline_ms: AtomicU64,
    cluster_version: AtomicU32,
    /// Only health checks and requests for the alarms read this.
    alarms: Mutex<Alarms>,
    members: watch::Sender<Members>,
    /// The names of the members that this process has seen leave, the latest first. The replicated state has none.
    former_members: Mutex<VecDeque<(MemberId, String)>>,
    auth: watch::Sender<Arc<Auth>>,
    /// Whether `auth` is enabled. Requests read this without a lock.
    is_auth_enabled: AtomicBool,
    has_prefix_quotas: AtomicBool,
    first_prefix_quota: Notify,

    // The watchdog.
    /// Whether the driver doesn't run, and so can't update `availability`.
    is_hanging: AtomicBool,
    hanging_changed: Notify,
    /// See [`raftery_driver::Facts::has_hung`].
    pub(crate) has_hung: AtomicBool,

    // The receivers of snapshots.
    /// The number of snapshots that are being received.
    snapshots_incoming: AtomicU32,

    // The senders of snapshots, and the leader before it lets a damaged member exit. The scrub clears it.
    suspects_rot: AtomicBool,

    // The store's maintenance.
    file_bytes: AtomicU64,
    pub(crate) store: of_store::StoreHealth,

    // The apply task and the store's maintenance.
    pub(crate) memory: of_memory::PublishedMemory,

    // The tasks of the peers, the logins, and the reloading of certificates.
    pub(crate) peers: PeerReports,

    // The automatic compaction.
    /// The revision to which this process last compacted to stay below the quota or to free memory; 0 if it never did.
    compacted_for_quota: AtomicI64,

    // The measurement of the volume.
    volume: Mutex<Option<VolumeSpace>>,

    // The watch task.
    /// The first revision that the watchers haven't got; 0 if there are no watchers.
    watched_from: AtomicI64,
}

impl SharedStatus {
    /// Returns the status before the member's tasks have started.
    pub(crate) fn new(state: &State, last_index: LogIndex) -> Self {
        let cluster = &state.cluster;
        Self {
            last_index: last_index.0.into(),
            leader_lost_ms: crate::clock::now_ms().into(),
            cluster_version: cluster.settings.cluster_version.0.into(),
            ended_lineages: cluster.origin.ended_lineages.clone().into(),
            members: watch::Sender::new(cluster.members.clone()),
            auth: watch::Sender::new(Arc::clone(&cluster.auth)),
            is_auth_enabled: cluster.auth.is_enabled().into(),
            has_prefix_quotas: (!cluster.quota_rules.is_empty()).into(),
            file_bytes: state.store.disk_bytes().into(),
            memory: of_memory::PublishedMemory::new(state),
            ..Self::default()
        }
    }

    pub(crate) fn availability(&self) -> Availability {
        if self.divergence.get().is_some() {
            Availability::Quarantined
        } else if self.is_hanging() {
            Availability::Behind
        } else if self.is_serving.load(Ordering::Relaxed) {
            Availability::Serving
        } else {
            *self.availability.borrow()
        }
    }

    /// Returns when the certificate for clients expires; 0 if there is no valid one, or if this member doesn't serve them.
    pub(crate) fn offered_certificate_expiry(&self) -> u64 {
        if self.availability() == Availability::Serving && !self.is_learner() {
            self.peers.own_certificate_expiry()
        } else {
            0
        }
    }

    /// Returns the availability once `is_wanted` accepts it.
    pub(crate) async fn wait_for_availability(
        &self,
        is_wanted: fn(Availability) -> bool,
    ) -> Availability {
        let mut changes = self.availability.subscribe();
        loop {
            let hanging_changed = self.hanging_changed.notified();
            let availability = self.availability();
            if is_wanted(availability) {
                return availability;
            }
            tokio::select! {
                changed = changes.changed() => changed.expect("this value owns the sender"),
                () = hanging_changed => {}
            }
        }
    }

    pub(crate) fn set_hanging(&self, is_hanging: bool) {
        self.is_hanging.store(is_hanging, Ordering::Relaxed);
        self.hanging_changed.notify_waiters();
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

    /// Returns the previous value.
    pub(crate) fn set_suspects_rot(&self, suspects: bool) -> bool {
        self.suspects_rot.swap(suspects, Ordering::Relaxed)
    }

    pub(crate) fn set_file_bytes(&self, bytes: u64) {
        self.file_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn file_bytes(&self) -> u64 {
        self.file_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_compacted_for_quota(&self, revision: i64) {
        self.compacted_for_quota.store(revision, Ordering::Relaxed);
    }

    pub(crate) fn compacted_for_quota(&self) -> i64 {
        self.compacted_for_quota.load(Ordering::Relaxed)
    }

    pub(crate) fn set_volume(&self, space: Option<VolumeSpace>) {
        *self.volume.lock() = space;
    }

    /// Returns the last measurement of the data directory's volume.
    pub(crate) fn volume(&self) -> Option<VolumeSpace> {
        *self.volume.lock()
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
}
