//! Copies of a cluster have the same ID, lineage and owner, but never share a history once their data differs.

use anyhow::{Context, Result};
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use serde_json::Value;

use super::forks::copy;
use super::program::{Backup, Runner};
use super::state::State;
use super::{QUICK, TIMEOUT, assert_refused, back_up, put, single};
use crate::snapshots::etcds::Etcd;

/// A process then stores its changes only when it stops.
const SLOW: &str = "--interval=1h";

/// Returns the first cluster with one key, and the second one with a copy of its data directory.
async fn copied([mut original, mut other]: [Cluster; 2]) -> Result<[Cluster; 2]> {
    put(&original, 0..1).await?;
    original.nodes[0].kill()?;
    other.nodes[0].kill()?;
    copy(&original.nodes[0].data, &other.nodes[0].data)?;
    for cluster in [&mut original, &mut other] {
        cluster.nodes[0].start()?;
        cluster.wait_until_all_ready(TIMEOUT).await?;
    }
    Ok([original, other])
}

async fn copies() -> Result<[Cluster; 2]> {
    copied(tokio::try_join!(single(), single())?.into()).await
}

async fn until_forked(runner: &Runner) -> Result<Value> {
    let is_forked = |it: &Value| it["fork"].is_object() && it["fork"]["history"] != it["history"];
    runner.until("it reports a fork", is_forked).await
}

