//! The import of data into a cluster that has never served clients.
//!
//! ```text
//! Await    the cluster waits for an import, and can't be opened otherwise
//! Begin    names the source. A cluster takes only one
//! Writes   appends writes at their own revisions
//! Adopt    takes all writes from each member's stage instead
//! Leases   collects leases. None exists yet, so none expires
//! Finish   compacts, grants the leases, adds users and roles, and opens the cluster
//! ```
//!
//! Each step is checked against the state when it is applied. So steps can be repeated, and several
//! importers of the same source do no harm. [`crate::live_move`] has the steps for a source that still changes.

use std::collections::BTreeMap;

use raftery_fs::Fs;
use raftery_raft::LogIndex;
use raftery_store::{
    IMPORTED_REVISION_MAX, ImportedWrite, StageSummary, Store, WritePosition, logical_bytes_of,
};
use serde::{Deserialize, Serialize};

use crate::auth::{Auth, TokenKey, UserTable};
use crate::leases::{self, LEASES_MAX};
use crate::live_move::{Move, MovePhase, MoveStep};

/// The largest number by which a revision is raised at once.
pub const BUMP_MAX: u64 = 1 << 50;
/// The auth revision must be able to rise, since it ends tokens.
const AUTH_REVISION_MAX: u64 = 1 << 62;
/// How far a source may exceed the quota. A leader holds about half as much in entries that aren't applied yet.
const QUOTA_EXCESS_BYTES_MAX: u64 = 256 << 20;

/// A step of an import. Log entries contain it, so new variants go at
/// the end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ImportStep {
    /// Lets a cluster that isn't open wait for an import.
    Await,
    /// Names the source.
    Begin(ImportSource),
    /// Appends writes.
    Writes {
        /// The source of the writes.
        source: ImportSource,
        /// The store's newest write.
        after: Option<WritePosition>,
        /// The writes, in order.
        writes: Vec<ImportedWrite>,
    },
    /// Collects leases.
    Leases {
        /// The source of the leases.
        source: ImportSource,
        /// The ID and the time to live in seconds of each lease.
        leases: Vec<(i64, u64)>,
    },
    /// Ends the import.
    Finish {
        /// The source, which must be complete.
        source: ImportSource,
        /// Leases that keys name, but the source lacks. etcd keeps such keys for ever, so these leases
        /// get the longest time to live.
        missing_leases: Vec<i64>,
    },
    /// Like [`ImportStep::Finish`], and adds users and roles.
    FinishWithUsers {
        /// The source, which must be complete.
        source: ImportSource,
        /// Leases that keys name, but the source lacks.
        missing_leases: Vec<i64>,
        /// The users and roles of the source.
        users: UserTable,
        /// The key for tokens, if the import turns authentication on.
        key: TokenKey,
    },
    /// Takes a step of a move.
    Move {
        /// The cluster ID of the source.
        source_id: u64,
        /// The step.
        step: MoveStep,
    },
    /// Replaces the store's keys by those of its sealed stage. Only a member that has one may append this entry to its
    /// log. Needs [`crate::ClusterVersion::STAGES`].
    Adopt(ImportSource),
}

/// Describes all that is imported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportSource {
    /// The greater of the newest write's revision and the compact revision.
    pub revision: i64,
    /// The compact revision; −1 if there is none.
    pub compact_revision: i64,
    /// The number of writes.
    pub writes: u64,
    /// The size of their keys and values.
    pub bytes: u64,
    /// The HashKV of all writes before the compaction.
    pub hash: u32,
    /// The number of leases.
    pub leases: u32,
    /// A hash of the leases, and of the users if the source has any. It only tells sources apart.
    pub leases_hash: u32,
    /// At the end the revision rises by this number, and all history is compacted. With 0, neither happens.
    pub bump: u64,
}

/// The state of an import. It is finished once the cluster is open.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Import {
    /// `None` until the import has begun.
    pub source: Option<ImportSource>,
    /// The times to live of the leases that the last step grants.
    pub(crate) leases: BTreeMap<i64, u64>,
    /// Set in place of `source` by a move. [`crate::ClusterState::encode`] writes it.
    #[serde(skip)]
    pub live_move: Option<Move>,
    /// The entry that has adopted a stage. [`crate::ClusterState::encode`] writes it.
    #[serde(skip)]
    pub adopted_at: Option<LogIndex>,
    /// The URLs that the present attempt of a move has named. [`crate::ClusterState::encode`] writes them.
    #[serde(skip)]
    pub source_urls: Vec<String>,
}

