//! The driver task. It owns the Raft value, passes inputs to it and executes its effects. It never waits
//! for the disk or the network.
//!
//! ```text
//! clients ──┐                     ┌──> WAL thread ──┐
//! peers ────┼──> inputs ─> Raft ──┼──> peer tasks   │ Persisted
//! disk, apply, time ──┘           └──> apply task ──┴─> inputs
//! ```

mod behaviour;
mod claims;
mod disk_space;
mod effects;
mod group_commit;
mod inputs;
mod metrics;
mod old_entries;
mod pace;
mod peers;
mod proposals;
mod read_waiters;
mod stall;
mod successors;
mod windows;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raftery_behaviour::MaxTimers;
use raftery_raft::{Instant, LogId, Raft, Status, Term, dispatch};
use raftery_state::command::NO_CLIENT;
use raftery_state::{CommandStreams, EntryWaiters, LeaseClock, LogCut, LogRetention, Settings};
use raftery_wal::{WalEvent, WalWriter};
use tokio::sync::{mpsc, oneshot, watch};
use tracing::{error, info};

use self::behaviour::BehaviourTracker;
use self::claims::PeerClaims;
use self::disk_space::DiskSpace;
use self::effects::Effects;
use self::group_commit::GroupCommit;
pub use self::inputs::ExitReason;
pub(crate) use self::inputs::{DriverHandle, Inbox, Input};
pub(crate) use self::metrics::DriverMetrics;
use self::old_entries::OldEntriesRead;
pub(crate) use self::old_entries::OldEntryReader;
use self::read_waiters::ReadWaiters;
use self::stall::StallGuard;
pub(crate) use self::successors::followers;
use crate::apply::{ApplyEvent, ApplyWork};
use crate::availability::Pace;
use crate::clock;
use crate::error::RequestError;
use crate::maintenance::MaintenanceEvent;
use crate::requests::ClientRequest;
use crate::reserve::{Reserve, ReserveEvent};
use crate::shared_status::SharedStatus;
use crate::transport::{SnapshotEvent, SnapshotSender, Transport};

/// The most inputs that are taken from each queue before their effects are executed.
const INPUTS_PER_TURN: usize = 512;
/// The driver's loop runs at least this often, so that health checks can detect a stuck driver.
const TURN_INTERVAL_MAX: Duration = Duration::from_millis(500);
/// How often the status is published if only the progress of members has changed.
const STATUS_PUBLISH_PERIOD: Duration = Duration::from_millis(100);

/// The driver's settings.
#[derive(Clone, Debug)]
pub(crate) struct DriverConfig {
    /// The interval between a leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// How long a follower waits for a heartbeat before it starts an election.
    pub election_timeout: Duration,
    /// Whether the timers adapt to measured delays. The configured values are then upper limits.
    pub adaptive_timers: bool,
}

/// The driver task.
#[derive(Debug)]
pub(crate) struct Driver {
    raft: Raft,
    inbox: Inbox,
    effects: Effects,
    status: watch::Sender<Status>,
    last_turn_ms: Arc<AtomicU64>,
    config: DriverConfig,
    /// The cluster's settings as applied. This is a copy, since a long read may hold the lock of the
    /// state.
    settings: Settings,
    published_at: Instant,
    /// Requests that wait until the status is published.
    status_waiters: Vec<oneshot::Sender<()>>,
    stall: StallGuard,
    space: DiskSpace,
    claims: PeerClaims,
    reserve: Reserve,
    /// When this leader last tried to transfer leadership because its disk is full.
    transfer_tried_at: Instant,
    streams: CommandStreams,
    group_commit: GroupCommit<ClientRequest>,
    /// Whether the leader promotes this member by itself once it has caught up.
    is_added_as_voter: bool,
}

/// What a new driver needs besides its settings.
#[derive(Debug)]
pub(crate) struct DriverParts {
    /// The Raft state machine of this member.
    pub raft: Raft,
    /// Writes the log.
    pub wal: WalWriter,
    /// Decides how many entries the log keeps.
    pub retention: LogRetention,
    /// Reads old entries that are no longer in memory.
    pub old_entries: OldEntryReader,
    /// Reserves disk space for operations that free space.
    pub reserve: Reserve,
    /// Sends messages to the other members.
    pub transport: Transport,
    /// Sends work to the apply task.
    pub apply: mpsc::UnboundedSender<ApplyWork>,
    /// Sends snapshots to other members.
    pub snapshots: SnapshotSender,
    pub metrics: DriverMetrics,
    /// The status that every request reads.
    pub shared: Arc<SharedStatus>,
    /// The last entry that is applied already.
    pub applied: LogId,
    /// The time by which leases expire.
    pub lease_clock: LeaseClock,
}

