//! The trial period after an upgrade. A lower limit of the cluster version stands in for the earlier release.

use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jiff::{SignedDuration, Timestamp};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, process, wait};
use raftery_state::ClusterVersion;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::process::Command;

use super::rollout::{Rollout, connect};
use super::{SUPPORTED, TIMEOUT, TWO_CHECKS, wait_for_trial, wait_for_version};
use crate::incident::unwrapped;

const DELAY: &str = "upgrade-delay";
const TRIAL_SECONDS: &str = "raftery_upgrade_trial_seconds";
/// The highest cluster version of the release 0.12.0.
const OLD: u32 = 10;
const HIGHEST: u32 = ClusterVersion::HIGHEST.0;
/// The password of all users.
const PASSWORD: &str = "secret";

#[tokio::test(flavor = "multi_thread")]
async fn only_versions_above_ten_are_held() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.set(SUPPORTED, "7");
    cluster.start().await?;
    wait_for_version(&cluster, 7).await?;
    let upgraded = Timestamp::now();
    restart_all(&mut cluster, |node| node.unset(SUPPORTED))?;
    wait_for_trial(&cluster, 10, Some(HIGHEST)).await?;
    let node = &cluster.nodes[0];
    wait_for_trial_seconds(node, 1).await?;

    let version = status_json(node, "").await?;
    let end = Timestamp::deserialize(&version["trial"]["endsAt"])?;
    let trial = json!({ "next": HIGHEST, "endsAt": end });
    let expected = json!({ "current": 10, "oldestRelease": "0.11.0", "trial": trial });
    assert_eq!(version, expected);
    // The end is rounded, and is computed from an answer that is already a moment old.
    let (began, slack) = (end - SignedDuration::from_hours(24), Duration::from_secs(1));
    let plausible = upgraded - slack..Timestamp::now() + slack;
    assert!(plausible.contains(&began), "{version}");
    let shown = raftery(node, "status").await?;
    let line = "cluster version 10, which needs release 0.11.0 or later; on trial until 2";
    assert!(unwrapped(&shown).contains(line), "{shown}");

    restart_all(&mut cluster, |node| node.set(SUPPORTED, "10"))?;
    wait_for_trial(&cluster, 10, None).await?;
    assert_eq!(cluster.nodes[0].metric(TRIAL_SECONDS).await?, 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgrade_under_load_is_rolled_back_and_repeated() -> Outcome {
    const SHORT: Duration = Duration::from_secs(2);
    let mut rollout = Rollout::start(start_old(3).await?, 20, None);
    for index in 0..3 {
        if index == 2 {
            let node = &rollout.cluster.nodes[1];
            // The old member reports the same release as the others, so as the leader it would hide the upgrade.
            let (cluster, id) = (&rollout.cluster, node.admin()?.status().await?.member_id);
            wait::until("an upgraded member leads", TIMEOUT, async || {
                if cluster.leader(TIMEOUT).await?.0 == index {
                    cluster.nodes[index].admin()?.transfer(id).await?;
                }
                ensure!(cluster.leader(TIMEOUT).await?.0 != index);
                Ok(())
            })
            .await?;
            wait_for_trial_seconds(&cluster.nodes[0], 1).await?;
            wait_for_trial_seconds(node, 1).await?;
            let early = raftery(node, "upgrade --finalize --yes").await;
            assert_refused(early, "has not reached all members");
        }
        rollout.restart(index, upgrade_with("1h")).await?;
    }
    wait_for_trial(&rollout.cluster, OLD, Some(HIGHEST)).await?;

    // The new member becomes the leader.
    rollout.replace(0, upgrade_with("1h")).await?;
    wait_for_trial(&rollout.cluster, OLD, Some(HIGHEST)).await?;
    // A member has stored at least half of its running time, so a restart does not reset it.
    wait_for_trial_seconds(&rollout.cluster.nodes[0], 2 * SHORT.as_secs()).await?;
    rollout.restart(0, |_| {}).await?;
    let kept = rollout.cluster.nodes[0].metric(TRIAL_SECONDS).await?;
    assert!(kept >= SHORT.as_secs(), "{kept}");
    tokio::time::sleep(TWO_CHECKS).await;
    wait_for_trial(&rollout.cluster, OLD, Some(HIGHEST)).await?;

    for index in 0..3 {
        rollout.restart(index, downgrade).await?;
    }
    wait_for_trial(&rollout.cluster, OLD, None).await?;

    // The last of these members has already run for longer than this period, but before the rollback.
    for index in [2, 1] {
        rollout.restart(index, upgrade_with("2s")).await?;
    }
    let began = Instant::now();
    rollout.restart(0, upgrade_with("2s")).await?;
    let has_run = rollout.cluster.nodes[0].metric(TRIAL_SECONDS).await?;
    assert!(has_run <= began.elapsed().as_secs(), "{has_run}");
    wait_for_version(&rollout.cluster, HIGHEST).await?;
    assert!(began.elapsed() >= SHORT);
    wait_for_trial(&rollout.cluster, HIGHEST, None).await?;
    rollout.finish().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn root_ends_a_trial_with_the_printed_command() -> Outcome {
    // A node can claim a version that no release has yet.
    const NEXT: u32 = HIGHEST + 1;
    let mut cluster = start_old(3).await?;
    let mut client = connect(&cluster.nodes[0].client_url(), None).await?;
    for user in ["guest", "root"] {
        client.user_add(user, PASSWORD, None).await?;
    }
    client.user_grant_role("root", "root").await?;
    client.auth_enable().await?;
    restart_all(&mut cluster, upgrade_with("never"))?;
    wait_for_trial(&cluster, OLD, Some(HIGHEST)).await?;

    let follower = find_follower(&cluster).await?;
    let node = &cluster.nodes[follower];
    let trial = json!({ "next": HIGHEST, "endsAt": null });
    let expected = json!({ "current": OLD, "oldestRelease": "0.11.0", "trial": trial });
    assert_eq!(status_json(node, "--user root").await?, expected);
    let shown = raftery(node, "status --user root").await?;
    let line =
        "cluster version 10, which needs release 0.11.0 or later; on trial until it is finalized";
    assert!(unwrapped(&shown).contains(line), "{shown}");
    let printed = shown.split('`').find(|it| it.contains("--finalize"));
    let printed = printed.with_context(|| shown.clone())?;

    assert_refused(shell(printed).await, "no terminal");
    let as_guest = raftery(node, "upgrade --finalize --yes --user guest").await;
    assert_refused(as_guest, "the role root");
    wait_for_trial(&cluster, OLD, Some(HIGHEST)).await?;
    let ended = shell(&format!("{printed} --yes")).await?;
    for text in [
        "from 10 to 11, which cannot be undone",
        "The trial has ended",
    ] {
        assert!(ended.contains(text), "{ended}");
    }
    wait_for_trial(&cluster, HIGHEST, None).await?;

    // The next trial cannot end while a member is absent.
    restart_all(&mut cluster, |node| node.set(SUPPORTED, &NEXT.to_string()))?;
    wait_for_trial(&cluster, HIGHEST, Some(NEXT)).await?;
    let absent = find_follower(&cluster).await?;
    cluster.nodes[absent].kill()?;
    wait::until("the leader misses the member", TIMEOUT, async || {
        let (_, leader) = cluster.leader(TIMEOUT).await?;
        let trial = leader.versions.and_then(|it| it.trial);
        ensure!(trial.is_some_and(|it| it.awaits_member));
        Ok(())
    })
    .await?;
    let finalize = "upgrade --finalize --yes --user root";
    let refused = raftery(&cluster.nodes[(absent + 1) % 3], finalize).await;
    assert_refused(refused, "a member is not connected");
    cluster.nodes[absent].start()?;
    wait_for_trial(&cluster, HIGHEST, Some(NEXT)).await?;
    raftery(&cluster.nodes[find_follower(&cluster).await?], finalize).await?;
    wait_for_trial(&cluster, NEXT, None).await?;
    Ok(())
}

async fn start_old(size: usize) -> Result<Cluster> {
    let mut cluster = Cluster::new(size)?;
    cluster.set("bcrypt-cost", "4");
    cluster.nodes.iter_mut().for_each(downgrade);
    cluster.start().await?;
    wait_for_version(&cluster, OLD).await?;
    Ok(cluster)
}

fn upgrade_with(delay: &str) -> impl Fn(&mut Node) {
    move |node| {
        node.unset(SUPPORTED);
        node.set(DELAY, delay);
    }
}

fn downgrade(node: &mut Node) {
    node.set(SUPPORTED, &OLD.to_string());
    node.unset(DELAY);
}

fn restart_all(cluster: &mut Cluster, change: impl Fn(&mut Node)) -> Result<()> {
    cluster.nodes.iter_mut().try_for_each(Node::kill)?;
    cluster.nodes.iter_mut().for_each(change);
    cluster.nodes.iter_mut().try_for_each(Node::start)
}

async fn find_follower(cluster: &Cluster) -> Result<usize> {
    cluster.wait_until_caught_up(TIMEOUT).await?;
    Ok((cluster.leader(TIMEOUT).await?.0 + 1) % cluster.nodes.len())
}

async fn wait_for_trial_seconds(node: &Node, seconds: u64) -> Result<()> {
    let has_run = async || {
        let found = node.metric(TRIAL_SECONDS).await?;
        ensure!(found >= seconds, "it has run for {found} s");
        Ok(())
    };
    let waited = wait::until("the trial proceeds", TIMEOUT, has_run).await;
    waited.map(drop)
}

async fn status_json(node: &Node, flags: &str) -> Result<Value> {
    let shown = raftery(node, &format!("status -o json {flags}")).await?;
    Ok(serde_json::from_str::<Value>(&shown)?["clusterVersion"].take())
}

/// Runs a command that knows only this member.
async fn raftery(node: &Node, arguments: &str) -> Result<String> {
    let url = node.client_url();
    shell(&format!("raftery {arguments} --endpoint {url}")).await
}

/// Runs a command line that has no terminal and no kubeconfig.
async fn shell(line: &str) -> Result<String> {
    let (program, home) = (environment::raftery()?, tempfile::tempdir()?);
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", line]).stdin(Stdio::null()).env_clear();
    shell.env("PATH", program.parent().context("no directory")?);
    shell.env("HOME", home.path());
    if line.contains("--user") {
        shell.env("ETCDCTL_PASSWORD", PASSWORD);
    }
    process::run(&mut shell).await
}

#[track_caller]
fn assert_refused(result: Result<String>, text: &str) {
    let error = format!("{:#}", result.expect_err("the command has succeeded"));
    assert!(error.contains(text), "expected {text:?} in: {error}");
}
