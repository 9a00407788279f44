//! The members and the backup of a release are upgraded to this build and rolled back, under load.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::Permission;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::checkout;
use raftery_e2e::mongo::MongodbServer;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{process, wait};
use raftery_state::ClusterVersion;
use serde_json::json;
use tokio::process::Command;

use super::program::{Backup, Runner};
use super::state::State;
use super::{QUICK, TIMEOUT, quick_cluster};
use crate::ledger_verified::verify_with;
use crate::versions::rollout::{Logins, PREFIX, Rollout};
use crate::versions::{wait_for_trial, wait_for_version};

const LOGINS: Logins = Logins {
    root: ("root", "root-secret"),
    writer: ("app", "app-secret"),
};
const PUTS_PER_SECOND: u32 = 50;
/// How long the cluster works with each mix of builds.
const SETTLING: Duration = Duration::from_secs(2);
/// Each build fills and rewrites several segments.
const SEGMENT_BYTES: u64 = 1 << 20;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds an earlier release: CASE=rollback-63ef9bf make soak"]
async fn an_upgrade_from_63ef9bf_is_rolled_back_by_default() -> Outcome {
    Ok(upgrade_and_roll_back("63ef9bf", 10).await?)
}

/// `version` is the highest cluster version of the release.
async fn upgrade_and_roll_back(commit: &str, version: u32) -> Result<()> {
    let (old_node, old_cli) = released_programs(commit).await?;
    let (mut cluster, mongodb) = (quick_cluster(3)?, MongodbServer::start()?);
    cluster.set("segment-bytes", &SEGMENT_BYTES.to_string());
    cluster.export_to(&mongodb.uri())?;
    let uri_file = cluster.directory().join("mongodb-uri");
    let downgrade = |node: &mut Node| {
        node.executable = Some(old_node.clone());
    };
    let upgrade = |node: &mut Node| node.executable = None;
    cluster.nodes.iter_mut().for_each(downgrade);
    cluster.start().await?;
    wait_for_version(&cluster, version).await?;
    enable_authentication(&cluster).await?;

    let mut backup = Backup::in_directory()?;
    let (user, password) = LOGINS.root;
    backup.variables = vec![("ETCDCTL_USER", format!("{user}:{password}"))];
    backup.executable = Some(old_cli.clone());
    let mut runner = backup.follow(&cluster, &[QUICK]).await?;
    let mut rollout = Rollout::start(cluster, PUTS_PER_SECOND, Some(LOGINS));

    restart_each(&mut rollout, upgrade).await?;
    let next = Some(ClusterVersion::HIGHEST.0).filter(|it| *it > version);
    wait_for_trial(&rollout.cluster, version, next).await?;
    backup.executable = None;
    runner = restart_backup(runner, &backup, &rollout).await?;
    let prepare = |node: &mut Node| {
        node.set("bcrypt-cost", "4");
        node.set("segment-bytes", &SEGMENT_BYTES.to_string());
        node.set("ledger-mongodb-uri-file", &uri_file.display().to_string());
        upgrade(node);
    };
    rollout.replace(0, prepare).await?;
    rollout.client(0).await?.user_add("late", "x", None).await?;
    // This build also writes a base backup, which the release must read.
    runner.stop().await?;
    let often = [QUICK, "--base-interval=2s"];
    runner = backup.start(&rollout.cluster, &often)?;
    let bases = backup.objects("base")?.len();
    wait::until("there is a new base backup", TIMEOUT, async || {
        ensure!(backup.objects("base")?.len() > bases);
        Ok(())
    })
    .await?;
    runner = restart_backup(runner, &backup, &rollout).await?;
    wait_for_export(&rollout.cluster).await?;
    wait_for_trial(&rollout.cluster, version, next).await?;

    restart_each(&mut rollout, downgrade).await?;
    backup.executable = Some(old_cli.clone());
    runner = restart_backup(runner, &backup, &rollout).await?;
    wait_for_version(&rollout.cluster, version).await?;
    let mut root = rollout.client(2).await?;
    let (cluster, history) = rollout.finish().await?;

    backup.wait().await?;
    runner.stop().await?;
    backup.only_span().await?;
    let verified = backup.verify(&[]).await?;
    ensure!(verified > 0, "no restore was compared with the cluster");
    let (restored, state) = backup.restore(&[]).await?;
    ensure!((restored.revision, state) == State::read(&mut root).await?);

    wait_for_export(&cluster).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let report = verify_with(&old_cli, &cluster.nodes[leader], &uri_file).await?;
    assert_eq!(report["differences"], json!([]), "{report:#}");
    assert!(report["batches"].as_u64() > Some(0), "{report:#}");
    println!(
        "figure: {commit} and back at cluster version {version}: {}; {} batches of the ledger verified",
        history.summary(),
        report["batches"]
    );
    Ok(())
}

/// Returns the node and the command line of a release.
async fn released_programs(commit: &str) -> Result<(PathBuf, PathBuf)> {
    let mut build = Command::new(checkout("hack/released-node.sh"));
    let paths = process::run(build.args([commit, "raftery-node", "raftery"])).await?;
    let (node, cli) = paths.trim().split_once('\n').context("too few paths")?;
    Ok((node.into(), cli.into()))
}

async fn enable_authentication(cluster: &Cluster) -> Result<()> {
    let mut client = cluster.nodes[0].client().await?;
    for (user, password) in [LOGINS.root, LOGINS.writer] {
        client.user_add(user, password, None).await?;
        client.role_add(user).await?;
        client.user_grant_role(user, user).await?;
    }
    let (role, keys) = (LOGINS.writer.0, Permission::read_write(PREFIX));
    let granted = client.role_grant_permission(role, keys.with_prefix());
    granted.await?;
    client.auth_enable().await?;
    Ok(())
}

/// Each member leads after its restart, so that both builds lead each other.
async fn restart_each(rollout: &mut Rollout, change: impl Fn(&mut Node)) -> Result<()> {
    for index in 0..rollout.cluster.nodes.len() {
        rollout.restart(index, &change).await?;
        tokio::time::sleep(SETTLING).await;
        rollout.lead(index).await?;
        tokio::time::sleep(SETTLING).await;
    }
    Ok(())
}

/// Starts the backup with its present binary and the present members. Then compacts what it has stored.
async fn restart_backup(runner: Runner, backup: &Backup, rollout: &Rollout) -> Result<Runner> {
    runner.stop().await?;
    let mut client = rollout.client(0).await?;
    let read = client.get(PREFIX, None).await?;
    let runner = backup.start(&rollout.cluster, &[QUICK])?;
    let waited = backup.wait().await;
    waited.with_context(|| runner.process.last_log_lines())?;
    let revision = read.header().context("no header")?.revision();
    client.compact(revision, None).await?;
    Ok(runner)
}

/// Waits until MongoDB has the ledger up to the present.
async fn wait_for_export(cluster: &Cluster) -> Result<()> {
    let until = cluster.leader(TIMEOUT).await?.1.applied_index;
    let is_exported = async || {
        let ledger = cluster.leader(TIMEOUT).await?.1.ledger.unwrap_or_default();
        ensure!(ledger.exported_index > until, "{ledger:?}");
        Ok(())
    };
    let waited = wait::until("new batches are exported", TIMEOUT, is_exported).await;
    waited.map(drop)
}
