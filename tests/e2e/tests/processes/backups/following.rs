//! The watch of a backup meets large revisions, stalls, and connections that break.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use jiff::Timestamp;
use raftery_e2e::bare::Cluster;
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::proxy::{CutAfter, CuttingProxy};
use raftery_e2e::wait;
use rustix::process::Signal;
use serde_json::Value;
use tokio::time::sleep;

use super::program::{Backup, Runner};
use super::state::State;
use super::{QUICK, TIMEOUT, assert_refused, put, single};
use crate::large_revisions::{KEYS, delete_all, fill, limited_member};
use crate::snapshots::etcds::Etcd;
use crate::snapshots::history::write_large;

const MEMORY_MIB_MAX: u64 = 256;
const ETCD_WATCHERS: &str = "etcd_debugging_mvcc_watcher_total";

#[tokio::test(flavor = "multi_thread")]
async fn a_large_delete_is_backed_up() -> Outcome {
    let keys = if is_soak() { 1_000_000 } else { KEYS };
    let cluster = limited_member().await?;
    fill(&cluster.nodes[0], keys, 0).await?;
    let what = format!("a delete of {keys} keys");
    Ok(back_up(&cluster, &what, delete_all(&cluster.nodes[0])).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_lease_expires_and_is_backed_up() -> Outcome {
    let keys = if is_soak() { 1_000_000 } else { KEYS };
    let cluster = limited_member().await?;
    let mut client = cluster.nodes[0].client().await?;
    let lease = client.lease_grant(5, None).await?.id();
    let (mut keeper, mut answers) = client.lease_keep_alive(lease).await?;
    let renewing = tokio::spawn(async move {
        while keeper.keep_alive().await.is_ok() && answers.message().await.is_ok() {
            sleep(Duration::from_millis(200)).await;
        }
    });
    let filled = fill(&cluster.nodes[0], keys, lease).await?;
    let expire = async {
        renewing.abort();
        let has_expired = async || {
            let read = client.get("any", None).await?;
            ensure!(read.header().is_some_and(|it| it.revision() > filled));
            Ok(filled + 1)
        };
        Ok(wait::until("the lease has expired", TIMEOUT, has_expired)
            .await?
            .0)
    };
    Ok(back_up(&cluster, &format!("an expiry of {keys} keys"), expire).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_delete_in_etcd_takes_one_watch() -> Outcome {
    let keys = if is_soak() { 100_000 } else { KEYS };
    let cluster = Etcd::pinned()?.single(None).await?;
    let node = &cluster.nodes[0];
    fill(node, keys, 0).await?;
    assert_eq!(node.metric(ETCD_WATCHERS).await?, 0);
    let count = async {
        // etcd may need a moment to notice that a watch has ended, and shows no metrics while it deletes.
        let mut samples_above = 0;
        while samples_above < 3 {
            let is_above = node.metric(ETCD_WATCHERS).await.is_ok_and(|it| it > 1);
            samples_above = if is_above { samples_above + 1 } else { 0 };
            sleep(Duration::from_millis(200)).await;
        }
        anyhow::bail!("etcd has several watchers")
    };
    let what = format!("a delete of {keys} keys in etcd");
    Ok(tokio::select! {
        ended = back_up(&cluster, &what, delete_all(node)) => ended,
        failed = count => failed,
    }?)
}

/// Follows the cluster through the revision that `remove` returns, and starts again right there.
async fn back_up(
    cluster: &Cluster,
    what: &str,
    remove: impl Future<Output = Result<i64>>,
) -> Result<()> {
    let backup = Backup::in_directory()?;
    let runner = backup.start(cluster, &[QUICK])?;
    until_verified(&runner, 1).await?;
    let (revision, removed_at) = (remove.await?, Instant::now());
    runner
        .until_later("recoverableUntil", Timestamp::now())
        .await?;
    let (delay, running) = (removed_at.elapsed(), runner.process.peak_memory_mib()?);
    runner.stop().await?;
    assert_eq!(backup.only_span().await?.last_revision, revision);

    let file = backup.path("restored.db");
    let restoring = backup
        .peak_memory_mib("restore", &["-o", &file.display().to_string()])
        .await?;
    assert_eq!(State::of_file(&file)?, State::of_cluster(cluster).await?);

    // With a new base, the cluster's hash also checks the previous one and its changes.
    let runner = backup.start(cluster, &[QUICK, "--base-interval=1s"])?;
    until_verified(&runner, 2).await?;
    let (last, restarted) = (put(cluster, 0..3).await?, runner.process.peak_memory_mib()?);
    backup.wait().await?;
    runner.stop().await?;
    assert_eq!(backup.only_span().await?.last_revision, last);
    let verifying = backup.peak_memory_mib("verify", &[]).await?;
    println!(
        "figure: {what} is stored after {delay:.1?}; peak MiB: run {running}, after a restart {restarted}, \
         restore {restoring}, verify {verifying}"
    );
    assert!(running.max(restarted).max(restoring).max(verifying) <= MEMORY_MIB_MAX);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revision_above_the_limit_begins_one_new_history() -> Outcome {
    let (cluster, backup) = (single().await?, Backup::in_directory()?);
    let runner = backup.follow(&cluster, &[QUICK]).await?;
    let mut client = cluster.nodes[0].client().await?;
    for number in 0..130 {
        client
            .put(format!("many/{number}{}", "x".repeat(1 << 20)), "", None)
            .await?;
    }
    delete_all(&cluster.nodes[0]).await?;
    runner
        .until_later("recoverableUntil", Timestamp::now())
        .await?;
    put(&cluster, 0..3).await?;
    backup.wait().await?;
    let (log, peak) = (runner.process.output(), runner.process.peak_memory_mib()?);
    assert!(log.contains("take more than 128 MiB"), "{log}");
    println!("figure: a revision above the limit: peak {peak} MiB");
    runner.stop().await?;
    assert_eq!(backup.list().await?.len(), 2);
    assert_eq!(
        backup.restore(&[]).await?.1,
        State::of_cluster(&cluster).await?
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_that_is_given_up_ends_in_etcd() -> Outcome {
    let (mut cluster, backup) = (Etcd::pinned()?.single(None).await?, Backup::in_directory()?);
    let runner = backup.follow(&cluster, &[QUICK]).await?;
    cluster.nodes[0].freeze()?;
    runner.until("the watch fails", has_watch_error).await?;
    cluster.nodes[0].thaw()?;
    runner
        .until("the watch works", |it| !has_watch_error(it))
        .await?;
    let has_one = async || {
        ensure!(cluster.nodes[0].metric(ETCD_WATCHERS).await? == 1);
        Ok(())
    };
    wait::until("etcd has one watcher", TIMEOUT, has_one).await?;
    backup.only_span().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_to_a_time_within_a_stall_is_refused() -> Outcome {
    let (cluster, backup) = (single().await?, Backup::in_directory()?);
    let mut runner = backup.follow(&cluster, &[QUICK]).await?;
    runner.process.signal(Signal::STOP)?;
    sleep(Duration::from_millis(200)).await;
    let revision = put(&cluster, 0..5).await?;
    sleep(Duration::from_secs(3)).await;
    let time = format!("--time={}", Timestamp::now());
    runner.process.signal(Signal::CONT)?;
    backup.wait().await?;
    let last = format!("continues to revision {revision}.");
    let texts = ["no exact times", "is revision 1 at", &last, "--revision"];
    assert_refused(backup.restore(&[&time]).await, &texts);
    Ok(())
}

/// Each connection breaks before it has carried a large value, so each watch opens and then fails.
#[tokio::test(flavor = "multi_thread")]
async fn an_error_of_the_watch_stays_until_it_advances() -> Outcome {
    let (cluster, backup) = (single().await?, Backup::in_directory()?);
    let member = cluster.nodes[0].client_url().replace("http://", "");
    let bytes_max = Arc::new(AtomicU64::new(256 << 10));
    let current = Arc::clone(&bytes_max);
    let limits = move || CutAfter {
        request_bytes: u64::MAX,
        response_bytes: current.load(Ordering::Relaxed),
    };
    let proxy = CuttingProxy::start(member.parse()?, limits).await?;
    let endpoints = format!("--endpoints=http://{}", proxy.address());
    let runner = backup.follow(&cluster, &[QUICK, &endpoints]).await?;
    let revision = write_large(&cluster.nodes[0], "large", 1).await?;
    runner.until("the watch fails", has_watch_error).await?;
    sleep(Duration::from_secs(2)).await;
    let log = runner.process.output();
    assert!(!log.contains("works again"), "{log}");
    assert!(has_watch_error(
        &runner.until("it answers", |_| true).await?
    ));

    bytes_max.store(u64::MAX, Ordering::Relaxed);
    runner
        .until("the watch works", |it| !has_watch_error(it))
        .await?;
    backup.wait().await?;
    assert_eq!(backup.only_span().await?.last_revision, revision);
    Ok(())
}

/// A verification has a low priority, so a large one takes minutes on a busy machine.
async fn until_verified(runner: &Runner, bases: usize) -> Result<()> {
    let are_verified = async || {
        let log = runner.process.output();
        ensure!(log.matches("Verified").count() >= bases, "{log}");
        Ok(())
    };
    wait::until("the bases are verified", 10 * TIMEOUT, are_verified)
        .await
        .map(drop)
}

fn has_watch_error(status: &Value) -> bool {
    status["errors"].to_string().contains("cannot watch")
}
