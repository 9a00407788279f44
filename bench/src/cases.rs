//! Runs the trials of [`crate::case`]. Each trial has a new cluster, and runs alone.

mod bare;
mod breadth;
mod idle;
mod requests;
mod restarts;
mod restores;
mod trial;
mod volume;

use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use tempfile::TempDir;

use self::trial::Trial;
pub(crate) use self::volume::Volume;
use crate::case::{Case, Column, Sizes, TrialId};
use crate::cli::ProgramPaths;
use crate::programs::Programs;
use crate::progress::Progress;
use crate::readings::TrialResult;

/// The settings that all trials share.
pub(crate) struct Rig {
    pub(crate) paths: ProgramPaths,
    pub(crate) baseline: Option<PathBuf>,
    pub(crate) sizes: Sizes,
    pub(crate) progress: Progress,
}

impl Rig {
    /// Returns a directory with the data that all trials of the case read, such as a snapshot.
    pub(crate) async fn prepare(&self, case: Case) -> Result<TempDir> {
        let trial = self.trial(case, Column::Raftery)?;
        let source = TempDir::with_prefix_in(
            "bench-source-",
            std::path::absolute(trial.programs.directory())?,
        )?;
        match case {
            Case::Snapshot => trial.write_snapshot(source.path()).await?,
            Case::BackupRestore => trial.write_backup(source.path()).await?,
            _ => {}
        }
        Ok(source)
    }

    pub(crate) async fn run(&self, id: TrialId, source: &TempDir) -> Result<TrialResult> {
        self.progress.print(&id.label());
        // The disk must not be busy with the files of the previous trial.
        rustix::fs::syncfs(std::fs::File::open(source)?)?;
        let (mut trial, mut timeline) = (self.trial(id.case, id.column)?, None);
        match id.case {
            Case::Saturated => trial.saturated().await?,
            Case::Tls => trial.tls().await?,
            Case::Paced => trial.paced().await?,
            Case::Breadth => trial.breadth().await?,
            Case::Nodes => bail!("this case has no trials; run `hack/bench.sh nodes`"),
            Case::Zones => trial.each_zone().await?,
            Case::Snapshot => trial.restore_snapshot(source.path()).await?,
            Case::BackupRestore => trial.restore_backup(source.path()).await?,
            Case::Restart => trial.restart(10_000, 1024).await?,
            Case::MillionKeys => trial.restart(1_000_000, 256).await?,
            Case::Idle => trial.idle().await?,
            Case::LeaderKilled
            | Case::LeaderFrozen
            | Case::SlowDisk
            | Case::Loss
            | Case::GreedySmall
            | Case::GreedyLargeNarrow => {
                timeline = trial
                    .fault(id.case.fault().context("the case has no fault")?)
                    .await?;
            }
        }
        for reading in &trial.readings {
            ensure!(
                reading.value.is_finite(),
                "`{}` has no value, because no request completed",
                reading.name
            );
        }
        Ok(TrialResult {
            id,
            readings: trial.readings,
            timeline,
        })
    }

    fn trial(&self, case: Case, column: Column) -> Result<Trial<'_>> {
        let mut paths = self.paths.clone();
        if let (Column::Baseline, Some(node)) = (column, &self.baseline) {
            paths.raftery_node = Some(node.clone());
            paths.raftery = Some(node.with_file_name("raftery"))
                .filter(|it| it.is_file())
                .or(paths.raftery);
        }
        let (programs, system) = (Programs::new(paths)?, column.system());
        Ok(Trial {
            program: programs.of(system)?,
            programs,
            progress: &self.progress,
            sizes: self.sizes,
            megabytes: case.megabytes(&self.sizes),
            column,
            system,
            readings: Vec::new(),
        })
    }
}
