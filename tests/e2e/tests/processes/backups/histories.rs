//! A cluster that can't continue a history begins another one, and an unrelated cluster is refused.

use jiff::Timestamp;
use raftery_e2e::outcome::Outcome;

use super::program::Backup;
use super::state::State;
use super::{BUMP, QUICK, assert_refused, back_up, put, single, waiting};

#[tokio::test(flavor = "multi_thread")]
async fn another_cluster_in_the_prefix_is_named() -> Outcome {
    let (one, other) = tokio::try_join!(single(), single())?;
    let (backup, others) = (Backup::in_directory()?, Backup::in_directory()?);
    back_up(&backup, &one, 0..5).await?;
    let (first, objects) = (backup.list().await?.remove(0).id, backup.objects("")?);
    assert_refused(
        backup.run("run", Some(&other), &[]).await,
        &[&first, "another cluster"],
    );
    let runner = backup.start(&other, &["--keep-trying"])?;
    let is_refused = |status: &serde_json::Value| status["errors"][0].is_string();
    let status = runner.until("it is refused", is_refused).await?;
    assert!(status["recoverableUntil"].is_null(), "{status}");
    runner.stop().await?;
    assert_eq!(backup.objects("")?, objects);

    back_up(&others, &other, 5..20).await?;
    let second = others.list().await?.remove(0).id;
    std::fs::rename(
        others.objects_directory().join(&second),
        backup.objects_directory().join(&second),
    )?;
    assert_refused(backup.restore(&[]).await, &[&first, &second, "--history"]);
    assert_refused(backup.verify(&[]).await, &[&first, &second]);
    let target = waiting().await?;
    assert_refused(
        backup.restore_into(&target, &["--start-empty"]).await,
        &[&first, &second],
    );
    backup.restore_into(&target, &["--history", &first]).await?;
    assert_eq!(
        State::of_cluster(&target).await?,
        State::of_cluster(&one).await?
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_continues_the_backup_above_all_revisions() -> Outcome {
    let (lost, backup) = (single().await?, Backup::in_directory()?);
    let highest = back_up(&backup, &lost, 0..10).await?;
    let restored = waiting().await?;
    let first = backup.restore_into(&restored, &["--revision=4"]).await?;
    assert!(first.new_revision >= highest + BUMP, "{first:?}");
    let revision = back_up(&backup, &restored, 20..23).await?;
    assert_eq!(revision, first.new_revision + 3);

    let (again, state) = backup.restore(&[]).await?;
    assert_eq!(again.revision, revision);
    assert!(again.new_revision >= revision + BUMP, "{again:?}");
    assert_eq!(state, State::of_cluster(&restored).await?);
    let (_, state) = backup.restore(&[&format!("--revision={highest}")]).await?;
    assert_eq!(state, State::of_cluster(&lost).await?);
    assert_eq!(backup.verify(&[]).await?, 2);
    Ok(())
}

/// A member that is founded again with the same flags has the same cluster ID.
#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_that_was_set_back_begins_another_history() -> Outcome {
    let (etcd, backup) = (
        crate::snapshots::etcds::Etcd::pinned()?,
        Backup::in_directory()?,
    );
    let mut cluster = etcd.single(None).await?;
    let mut states = Vec::new();
    // The cluster is first behind the backup, and then ahead of it with other writes.
    for keys in [0..10, 20..23, 30..50] {
        put(&cluster, keys).await?;
        let since = Timestamp::now();
        let runner = backup.follow(&cluster, &[QUICK]).await?;
        runner.until_later("verifiedAt", since).await?;
        runner.stop().await?;
        states.push(State::of_cluster(&cluster).await?);
        match &states[..] {
            [only] => assert_eq!(&backup.restore(&[]).await?.1, only),
            _ => assert_refused(backup.restore(&[]).await, &["rolled back", "--history"]),
        }
        cluster.nodes[0].kill()?;
        std::fs::remove_dir_all(&cluster.nodes[0].data)?;
        cluster.start().await?;
    }
    let histories = backup.list().await?;
    assert_eq!(histories.len(), states.len());
    for (history, state) in histories.iter().zip(states) {
        assert_eq!(backup.restore(&["--history", &history.id]).await?.1, state);
    }
    Ok(())
}
