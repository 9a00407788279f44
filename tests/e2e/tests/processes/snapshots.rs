//! Snapshots in etcd's format, imports, and the way back from a lost quorum.
//!
//! [`history`] writes random data, [`view`] reads all that clients can see of it, and [`etcds`] runs the real etcd
//! and its tools. The other modules are tests.

mod beside_data;
mod directories;
mod dropped_users;
pub(crate) mod etcds;
mod freshness;
pub(crate) mod history;
mod interruptions;
mod old_settings;
mod packed;
mod quotas;
mod recovery;
mod refusals;
mod round_trips;
mod speed;
mod users;
pub(crate) mod view;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::{environment, process, wait};
use raftery_proto::admin::ImportStatus;
use tonic::transport::{Channel, Endpoint};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
const BUMP: i64 = 1_000_000_000;

/// Starts all nodes on the data that they have, and waits until they serve.
async fn start(cluster: &mut Cluster) -> Result<()> {
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    cluster.wait_until_all_ready(TIMEOUT).await
}

/// Starts all nodes with `--wait-for-import`, and waits until they do so.
pub(crate) async fn start_waiting(cluster: &mut Cluster) -> Result<()> {
    cluster.set("wait-for-import", "true");
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    for node in &cluster.nodes {
        let waits = async || import_status(node).await;
        let waited = wait::until("the node waits for an import", TIMEOUT, waits).await;
        waited.with_context(|| node.log())?;
    }
    Ok(())
}

async fn import_status(node: &Node) -> Result<ImportStatus> {
    let status = node.admin()?.status().await?;
    status.import.context("the status has no import")
}

/// Returns the command `raftery import`. It keeps the revision, which the tests compare, unless `flags` bump it.
fn importer(node: &Node, path: &Path, flags: &[&str]) -> Result<Command> {
    let mut command = isolated(&environment::raftery()?);
    command.arg("import").arg(path).args(flags);
    let bumps = flags.iter().any(|it| it.starts_with("--bump-revision"));
    command.args((!bumps).then_some("--keep-revision"));
    command.args(["--endpoint", &node.client_url()]);
    Ok(command)
}

async fn import(node: &Node, path: &Path, flags: &[&str]) -> Result<String> {
    run(importer(node, path, flags)?).await
}

/// Returns a command that ignores the caller's settings for other clusters.
pub(crate) fn isolated(program: &Path) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("ETCDCTL_") {
            command.env_remove(name);
        }
    }
    command
}

/// Returns the summary of `raftery report` as one line.
pub(crate) async fn report(node: &Node) -> Result<String> {
    let directory = tempfile::tempdir()?;
    let mut command = isolated(&environment::raftery()?);
    command.args(["report", "--endpoint", &node.client_url()]);
    command.current_dir(directory.path());
    Ok(Vec::from_iter(run(command).await?.split_whitespace()).join(" "))
}

async fn run(command: Command) -> Result<String> {
    process::run(&mut command.into()).await
}

/// Returns a channel for the generated clients, whose answers can be compared.
pub(crate) fn channel(node: &Node) -> Result<Channel> {
    let endpoint = Endpoint::from_shared(node.client_url())?;
    Ok(endpoint.timeout(TIMEOUT).connect_lazy())
}

fn text(path: &Path) -> String {
    path.display().to_string()
}
