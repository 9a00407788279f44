//! A new image for all clusters, three at a time.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use kube::api::ListParams;
use raftery_e2e::kube::Status;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{environment, process};
use serde_json::json;
use tokio::process::Command;

use super::cluster::{Cluster, MEMBERS};
use super::control_plane::ControlPlane;
use super::kubelet::BAD_IMAGE;
use super::{Fleet, Statuses, heal};
use crate::clusters::VERSION;

const AT_ONCE: usize = 3;
const FEW: usize = AT_ONCE + 2;

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_image_reaches_only_three_clusters() -> Outcome {
    let plane = ControlPlane::start().await?;
    let count = if environment::is_soak() { 200 } else { FEW };
    let mut fleet = start(&plane, count).await?;
    let by_command = fail_by_command(&plane, &fleet).await?;
    let by_operator = fail_by_operator(&mut fleet).await?;
    println!(
        "figure: a bad image for {count} clusters touches {by_command} with raftery upgrade, and \
         {by_operator} with the operator's limit"
    );
    assert_eq!((by_command, by_operator), (AT_ONCE, AT_ONCE));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: CASE=fleet make soak"]
async fn a_good_image_reaches_all_clusters_in_turn() -> Outcome {
    const IMAGE: &str = "example.invalid/node:second";
    let plane = ControlPlane::start().await?;
    let mut fleet = start(&plane, FEW).await?;
    limit_rollouts(&mut fleet).await?;
    let began = Instant::now();
    fleet
        .patch_all(&json!({ "image": IMAGE, "version": VERSION }))
        .await?;
    let has_begun = |_: &Statuses| {
        ensure!(!touched(&fleet, began).is_empty(), "no pod is new");
        Ok(())
    };
    fleet
        .wait_until("the first rollout has begun", has_begun)
        .await?;
    fleet.operator.kill_and_start()?;
    fleet.wait_until_steady().await?;

    let mut periods = Vec::new();
    for cluster in &fleet.clusters {
        let (times, images): (Vec<_>, Vec<_>) = new_pods(cluster, began).into_iter().unzip();
        assert_eq!(images, [IMAGE; MEMBERS], "{}", cluster.name);
        periods.push(times[0]..times[MEMBERS - 1]);
    }
    let rolling_at = |time| periods.iter().filter(|it| it.contains(&time)).count();
    assert_eq!(
        periods.iter().map(|it| rolling_at(it.start)).max(),
        Some(AT_ONCE)
    );
    Ok(())
}

/// These clusters give up a rollout after 30 s, which is the shortest possible time.
async fn start(plane: &ControlPlane, count: usize) -> Result<Fleet> {
    Fleet::start(plane, "shop", count, &json!({ "unresponsiveAfter": "30s" })).await
}

/// Returns the number of touched clusters, after it has undone the change.
async fn fail_by_command(plane: &ControlPlane, fleet: &Fleet) -> Result<usize> {
    let began = Instant::now();
    let upgrade = async |image: &str| {
        let mut raftery = Command::new(environment::raftery()?);
        raftery.env("KUBECONFIG", &plane.kubeconfig);
        raftery.args([
            "upgrade",
            "-A",
            "--selector=team=shop",
            "--to",
            VERSION,
            image,
        ]);
        process::run(raftery.arg(format!("--max-concurrent={AT_ONCE}"))).await
    };
    // A pipeline that tries again must not reach the next three.
    for _ in 0..2 {
        let outcome = upgrade(&format!("--image={BAD_IMAGE}")).await;
        let failure = outcome.err().context("the upgrade succeeds")?.to_string();
        ensure!(
            failure.contains("ImagePull"),
            "the cause is missing: {failure}"
        );
        let objects = fleet.objects.list(&ListParams::default()).await?;
        let changed = objects.iter().filter(|it| it.metadata.generation > Some(1));
        ensure!(changed.count() == AT_ONCE, "{failure}");
    }
    upgrade("--default-image").await?;
    fleet.wait_until_steady().await?;
    Ok(touched(fleet, began).len())
}

/// The same with the operator's limit.
async fn fail_by_operator(fleet: &mut Fleet) -> Result<usize> {
    limit_rollouts(fleet).await?;
    let began = Instant::now();
    fleet
        .patch_all(&json!({ "image": BAD_IMAGE, "version": VERSION }))
        .await?;
    fleet
        .wait_until("three have failed, and the others wait", check_stopped)
        .await?;

    // A change that no pod depends on shows when the next operator has seen each cluster.
    fleet.operator.kill_and_start()?;
    fleet
        .patch_all(&json!({ "healing": { "maxReplacementsPerHour": 3 } }))
        .await?;
    fleet
        .wait_until("the next operator agrees", check_stopped)
        .await?;

    let failed = touched(fleet, began);
    let waiting = fleet.clusters.iter().find(|it| !failed.contains(&it.name));
    heal(waiting.context("all clusters are touched")?, 1).await?;
    fleet
        .wait_until("a cluster has healed while it waits", check_stopped)
        .await?;

    // The undo reaches the failed clusters first. Their slots must not go to those that it reaches last.
    fleet
        .patch_all(&json!({ "image": null, "version": null }))
        .await?;
    fleet.wait_until_steady().await?;
    Ok(touched(fleet, began).len())
}

async fn limit_rollouts(fleet: &mut Fleet) -> Result<()> {
    let flag = format!("--max-concurrent-rollouts={AT_ONCE}");
    fleet.operator.restart_with(&flag).await
}

/// All members must work, so the failed clusters have gone back to their image.
fn check_stopped(all: &Statuses) -> Result<()> {
    let has_failed = |status: &Status| status.is_stalled("RolloutFailed", &["ImagePull"]);
    for (name, status) in all {
        let waits = status.reports("Ready", "RolloutQueued", &[]) && status.has("Stalled", "False");
        let works = status.ready_replicas == MEMBERS && status.has("BackupCurrent", "True");
        ensure!(works && (waits || has_failed(status)), "{name}: {status}");
    }
    let failed = all.values().filter(|status| has_failed(status)).count();
    ensure!(failed == AT_ONCE, "{failed} clusters have failed");
    Ok(())
}

/// Returns the clusters in which the kubelet has seen a new pod of a member.
fn touched(fleet: &Fleet, since: Instant) -> BTreeSet<String> {
    let touched = fleet
        .clusters
        .iter()
        .filter(|it| !new_pods(it, since).is_empty());
    touched.map(|cluster| cluster.name.clone()).collect()
}

fn new_pods(cluster: &Cluster, since: Instant) -> Vec<(Instant, String)> {
    let mut pods = cluster.lock().pods.clone();
    pods.retain(|(created, _)| *created >= since);
    pods
}
