//! Tests a RaftCluster on the development cluster, with the Helm chart and real clients.
//!
//! `make test-all` loads the images and runs these tests; CONTRIBUTING.md shows how to run a single one. Each test
//! has its own namespace. Tests that disturb Kubernetes or the operator are in [`alone`] and [`store`]. All
//! others run side by side, as `tests/table.toml` says.

mod alone;
mod backup;
mod certificates;
mod clusters;
mod drains;
mod fail_slow;
mod fleet;
mod growth;
mod healing;
mod import;
mod installations;
mod ledger;
mod levers;
mod lifecycle;
mod managed_mongodb;
mod moved;
mod neighbours;
mod networks;
mod ownership;
mod platform;
mod recovery;
mod released;
mod rolling;
mod scaling;
mod status;
mod storage;
mod store;
mod takeover;
mod teams;
mod tls;
mod users;
mod validation;
mod volumes;
mod watched;

use std::fs::File;
use std::io::{Write, read_to_string};
use std::path::Path;
use std::time::Duration;

use raftery_e2e::kube::Sandbox;
use raftery_e2e::operator::Installation;

/// Time limit for a cluster of three members to become ready: twice the time on a slow machine.
const READY_LIMIT: Duration = Duration::from_secs(150);
/// Time limit for the replacement of one member, also twice the time on a slow machine.
const REPLACED_LIMIT: Duration = Duration::from_secs(300);

/// Installs the operator, waits until it has recovered from the previous test, and creates a namespace.
async fn sandbox(namespace: &str) -> anyhow::Result<Sandbox> {
    install_operator_once().await?;
    Installation::MAIN.settled().await?;
    Sandbox::new(namespace).await
}

/// Each test is a process. The first one of a run installs the chart, and notes the run in a locked file.
async fn install_operator_once() -> anyhow::Result<()> {
    let run = std::env::var("NEXTEST_RUN_ID").unwrap_or_else(|_| fastrand::u64(..).to_string());
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join("runs-with-operator");
    let mut options = File::options();
    let mut file = options.read(true).append(true).create(true).open(path)?;
    file.lock()?;
    if !read_to_string(&file)?.lines().any(|line| line == run) {
        Installation::MAIN.install(&[]).await?;
        writeln!(file, "{run}")?;
    }
    Ok(())
}

/// Returns the manifest of a cluster that replaces members after a short time, and without an
/// hourly limit.
fn manifest(name: &str, replicas: u32) -> String {
    format!(
        "apiVersion: raftery.dev/v1alpha1
kind: RaftCluster
metadata:
  name: {name}
spec:
  replicas: {replicas}
  storage: {{ size: 1Gi }}
  healing: {{ unresponsiveAfter: 10s, maxReplacementsPerHour: 100 }}
"
    )
}
