//! Replicates the steps of an import; see [`raftery_state::ImportStep`].

use std::sync::Arc;

use raftery_proto::imports as pb;
use raftery_state::auth::{TokenKey, UserTable};
use raftery_state::command::{Command, Outcome};
use raftery_state::live_move::MoveStep;
use raftery_state::{ClusterVersion, Import, ImportError, ImportSource, ImportStep, MemoryNeed};
use raftery_store::{ImportedPut, ImportedWrite, WritePosition};
use tracing::{info, warn};

use super::Imports;
use crate::data::state_lock::State;
use crate::error::RequestError;
use crate::running::RunningMember;

/// How far an import has come, as this member has applied it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ImportProgress {
    /// `None` until the import has begun.
    pub source: Option<ImportSource>,
    /// The revision of the source; in a move, the one that has been reached. 0 until the import has begun.
    pub revision: i64,
    /// The newest imported write; `None` before the first one, and at the end.
    pub newest: Option<WritePosition>,
    /// The size of the imported writes, as the quota counts it.
    pub done_bytes: u64,
    /// The same for the source.
    pub total_bytes: u64,
    /// Whether the cluster serves clients.
    pub is_finished: bool,
}

impl ImportProgress {
    fn of(state: &State) -> Option<Self> {
        let source = state.cluster.origin.import.as_ref()?.source;
        let (revision, total_bytes) = match (source, state.cluster.live_move()) {
            (Some(source), _) => (source.revision, source.logical_bytes()),
            (None, Some(_)) => (state.store.revision(), state.store.logical_bytes()),
            (None, None) => (0, 0),
        };
        let is_finished = !state.cluster.is_importing();
        Some(Self {
            source,
            revision,
            newest: state.store.newest_write().filter(|_| !is_finished),
            done_bytes: if is_finished {
                total_bytes
            } else {
                state.store.logical_bytes()
            },
            total_bytes,
            is_finished,
        })
    }
}

