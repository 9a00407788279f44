//! Applies [`ImportStep::Adopt`].

use raftery_fs::Fs;
use raftery_raft::LogId;
use raftery_store::{Stage, StageDir, WriteLock};

use super::{State, StateError, applied_id};
use crate::cluster_state::Change;
use crate::command::Command;
use crate::import::{ImportError, ImportSource, ImportStep};

impl<F: Fs + Clone> State<F> {
    /// Checks that a sender may open a stage.
    ///
    /// # Errors
    /// If the cluster gets its data in another way.
    pub fn check_stage(&self) -> Result<(), ImportError> {
        let import = (self.cluster.origin.import.as_ref()).ok_or(ImportError::NotAwaited)?;
        match &import.live_move {
            Some(other) => Err(ImportError::OtherMove(other.source_id)),
            None if import.adopted_at.is_none() && self.store.logical_bytes() > 0 => {
                Err(ImportError::NoStages)
            }
            None => Ok(()),
        }
    }

    /// Keeps a sealed stage in memory, or gives it up. Without one, the adoption reads the stage from the disk.
    pub fn replace_stage(&mut self, stage: Option<Stage<F>>) -> Option<Stage<F>> {
        std::mem::replace(&mut self.stage, stage)
    }

    pub(super) fn adopt_stage(
        state: &mut impl WriteLock<Target = Self>,
        at: LogId,
        source: ImportSource,
    ) -> Result<(), StateError> {
        let kept = state.stage.take();
        state.share_if(|_| true);
        let stage = match kept {
            Some(stage) => Ok(Some(stage)),
            None => state.store.stage_dir().map_or(Ok(None), StageDir::open),
        };
        let stage = match stage {
            Ok(Some(it)) if it.summary().is_sealed && source.describes(&it.summary()) => it,
            Ok(_) => return Err(StateError::NoStage("its files are missing".to_owned())),
            Err(error) if error.is_damage() => return Err(StateError::NoStage(error.to_string())),
            Err(error) => return Err(error.into()),
        };
        let mut cluster = state.cluster.clone();
        cluster.apply(
            at,
            Change::Command(Command::Import(ImportStep::Adopt(source))),
        )?;
        let snapshot = stage.into_snapshot(&state.store, applied_id(at), cluster.encode()?)?;
        // The next start deletes the files that are left.
        let _ = state.install(snapshot)?.remove();
        Ok(())
    }
}
