//! A member with its Raft value, disk, clock and replicated state.

use std::collections::{BTreeMap, HashMap, VecDeque};

use raftery_fs::MemFs;
use raftery_raft::{
    Entry, Instant, LogId, LogIndex, MemberId, OldEntries, PeerMessage, PersistBatch, Raft,
    ReadGrant, ReadId, ReadyHandler, RoleKind, SnapshotMeta, Status,
};
use raftery_state::{CommandStreams, EntryWaiters, LeaseClock, LogRetention, State};

use crate::clients::Write;
use crate::clock::Clock;
use crate::disk::Disk;
use crate::key::Key;
use crate::lease_work::LeaseWork;
use crate::queue::Event;
use crate::store_maintenance::StoreMaintenance;
use crate::streams::{CommandStream, Received, Receiving, Sending};

/// A member, running or not.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) disk: Disk,
    /// The clock of its machine; a new one after each boot.
    pub(crate) clock: Clock,
    /// Number of starts, which identifies the current process.
    pub(crate) process: u64,
    /// `None` while it is down.
    pub(crate) running: Option<Running>,
    /// The member knows that it was removed. It never starts again.
    pub(crate) is_removed: bool,
    /// Its log is damaged and can't be repaired. It never starts again and must be replaced.
    pub(crate) is_log_lost: bool,
}

/// The state of a running member that a crash loses.
#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) raft: Raft,
    pub(crate) state: State<MemFs>,
    /// Decides which entries stay in the log.
    pub(crate) retention: LogRetention,
    /// The last entry before the log, and the log as it was passed to the disk.
    pub(crate) base: LogId,
    pub(crate) log: Vec<Entry>,
    /// The last published status. Role, term, leader and membership are current.
    pub(crate) status: Option<Status>,
    /// Clients that wait for their writes to be committed.
    pub(crate) waiters: EntryWaiters<Write>,
    pub(crate) leases: LeaseWork,
    /// The streams on which other members forward commands to this one.
    pub(crate) streams_from: CommandStreams,
    /// The streams on which this member forwards commands.
    pub(crate) streams_to: BTreeMap<MemberId, CommandStream>,
    /// Reads that clients requested from this member.
    pub(crate) requested_reads: HashMap<ReadId, Key>,
    /// Reads that wait until their index is applied.
    pub(crate) reads: Vec<ReadGrant>,
    /// Committed entries that aren't applied yet, with the clients that wait for them.
    pub(crate) to_apply: VecDeque<(Entry, Option<Write>)>,
    /// The store's current maintenance task.
    pub(crate) maintenance: StoreMaintenance,
    /// Snapshots that are being sent to other members.
    pub(crate) sending: BTreeMap<MemberId, Sending>,
    /// The snapshot that is being received.
    pub(crate) receiving: Option<Receiving>,
    /// A completely received snapshot, until Raft rejects it or it is installed.
    pub(crate) received: Option<Received>,
    /// Whether Raft has requested its installation.
    pub(crate) is_install_requested: bool,
    pub(crate) tick_at: Option<Instant>,
    /// While the member is suspended: the events that arrived for it.
    pub(crate) held: Option<Vec<Event>>,
    /// When the suspension began, if the clock stands still meanwhile.
    pub(crate) clock_stopped_at: Option<Instant>,
    /// After the suspension, the member handles reads before all other events.
    pub(crate) handles_reads_first: bool,
}

impl Running {
    pub(crate) fn new(
        now: Instant,
        raft: Raft,
        state: State<MemFs>,
        retention: LogRetention,
        base: LogId,
        log: Vec<Entry>,
    ) -> Self {
        let applied = state.applied();
        let clock_ms = state.cluster.leases.clock_ms();
        let lease_clock = LeaseClock::new(now, applied, clock_ms, raft.timers().election_timeout);
        Self {
            leases: LeaseWork::new(lease_clock),
            raft,
            state,
            retention,
            base,
            log,
            status: None,
            waiters: EntryWaiters::new(applied),
            streams_from: CommandStreams::default(),
            streams_to: BTreeMap::new(),
            requested_reads: HashMap::new(),
            reads: Vec::new(),
            to_apply: VecDeque::new(),
            maintenance: StoreMaintenance::default(),
            sending: BTreeMap::new(),
            receiving: None,
            received: None,
            is_install_requested: false,
            tick_at: None,
            held: None,
            clock_stopped_at: None,
            handles_reads_first: false,
        }
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.held.is_some()
    }

    /// Returns the ID of the entry at `index` of the log, as it was passed to the disk.
    pub(crate) fn id_at(&self, index: LogIndex) -> Option<LogId> {
        let place = usize::try_from(index.0.checked_sub(self.base.index.0)?).ok()?;
        match place.checked_sub(1) {
            None => Some(self.base),
            Some(place) => self.log.get(place).map(|entry| entry.id),
        }
    }

    /// Applies a batch, which replaces the log from its first entry on. Returns the ID of the entry
    /// before it.
    pub(crate) fn write(&mut self, batch: &PersistBatch) -> LogId {
        self.retention.on_written(batch);
        if let Some(base) = batch.base {
            self.base = base;
            self.log.clear();
        }
        let Some(first) = batch.entries.first() else {
            return LogId::default();
        };
        let keep = first.id.index.0.saturating_sub(self.base.index.0 + 1);
        self.log
            .truncate(usize::try_from(keep).expect("a log in memory"));
        let before = self.log.last().map_or(self.base, |entry| entry.id);
        self.log.extend_from_slice(&batch.entries);
        before
    }
}

impl Member {
    /// The last published status.
    pub(crate) fn status(&self) -> Option<&Status> {
        self.running.as_ref()?.status.as_ref()
    }

    pub(crate) fn leads(&self) -> bool {
        self.status()
            .is_some_and(|status| status.role == RoleKind::Leader)
    }

    /// Whether the member will never run again.
    pub(crate) fn is_unusable(&self) -> bool {
        self.is_removed || self.is_log_lost
    }
}

/// An effect that Raft requested.
#[derive(Debug)]
pub(crate) enum Effect {
    Persist(PersistBatch),
    Send(PeerMessage),
    Apply(Vec<Entry>),
    Install(SnapshotMeta),
    ReadOldEntries(MemberId, OldEntries),
    SendSnapshot(MemberId),
    ServeRead(ReadGrant),
    Status(Status),
}

/// Collects the effects from the loop that the server uses as well.
#[derive(Debug, Default)]
pub(crate) struct Effects(pub(crate) Vec<Effect>);

impl ReadyHandler for Effects {
    fn persist(&mut self, batch: PersistBatch) {
        self.0.push(Effect::Persist(batch));
    }

    fn send(&mut self, message: PeerMessage) {
        self.0.push(Effect::Send(message));
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        self.0.push(Effect::Apply(entries));
    }

    fn install(&mut self, meta: SnapshotMeta) {
        self.0.push(Effect::Install(meta));
    }

    fn read_old_entries(&mut self, to: MemberId, entries: OldEntries) {
        self.0.push(Effect::ReadOldEntries(to, entries));
    }

    fn send_snapshot(&mut self, to: MemberId) {
        self.0.push(Effect::SendSnapshot(to));
    }

    fn serve_read(&mut self, grant: ReadGrant) {
        self.0.push(Effect::ServeRead(grant));
    }

    fn on_raft_status_changed(&mut self, status: Status) {
        self.0.push(Effect::Status(status));
    }
}
