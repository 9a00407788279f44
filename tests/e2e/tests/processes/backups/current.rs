//! "Current" means that a restore works: after a change of keys, with wrong clocks, and on a full disk.

use jiff::Timestamp;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::volume::Volume;

use super::program::Backup;
use super::state::State;
use super::{QUICK, assert_refused, back_up, put, single};
use crate::snapshots::history::{compact, write_large};

#[tokio::test(flavor = "multi_thread")]
async fn the_old_key_is_not_needed_after_a_rotation() -> Outcome {
    let (cluster, mut backup) = (single().await?, Backup::in_directory()?);
    let key =
        |backup: &Backup| std::fs::read_to_string(backup.key_file.clone().unwrap_or_default());
    backup.use_new_key()?;
    back_up(&backup, &cluster, 0..3).await?;
    let old = key(&backup)?;
    backup.use_new_key()?;
    std::fs::write(backup.path("both"), key(&backup)? + &old)?;
    let new = backup.key_file.replace(backup.path("both"));
    let runner = backup.follow(&cluster, &[QUICK]).await?;
    let is_verified = |_: &_| {
        runner
            .process
            .output()
            .contains("from the base backup of revision 4 ")
    };
    runner
        .until("the new base is verified", is_verified)
        .await?;
    runner.stop().await?;

    backup.key_file = new;
    backup
        .follow(&cluster, &[QUICK])
        .await?
        .until_current()
        .await?;
    assert_eq!(backup.objects("base")?.len(), 2);
    assert_eq!(
        backup.restore(&[]).await?.1,
        State::of_cluster(&cluster).await?
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_notices_a_verified_base_that_is_unreadable() -> Outcome {
    let (cluster, backup) = (single().await?, Backup::in_directory()?);
    back_up(&backup, &cluster, 0..3).await?;
    std::fs::write(&backup.objects("base")?[0], "rot")?;
    let since = Timestamp::now();
    let status = backup
        .start(&cluster, &[QUICK])?
        .until_later("verifiedAt", since)
        .await?;
    assert!(
        status["errors"].to_string().contains("is damaged"),
        "{status}"
    );
    assert_eq!(
        backup.restore(&[]).await?.1,
        State::of_cluster(&cluster).await?
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_point_from_the_future_proves_nothing() -> Outcome {
    let (cluster, backup) = (single().await?, Backup::in_directory()?);
    let revision = back_up(&backup, &cluster, 0..3).await?;
    let point = backup.objects("point")?.remove(0);
    std::fs::copy(
        &point,
        point.with_file_name(format!("point-{revision:012}-29990101T000000.000Z.zst")),
    )?;
    assert_refused(
        backup.run("wait", None, &["--timeout=1s"]).await,
        &["can't restore"],
    );

    let revision = put(&cluster, 3..6).await?;
    compact(&mut cluster.nodes[0].client().await?, revision).await?;
    backup
        .follow(&cluster, &[QUICK])
        .await?
        .until_current()
        .await?;
    assert_eq!(backup.restore(&[]).await?.0.revision, revision);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_history_without_a_base_leaves_the_earlier_one() -> Outcome {
    let (cluster, backup) = (single().await?, Backup::in_directory()?);
    let sound = back_up(&backup, &cluster, 0..3).await?;
    let revision = put(&cluster, 3..6).await?;
    compact(&mut cluster.nodes[0].client().await?, revision).await?;
    back_up(&backup, &cluster, 6..9).await?;
    for kind in ["base", "verified", "point"] {
        let mut later = backup
            .objects(kind)?
            .into_iter()
            .filter(|it| it.to_string_lossy().contains("/0002-"));
        later.try_for_each(std::fs::remove_file)?;
    }
    let (restored, _) = backup.restore(&[]).await?;
    assert!(
        restored.revision == sound && restored.notes.contains("has no base"),
        "{restored:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shorter_retention_frees_a_full_disk() -> Outcome {
    let (cluster, mut backup) = (single().await?, Backup::in_directory()?);
    let volume = Volume::mount(&backup.path(""), "disk", 64 << 20)?;
    backup.url = volume.directory().join("backup").display().to_string();
    write_large(&cluster.nodes[0], "large", 1).await?;
    let runner = backup
        .follow(&cluster, &[QUICK, "--base-interval=1s"])
        .await?;
    for _ in 0..3 {
        runner.until_later("verifiedAt", Timestamp::now()).await?;
    }
    runner.stop().await?;
    let mut filler = std::fs::File::create(volume.directory().join("others"))?;
    assert!(std::io::copy(&mut std::io::repeat(1), &mut filler).is_err());
    drop(filler);

    put(&cluster, 0..3).await?;
    let runner = backup
        .follow(&cluster, &[QUICK, "--retention=1s", "--keep-trying"])
        .await?;
    runner.until_current().await?;
    runner.stop().await?;
    assert!(backup.restore(&[]).await?.1 == State::of_cluster(&cluster).await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn two_processes_that_begin_at_once_leave_no_hole() -> Outcome {
    for is_compacted in [false, true] {
        let (cluster, backup) = (single().await?, Backup::in_directory()?);
        back_up(&backup, &cluster, 0..3).await?;
        // The uploads of the first process arrive only after the second one has begun.
        let mut under_way = Vec::new();
        for path in backup.objects_with_contents()? {
            under_way.push((path.clone(), std::fs::read(&path)?));
            std::fs::remove_file(path)?;
        }
        let revision = put(&cluster, 3..6).await?;
        if is_compacted {
            let mut client = cluster.nodes[0].client().await?;
            client.compact(revision, None).await?;
        }
        back_up(&backup, &cluster, 6..9).await?;
        for (path, bytes) in under_way {
            std::fs::write(path, bytes)?;
        }

        let histories = backup.list().await?;
        for history in &histories {
            backup.verify(&["--history", &history.id]).await?;
        }
        assert_eq!(histories.len(), 1 + usize::from(is_compacted));
    }
    Ok(())
}
