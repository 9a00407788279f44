//! Maintenance of the store: syncs what was applied, writes checkpoints and rewrites segments. It
//! runs in small steps between which the member applies entries.

use std::fmt;

use raftery_fs::MemFs;
use raftery_state::{ClusterVersion, SpaceWork, State, StateError, unless_damaged};
use raftery_store::{Checkpoint, Rewrite, RewriteNeeds, SyncPoint};

/// The current maintenance task.
#[derive(Default)]
pub(crate) enum StoreMaintenance {
    #[default]
    Idle,
    Sync(SyncPoint<MemFs>),
    Checkpoint(Checkpoint<MemFs>),
    Rewrite(Rewrite<MemFs>),
}

impl fmt::Debug for StoreMaintenance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Idle => "Idle",
            Self::Sync(_) => "Sync",
            Self::Checkpoint(_) => "Checkpoint",
            Self::Rewrite(_) => "Rewrite",
        })
    }
}

/// The result of a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum MaintenanceStep {
    Nothing,
    Begun,
    /// A sync ended, so the durable index may be higher.
    Synced,
    Checkpointed,
    Rewritten,
}

impl StoreMaintenance {
    /// Whether applied entries are being synced.
    pub(crate) fn is_syncing(&self) -> bool {
        matches!(self, Self::Sync(_))
    }

    /// Runs the next step. After an error because of a full disk, it can be repeated.
    pub(crate) fn step(
        &mut self,
        state: &mut State<MemFs>,
        is_full: bool,
    ) -> Result<MaintenanceStep, StateError> {
        let (next, result) = match std::mem::take(self) {
            Self::Idle => match begin(state, is_full)? {
                Self::Idle => (Self::Idle, MaintenanceStep::Nothing),
                begun => (begun, MaintenanceStep::Begun),
            },
            Self::Sync(sync_point) => {
                state.store.on_synced(sync_point.run()?);
                let checkpoint = (state.store.wants_checkpoint()).then(|| state.checkpoint());
                let next = match checkpoint {
                    Some(Ok(checkpoint)) => Self::Checkpoint(checkpoint),
                    Some(Err(error)) if !error.is_out_of_space() => return Err(error),
                    Some(Err(_)) | None => rewrite(state, is_full),
                };
                (next, MaintenanceStep::Synced)
            }
            Self::Checkpoint(checkpoint) => {
                state.store.on_checkpointed(checkpoint.run()?);
                (rewrite(state, is_full), MaintenanceStep::Checkpointed)
            }
            Self::Rewrite(mut rewrite) => match unless_damaged(rewrite.step())? {
                None => (Self::Idle, MaintenanceStep::Rewritten),
                Some(needs) => {
                    match needs {
                        RewriteNeeds::CheckLiveness => state.store.check_liveness(&mut rewrite),
                        RewriteNeeds::ApplyRewrite => state.store.apply_rewrite(&mut rewrite)?,
                    }
                    if rewrite.is_syncing() {
                        (Self::Rewrite(rewrite), MaintenanceStep::Begun)
                    } else {
                        // Like the server when a rewrite takes long. The store remembers the
                        // rewrite.
                        drop(rewrite);
                        (begin(state, is_full)?, MaintenanceStep::Begun)
                    }
                }
            },
        };
        *self = next;
        Ok(result)
    }
}

/// Starts a sync if there is anything to sync, otherwise a rewrite if one is needed.
fn begin(state: &mut State<MemFs>, is_full: bool) -> Result<StoreMaintenance, StateError> {
    // Runs with older versions stand for older builds.
    if !is_full
        && state.cluster.settings.cluster_version >= ClusterVersion::PACKS
        && let Some(mut scan) = state.store.next_outline()
    {
        while unless_damaged(scan.step())?.is_some() {}
    }
    let sync_point = state.next_sync()?;
    // A repair needs a checkpoint even if the member applies nothing.
    if sync_point.is_none() && state.store.damage().is_repairing && state.store.wants_checkpoint() {
        return Ok(StoreMaintenance::Checkpoint(state.checkpoint()?));
    }
    Ok(sync_point.map_or_else(|| rewrite(state, is_full), StoreMaintenance::Sync))
}

fn rewrite(state: &mut State<MemFs>, is_full: bool) -> StoreMaintenance {
    loop {
        match state.next_space_work(is_full) {
            SpaceWork::Swept => {}
            SpaceWork::Rewrite(rewrite) => return StoreMaintenance::Rewrite(rewrite),
            SpaceWork::Done => return StoreMaintenance::Idle,
        }
    }
}
