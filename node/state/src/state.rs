//! The replicated state: keys and values in the store, and [`ClusterState`] for everything else.

mod adoption;

use std::collections::BTreeMap;
use std::ops::Range;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use raftery_fs::Fs;
use raftery_ledger::{BlockError, DecodedRows, Rows};
use raftery_raft::{Entry, LogId, LogIndex, Payload, SnapshotMeta, Term};
use raftery_store::{
    AnswerOptions, AppliedId, Blob, BlobHandle, Checkpoint, Opened, ReceivedSnapshot,
    ReplacedFiles, Salvage, Snapshot, Stage, Store, StoreIoError, StoreOptions, WriteLock, WriteOp,
};

use crate::alarms::AlarmKind;
use crate::auth::{AuthError, Login};
use crate::cluster_state::{Change, ClusterState};
use crate::cluster_version::ClusterVersion;
use crate::command::{self, Command, Outcome};
use crate::error::CommandError;
use crate::import::{Import, ImportError, ImportStep, bump_write};
use crate::live_move::MoveStep;
use crate::prefix_rules::QuotaRule;

/// The state can't be read or written. The process must exit, except when the disk is full or an open store
/// has met damage.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    /// The store's files can't be read or written.
    #[error(transparent)]
    Store(#[from] StoreIoError),
    /// An entry or the recorded state can't be decoded.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// A block of the ledger is missing from the store.
    #[error("ledger block {0} is missing from the store")]
    NoBlock(u64),
    /// A block of the ledger is damaged.
    #[error(transparent)]
    Block(#[from] BlockError),
    /// The log adopts a stage that this member has lost.
    #[error("the staged data of the import is lost: {0}")]
    NoStage(String),
    /// The node is stopping.
    #[error("server stopped")]
    Stopped,
}

impl StateError {
    /// Returns true if the disk was full. The failed operation has changed nothing then and can be
    /// retried.
    #[must_use]
    pub fn is_out_of_space(&self) -> bool {
        matches!(self, Self::Store(error) if error.is_out_of_space())
    }

    /// Returns true if the store's durable data is damaged. The failed operation has changed nothing then.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Store(error) if error.is_damage())
    }
}

/// Everything that applying entries changes. The store also holds the ledger's older batches; only the
/// newest ones are in memory.
#[derive(Debug)]
pub struct State<F: Fs> {
    /// Keys and values.
    pub store: Store<F>,
    /// Members, settings, ledger and Raft configuration.
    pub cluster: ClusterState,
    /// The highest cluster version that this node supports.
    cluster_version_max: ClusterVersion,
    /// The sealed stage, if it is in memory.
    stage: Option<Stage<F>>,
    /// The indexes of the latest entries in a row that an idle cluster also appends.
    pub(crate) routine: Range<u64>,
}

/// Options for applying a log entry. They don't affect the resulting state.
#[derive(Clone, Copy, Debug)]
pub struct ApplyOptions {
    /// Whether a client of this member waits for the response. Otherwise none is computed.
    pub is_awaited: bool,
    /// Whether the caller's thread may be blocked for seconds.
    pub may_take_long: bool,
}

/// The most keys that an operation may visit on a thread that also sends heartbeats.
pub const QUICK_VISITS_MAX: usize = 1_000;

#[must_use]
fn store_dir(data_dir: &Path) -> PathBuf {
    data_dir.join("store")
}

impl<F: Fs + Clone> State<F> {
    /// Opens the state under `data_dir`, or creates an empty one. Everything in an opened state is
    /// durable. `cluster_version_max` is the highest cluster version that this node supports.
    ///
    /// The caller knows that the entries up to `durable_index` were durable. Damage in them is never taken for
    /// incomplete writes, which are cut off.
    ///
    /// # Errors
    /// See [`StateError`].
    pub fn open(
        fs: F,
        data_dir: &Path,
        options: StoreOptions,
        cluster_version_max: ClusterVersion,
        durable_index: u64,
    ) -> Result<Self, StateError> {
        let dir = store_dir(data_dir);
        if let Some((store, opened)) = Store::open(fs.clone(), &dir, options, durable_index)? {
            let mut state = Self {
                store,
                cluster: recover_cluster_state(&opened, cluster_version_max)?,
                cluster_version_max,
                stage: None,
                routine: 0..0,
            };
            state.drop_old_ledger_blocks();
            state.set_store_leases();
            state.choose_store_format();
            state.count_for_quotas(usize::MAX);
            return Ok(state);
        }
        let cluster = ClusterState::default();
        Ok(Self {
            store: Store::create(fs, &dir, options, cluster.encode()?)?,
            cluster,
            cluster_version_max,
            stage: None,
            routine: 0..0,
        })
    }

