//! Clusters that lose data, are copied or are restored twice never cost the backup its data.

use std::path::Path;

use anyhow::{Result, ensure};
use jiff::Timestamp;
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;

use super::program::Backup;
use super::state::State;
use super::{BUMP, QUICK, TIMEOUT, assert_refused, back_up, put, single, waiting};
use crate::snapshots::etcds::Etcd;
use crate::snapshots::history::compact;

const LEFTOVER: &str = "was restored to this state";

const SHORT_LIVED: [&str; 3] = [QUICK, "--retention=1s", "--base-interval=1s"];

pub(super) fn copy(from: &Path, to: &Path) -> Result<()> {
    if to.exists() {
        std::fs::remove_dir_all(to)?;
    }
    ensure!(
        std::process::Command::new("cp")
            .arg("-a")
            .args([from, to])
            .status()?
            .success()
    );
    Ok(())
}

async fn put_and_compact(cluster: &Cluster, keys: std::ops::Range<u32>) -> Result<()> {
    let revision = put(cluster, keys).await?;
    compact(&mut cluster.nodes[0].client().await?, revision).await
}

/// Waits until the retention has deleted the newest base.
async fn outlive_retention(backup: &Backup) -> Result<()> {
    let base = backup.objects("base")?.pop().expect("there is a base");
    let is_gone = async || {
        ensure!(!base.exists(), "{} remains", base.display());
        Ok(())
    };
    wait::until("a base expires", TIMEOUT, is_gone)
        .await
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emptied_etcd_neither_hides_nor_expires_its_data() -> Outcome {
    let (mut cluster, backup) = (Etcd::pinned()?.single(None).await?, Backup::in_directory()?);
    let revision = put(&cluster, 0..5).await?;
    let precious = State::of_cluster(&cluster).await?;
    let runner = backup.follow(&cluster, &SHORT_LIVED).await?;
    cluster.nodes[0].kill()?;
    std::fs::remove_dir_all(&cluster.nodes[0].data)?;
    cluster.start().await?;

    let status = runner
        .until("it reports a fork", |it| it["fork"]["revision"] == revision)
        .await?;
    assert!(
        status["current"] == false && status["fork"]["clusterRevision"] == 1,
        "{status}"
    );
    assert!(
        runner
            .get("/metrics")
            .await?
            .contains("raftery_backup_forks 1")
    );
    outlive_retention(&backup).await?;
    let histories = backup.list().await?;
    let (old, new) = (&*histories[0].id, &*histories[1].id);
    assert!(histories[1].flaws.concat().contains(old), "{histories:?}");
    assert_refused(backup.restore(&[]).await, &[old, new, "--history"]);
    assert_refused(backup.wait().await, &["backup choose"]);

    backup.run("choose", None, &["--history", new]).await?;
    runner.until_current().await?;
    // The history begins again, but without the choice.
    std::fs::rename(backup.objects_directory().join(new), backup.path("removed"))?;
    runner
        .until("the fork returns", |it| it["fork"]["revision"] == revision)
        .await?;
    let choose = async || backup.run("choose", None, &["--history", new]).await;
    wait::until("it has a base again", TIMEOUT, choose).await?;
    runner.until_current().await?;
    outlive_retention(&backup).await?;
    runner.stop().await?;
    assert_eq!(backup.restore(&[]).await?.1, State::default());
    backup.run("choose", None, &["--history", old]).await?;
    assert_eq!(backup.restore(&[]).await?.1, precious);
    backup.run("delete", None, &["--all", "--yes"]).await?;
    assert_eq!(backup.objects("")?, [""; 0].map(Path::new));
    Ok(())
}

/// In both cases the cluster is ahead of the backup, and has compacted its newest revision.
#[tokio::test(flavor = "multi_thread")]
async fn only_the_keys_tell_a_gap_from_old_volumes() -> Outcome {
    for mut cluster in [single().await?, Etcd::pinned()?.single(None).await?] {
        let backup = Backup::in_directory()?;
        back_up(&backup, &cluster, 0..5).await?;
        put_and_compact(&cluster, 0..5).await?;
        let runner = backup.follow(&cluster, &SHORT_LIVED).await?;
        runner.until_current().await?;
        wait::until("the first history expires", TIMEOUT, async || {
            backup.only_span().await
        })
        .await?;
        runner.stop().await?;

        cluster.nodes[0].kill()?;
        copy(&cluster.nodes[0].data, &backup.path("volume"))?;
        cluster.start().await?;
        let revision = back_up(&backup, &cluster, 10..13).await?;
        cluster.nodes[0].kill()?;
        copy(&backup.path("volume"), &cluster.nodes[0].data)?;
        cluster.start().await?;
        put_and_compact(&cluster, 20..30).await?;
        let runner = backup.start(&cluster, &[QUICK])?;
        runner
            .until("it reports a fork", |it| it["fork"]["revision"] == revision)
            .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_owner_gets_its_own_data_back() -> Outcome {
    let (production, staging, again) = tokio::try_join!(single(), waiting(), waiting())?;
    let backup = Backup::in_directory()?;
    let (ours, theirs) = ("--owner=production/kv", "--owner=staging/kv");
    put(&production, 0..5).await?;
    backup
        .follow(&production, &[QUICK, ours])
        .await?
        .stop()
        .await?;
    backup.restore_into(&staging, &[theirs]).await?;
    put(&staging, 3..9).await?;
    let other = backup.follow(&staging, &[QUICK, theirs]).await?;
    assert_refused(
        backup.restore(&[]).await,
        &["production/kv", "staging/kv", "--history"],
    );

    backup.restore_into(&again, &[ours]).await?;
    assert_eq!(
        State::of_cluster(&again).await?,
        State::of_cluster(&production).await?
    );
    // It begins at once, and `/flush` doesn't wait for the interval either.
    let runner = backup.follow(&again, &["--interval=1h", ours]).await?;
    runner.until_current().await?;
    let revision = put(&again, 20..22).await?;
    runner.flush()?;
    runner
        .until("it has the writes", |it| it["revision"] == revision)
        .await?;
    other.until_current().await?;
    for (owner, cluster) in [(ours, &again), (theirs, &staging)] {
        assert_eq!(
            backup.restore(&[owner]).await?.1,
            State::of_cluster(cluster).await?
        );
    }
    backup.verify(&[]).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn two_restores_are_a_fork_until_one_is_named() -> Outcome {
    let (lost, one, other) = tokio::try_join!(single(), waiting(), waiting())?;
    let backup = Backup::in_directory()?;
    put(&lost, 0..3).await?;
    let idle = backup.follow(&lost, &[QUICK]).await?;
    backup.restore_into(&one, &[]).await?;
    let seen = put(&one, 10..15).await?;
    idle.until_later(
        "recoverableUntil",
        Timestamp::now() + jiff::SignedDuration::from_secs(2),
    )
    .await?;
    assert!(backup.restore_into(&other, &[]).await?.new_revision > seen);
    idle.stop().await?;

    let runner = backup.follow(&one, &[QUICK]).await?;
    let history = runner.until_current().await?["history"].to_string();
    let revision = back_up(&backup, &other, 20..22).await?;
    runner
        .until("it sees the other", |it| it["fork"]["revision"] == revision)
        .await?;
    runner.stop().await?;
    assert_refused(backup.restore(&[]).await, &["0002-", "0003-"]);

    // The choice also reaches an etcd, through a file.
    let file = backup.path("chosen.db");
    backup
        .restore_into_file(&file, &["--history", history.trim_matches('"')])
        .await?;
    let etcd = Etcd::pinned()?.single(Some(&file)).await?;
    backup
        .follow(&etcd, &[QUICK])
        .await?
        .until_current()
        .await?;
    assert_eq!(backup.restore(&[]).await?.1, State::of_cluster(&one).await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_begins_a_history_without_a_question() -> Outcome {
    let (mut cluster, backup) = (single().await?, Backup::in_directory()?);
    put(&cluster, 0..3).await?;
    let runner = backup.follow(&cluster, &[QUICK]).await?;
    for (bump, history) in [(0, "0002-"), (BUMP, "0003-")] {
        cluster.nodes[0].kill()?;
        cluster.set("force-new-cluster", "true");
        cluster.set("bump-revision", &bump.to_string());
        cluster.start().await?;
        runner
            .until("it has a new history", |it| {
                it["current"] == true && it["history"].to_string().contains(history)
            })
            .await?;
    }
    assert!(backup.restore(&[]).await?.0.revision > BUMP);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clones_own_backup_beats_its_source() -> Outcome {
    let (original, clone, again, named) =
        tokio::try_join!(single(), waiting(), waiting(), waiting())?;
    let (mut source, mut own) = (Backup::in_directory()?, Backup::in_directory()?);
    own.use_new_key()?;
    let revision = back_up(&source, &original, 0..3).await?;
    let key = own
        .key_file
        .clone()
        .unwrap_or_default()
        .display()
        .to_string();
    source.variables.extend([
        ("RAFTERY_BACKUP_OWN_URL", own.url.clone()),
        ("RAFTERY_OWN_RAFTERY_BACKUP_KEY_FILE", key),
    ]);
    let repeated = format!("--revision={revision}");
    source.restore_into(&clone, &[&repeated]).await?;
    back_up(&own, &clone, 10..13).await?;
    back_up(&source, &original, 20..23).await?;

    source.restore_into(&again, &[]).await?;
    assert_eq!(
        State::of_cluster(&again).await?,
        State::of_cluster(&clone).await?
    );
    assert_refused(source.restore_into(&named, &[&repeated]).await, &[LEFTOVER]);
    let other = format!("--revision={}", revision + 1);
    assert_eq!(
        source.restore_into(&named, &[&other]).await?.revision,
        revision + 1
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leftover_target_does_not_discard_later_writes() -> Outcome {
    let (original, restored, again, earlier) =
        tokio::try_join!(single(), waiting(), waiting(), waiting())?;
    let mut backup = Backup::in_directory()?;
    (backup.variables).push(("RAFTERY_BACKUP_OWN_URL", backup.url.clone()));
    // One object has the writes before and after this time.
    let runner = backup.follow(&original, &["--interval=1h"]).await?;
    let good = put(&original, 0..2).await?;
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    let before = format!("--time={}", jiff::Timestamp::now());
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    put(&original, 2..3).await?;
    runner.stop().await?;
    let time = format!("--time={}", backup.restore(&[]).await?.0.time);
    back_up(&backup, &original, 3..6).await?;
    let first = backup.restore_into(&restored, &[&time]).await?;
    back_up(&backup, &restored, 10..13).await?;

    let revision = format!("--revision={}", first.revision);
    for leftover in [time, revision, format!("--history={}", first.history)] {
        assert_refused(backup.restore_into(&again, &[&leftover]).await, &[LEFTOVER]);
    }
    assert_eq!(
        backup.restore_into(&earlier, &[&before]).await?.revision,
        good
    );
    backup.restore_into(&again, &[]).await?;
    assert_eq!(
        State::of_cluster(&again).await?,
        State::of_cluster(&restored).await?
    );
    Ok(())
}

/// Each digit is a put of that key. The cluster loses the first puts, and then takes the second ones.
#[tokio::test(flavor = "multi_thread")]
async fn lost_writes_never_pass_for_a_continuation() -> Outcome {
    let check = async |lost: &str, later: &str, compacts: bool, bond: &str| {
        let (mut cluster, backup) = (single().await?, Backup::in_directory()?);
        let write = async |cluster: &Cluster, keys: &str| {
            for key in keys.chars().filter_map(|it| it.to_digit(10)) {
                put(cluster, key..key + 1).await?;
            }
            anyhow::Ok(())
        };
        write(&cluster, "01").await?;
        cluster.nodes[0].kill()?;
        copy(&cluster.nodes[0].data, &backup.path("volume"))?;
        cluster.start().await?;
        let runner = backup.follow(&cluster, &[QUICK]).await?;
        write(&cluster, lost).await?;
        runner.stop().await?;
        cluster.nodes[0].kill()?;
        copy(&backup.path("volume"), &cluster.nodes[0].data)?;
        cluster.start().await?;
        write(&cluster, later).await?;
        if compacts {
            put_and_compact(&cluster, 0..1).await?;
        }
        backup.follow(&cluster, &[QUICK]).await?.stop().await?;
        let listing: serde_json::Value =
            serde_json::from_str(&backup.run("list", None, &["-o", "json"]).await?.0)?;
        ensure!(
            listing["histories"][1]["parent"]["bond"] == bond,
            "{lost}, {later}: {listing}"
        );
        Ok(())
    };
    tokio::try_join!(
        // The last write is the same.
        check("20", "30", false, "Fork"),
        // The version of a key has fallen.
        check("111", "0001", true, "Fork"),
        // A new key may have been deleted since, so its history is only kept.
        check("2", "00", true, "Successor"),
    )?;
    Ok(())
}

/// Two processes of one cluster can begin two histories if neither sees a base of the other.
#[tokio::test(flavor = "multi_thread")]
async fn waiting_outlasts_two_histories_of_one_cluster() -> Outcome {
    let cluster = single().await?;
    let (backup, twin) = (Backup::in_directory()?, Backup::in_directory()?);
    back_up(&backup, &cluster, 0..5).await?;
    // A contested directory makes the second process take the next number.
    let contested = twin.objects_directory().join(&backup.list().await?[0].id);
    std::fs::create_dir_all(&contested)?;
    std::fs::write(contested.join("claim-0000000000000000"), "contested")?;
    back_up(&twin, &cluster, 5..10).await?;
    let id = &twin.list().await?[0].id;
    copy(
        &twin.objects_directory().join(id),
        &backup.objects_directory().join(id),
    )?;
    assert_refused(backup.restore(&[]).await, &[id, "--history"]);
    let waited = backup.run("wait", None, &["--timeout=1s"]).await;
    assert_refused(waited, &["after 1s"]);

    let runner = backup.start(&cluster, &[QUICK])?;
    backup.wait().await?;
    runner.stop().await?;
    let live = State::of_cluster(&cluster).await?;
    assert_eq!(backup.restore(&[]).await?.1, live);
    Ok(())
}