impl Driver {
    /// Creates a driver.
    #[must_use]
    pub(crate) fn new(
        parts: DriverParts,
        config: DriverConfig,
        inbox: Inbox,
        status: watch::Sender<Status>,
        last_turn_ms: Arc<AtomicU64>,
    ) -> Self {
        parts.metrics.set_timers(parts.raft.timers());
        let started = parts.raft.status();
        let ceiling = MaxTimers {
            heartbeat_interval: config.heartbeat_interval,
            election_timeout: config.election_timeout,
        };
        let effects = Effects {
            me: started.id,
            now: clock::now(),
            wal: parts.wal,
            transport: parts.transport,
            apply: parts.apply,
            entries: EntryWaiters::new(parts.applied),
            readers: ReadWaiters::default(),
            pace: Pace::new(clock::now(), config.election_timeout),
            behaviour: BehaviourTracker::new(&started, ceiling, config.adaptive_timers),
            metrics: parts.metrics,
            leader: None,
            applied: parts.applied.index,
            has_apply_backlog: false,
            lost_leader: false,
            is_removed: false,
            is_rolled_back: false,
            changed_status: None,
            term: Term(0),
            retention: parts.retention,
            old_entries: parts.old_entries,
            received: None,
            sending: BTreeSet::new(),
            snapshots: parts.snapshots,
            shared: parts.shared,
            lease_clock: parts.lease_clock,
        };
        Self {
            raft: parts.raft,
            inbox,
            effects,
            status,
            last_turn_ms,
            config,
            settings: Settings::default(),
            published_at: Instant::default(),
            status_waiters: Vec::new(),
            stall: StallGuard::default(),
            space: DiskSpace::default(),
            reserve: parts.reserve,
            claims: PeerClaims::default(),
            transfer_tried_at: Instant::default(),
            streams: CommandStreams::default(),
            group_commit: GroupCommit::new(),
            is_added_as_voter: false,
        }
    }

    /// Runs until the node is stopped, this member is removed, or the disk fails.
    pub(crate) async fn run(mut self) -> ExitReason {
        // Entries that were committed before the start are applied without waiting for an input.
        self.execute_effects();
        let ended = loop {
            if let Some(ended) = self.wait_for_input().await {
                break ended;
            }
            if let Some(ended) = self.drain_inputs() {
                break ended;
            }
            self.propose_due_commands();
            self.check_claims();
            self.update_behaviour();
            self.advance_lease_clock();
            self.transfer_if_disk_full();
            self.start_read_round();
            self.ask_for_commit_index();
            self.execute_effects();
            self.update_availability();
            if self.effects.is_removed {
                // The entries that are committed have already been sent to the other members.
                info!("this member was removed from the cluster");
                break ExitReason::Removed;
            }
        };
        for client in self.effects.entries.into_clients() {
            let _ = client.send(Err(RequestError::Stopped));
        }
        self.effects.transport.flush().await;
        self.effects.wal.shutdown();
        // If the log failed while it was closed, report that instead.
        while let Ok(input) = self.inbox.inputs.try_recv() {
            if let Input::Wal(WalEvent::Failed(failure)) = input {
                return ExitReason::WalFailed(failure);
            }
        }
        ended
    }

    /// Waits for an input or for Raft's next deadline, and handles it.
    async fn wait_for_input(&mut self) -> Option<ExitReason> {
        let now = clock::now();
        let idle = self.stall.plan_sleep(now, self.raft.next_deadline());
        let next_turn = self.group_commit.deadline();
        let idle = idle.min(next_turn.map_or(TURN_INTERVAL_MAX, |at| at.since(now)));
        tokio::select! {
            biased;
            Some(input) = self.inbox.inputs.recv() => self.on_input(input),
            () = tokio::time::sleep(idle) => {
                self.tick();
                None
            }
            Some(event) = self.inbox.peers.recv() => self.on_peer_event(event),
            Some(input) = self.inbox.clients.recv() => {
                self.on_client(input);
                None
            }
        }
    }