    /// Reads what is intact of the state under `data_dir`, and changes no file. Returns `None` if there is no state.
    ///
    /// # Errors
    /// See [`Salvage::read`].
    pub fn salvage(
        fs: &F,
        data_dir: &Path,
    ) -> Result<Option<(Salvage<F>, ClusterState)>, StateError> {
        let Some(salvage) = Salvage::read(fs, &store_dir(data_dir))? else {
            return Ok(None);
        };
        let cluster = recover_cluster_state(&salvage.opened, ClusterVersion::HIGHEST)?;
        Ok(Some((salvage, cluster)))
    }

    /// Returns true if `data_dir` contains a state.
    #[must_use]
    pub fn exists(data_dir: &Path) -> bool {
        store_dir(data_dir).join("manifest").exists()
    }

    /// Returns the ID of the last applied entry.
    #[must_use]
    pub fn applied(&self) -> LogId {
        log_id(self.store.applied())
    }

    /// Applies the next entry. The next flush writes it to the disk. Returns `None` and changes nothing
    /// if the entry takes long and `options` don't allow that.
    ///
    /// # Errors
    /// See [`StateError`]. If the disk is full, nothing has changed and the caller can retry.
    pub fn apply(
        &mut self,
        entry: &Entry,
        options: ApplyOptions,
    ) -> Result<Option<Outcome>, StateError> {
        Self::apply_locked(&mut &mut *self, entry, options)
    }

    /// Like [`State::apply`], but lets others read the previous state while a large entry is applied.
    ///
    /// # Errors
    /// As [`State::apply`].
    pub fn apply_locked(
        state: &mut impl WriteLock<Target = Self>,
        entry: &Entry,
        options: ApplyOptions,
    ) -> Result<Option<Outcome>, StateError> {
        let at = applied_id(entry.id);
        let change = match &entry.payload {
            Payload::Blank => {
                state.store.record_applied(at, None, None)?;
                return Ok(Some(Outcome::Done));
            }
            Payload::Data(data) => {
                let (login, command) = command::decode_with_login(data)?;
                match state.check_rights(&login, &command, options) {
                    Some(Ok(())) => {}
                    Some(Err(denial)) => {
                        state.store.record_applied(at, None, None)?;
                        return Ok(Some(Outcome::Denied(denial)));
                    }
                    None => return Ok(None),
                }
                if let Some(alarm) = state.refuses(&command) {
                    state.store.record_applied(at, None, None)?;
                    return Ok(Some(Outcome::Refused(alarm)));
                }
                match command {
                    Command::Write { .. } | Command::GrantLease { .. }
                        if state.cluster.is_importing() =>
                    {
                        state.store.record_applied(at, None, None)?;
                        return Ok(Some(Outcome::Import(Err(ImportError::OtherPosition))));
                    }
                    Command::Import(_)
                    | Command::EndLineage { .. }
                    | Command::Auth(_)
                    | Command::ChangeQuotas(_)
                        if !options.may_take_long =>
                    {
                        return Ok(None);
                    }
                    Command::Import(step) => {
                        return Self::apply_import(state, entry, step).map(Some);
                    }
                    Command::EndLineage { bump, .. } => {
                        // An import needs its own revisions, and no client has seen any.
                        let bump = if state.cluster.is_importing() {
                            0
                        } else {
                            bump
                        };
                        let raise = (state.store.revision(), bump, None);
                        return Self::apply_with_bump(state, entry, command, raise).map(Some);
                    }
                    Command::Write {
                        op,
                        answer_bytes_max,
                    } => return Self::apply_write(state, at, &op, answer_bytes_max, options),
                    command => Change::Command(command),
                }
            }
            Payload::ConfChange(change) => Change::Membership(change.clone()),
        };
        let revoked = state.cluster.revoked_by(&change);
        if !options.may_take_long && state.takes_long(&change, &revoked) {
            return Ok(None);
        }
        // Write to the store before changing anything in memory: if the disk is full, the caller retries
        // the whole entry.
        let block = match &change {
            Change::Command(Command::Ledger(_)) => state.cluster.ledger.full_block(),
            Change::Command(_) | Change::Membership(_) => None,
        };
        let blob = block.as_ref().map(|(number, bytes)| Blob {
            number: *number,
            bytes,
        });
        let meta = Change::encode(entry);
        if revoked.is_empty() {
            state.store.record_applied(at, meta.as_deref(), blob)?;
        } else {
            Store::revoke_leases(StoreLock(state), at, &revoked, meta.as_deref())?;
        }
        if matches!(&change, Change::Command(command) if command.is_routine()) {
            state.note_routine(at.index);
        }
        let outcome = state.cluster.apply(entry.id, change)?;
        if let Outcome::Granted(Ok(lease)) = outcome {
            state.store.add_lease(lease);
        }
        if let Outcome::Quotas(Ok(())) = outcome {
            state.count_for_quotas(QUICK_VISITS_MAX);
        }
        check_version(&state.cluster, state.cluster_version_max)?;
        state.choose_store_format();
        state.drop_old_ledger_blocks();
        let revision = state.store.revision();
        Ok(Some(match outcome {
            Outcome::Granted(granted) => Outcome::LeaseChanged(granted.map(|_| revision)),
            Outcome::Revoked(revoked) => Outcome::LeaseChanged(revoked.map(|()| revision)),
            other => other,
        }))
    }