impl Imports<'_> {
    /// Returns true if the cluster waits for an import, or has begun one.
    #[must_use]
    pub fn is_importing(&self) -> bool {
        let running = self.running_cell().get();
        running.is_some_and(|running| running.shared.is_importing())
    }

    /// Returns `None` unless the cluster has waited for an import. This member's stage counts as imported.
    pub async fn import_progress(&self) -> Option<ImportProgress> {
        let running = self.running_cell().get()?;
        let stage = *running.staging.status.borrow();
        let mut progress = ImportProgress::of(&*running.read_state().await)?;
        if let Some(staged) = stage
            .summary
            .filter(|_| progress.done_bytes == 0 && !progress.is_finished)
        {
            if progress.source.is_none() {
                progress.revision = stage.revision;
                progress.total_bytes = stage.total_bytes.max(staged.logical_bytes);
            }
            progress.done_bytes = staged.logical_bytes.min(progress.total_bytes);
        }
        Some(progress)
    }

    /// Lets a cluster that isn't open wait for an import.
    ///
    /// # Errors
    /// `NotLeader` if this member doesn't lead.
    pub async fn await_import(&self) -> Result<(), RequestError> {
        self.replicate_as_leader(&Command::Import(ImportStep::Await))
            .await
    }

    /// Takes a step of an import, and waits until it is applied here. Fills in the missing leases of the
    /// last step, and leaves out the users that are no longer declared.
    ///
    /// # Errors
    /// See [`ImportError`] and [`RequestError`].
    pub async fn import(&self, mut step: ImportStep) -> Result<ImportProgress, RequestError> {
        step.validate()?;
        let running = self.running()?;
        // A member that lags would refuse steps that fit.
        if !matches!(step, ImportStep::Begin(source) if self.awaits_stage_of(source).await) {
            self.linearizable_barrier().await?;
        }
        if !self.is_open() && !self.is_importing() {
            // The operator hasn't decided yet.
            return Err(RequestError::NotOpen);
        }
        if let ImportStep::Finish { missing_leases, .. }
        | ImportStep::FinishWithUsers { missing_leases, .. }
        | ImportStep::Move {
            step: MoveStep::Seal { missing_leases, .. },
            ..
        } = &mut step
        {
            *missing_leases = find_missing_leases(running).await?;
        }
        if let ImportStep::FinishWithUsers { users, .. }
        | ImportStep::Move {
            step: MoveStep::Seal { users, .. },
            ..
        } = &mut step
        {
            self.auth().drop_undeclared(users);
        }
        let is_new = running
            .read_state_between_entries()
            .await
            .check_import(&step)?;
        if is_new {
            check_memory(running, &step).await?;
            self.check_step(&step).await?;
            // The periodic check would leave a moment in which the open cluster looks writable.
            if let ImportStep::Finish { source, .. } | ImportStep::FinishWithUsers { source, .. } =
                step
                && self.import_exceeds_quota(source)
            {
                let (id, has_space) = (running.me.id.0, false);
                running
                    .proposer
                    .replicate(&Command::ReportSpace { id, has_space })
                    .await?;
            }
            match running.proposer.replicate(&Command::Import(step)).await? {
                (_, Outcome::Import(result)) => result?,
                _ => return Err(RequestError::LeaderChanged),
            }
        }
        let progress = ImportProgress::of(&*running.read_state_between_entries().await);
        Ok(progress.ok_or(ImportError::NotAwaited)?)
    }

    /// Returns true if the imported data exceeds the quota, and no compaction will make room. A bump drops the history.
    #[must_use]
    pub fn import_exceeds_quota(&self, source: ImportSource) -> bool {
        self.running().is_ok_and(|running| {
            let (quota, live_bytes) = (running.quota(), running.shared.live_bytes());
            let bytes = match source.bump {
                0 => running.shared.logical_bytes(),
                _ => live_bytes,
            };
            !quota.fits(bytes, 0) && quota.bytes_to_free(bytes, live_bytes).is_none()
        })
    }

    /// Begins an import, or says where it continues, if the cluster can take these users at its end.
    ///
    /// # Errors
    /// As `import`.
    pub async fn begin_import_with(
        &self,
        source: ImportSource,
        users: &UserTable,
    ) -> Result<ImportProgress, RequestError> {
        if self.awaits_stage_of(source).await {
            Import::check_users(&self.auth(), users)?;
        } else {
            self.check_takes_users(users).await?;
        }
        self.import(ImportStep::Begin(source)).await
    }

    /// Takes the last step of an import with users.
    ///
    /// # Errors
    /// As `import`.
    pub async fn finish_import_with(
        &self,
        source: ImportSource,
        users: UserTable,
        key: TokenKey,
    ) -> Result<ImportProgress, RequestError> {
        self.check_takes_users(&users).await?;
        let missing_leases = Vec::new();
        self.import(ImportStep::FinishWithUsers {
            source,
            missing_leases,
            users,
            key,
        })
        .await
    }

    /// Returns true if the log names this source, and this member has none of its data. The steps up to the adoption
    /// must then work without a commit, because the log may be waiting for a member whose stage they complete.
    pub(super) async fn awaits_stage_of(&self, source: ImportSource) -> bool {
        let Ok(running) = self.running() else {
            return false;
        };
        let progress = ImportProgress::of(&*running.read_state().await);
        self.view().cluster_version() >= ClusterVersion::STAGES
            && progress.is_some_and(|it| it.source == Some(source) && it.done_bytes == 0)
    }

    async fn check_takes_users(&self, users: &UserTable) -> Result<(), RequestError> {
        self.linearizable_barrier().await?;
        if self.is_open() {
            // No step has an effect any more.
            return Ok(());
        }
        Ok(Import::check_users(&self.auth(), users)?)
    }

    /// Checks what depends on this member's settings, or takes too long to be checked when it is applied.
    async fn check_step(&self, step: &ImportStep) -> Result<(), RequestError> {
        match step {
            ImportStep::Begin(source) => {
                source.check_quota(self.quota_bytes())?;
                info!(?source, "beginning an import");
            }
            ImportStep::Finish {
                source,
                missing_leases,
            }
            | ImportStep::FinishWithUsers {
                source,
                missing_leases,
                ..
            } => {
                // Each member has compared its stage with the source.
                let is_verified = self
                    .running()?
                    .read_state()
                    .await
                    .cluster
                    .adopted_at()
                    .is_some();
                if !is_verified {
                    let hash = self.hash_own_keys(0).await?;
                    // Another importer may have finished meanwhile.
                    let is_whole = hash.compact_revision < 0 && !self.is_open();
                    if is_whole && hash.hash != source.hash {
                        let (expected, actual) = (source.hash, hash.hash);
                        return Err(ImportError::Hash { expected, actual }.into());
                    }
                }
                if let Some(first) = missing_leases.first() {
                    warn!(
                        leases = missing_leases.len(),
                        first = format!("{first:x}"),
                        "imported keys refer to leases that the source lacks; these leases get the maximum TTL"
                    );
                }
            }
            ImportStep::Move { source_id, step } => self.check_move(*source_id, step).await?,
            ImportStep::Adopt(_) => {
                return Err(ImportError::Invalid("its stage is not sealed").into());
            }
            ImportStep::Await | ImportStep::Writes { .. } | ImportStep::Leases { .. } => {}
        }
        Ok(())
    }
}

