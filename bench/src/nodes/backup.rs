//! The backup that follows the cluster during a run.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use raftery_rig::procfs;

use super::result::Backup;
use crate::backup::runner::{self, BackupProcess};
use crate::cluster::Cluster;
use crate::programs::Programs;

const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct RunningBackup {
    process: BackupProcess,
    began: Instant,
    cpu_before: Duration,
    lag_seconds_max: f64,
}

impl RunningBackup {
    /// Returns when the first base backup is verified.
    pub(super) async fn start(
        raftery: &Path,
        programs: &Programs,
        cluster: &Cluster,
    ) -> Result<Self> {
        // It shares a core with the load generator, whose requests it must not delay.
        let mut command = Command::new("nice");
        command.arg("-n10").arg(raftery);
        runner::connect(&mut command, programs, cluster);
        let process = BackupProcess::start_with(command, programs, &[])?;
        process.wait_for("verifiedAt").await?;
        Ok(Self {
            cpu_before: procfs::cpu_time(&[process.process.id()])?,
            process,
            began: Instant::now(),
            lag_seconds_max: 0.0,
        })
    }

    pub(super) async fn sample(&mut self) {
        let status = tokio::time::timeout(STATUS_TIMEOUT, self.process.any_status()).await;
        if let Ok(Ok(status)) = status {
            let lag = status["lagSeconds"].as_f64().unwrap_or(0.0);
            self.lag_seconds_max = self.lag_seconds_max.max(lag);
        }
    }

    /// Stops the backup, which uploads its last changes. The load has ended at `ended`.
    pub(super) async fn finish(mut self, ended: Instant) -> Result<Backup> {
        let process = &mut self.process.process;
        if let Some(status) = process.exit_status()? {
            bail!(
                "the backup exited with {status}:\n{}",
                process.last_log_lines()
            );
        }
        let cpu = procfs::cpu_time(&[process.id()])? - self.cpu_before;
        let seconds = (ended - self.began).as_secs_f64();
        self.process.process.stop().await?;
        let (bases, change_bytes) =
            sizes(&self.process.destination).context("cannot read the backup")?;
        let (first, later) = bases.split_first().context("the backup has no base")?;
        Ok(Backup {
            cores: cpu.as_secs_f64() / seconds,
            lag_seconds_max: self.lag_seconds_max,
            base_bytes: *first as f64,
            change_bytes_per_second: change_bytes as f64 / seconds,
            later_bases: later.len(),
            later_base_bytes_per_second: later.iter().sum::<u64>() as f64 / seconds,
        })
    }
}

/// Returns the bytes of each base backup, from the oldest on, and those of all other files.
fn sizes(destination: &Path) -> Result<(Vec<u64>, u64)> {
    let (mut bases, mut others) = (BTreeMap::new(), 0);
    let histories = destination.read_dir()?.flatten();
    for file in histories
        .filter_map(|it| it.path().read_dir().ok())
        .flatten()
    {
        let file = file?;
        let bytes = file.metadata()?.len();
        if file.file_name().to_string_lossy().starts_with("base-") {
            bases.insert(file.path(), bytes);
        } else {
            others += bytes;
        }
    }
    Ok((bases.into_values().collect(), others))
}