/// Why a step was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    /// No importer sends such a step.
    #[error("the import is invalid: {0}")]
    Invalid(&'static str),
    /// The cluster was opened without an import, or is about to be.
    #[error(
        "this cluster doesn't wait for an import. Only a new one can: start it with --wait-for-import, or \
         create its RaftCluster with spec.bootstrap.manual"
    )]
    NotAwaited,
    /// The cluster has begun or finished another import.
    #[error(
        "this cluster has already imported other data: revision {}, hash {}, bump {}. Repeat that import with the \
         same options, or use a new cluster", .0.revision, .0.hash, .0.bump
    )]
    OtherSource(ImportSource),
    /// The cluster has begun or finished a move from another source.
    #[error(
        "this cluster has already imported the data of the running cluster {0:x}. Repeat that migration, or use a \
         new cluster"
    )]
    OtherMove(u64),
    /// The step doesn't follow from the previous ones.
    #[error("the import is at another position")]
    OtherPosition,
    /// The source exceeds the quota.
    #[error(
        "the data takes {bytes} bytes, but the quota is {quota_bytes}. Raise --quota-backend-bytes or \
         spec.storage.quota, or compact the source"
    )]
    TooLarge {
        /// The size of the source as the quota counts it.
        bytes: u64,
        /// The quota.
        quota_bytes: u64,
    },
    /// The index of the source doesn't fit into a voter with this memory limit.
    #[error(
        "the keys and their revisions do not fit into a member's memory limit of {} MiB. Raise the memory limit \
         and try again, or compact the source and use a new cluster", .0 >> 20
    )]
    NoMemory(u64),
    /// The cluster can't hold the users and roles of the source beside its own.
    #[error(
        "users and roles would take more than 4 MiB. Delete some in the source, or add --drop-users"
    )]
    TooManyUsers,
    /// The data must be sent through the log.
    #[error("this cluster cannot stage the import; send its records through the log")]
    NoStages,
    /// The stage was opened for another source.
    #[error("another import of different data has taken over. Run only one import at a time")]
    OtherStage,
    /// The stage differed from the source, and was discarded.
    #[error(
        "the staged data has hash {actual}, but the source has {expected}: the source was changed during the \
         import. Repeat the import with the original source"
    )]
    StageHash {
        /// The hash of the source.
        expected: u32,
        /// The hash of the stage.
        actual: u32,
    },
    /// The store differs from the source.
    #[error(
        "the imported data has hash {actual}, but the source has {expected}: the file was changed during \
         the import. Import it into a new cluster"
    )]
    Hash {
        /// The hash of the source.
        expected: u32,
        /// The hash of the store.
        actual: u32,
    },
}

impl ImportStep {
    /// Checks what can be checked without the state.
    ///
    /// # Errors
    /// [`ImportError::Invalid`].
    pub fn validate(&self) -> Result<(), ImportError> {
        let require = |holds: bool, what| holds.then_some(()).ok_or(ImportError::Invalid(what));
        match self {
            Self::Await | Self::Adopt(_) => Ok(()),
            Self::Begin(source) => {
                let revision = source.revision;
                require(source.bump <= BUMP_MAX, "the bump exceeds 2^50")?;
                require(
                    source.leases as usize <= LEASES_MAX,
                    "it has too many leases",
                )?;
                require(
                    (1..=IMPORTED_REVISION_MAX).contains(&revision),
                    "its revision is out of range",
                )?;
                require(
                    (-1..=revision).contains(&source.compact_revision),
                    "its compact revision is out of range",
                )
            }
            Self::Writes {
                source,
                after,
                writes,
            } => Self::validate_writes(*after, writes, source.revision),
            Self::Leases { leases, .. } => {
                require(leases::are_possible(leases), "it has an impossible lease")
            }
            Self::Move { step, .. } => step.defect().map_or(Ok(()), |what| require(false, what)),
            Self::Finish { missing_leases, .. } | Self::FinishWithUsers { missing_leases, .. } => {
                require(!missing_leases.contains(&0), "it has an impossible lease")
            }
        }
    }

    /// Checks writes that follow the position `after`, and end at `revision_max` at the latest.
    ///
    /// # Errors
    /// [`ImportError::Invalid`].
    pub fn validate_writes(
        after: Option<WritePosition>,
        writes: &[ImportedWrite],
        revision_max: i64,
    ) -> Result<(), ImportError> {
        let positions = after
            .into_iter()
            .chain(writes.iter().map(|write| write.position));
        if !positions.is_sorted_by(|a, b| a < b) {
            return Err(ImportError::Invalid("its writes are out of order"));
        }
        let fits = |write: &ImportedWrite| write.is_possible() && write.position.0 <= revision_max;
        (writes.iter().all(fits).then_some(()))
            .ok_or(ImportError::Invalid("it has an impossible write"))
    }

