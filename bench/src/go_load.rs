//! Runs the program in `bench/load`, which puts a load on a cluster through etcd's Go client.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::process::Command;

/// What the program prints.
#[derive(Deserialize)]
pub(crate) struct Outcome {
    seconds: f64,
    operations: u64,
    pub(crate) p50_us: f64,
    pub(crate) p99_us: f64,
    server_cpu_seconds: f64,
    server_switches: u64,
    elections: u64,
    errors: u64,
    first_error: String,
    #[serde(default)]
    pub(crate) rows: Vec<Row>,
}

/// The time of one call in the workload `breadth`.
#[derive(Deserialize)]
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) micros: f64,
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

    /// Errors and elections, which make the figures unreliable.
    pub(crate) fn problems(&self) -> impl Iterator<Item = String> {
        let errors = format!("{} errors, the first: {}", self.errors, self.first_error);
        let elections = format!("{} elections", self.elections);
        let counted = [(self.errors, errors), (self.elections, elections)];
        (counted.into_iter()).filter_map(|(count, text)| (count > 0).then_some(text))
    }
}