    /// Handles further queued inputs, but at most [`INPUTS_PER_TURN`] from each queue, so that no sender
    /// can delay this member's elections and heartbeats.
    fn drain_inputs(&mut self) -> Option<ExitReason> {
        for _ in 0..INPUTS_PER_TURN {
            let Ok(input) = self.inbox.inputs.try_recv() else {
                break;
            };
            if let Some(ended) = self.on_input(input) {
                return Some(ended);
            }
        }
        self.tick();
        for _ in 0..INPUTS_PER_TURN {
            let Ok(event) = self.inbox.peers.try_recv() else {
                break;
            };
            if let Some(ended) = self.on_peer_event(event) {
                return Some(ended);
            }
        }
        for _ in 0..INPUTS_PER_TURN {
            let Ok(input) = self.inbox.clients.try_recv() else {
                break;
            };
            self.on_client(input);
        }
        None
    }

    /// Reads the clock. This must happen after an input was taken from its queue.
    fn now(&mut self) -> Instant {
        self.effects.now = clock::now();
        self.effects.now
    }

    fn tick(&mut self) {
        let now = self.now();
        let is_leader = self.raft.last_id_if_leader().is_some();
        if self.stall.may_tick(now, is_leader) {
            self.raft.tick(now);
        }
        self.effects
            .readers
            .retry_rounds(now, self.config.election_timeout / 2);
    }

    fn on_input(&mut self, input: Input) -> Option<ExitReason> {
        let now = self.now();
        match input {
            Input::Wal(event) => return self.on_wal_event(now, event),
            Input::Apply(event) => self.on_apply_event(now, event),
            Input::Maintenance(MaintenanceEvent::Durable { last, free_bytes }) => {
                self.compact_log(now, last, free_bytes);
            }
            Input::Maintenance(MaintenanceEvent::Failed(failure)) => {
                error!(error = %failure, "the store failed; this process must exit");
                return Some(ExitReason::StateFailed(failure));
            }
            Input::Snapshot(event) => self.on_snapshot_event(now, event),
            Input::Reserve(ReserveEvent { is_held }) => {
                self.space_changed(|space| space.has_reserve = is_held);
            }
            Input::OldEntriesRead(OldEntriesRead { to, entries }) => {
                self.raft.on_old_entries(now, to, entries);
            }
            Input::Transfer { to, reply } => {
                self.write_held_windows(now);
                let _ = reply.send(self.raft.transfer_leader(now, to));
            }
            Input::Change {
                change,
                expected,
                reply,
            } => {
                let _ = reply.send(self.propose_change(now, change, expected));
            }
            Input::RaiseClusterVersion { to, expected } => {
                self.raise_cluster_version(now, to, expected);
            }
            Input::PublishStatus(reply) => self.status_waiters.push(reply),
            Input::LineageEnded => return Some(ExitReason::LineageEnded),
            Input::Stop => return Some(ExitReason::Stopped),
        }
        None
    }

    fn on_wal_event(&mut self, now: Instant, event: WalEvent) -> Option<ExitReason> {
        match event {
            WalEvent::Durable { seq, sync_time, .. } => {
                (self.effects.metrics.wal_sync_seconds).observe(sync_time.as_secs_f64());
                self.effects.behaviour.on_durable(seq, sync_time);
                self.raft.on_persisted(now, seq);
            }
            WalEvent::SpaceLow { .. } => self.space_changed(|space| space.log_has_space = false),
            WalEvent::SpaceRegained => self.space_changed(|space| space.log_has_space = true),
            WalEvent::Failed(failure) => {
                error!(error = %failure, "the write-ahead log failed; this process must exit");
                return Some(ExitReason::WalFailed(failure));
            }
        }
        None
    }