    fn apply_import(
        state: &mut impl WriteLock<Target = Self>,
        entry: &Entry,
        step: ImportStep,
    ) -> Result<Outcome, StateError> {
        let at = applied_id(entry.id);
        let checked = step.validate().and_then(|()| state.check_import(&step));
        if checked != Ok(true) {
            state.store.record_applied(at, None, None)?;
            return Ok(Outcome::Import(checked.map(drop)));
        }
        match step {
            // The entry isn't recorded, since the store would have its writes twice.
            ImportStep::Writes { writes, .. } => {
                Store::import(StoreLock(state), at, &writes, None, None)?;
            }
            ImportStep::Move {
                step: MoveStep::Writes {
                    writes, compact, ..
                },
                ..
            } => Store::import(StoreLock(state), at, &writes, compact, None)?,
            ImportStep::Finish { source, .. } | ImportStep::FinishWithUsers { source, .. } => {
                let raise = (source.revision, source.bump, Some(source.compact_revision));
                Self::apply_with_bump(state, entry, Command::Import(step), raise)?;
                state.set_store_leases();
            }
            ImportStep::Adopt(source) => Self::adopt_stage(state, entry.id, source)?,
            ImportStep::Await
            | ImportStep::Begin(_)
            | ImportStep::Leases { .. }
            | ImportStep::Move { .. } => {
                state
                    .store
                    .record_applied(at, Change::encode(entry).as_deref(), None)?;
                state
                    .cluster
                    .apply(entry.id, Change::Command(Command::Import(step)))?;
                state.set_store_leases();
            }
        }
        Ok(Outcome::Import(Ok(())))
    }

    /// Returns true if a step of an import would change something, and false if it was taken before.
    ///
    /// # Errors
    /// If the step doesn't fit the state.
    pub fn check_import(&self, step: &ImportStep) -> Result<bool, ImportError> {
        let ClusterState {
            origin,
            settings,
            auth,
            ..
        } = &self.cluster;
        let is_new = Import::check(origin.import.as_ref(), settings.is_open, &self.store, step)?;
        if is_new && let Some(users) = origin.import.as_ref().and_then(|it| it.users_of(step)) {
            Import::check_users(auth, users)?;
        }
        Ok(is_new)
    }

    /// Applies a command, raises the store from `revision` by `bump`, and compacts there. Without a bump, it
    /// compacts at `compact`.
    fn apply_with_bump(
        state: &mut impl WriteLock<Target = Self>,
        entry: &Entry,
        command: Command,
        (revision, bump, compact): (i64, u64, Option<i64>),
    ) -> Result<Outcome, StateError> {
        let write = bump_write(revision, bump);
        let compact = write.as_ref().map(|write| write.position.0).or(compact);
        let (at, meta) = (applied_id(entry.id), Change::encode(entry));
        Store::import(
            StoreLock(state),
            at,
            write.as_slice(),
            compact,
            meta.as_deref(),
        )?;
        Ok(state.cluster.apply(entry.id, Change::Command(command))?)
    }

