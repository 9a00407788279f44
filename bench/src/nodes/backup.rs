//! The backup that follows the cluster during a run.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use raftery_rig::ports::free_port;
use raftery_rig::process::Process;
use raftery_rig::{http, procfs, wait};
use serde_json::Value;
use tempfile::TempDir;

use super::result::Backup;
use crate::cluster::Cluster;
use crate::programs::Programs;

const START_TIMEOUT: Duration = Duration::from_secs(300);
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct RunningBackup {
    process: Process,
    destination: PathBuf,
    status_url: String,
    began: Instant,
    cpu_before: Duration,
    lag_seconds_max: f64,
    _directory: TempDir,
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
        connect(&mut command, programs, cluster);
        let directory = tempfile::tempdir_in(programs.directory())?;
        let address = format!("127.0.0.1:{}", free_port());
        let destination = std::path::absolute(directory.path().join("backup"))?;
        command.args(["backup", "run"]).arg(&destination);
        command.args(["--interval=10s", "--listen", &address]);
        command.arg("--scratch-dir").arg(directory.path());
        let process = Process::start("the backup", &command, &directory.path().join("log"))?;
        let status_url = format!("http://{address}/status");
        let is_verified = async || {
            let status = status(&status_url).await?;
            let is_good = status["errors"][0].is_null() && !status["verifiedAt"].is_null();
            ensure!(is_good, "the status is {status}");
            Ok(())
        };
        let verified = wait::until("the backup is verified", START_TIMEOUT, is_verified).await;
        verified.with_context(|| process.last_log_lines())?;
        Ok(Self {
            cpu_before: procfs::cpu_time(&[process.id()])?,
            process,
            destination,
            status_url,
            _directory: directory,
            began: Instant::now(),
            lag_seconds_max: 0.0,
        })
    }

    pub(super) async fn sample(&mut self) {
        let status = tokio::time::timeout(STATUS_TIMEOUT, status(&self.status_url)).await;
        if let Ok(Ok(status)) = status {
            let lag = status["lagSeconds"].as_f64().unwrap_or(0.0);
            self.lag_seconds_max = self.lag_seconds_max.max(lag);
        }
    }

    /// Stops the backup, which uploads its last changes. The load has ended at `ended`.
    pub(super) async fn finish(mut self, ended: Instant) -> Result<Backup> {
        let process = &mut self.process;
        if let Some(status) = process.exit_status()? {
            bail!(
                "the backup exited with {status}:\n{}",
                process.last_log_lines()
            );
        }
        let cpu = procfs::cpu_time(&[process.id()])? - self.cpu_before;
        let seconds = (ended - self.began).as_secs_f64();
        self.process.stop().await?;
        let (bases, change_bytes) = sizes(&self.destination).context("cannot read the backup")?;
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

/// Makes `raftery` use this cluster, whatever the environment names.
fn connect(command: &mut Command, programs: &Programs, cluster: &Cluster) {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("ETCDCTL_") {
            command.env_remove(name);
        }
    }
    command.env_remove("RAFTERY_ENDPOINT");
    command.env("ETCDCTL_ENDPOINTS", cluster.endpoints().join(","));
    if let Some(certificates) = &programs.certificates {
        command.envs(certificates.client_environment.clone());
    }
}

async fn status(url: &str) -> Result<Value> {
    let (_, page) = http::get(url).await?;
    Ok(serde_json::from_str(&page)?)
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