    fn on_apply_event(&mut self, now: Instant, event: ApplyEvent) {
        match event {
            ApplyEvent::Applied(index) => {
                self.effects.applied = index;
                self.raft.on_applied(now, index);
                self.effects.readers.on_applied(index);
            }
            ApplyEvent::Progressed => {
                self.raft.on_apply_progress(now);
                self.effects.pace.on_apply_progress();
            }
            ApplyEvent::Installed {
                last,
                lease_clock_ms,
            } => {
                self.effects.applied = last.index;
                let lease_clock = &mut self.effects.lease_clock;
                lease_clock.on_installed(now, last, lease_clock_ms);
                self.raft.on_installed(now, last);
                self.effects.readers.on_applied(last.index);
            }
            ApplyEvent::SpaceChanged { has_space } => {
                self.space_changed(|space| space.store_has_space = has_space);
            }
            ApplyEvent::MembersChanged(members) => {
                let me = members.get(&self.effects.me);
                self.is_added_as_voter = me.is_some_and(|me| me.promote_when_ready);
                self.effects.transport.set_members(&members);
            }
            ApplyEvent::SettingsChanged(settings) => self.settings = settings,
            ApplyEvent::ScoresChanged(scores) => self.act_on_scores(now, &scores),
        }
    }

    fn on_snapshot_event(&mut self, now: Instant, event: SnapshotEvent) {
        match event {
            SnapshotEvent::Received { message, received } => {
                self.effects.received = Some(received);
                self.on_message(message);
            }
            SnapshotEvent::Sent { to, last } => {
                self.effects.sending.remove(&to);
                self.raft.on_snapshot_sent(now, to, last);
            }
            SnapshotEvent::LacksSpace => self.free_space(),
        }
    }

    /// Starts a read round: asks Raft to confirm the commit index for all reads that have arrived in
    /// this turn of the loop. Raft confirms it at once by the leader's lease, or else by a round of
    /// heartbeats. The lease must be valid at a time after the last of these reads was taken from its
    /// queue. Later reads belong to the next round, so that they are never confirmed by an earlier time.
    fn start_read_round(&mut self) {
        if !self.effects.readers.needs_round() {
            return;
        }
        let id = self.effects.readers.next_round();
        // If no leader is known, the reads keep waiting, and the next turn tries again until their
        // clients give up.
        if self.raft.read_index(self.effects.now, id).is_ok() {
            self.effects.readers.on_started(self.effects.now, id);
        }
    }

    /// Drops log entries that are durable in the store, except entries that lagging members may need.
    fn compact_log(&mut self, now: Instant, durable: LogId, free_bytes: u64) {
        // The store's maintenance may report entries before the driver learns that they are applied.
        let durable = durable.index.min(self.effects.applied);
        let snapshot_bytes = self.effects.shared.logical_bytes();
        let retention = &mut self.effects.retention;
        let cut = retention.cut(now, &mut self.raft, durable, snapshot_bytes, free_bytes);
        if let Some(LogCut { evicted, base }) = cut {
            self.effects.wal.compact(evicted, base);
        }
    }

    fn execute_effects(&mut self) {
        self.effects.shared.set_last_index(self.raft.last_index());
        self.effects
            .shared
            .set_refuses_new_data(self.refuses_new_data());
        dispatch(&mut self.raft, &mut self.effects);
        self.effects.fail_unanswered();
        // Raft has either accepted the received snapshot or doesn't need it.
        self.effects.received = None;
        if std::mem::take(&mut self.effects.lost_leader) {
            // Ask the next leader about the reads that the lost leader hasn't answered.
            self.effects
                .readers
                .retry_rounds(self.effects.now, Duration::ZERO);
        }
        self.publish_status();
        let ms = u64::try_from(self.effects.now.0.as_millis()).unwrap_or(u64::MAX);
        self.last_turn_ms.store(ms, Ordering::Relaxed);
    }
}

impl Driver {
    /// Publishes Raft's status. A change of role, leader, term or membership is published at once.
    /// Progress is published only on request and a few times a second, since the status is a copy of all
    /// members' progress.
    fn publish_status(&mut self) {
        let now = self.effects.now;
        let is_due = now.since(self.published_at) >= STATUS_PUBLISH_PERIOD
            || !self.status_waiters.is_empty();
        let status = match self.effects.changed_status.take() {
            Some(_) | None if is_due => {
                (self.effects.entries).retain(|client| !client.is_closed());
                self.raft.status()
            }
            Some(status) => status,
            None => return,
        };
        self.published_at = now;
        self.status.send_if_modified(|old| {
            let is_new = *old != status;
            *old = status;
            is_new
        });
        for reply in self.status_waiters.drain(..) {
            let _ = reply.send(());
        }
    }
}