    /// Returns true if a change, which revokes these leases, is too long for a thread that sends heartbeats.
    fn takes_long(&self, change: &Change, revoked: &[i64]) -> bool {
        let visits_all_leases = matches!(change, Change::Command(Command::RestartLeases { .. }));
        (visits_all_leases && self.cluster.leases.len() > QUICK_VISITS_MAX)
            || self.store.lease_visits_more_than(QUICK_VISITS_MAX, revoked)
    }

    /// Checks the rights of a command's login. Returns `None` if that takes long and `options` don't allow it.
    fn check_rights(
        &self,
        login: &Login,
        command: &Command,
        options: ApplyOptions,
    ) -> Option<Result<(), AuthError>> {
        let Some(need) = command.need() else {
            return Some(Ok(()));
        };
        let visits_max = if options.may_take_long {
            usize::MAX
        } else {
            QUICK_VISITS_MAX
        };
        self.cluster
            .auth
            .check_in(&self.store, login, need, visits_max)
    }

    /// Returns the alarm because of which a client's command must be refused.
    fn refuses(&self, command: &Command) -> Option<AlarmKind> {
        let adds_data = match command {
            Command::Write { op, .. } => op.adds(),
            Command::GrantLease { .. } => true,
            Command::RevokeLease { .. } | Command::ExpireLeases { .. } => false,
            _ => return None,
        };
        self.cluster.alarms.refuses_write(adds_data)
    }

    fn apply_write(
        state: &mut impl WriteLock<Target = Self>,
        at: AppliedId,
        op: &WriteOp,
        bytes_max: Option<u64>,
        options: ApplyOptions,
    ) -> Result<Option<Outcome>, StateError> {
        if !options.may_take_long && state.store.visits_more_than(QUICK_VISITS_MAX, op) {
            return Ok(None);
        }
        let cold = state.store.cold_values(op, options.is_awaited);
        if !cold.is_empty() {
            if !options.may_take_long {
                return Ok(None);
            }
            state.share_if(|_| true);
            cold.fetch();
        }
        let answering = AnswerOptions {
            is_awaited: options.is_awaited,
            bytes_max,
        };
        let result = Store::apply_with_options(StoreLock(state), at, op, answering)?;
        Ok(Some(Outcome::Write(result)))
    }

    /// Finds the files that hold these rows of the ledger, so that they can be read without locking the
    /// state.
    pub fn locate(&self, rows: Rows) -> LocatedRows<F> {
        let blobs = rows
            .blocks()
            .filter_map(|number| Some((number, self.store.blob(number)?)));
        LocatedRows {
            blobs: blobs.collect(),
            rows,
        }
    }

    fn choose_store_format(&mut self) {
        let version = self.cluster.settings.cluster_version;
        self.store
            .set_packs_values(version >= ClusterVersion::PACKS);
    }

    /// Tells the store which leases exist. During an import none does yet, but the store must remember the
    /// keys of each.
    fn set_store_leases(&mut self) {
        if !self.cluster.is_importing() {
            self.store.set_leases(self.cluster.leases.ids());
        }
    }

    /// Tells the store the prefixes of the rules, and counts some keys of new ones. Maintenance counts the rest.
    fn count_for_quotas(&mut self, visits_max: usize) {
        let scopes = self.cluster.quota_rules.iter().map(QuotaRule::scope);
        self.store.set_count_scopes(scopes);
        self.store.count_prefixes(visits_max);
    }

    fn drop_old_ledger_blocks(&mut self) {
        self.store
            .drop_blobs_before(self.cluster.ledger.oldest_block());
    }

    /// Prepares a checkpoint of the present state, which can be written while entries are applied.
    ///
    /// # Errors
    /// See [`StateError`].
    pub fn checkpoint(&mut self) -> Result<Checkpoint<F>, StateError> {
        Ok(self.store.checkpoint(self.cluster.encode()?)?)
    }

    /// Takes a snapshot of the present state, to be sent to another member.
    ///
    /// # Errors
    /// See [`StateError`].
    pub fn snapshot(&mut self) -> Result<(SnapshotMeta, Snapshot<F>), StateError> {
        let snapshot = self.store.snapshot(self.cluster.encode()?)?;
        let meta = SnapshotMeta {
            last: log_id(snapshot.at()),
            membership: self.cluster.membership.clone(),
        };
        Ok((meta, snapshot))
    }

