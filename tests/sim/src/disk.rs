//! A member's disk: the real log and the real state on an in-memory file system. Writes to the log
//! are queued, and a sync takes simulated time.

mod lies;

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use fastrand::Rng;
use raftery_fs::{Fs, MemFs, is_sector_error};
use raftery_raft::{
    ConfChange, Entry, HardState, Instant, LogId, LogIndex, MemberId, OldEntries, Payload,
    PersistBatch, PersistSeq, RecoveredState, Term,
};
use raftery_state::{ClusterVersion, State, StateError};
use raftery_store::{StoreIoError, StoreOptions};
use raftery_wal::{HousekeepingResult, LogReader, Wal, WalError, WalIdentity, WalOptions};

use crate::expected_disk::{Contents, ExpectedDisk, REBASE};

const DATA_DIR: &str = "/";
const WAL_DIR: &str = "/wal";
/// Small segments, so that a run fills several.
const WAL_OPTIONS: WalOptions = WalOptions {
    segment_bytes: 32 << 10,
};
const STORE_OPTIONS: StoreOptions = StoreOptions {
    segment_bytes: 10 << 10,
    live_percent_min: 60,
    buffered_bytes_max: 1 << 10,
    relocations_max: 2,
};
const SECTOR_BYTES: usize = 512;
/// Enough for a new segment of the log and one of the store.
const START_FREE_BYTES: u64 = 48 << 10;

/// What a crash did to unsynced writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Loss {
    /// There were none.
    Nothing,
    /// All of them were lost.
    All,
    /// Each sector was kept, lost or mangled at random.
    Some,
}

/// What happened to a durable sector.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Damage {
    /// Its contents changed.
    Changed,
    /// The disk can't read it any more.
    Unreadable,
}