    /// Returns the source that the step belongs to.
    #[must_use]
    pub fn source(&self) -> Option<&ImportSource> {
        match self {
            Self::Await | Self::Move { .. } => None,
            Self::Begin(source)
            | Self::Adopt(source)
            | Self::Writes { source, .. }
            | Self::Leases { source, .. }
            | Self::Finish { source, .. }
            | Self::FinishWithUsers { source, .. } => Some(source),
        }
    }
}

impl ImportSource {
    /// Returns the size of all writes, as the quota counts it.
    #[must_use]
    pub fn logical_bytes(&self) -> u64 {
        logical_bytes_of(self.writes, self.bytes)
    }

    /// Returns true if a stage has exactly the writes of this source.
    #[must_use]
    pub fn describes(&self, stage: &StageSummary) -> bool {
        (stage.hash, stage.logical_bytes) == (self.hash, self.logical_bytes())
            && stage.newest.is_none_or(|(main, _)| main <= self.revision)
    }

    /// Checks that the source may come from a cluster with this quota. Concurrent writes take a cluster above its
    /// quota, since each is checked before the others are applied. Its data is imported, and raises NOSPACE again.
    ///
    /// # Errors
    /// [`ImportError::TooLarge`].
    pub fn check_quota(&self, quota_bytes: u64) -> Result<(), ImportError> {
        Self::check_size(self.logical_bytes(), quota_bytes)
    }

    /// Like [`ImportSource::check_quota`], for a source of this size.
    ///
    /// # Errors
    /// [`ImportError::TooLarge`].
    pub fn check_size(bytes: u64, quota_bytes: u64) -> Result<(), ImportError> {
        let excess_max = quota_bytes.saturating_mul(2).min(QUOTA_EXCESS_BYTES_MAX);
        (bytes.saturating_sub(quota_bytes) <= excess_max)
            .then_some(())
            .ok_or(ImportError::TooLarge { bytes, quota_bytes })
    }
}

impl Import {
    /// Returns true if a step changes something, and false if it was taken before.
    ///
    /// # Errors
    /// If the step doesn't fit the state.
    pub fn check<F: Fs>(
        import: Option<&Self>,
        is_open: bool,
        store: &Store<F>,
        step: &ImportStep,
    ) -> Result<bool, ImportError> {
        let (Some(import), Some(source)) = (import, step.source()) else {
            return match (import, step) {
                (_, ImportStep::Await) => Ok(import.is_none() && !is_open),
                (Some(import), ImportStep::Move { source_id, step }) => {
                    import.check_move(is_open, store, *source_id, step)
                }
                _ => Err(ImportError::NotAwaited),
            };
        };
        if let Some(other) = &import.live_move {
            return Err(ImportError::OtherMove(other.source_id));
        }
        if let Some(other) = import.source.filter(|begun| begun != source) {
            return Err(ImportError::OtherSource(other));
        }
        let fits = match step {
            _ if is_open => return Ok(false),
            ImportStep::Await | ImportStep::Begin(_) | ImportStep::Move { .. } => {
                return Ok(import.source.is_none());
            }
            _ if import.source.is_none() => false,
            ImportStep::Adopt(_) => return Ok(import.adopted_at.is_none()),
            ImportStep::Writes { after, .. } if *after != store.newest_write() => false,
            ImportStep::Writes { writes, .. } => {
                let added: u64 = writes.iter().map(ImportedWrite::logical_bytes).sum();
                if store.logical_bytes() + added > source.logical_bytes() {
                    return Err(ImportError::Invalid(
                        "it has more data than it has announced",
                    ));
                }
                true
            }
            ImportStep::Leases { leases, .. } => {
                if import.lease_count_with(leases) > source.leases as usize {
                    return Err(ImportError::Invalid(
                        "it has more leases than it has announced",
                    ));
                }
                true
            }
            ImportStep::Finish { missing_leases, .. }
            | ImportStep::FinishWithUsers { missing_leases, .. } => {
                import.has_all_leases(store, source.leases, missing_leases)?
                    && store.logical_bytes() == source.logical_bytes()
            }
        };
        fits.then_some(true).ok_or(ImportError::OtherPosition)
    }