    /// Replaces this state by a received snapshot, durably.
    ///
    /// # Errors
    /// See [`StateError`].
    pub fn install(
        &mut self,
        received: ReceivedSnapshot<F>,
    ) -> Result<ReplacedFiles<F>, StateError> {
        // Decode first: an unreadable snapshot must not replace a readable state.
        let cluster = ClusterState::decode(received.meta())?;
        check_version(&cluster, self.cluster_version_max)?;
        let (_, retired) = self.store.install(received)?;
        self.cluster = cluster;
        self.drop_old_ledger_blocks();
        self.set_store_leases();
        self.choose_store_format();
        self.count_for_quotas(usize::MAX);
        Ok(retired)
    }
}

/// The lock of a state, used as the lock of its store.
struct StoreLock<'a, L>(&'a mut L);

impl<'a, F: Fs + 'a, L: WriteLock<Target = State<F>>> Deref for StoreLock<'a, L> {
    type Target = Store<F>;

    fn deref(&self) -> &Store<F> {
        &self.0.store
    }
}

impl<'a, F: Fs + 'a, L: WriteLock<Target = State<F>>> DerefMut for StoreLock<'a, L> {
    fn deref_mut(&mut self) -> &mut Store<F> {
        &mut self.0.store
    }
}

impl<'a, F: Fs + 'a, L: WriteLock<Target = State<F>>> WriteLock for StoreLock<'a, L> {
    fn pause(&mut self) {
        self.0.pause();
    }

    fn report_progress(lock: &Self) {
        L::report_progress(lock.0);
    }

    fn share_if(&mut self, reads_long: impl FnOnce(&Store<F>) -> bool) {
        self.0.share_if(|state| reads_long(&state.store));
    }
}

/// Rows of the ledger, and the location of those that are on the disk.
#[must_use = "the rows must be read from the disk"]
#[derive(Debug)]
pub struct LocatedRows<F: Fs> {
    rows: Rows,
    blobs: BTreeMap<u64, BlobHandle<F>>,
}

impl<F: Fs> LocatedRows<F> {
    /// Reads and decodes the rows. This reads files, so call it without holding the state's lock, on a
    /// thread that may block.
    ///
    /// # Errors
    /// [`StateError::Store`] if a file can't be read, [`StateError::NoBlock`] or [`StateError::Block`]
    /// if the ledger is damaged.
    pub fn read(self) -> Result<DecodedRows, StateError> {
        let Self { rows, blobs } = self;
        let block = |number| {
            let blob = blobs.get(&number);
            let bytes = blob.ok_or(StateError::NoBlock(number))?.read()?;
            Ok::<_, StateError>(bytes)
        };
        Ok(rows.load(block)?.decode()?)
    }
}

/// Decodes the last checkpoint and applies the changes that were recorded after it.
fn recover_cluster_state(
    opened: &Opened,
    cluster_version_max: ClusterVersion,
) -> Result<ClusterState, CommandError> {
    let mut cluster = ClusterState::decode(&opened.checkpoint)?;
    check_version(&cluster, cluster_version_max)?;
    for (at, recorded) in &opened.later {
        let recorded: &Bytes = recorded;
        cluster.apply(log_id(*at), Change::decode(recorded)?)?;
        // Later entries may be of kinds that only the new version has.
        check_version(&cluster, cluster_version_max)?;
    }
    Ok(cluster)
}

/// Returns an error if the cluster version is higher than `supported`.
fn check_version(cluster: &ClusterState, supported: ClusterVersion) -> Result<(), CommandError> {
    let version = cluster.settings.cluster_version;
    if version > supported {
        return Err(CommandError::ClusterVersion { version, supported });
    }
    Ok(())
}

/// Converts a Raft entry ID to the store's type.
#[must_use]
pub fn applied_id(id: LogId) -> AppliedId {
    AppliedId {
        term: id.term.0,
        index: id.index.0,
    }
}

/// Converts the store's entry ID to Raft's type.
#[must_use]
pub fn log_id(id: AppliedId) -> LogId {
    LogId {
        term: Term(id.term),
        index: LogIndex(id.index),
    }
}

#[cfg(test)]
#[path = "state_import_test.rs"]
mod state_import_test;
#[cfg(test)]
#[path = "state_leases_test.rs"]
mod state_leases_test;
#[cfg(test)]
#[path = "state_move_test.rs"]
mod state_move_test;
#[cfg(test)]
#[path = "state_quotas_test.rs"]
mod state_quotas_test;
#[cfg(test)]
#[path = "state_stage_test.rs"]
mod state_stage_test;
#[cfg(test)]
#[path = "state_test.rs"]
mod state_test;
