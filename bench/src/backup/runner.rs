//! Runs `raftery backup run` with a new directory as its destination.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_rig::ports::free_port;
use raftery_rig::process::Process;
use raftery_rig::{http, wait};
use serde_json::Value;
use tempfile::TempDir;

use crate::cli::BackupArgs;
use crate::cluster::Cluster;
use crate::programs::Programs;

const START_TIMEOUT: Duration = Duration::from_secs(300);

pub(crate) struct BackupProcess {
    pub(crate) process: Process,
    pub(crate) destination: PathBuf,
    status_url: String,
    _directory: TempDir,
}

impl BackupProcess {
    pub(super) fn start(
        args: &BackupArgs,
        programs: &Programs,
        cluster: &Cluster,
        flags: &[&str],
    ) -> Result<Self> {
        Self::start_with(raftery(args, programs, cluster)?, programs, flags)
    }

    /// `command` is `raftery` without arguments.
    pub(crate) fn start_with(
        mut command: Command,
        programs: &Programs,
        flags: &[&str],
    ) -> Result<Self> {
        let directory = tempfile::tempdir_in(programs.directory())?;
        let address = format!("127.0.0.1:{}", free_port());
        let destination = std::path::absolute(directory.path().join("backup"))?;
        command.args(["backup", "run"]).arg(&destination);
        command
            .args(["--interval=10s", "--listen", &address])
            .args(flags);
        command.arg("--scratch-dir").arg(directory.path());
        Ok(Self {
            process: Process::start("the backup", &command, &directory.path().join("log"))?,
            destination,
            status_url: format!("http://{address}/status"),
            _directory: directory,
        })
    }

    pub(crate) async fn any_status(&self) -> Result<Value> {
        let page = http::get(&self.status_url).await;
        let (_, page) = page.with_context(|| self.process.last_log_lines())?;
        Ok(serde_json::from_str(&page)?)
    }

    /// Fails if the backup reports an error.
    pub(super) async fn status(&self) -> Result<Value> {
        let status = self.any_status().await?;
        ensure!(
            status["errors"][0].is_null(),
            "the backup fails: {}",
            status["errors"]
        );
        Ok(status)
    }

    /// Waits until a field of the status has a value.
    pub(crate) async fn wait_for(&self, field: &str) -> Result<()> {
        let has_value = async || {
            let status = self.status().await?;
            ensure!(!status[field].is_null(), "the status is {status}");
            Ok(())
        };
        let what = format!("the backup's status has {field}");
        wait::until(&what, START_TIMEOUT, has_value).await.map(drop)
    }
}

pub(super) fn raftery(
    args: &BackupArgs,
    programs: &Programs,
    cluster: &Cluster,
) -> Result<Command> {
    let mut command = Command::new(programs.raftery(args.raftery.as_deref())?);
    connect(&mut command, programs, cluster);
    Ok(command)
}

/// Makes `raftery` use this cluster, whatever the environment names.
pub(crate) fn connect(command: &mut Command, programs: &Programs, cluster: &Cluster) {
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