    fn check_move<F: Fs>(
        &self,
        is_open: bool,
        store: &Store<F>,
        source_id: u64,
        step: &MoveStep,
    ) -> Result<bool, ImportError> {
        if let Some(other) = self.source {
            return Err(ImportError::OtherSource(other));
        }
        let fits = match (&self.live_move, step) {
            (Some(begun), _) if begun.source_id != source_id => {
                return Err(ImportError::OtherMove(begun.source_id));
            }
            _ if is_open => return Ok(false),
            (begun, MoveStep::Begin) => return Ok(begun.is_none()),
            (None, _) => false,
            (Some(begun), _) if !begun.admits(step, store) => false,
            (_, MoveStep::Leases { leases, .. }) if self.lease_count_with(leases) > LEASES_MAX => {
                return Err(ImportError::Invalid("it has too many leases"));
            }
            (
                _,
                MoveStep::Seal {
                    leases,
                    missing_leases,
                    ..
                },
            ) => self.has_all_leases(store, *leases, missing_leases)?,
            _ => true,
        };
        fits.then_some(true).ok_or(ImportError::OtherPosition)
    }

    fn lease_count_with(&self, leases: &[(i64, u64)]) -> usize {
        let added = leases
            .iter()
            .filter(|(id, _)| !self.leases.contains_key(id));
        self.leases.len() + added.count()
    }

    fn has_all_leases<F: Fs>(
        &self,
        store: &Store<F>,
        count: u32,
        missing: &[i64],
    ) -> Result<bool, ImportError> {
        if self.leases.len() + missing.len() > LEASES_MAX {
            return Err(ImportError::Invalid("its keys name too many leases"));
        }
        Ok(self.leases.len() == count as usize
            && self.missing_leases(store).eq(missing.iter().copied()))
    }

    /// Returns the users that a step brings, or lets take effect.
    #[must_use]
    pub fn users_of<'a>(&'a self, step: &'a ImportStep) -> Option<&'a UserTable> {
        let phase = self.live_move.as_ref().map(|begun| &begun.phase);
        match (step, phase) {
            (ImportStep::FinishWithUsers { users, .. }, _) => Some(users),
            (ImportStep::Move { step, .. }, phase) => match (step, phase) {
                (MoveStep::Seal { users, .. }, _)
                | (MoveStep::Finish { .. }, Some(MovePhase::Sealed { users, .. })) => Some(users),
                _ => None,
            },
            _ => None,
        }
    }

    /// Applies a step of a move that [`Import::check`] has accepted. Returns the phase that a Finish ends.
    pub(crate) fn apply_move(
        &mut self,
        source_id: u64,
        step: MoveStep,
    ) -> Option<(MovePhase, TokenKey)> {
        let begun = self.live_move.get_or_insert(Move {
            source_id,
            attempt: 0,
            phase: MovePhase::Copying,
        });
        match step {
            MoveStep::Begin | MoveStep::Writes { .. } => {}
            MoveStep::Hold | MoveStep::Cancel => {
                self.leases.clear();
                self.source_urls.clear();
                begun.attempt += 1;
                begun.phase = match step {
                    MoveStep::Hold => MovePhase::Holding,
                    _ => MovePhase::Copying,
                };
            }
            MoveStep::Leases { leases, .. } => self.leases.extend(leases),
            MoveStep::SourceUrls { urls, .. } => self.source_urls = urls,
            MoveStep::Seal {
                missing_leases,
                users,
                ..
            } => {
                begun.phase = MovePhase::Sealed {
                    missing_leases,
                    users,
                };
            }
            MoveStep::Finish { key, .. } => {
                self.source_urls.clear();
                return Some((std::mem::replace(&mut begun.phase, MovePhase::Copying), key));
            }
        }
        None
    }

    /// Checks that a cluster with `auth` can take these users and roles.
    ///
    /// # Errors
    /// [`ImportError::Invalid`] or [`ImportError::TooManyUsers`].
    pub fn check_users(auth: &Auth, table: &UserTable) -> Result<(), ImportError> {
        if table.users.contains_key("") || table.roles.contains_key("") {
            return Err(ImportError::Invalid("a user or a role has no name"));
        }
        if table.revision > AUTH_REVISION_MAX {
            return Err(ImportError::Invalid("its auth revision is out of range"));
        }
        let imported = auth.import(table.clone(), TokenKey([0; 32]));
        imported.map(drop).map_err(|_| ImportError::TooManyUsers)
    }

    /// Returns the leases that imported keys name, but that weren't imported.
    pub fn missing_leases<F: Fs>(&self, store: &Store<F>) -> impl Iterator<Item = i64> {
        let is_missing = |id: &i64| !self.leases.contains_key(id) && store.lease_key_count(*id) > 0;
        store.leases().filter(is_missing)
    }
}

/// Returns the write that raises `revision` by `bump`. A compaction at its revision must follow.
pub(crate) fn bump_write(revision: i64, bump: u64) -> Option<ImportedWrite> {
    let raised = revision
        .saturating_add_unsigned(bump.min(BUMP_MAX))
        .min(IMPORTED_REVISION_MAX);
    (raised > revision).then(|| ImportedWrite::bump(raised))
}
