//! Tests a RaftCluster on the development cluster, with the Helm chart and real clients.
//!
//! `make test` loads the images and runs these tests. To run them yourself, the pods must be
//! reachable: `hack/devcluster/run cargo test -p raftery-e2e --test kubernetes`. Each test has its
//! own namespace. Tests that disturb Kubernetes or the operator are in [`alone`]. All others run
//! at the same time, four in `make test`.

mod alone;
mod certificates;
mod clusters;
mod fail_slow;
mod fleet;
mod healing;
mod installations;
mod ledger;
mod levers;
mod lifecycle;
mod ownership;
mod rolling;
mod scaling;
mod storage;
mod store;
mod tls;
mod validation;
mod watched;

use std::time::Duration;

use raftery_e2e::kube::Sandbox;
use raftery_e2e::operator::Installation;
use tokio::sync::{OnceCell, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Time limit for a cluster of three members to become ready: twice the time on a slow machine.
const READY_LIMIT: Duration = Duration::from_secs(150);
/// Time limit for the replacement of one member, also twice the time on a slow machine.
const REPLACED_LIMIT: Duration = Duration::from_secs(300);

static MACHINE: RwLock<()> = RwLock::const_new(());
static CHART: OnceCell<()> = OnceCell::const_new();

/// Installs the operator and creates a namespace. No other test runs until the guard is dropped.
async fn exclusive_sandbox(
    namespace: &str,
) -> anyhow::Result<(RwLockWriteGuard<'static, ()>, Sandbox)> {
    let guard = MACHINE.write().await;
    prepare_operator().await?;
    Ok((guard, Sandbox::new(namespace).await?))
}

/// Installs the operator and creates a namespace. Other tests may run at the same time.
async fn sandbox(namespace: &str) -> anyhow::Result<(RwLockReadGuard<'static, ()>, Sandbox)> {
    let guard = MACHINE.read().await;
    prepare_operator().await?;
    Ok((guard, Sandbox::new(namespace).await?))
}

/// Installs the operator once, and waits until it has recovered from the previous test.
async fn prepare_operator() -> anyhow::Result<()> {
    CHART
        .get_or_try_init(|| Installation::MAIN.install(&[]))
        .await?;
    Installation::MAIN.settled().await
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