/// Errors of the log or the replicated state.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DiskError {
    #[error(transparent)]
    Wal(#[from] WalError),
    #[error(transparent)]
    State(#[from] StateError),
    #[error("the log starts after {base}, but the state has only applied {applied}")]
    StateBehindLog { base: LogId, applied: LogId },
}

impl DiskError {
    /// Whether this is an error of the file system, rather than damaged files or an unreadable
    /// sector.
    pub(crate) fn is_io(&self) -> bool {
        match self {
            Self::Wal(WalError::Io { cause, .. }) => !is_sector_error(cause),
            Self::Wal(error) => matches!(error, WalError::Sync { .. }),
            Self::State(StateError::Store(error)) => {
                matches!(error, StoreIoError::Io { .. } | StoreIoError::Sync { .. })
            }
            Self::State(_) | Self::StateBehindLog { .. } => false,
        }
    }

    pub(crate) fn is_out_of_space(&self) -> bool {
        match self {
            Self::Wal(error) => error.is_out_of_space(),
            Self::State(error) => error.is_out_of_space(),
            Self::StateBehindLog { .. } => false,
        }
    }
}

impl From<StoreIoError> for DiskError {
    fn from(error: StoreIoError) -> Self {
        Self::State(error.into())
    }
}

/// The result of a start.
#[derive(Debug)]
pub(crate) struct Started {
    pub(crate) state: State<MemFs>,
    pub(crate) recovered: RecoveredState,
    /// Whether the log contains everything that was acknowledged; an error describes the
    /// difference.
    pub(crate) verdict: Result<(), String>,
    pub(crate) is_repaired: bool,
    pub(crate) is_rebased: bool,
}

/// The files, and the open log while the member is running.
#[derive(Debug)]
pub(crate) struct Disk {
    /// The member that owns the disk.
    pub(crate) id: MemberId,
    fs: MemFs,
    wal: Option<Wal<MemFs>>,
    /// Readers of old entries, one for each lagging member.
    readers: BTreeMap<MemberId, LogReader<MemFs>>,
    queue: VecDeque<PersistBatch>,
    /// The highest batch of the current sync.
    syncing: Option<PersistSeq>,
    /// The bytes of the entries in the current sync.
    pub(crate) syncing_bytes: usize,
    /// The contents that the disk must have.
    pub(crate) expected: ExpectedDisk,
    /// Until this time, every sync is slow.
    pub(crate) slow_until: Instant,
    /// Until this time, the disk has only little space left.
    full_until: Option<Instant>,
    /// A fault was injected into the file system, so the next error is expected and ends the
    /// process.
    is_failure_injected: bool,
    /// Durable bytes were damaged in the last crash.
    pub(crate) is_damaged: bool,
    /// The log is being repaired: the leader has to send the lost entries again.
    pub(crate) is_repairing: bool,
    /// Everything acknowledged was sealed when the last crash came, so damage to it must be
    /// detected.
    was_sealed: bool,
}

impl Disk {
    /// Creates a disk with an empty state and a durable log that contains `first`.
    pub(crate) fn create(
        seed: u64,
        id: MemberId,
        first: &RecoveredState,
    ) -> Result<Self, DiskError> {
        let fs = MemFs::new(seed);
        drop(open_state(&fs, 0)?);
        let identity = WalIdentity {
            cluster_id: 1,
            lineage: 1,
            member_id: id,
        };
        let RecoveredState {
            hard_state,
            entries,
            ..
        } = first;
        let path = Path::new(WAL_DIR);
        drop(Wal::create(
            fs.clone(),
            path,
            identity,
            WAL_OPTIONS,
            LogId::default(),
            entries,
            *hard_state,
        )?);
        let mut expected = ExpectedDisk::default();
        expected.durable = contents(*hard_state, LogId::default(), entries);
        Ok(Self {
            id,
            fs,
            wal: None,
            readers: BTreeMap::new(),
            queue: VecDeque::new(),
            syncing: None,
            syncing_bytes: 0,
            expected,
            slow_until: Instant::default(),
            full_until: None,
            is_failure_injected: false,
            is_damaged: false,
            is_repairing: false,
            was_sealed: false,
        })
    }

    /// Starts the member from its files, like the server does.
    pub(crate) fn open(&mut self) -> Result<Started, DiskError> {
        self.make_room_to_start();
        let path = Path::new(WAL_DIR);
        let opened = match Wal::open(self.fs.clone(), path, WAL_OPTIONS) {
            Err(WalError::Repairable(_)) if self.is_damaged => {
                let repaired = Wal::begin_repair(self.fs.clone(), path, WAL_OPTIONS)?;
                Some((repaired, true))
            }
            opened => opened?.map(|opened| (opened, false)),
        };
        let ((mut wal, found), is_repaired) = opened.ok_or(WalError::Failed)?;
        let contents = contents(found.hard_state, found.base, &found.entries);
        let mut verdict = if is_repaired {
            self.expected.repair(contents, found.repair_until)
        } else if self.is_damaged {
            // Either an earlier repair was interrupted by a crash, or only a seal was damaged.
            self.expected.repair(contents, wal.repair_until())
        } else {
            self.expected.recover(contents, found.repair_until)
        };
        let state = open_state(&self.fs, found.base.index.0)?;
        let applied = state.applied();
        if applied.index < self.expected.applied.index {
            let promised = self.expected.applied;
            verdict = Err(format!(
                "the state is at {applied}, but {promised} was durable"
            ));
        }
        self.expected.applied = applied;
        let (found, is_rebased) = self.align_log_with_state(&mut wal, found, &state)?;
        let repair_until = wal.repair_until();
        self.is_damaged = false;
        self.is_repairing = repair_until.is_some();
        self.wal = Some(wal);
        let recovered = RecoveredState {
            hard_state: found.hard_state,
            base: found.base,
            entries: found.entries,
            applied: applied.index,
            membership: state.cluster.membership.clone(),
            repair_until,
        };
        Ok(Started {
            state,
            recovered,
            verdict,
            is_repaired,
            is_rebased,
        })
    }

    /// If the log ends before the applied index, restarts it after that index.
    fn align_log_with_state(
        &mut self,
        wal: &mut Wal<MemFs>,
        recovered: raftery_wal::RecoveredState,
        state: &State<MemFs>,
    ) -> Result<(raftery_wal::RecoveredState, bool), DiskError> {
        let (base, applied) = (recovered.base, state.applied());
        if applied.index < base.index {
            return Err(DiskError::StateBehindLog { base, applied });
        }
        let found = recovered.hard_state;
        let mark = state.cluster.leaderships.last();
        if contents(found, base, &recovered.entries).holds(applied)
            && !mark.is_some_and(|it| it.is_contradicted_by(&recovered.entries))
        {
            return Ok((recovered, false));
        }
        let hard_state = HardState {
            term: found.term.max(applied.term),
            vote: found.vote.filter(|_| found.term >= applied.term),
            commit: found.commit.max(applied.index),
            ..found
        };
        self.expected.reset(applied, hard_state);
        wal.reset(applied, hard_state)?;
        self.expected.acknowledge(REBASE);
        let recovered = raftery_wal::RecoveredState {
            hard_state,
            base: applied,
            entries: Vec::new(),
            ..recovered
        };
        Ok((recovered, true))
    }

    /// Cuts the log. Recovery needs only entries after `up_to`, other members only those after
    /// `unread_to`.
    pub(crate) fn cut(&mut self, up_to: LogIndex, unread_to: LogIndex) -> Result<(), WalError> {
        self.expected.cut_to = self.expected.cut_to.max(up_to);
        match &mut self.wal {
            Some(wal) => wal.compact_but_keep(up_to, unread_to),
            None => Ok(()),
        }
    }

    /// Reads entries for the member `to`. Returns none if a sector is unreadable, like the server.
    pub(crate) fn read_old_entries(
        &mut self,
        to: MemberId,
        wanted: OldEntries,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, WalError> {
        let new = || LogReader::new(self.fs.clone(), Path::new(WAL_DIR));
        let reader = self.readers.entry(to).or_insert_with(new);
        match reader.read(wanted, bytes_max) {
            Err(WalError::Io { cause, .. }) if is_sector_error(&cause) => Ok(Vec::new()),
            read => read,
        }
    }

    pub(crate) fn queue(&mut self, batch: PersistBatch) {
        self.expected.queue(&batch);
        self.queue.push_back(batch);
    }

    /// Leaves only `free_bytes` of space until a later time, even if the member starts again.
    pub(crate) fn fill_up(&mut self, free_bytes: u64, until: Instant) {
        self.fs.set_capacity(Some(self.fs.used() + free_bytes));
        self.full_until = Some(until);
    }

    /// Gives the disk all its space back if the time has come.
    pub(crate) fn check_space(&mut self, now: Instant) {
        if self.full_until.is_some_and(|until| until <= now) {
            self.fs.set_capacity(None);
            self.full_until = None;
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.full_until.is_some()
    }

    /// Makes room for a start on a full disk, like the server, which releases its reserve.
    fn make_room_to_start(&self) {
        if self.is_full() {
            self.fs
                .set_capacity(Some(self.fs.used() + START_FREE_BYTES));
        }
    }

    /// Writes the queued batches for which the disk has room, and begins a sync. Returns false if
    /// there are none, or if a sync is in progress.
    pub(crate) fn begin_sync(&mut self) -> Result<bool, WalError> {
        let Some(wal) = &mut self.wal else {
            return Ok(false);
        };
        if self.syncing.is_some() || self.queue.is_empty() {
            return Ok(false);
        }
        self.syncing_bytes = 0;
        while let Some(batch) = self.queue.front() {
            if !wal.has_room_for(batch)? {
                break;
            }
            wal.append(batch)?;
            self.syncing = Some(batch.seq);
            let sizes = batch.entries.iter().map(|entry| entry.payload.len());
            self.syncing_bytes += sizes.sum::<usize>();
            self.queue.pop_front();
        }
        Ok(self.syncing.is_some())
    }

    /// Ends the sync and returns the highest durable batch.
    pub(crate) fn end_sync(&mut self) -> Result<Option<PersistSeq>, WalError> {
        let Some(wal) = &mut self.wal else {
            return Ok(None);
        };
        self.syncing = None;
        let seq = wal.sync()?;
        if let Some(seq) = seq {
            self.expected.acknowledge(seq);
        }
        Ok(seq)
    }

    /// Makes the file system fail after up to `operations` further operations, which ends the
    /// process.
    pub(crate) fn die_within(&mut self, operations: u64) {
        self.is_failure_injected = true;
        self.fs.stop_at(Some(self.fs.operations() + operations));
    }

    /// Makes the next sync fail.
    pub(crate) fn fail_next_sync(&mut self) {
        self.is_failure_injected = true;
        self.fs.fail_next_sync();
    }

    pub(crate) fn is_failure_injected(&self) -> bool {
        self.is_failure_injected
    }

    /// Seals the last batch and prepares the next segment, as the writer thread does after a burst.
    pub(crate) fn seal(&mut self) -> Result<(), WalError> {
        let Some(wal) = self.wal.as_mut().filter(|_| self.syncing.is_none()) else {
            return Ok(());
        };
        wal.seal()?;
        while matches!(wal.housekeep()?, HousekeepingResult::More) {}
        Ok(())
    }

    /// Whether damage to any acknowledged entry would be detected.
    pub(crate) fn is_sealed(&self) -> bool {
        let is_sealed = |wal: &Wal<MemFs>| !wal.needs_seal();
        self.wal.as_ref().is_some_and(is_sealed)
            && self.syncing.is_none()
            && !self.is_failure_injected
    }

    /// Ends the process and crashes its machine.
    pub(crate) fn crash(&mut self, rng: &mut Rng, loses_all: bool) -> Loss {
        self.was_sealed = self.is_sealed();
        let had_unsynced = self.syncing.take().is_some();
        self.wal = None;
        self.readers.clear();
        self.queue.clear();
        self.is_failure_injected = false;
        if loses_all {
            self.fs.crash_losing_all();
        } else {
            self.fs.crash_at_random(rng);
        }
        match (had_unsynced, loses_all) {
            (false, _) => Loss::Nothing,
            (true, true) => Loss::All,
            (true, false) => Loss::Some,
        }
    }

    /// Damages a durable sector, if the log can detect the loss.
    pub(crate) fn damage_sector(&mut self, rng: &mut Rng) -> Option<Damage> {
        if !self.was_sealed {
            return None;
        }
        let (path, bytes) = self.some_segment(rng)?;
        let used = bytes
            .iter()
            .rposition(|byte| *byte != 0)
            .map_or(0, |at| at + 1);
        // Sometimes damage the header. Without the newest segment's header, the end of the log is
        // unknown.
        let sector = if rng.u8(0..4) == 0 {
            0
        } else {
            rng.usize(0..used.div_ceil(SECTOR_BYTES)) * SECTOR_BYTES
        };
        let damage = match rng.u8(0..3) {
            0 => {
                let offset = sector + rng.usize(0..SECTOR_BYTES);
                self.fs.flip_bit(&path, offset as u64, rng.u8(0..8));
                Damage::Changed
            }
            1 => {
                let mut noise = [0; SECTOR_BYTES];
                rng.fill(&mut noise);
                self.fs.overwrite(&path, sector as u64, &noise);
                Damage::Changed
            }
            _ => {
                self.fs
                    .make_unreadable(&path, sector..sector + SECTOR_BYTES);
                Damage::Unreadable
            }
        };
        self.is_damaged = true;
        Some(damage)
    }

    fn some_segment(&self, rng: &mut Rng) -> Option<(PathBuf, Vec<u8>)> {
        let dir = Path::new(WAL_DIR);
        let mut names = self.fs.list(dir).ok()?;
        names.retain(|name| Path::new(name).extension().is_some_and(|end| end == "wal"));
        names.sort_unstable();
        let path = dir.join(rng.choice(names)?);
        let bytes = self.fs.contents(&path);
        Some((path, bytes))
    }
}

/// Returns the first log of a cluster whose members have these IDs and records.
pub(crate) fn bootstrap_log(members: impl Iterator<Item = (MemberId, Bytes)>) -> RecoveredState {
    let (term, index, members) = (Term(1), LogIndex(1), members.collect());
    RecoveredState {
        hard_state: HardState {
            term,
            commit: index,
            ..HardState::default()
        },
        entries: vec![Entry {
            id: LogId { term, index },
            payload: Payload::ConfChange(ConfChange::Bootstrap { members }),
        }],
        ..RecoveredState::default()
    }
}

/// Opens the member's state, or creates an empty one.
pub(crate) fn open_state(fs: &MemFs, log_base: u64) -> Result<State<MemFs>, StateError> {
    let data_dir = Path::new(DATA_DIR);
    State::open(
        fs.clone(),
        data_dir,
        STORE_OPTIONS,
        ClusterVersion::HIGHEST,
        log_base,
    )
}

/// Converts the contents of a log to the form in which [`ExpectedDisk`] stores them.
fn contents(hard_state: HardState, base: LogId, entries: &[Entry]) -> Contents {
    Contents {
        hard_state,
        base,
        log: entries.iter().map(|entry| entry.id).collect(),
    }
}