/// Checks that a restore asks for a history, and that the candidates have exactly the data of these clusters.
async fn assert_kept_apart(backup: &Backup, clusters: &[Cluster; 2]) -> Result<()> {
    assert_refused(backup.restore(&[]).await, &["--history"]);
    let (out, _) = backup.run("list", None, &["-o", "json"]).await?;
    let listing: Value = serde_json::from_str(&out)?;
    let mut restored = Vec::new();
    for history in listing["histories"].as_array().context("no histories")? {
        if history["isCandidate"] == true {
            let flags = ["--history", history["id"].as_str().context("no ID")?];
            backup.verify(&flags).await?;
            restored.push(backup.restore(&flags).await?.1);
        }
    }
    assert!(
        restored.len() == 2 && out.contains("backup choose"),
        "{out}"
    );
    for cluster in clusters {
        let state = State::of_cluster(cluster).await?;
        assert!(restored.contains(&state), "{state:?} in {restored:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_writes_first_becomes_a_fork() -> Outcome {
    let etcd = Etcd::pinned()?;
    let etcds = tokio::try_join!(etcd.single(None), etcd.single(None))?;
    for clusters in [copies().await?, copied(etcds.into()).await?] {
        let backup = Backup::in_directory()?;
        let runner = backup.follow(&clusters[0], &[QUICK]).await?;
        let of_copy = backup.follow(&clusters[1], &[SLOW]).await?;
        // Until then, its status shows the recovery point of the other process.
        (of_copy.until("it follows", |it| it["phase"] == "Following")).await?;
        put(&clusters[1], 10..13).await?;
        of_copy.stop().await?;
        put(&clusters[0], 20..25).await?;
        until_forked(&runner).await?;
        let metrics = runner.get("/metrics").await?;
        assert!(metrics.contains("raftery_backup_forks 1"), "{metrics}");
        runner.stop().await?;
        assert_kept_apart(&backup, &clusters).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_process_stores_its_side_of_the_fork() -> Outcome {
    let (clusters, backup) = (copies().await?, Backup::in_directory()?);
    let of_copy = backup.follow(&clusters[1], &[SLOW]).await?;
    back_up(&backup, &clusters[0], 20..22).await?;
    put(&clusters[1], 10..13).await?;
    of_copy.stop().await?;
    Ok(assert_kept_apart(&backup, &clusters).await?)
}

/// Both have the same revision and the same last write.
#[tokio::test(flavor = "multi_thread")]
async fn copies_that_begin_at_once_get_two_histories() -> Outcome {
    let (clusters, backup) = (copies().await?, Backup::in_directory()?);
    for (cluster, keys) in clusters.iter().zip([10..11, 20..21]) {
        put(cluster, keys).await?;
        put(cluster, 0..1).await?;
    }
    // The uploads of the first process arrive only after the second one has begun.
    backup.follow(&clusters[0], &[SLOW]).await?.stop().await?;
    let mut under_way = Vec::new();
    for path in backup.objects_with_contents()? {
        under_way.push((path.clone(), std::fs::read(&path)?));
        std::fs::remove_file(path)?;
    }
    backup.follow(&clusters[1], &[QUICK]).await?.stop().await?;
    for (path, bytes) in under_way {
        std::fs::write(path, bytes)?;
    }
    Ok(assert_kept_apart(&backup, &clusters).await?)
}

/// The copy that changes its users has all data of the other one, but must leave that one's new history alone.
#[tokio::test(flavor = "multi_thread")]
async fn the_users_of_a_copy_stay_in_its_history() -> Outcome {
    let (clusters, backup) = (copies().await?, Backup::in_directory()?);
    let runner = backup.follow(&clusters[0], &[QUICK]).await?;
    let of_copy = backup.follow(&clusters[1], &[QUICK]).await?;
    let mut client = clusters[1].nodes[0].client().await?;
    client.user_add("tester", "password", None).await?;
    until_forked(&runner).await?;
    until_forked(&of_copy).await?;
    let continues = |_: &Value| {
        of_copy
            .process
            .output()
            .matches("Continuing the history 0001-")
            .count()
            == 2
    };
    of_copy.until("it keeps its history", continues).await?;
    tokio::try_join!(runner.stop(), of_copy.stop())?;
    assert_eq!(backup.list().await?.len(), 2);
    Ok(assert_kept_apart(&backup, &clusters).await?)
}

/// The stamp of the original's users is then ahead, as if it had gone on from those of the copy.
#[tokio::test(flavor = "multi_thread")]
async fn users_of_a_copy_are_noticed_after_more_changes_of_users() -> Outcome {
    for is_running in [false, true] {
        let (clusters, backup) = (copies().await?, Backup::in_directory()?);
        let add_users = async |at: usize, names: &[&str]| -> Result<()> {
            let mut client = clusters[at].nodes[0].client().await?;
            for name in names {
                client.user_add(*name, "password", None).await?;
            }
            Ok(())
        };
        let mut runner = Some(backup.follow(&clusters[0], &[SLOW]).await?);
        if let Some(runner) = runner.take_if(|_| !is_running) {
            runner.stop().await?;
        }
        add_users(1, &["tester"]).await?;
        back_up(&backup, &clusters[1], 0..0).await?;
        put(&clusters[0], 20..21).await?;
        add_users(0, &["alice", "bob"]).await?;
        put(&clusters[0], 21..22).await?;
        let runner = match runner {
            Some(runner) => runner,
            None => backup.follow(&clusters[0], &[QUICK]).await?,
        };
        runner.stop().await?;
        assert_kept_apart(&backup, &clusters).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn users_that_change_during_an_outage_and_a_restart_begin_no_history() -> Outcome {
    let (mut cluster, backup) = (single().await?, Backup::in_directory()?);
    for round in 0..3 {
        let mut client = cluster.nodes[0].client().await?;
        (client.user_add(format!("user{round}"), "password", None)).await?;
        cluster.nodes[0].kill()?;
        cluster.nodes[0].start()?;
        cluster.wait_until_all_ready(TIMEOUT).await?;
        back_up(&backup, &cluster, round..round + 1).await?;
    }
    assert_eq!(backup.list().await?.len(), 1);
    Ok(())
}

/// Each copy continues its own copy of the backup, and somebody merges the two directories.
#[tokio::test(flavor = "multi_thread")]
async fn verify_and_restore_refuse_a_mixed_chain() -> Outcome {
    let clusters = copies().await?;
    let (ours, theirs) = (Backup::in_directory()?, Backup::in_directory()?);
    ours.follow(&clusters[0], &[SLOW]).await?.stop().await?;
    copy(&ours.objects_directory(), &theirs.objects_directory())?;
    // No revisions overlap, and the last write before the foreign changes is the same.
    put(&clusters[0], 10..11).await?;
    put(&clusters[1], 20..21).await?;
    let revision = back_up(&ours, &clusters[0], 0..1).await?;
    back_up(&theirs, &clusters[1], 0..1).await?;
    back_up(&theirs, &clusters[1], 21..22).await?;
    let foreign = theirs.objects("changes")?.pop().context("no changes")?;
    let name = foreign.strip_prefix(theirs.objects_directory())?;
    std::fs::copy(&foreign, ours.objects_directory().join(name))?;

    let (name, place) = (
        name.display().to_string(),
        format!("up to revision {revision}"),
    );
    assert_refused(ours.verify(&[]).await, &[&name, &place, "--revision"]);
    assert_refused(ours.restore(&[]).await, &[&name, "another cluster"]);
    let (_, state) = ours.restore(&[&format!("--revision={revision}")]).await?;
    assert_eq!(state, State::of_cluster(&clusters[0]).await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn two_processes_of_one_cluster_share_a_history() -> Outcome {
    let (cluster, backup) = (single().await?, Backup::in_directory()?);
    let (one, other) = (
        backup.start(&cluster, &[QUICK])?,
        backup.start(&cluster, &[QUICK])?,
    );
    tokio::try_join!(one.until_current(), other.until_current())?;
    let mut client = cluster.nodes[0].client().await?;
    for round in 0..3 {
        client
            .user_add(format!("user-{round}"), "password", None)
            .await?;
        put(&cluster, 0..20).await?;
        backup.wait().await?;
    }
    tokio::try_join!(one.stop(), other.stop())?;
    backup.only_span().await?;
    backup.verify(&[]).await?;
    assert_eq!(
        backup.restore(&[]).await?.1,
        State::of_cluster(&cluster).await?
    );
    Ok(())
}