/// Converts a record of a step.
#[must_use]
pub fn imported_write(record: pb::Record) -> ImportedWrite {
    if record.key.is_empty() && record.sub == 0 && !record.is_delete {
        return ImportedWrite::bump(record.revision);
    }
    ImportedWrite {
        position: (record.revision, record.sub),
        key: record.key,
        put: (!record.is_delete).then_some(ImportedPut {
            create_revision: record.create_revision,
            version: record.version,
            lease: record.lease,
            value: record.value,
        }),
    }
}

/// Refuses a step for which a voter has no memory. The import can continue with a higher limit.
async fn check_memory(running: &RunningMember, step: &ImportStep) -> Result<(), RequestError> {
    let gate = &running.memory_gate;
    let Some(limit) = gate.limit() else {
        return Ok(());
    };
    let adds = match step {
        ImportStep::Begin(source) => return Ok(limit.check_import(source)?),
        ImportStep::Writes { .. } | ImportStep::Leases { .. } => true,
        ImportStep::Move { step, .. } => match step {
            MoveStep::Writes { writes, .. } => !writes.is_empty(),
            MoveStep::Leases { .. } => true,
            MoveStep::Begin
            | MoveStep::Hold
            | MoveStep::SourceUrls { .. }
            | MoveStep::Seal { .. }
            | MoveStep::Finish { .. }
            | MoveStep::Cancel => false,
        },
        ImportStep::Await
        | ImportStep::Adopt(_)
        | ImportStep::Finish { .. }
        | ImportStep::FinishWithUsers { .. } => false,
    };
    if !adds {
        return Ok(());
    }
    match gate
        .admit(MemoryNeed::IMPORT, running.request_timeout)
        .await
    {
        Err(RequestError::NoMemory) => Err(ImportError::NoMemory(limit.bytes).into()),
        admitted => admitted.map(drop),
    }
}

/// This visits up to a million leases, so it runs on another thread.
async fn find_missing_leases(running: &RunningMember) -> Result<Vec<i64>, RequestError> {
    let state = Arc::clone(&running.state);
    let found = tokio::task::spawn_blocking(move || {
        let state = state.read_between_entries();
        let import = state
            .cluster
            .origin
            .import
            .iter()
            .filter(|_| state.cluster.is_importing());
        import
            .flat_map(|import| import.missing_leases(&state.store))
            .collect()
    });
    found.await.map_err(|_| RequestError::Stopped)
}
