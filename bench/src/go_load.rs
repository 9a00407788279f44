//! Runs the program in `bench/load`, which puts a load on a cluster through etcd's Go client.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::process::Command;

use crate::certificates::Certificates;
use crate::cli::LoadSize;
use crate::go_workload::GoWorkload;

/// The program and the settings that all its runs share.
pub(crate) struct GoLoad {
    pub(crate) program: PathBuf,
    pub(crate) size: LoadSize,
    pub(crate) measured: Duration,
    /// Callers of the workloads `put` and `get`.
    pub(crate) callers: u32,
}

/// The servers that take a load.
pub(crate) struct Target<'a> {
    pub(crate) endpoints: Vec<String>,
    pub(crate) process_ids: Vec<u32>,
    pub(crate) certificates: Option<&'a Certificates>,
}

/// What the program prints.
#[derive(Deserialize)]
pub(crate) struct Outcome {
    seconds: f64,
    operations: u64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
    server_cpu_seconds: f64,
    server_switches: u64,
    load_cpu_seconds: f64,
    elections: u64,
    errors: u64,
    first_error: String,
}

impl GoLoad {
    /// Only the workload `kubernetes` has a `rate`, in requests a second.
    pub(crate) async fn run(
        &self,
        workload: GoWorkload,
        rate: Option<u32>,
        target: &Target<'_>,
    ) -> Result<Outcome> {
        let name = workload.to_possible_value().context("a hidden workload")?;
        let pids: Vec<_> = target.process_ids.iter().map(u32::to_string).collect();
        let tls = target.certificates.map(|all| &all.client_arguments[..]);
        let mut arguments = vec![
            format!("-workload={}", name.get_name()),
            format!("-endpoints={}", target.endpoints.join(",")),
            format!("-pids={}", pids.join(",")),
            format!("-connections={}", self.size.connections),
            format!("-keys={}", self.size.keys),
            format!("-value-bytes={}", self.size.value_bytes),
            format!("-callers={}", self.callers),
            format!("-warm-up={}ms", self.size.warm_up.as_millis()),
            format!("-measured={}ms", self.measured.as_millis()),
        ];
        arguments.extend(rate.map(|rate| format!("-rate={rate}")));
        arguments.extend_from_slice(tls.unwrap_or_default());
        let outcome: Outcome = execute(&self.program, &arguments).await?;
        ensure!(
            outcome.operations > 0,
            "no operation of `{}` succeeded: {}",
            workload.title(),
            outcome.first_error
        );
        Ok(outcome)
    }
}

/// Runs the program, and returns what it has printed.
pub(crate) async fn execute<T: DeserializeOwned>(
    program: &Path,
    arguments: &[String],
) -> Result<T> {
    let output = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await
        .with_context(|| format!("cannot run {}", program.display()))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{}: {}",
        output.status,
        errors.trim()
    );
    serde_json::from_slice(&output.stdout)
        .with_context(|| format!("{} printed no result", program.display()))
}

impl Outcome {
    pub(crate) fn per_second(&self) -> f64 {
        self.operations as f64 / self.seconds
    }

    pub(crate) fn server_micros(&self) -> f64 {
        self.server_cpu_seconds * 1e6 / self.operations as f64
    }

    /// Returns the context switches of all servers for one operation.
    pub(crate) fn switches(&self) -> f64 {
        self.server_switches as f64 / self.operations as f64
    }

    pub(crate) fn load_micros(&self) -> f64 {
        self.load_cpu_seconds * 1e6 / self.operations as f64
    }

    /// Errors and elections, which make the figures unreliable.
    pub(crate) fn problems(&self) -> impl Iterator<Item = String> {
        let errors = format!("{} errors, the first: {}", self.errors, self.first_error);
        let elections = format!("{} elections", self.elections);
        let counted = [(self.errors, errors), (self.elections, elections)];
        (counted.into_iter()).filter_map(|(count, text)| (count > 0).then_some(text))
    }
}
