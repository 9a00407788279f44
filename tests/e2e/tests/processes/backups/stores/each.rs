//! The same life of a backup in each kind of store.

use anyhow::ensure;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;

use super::servers::{PREFIX, as_gcs, ask_s3, azurite, seaweedfs};
use super::{BASE, check_restore, delete_all, start_empty, with_large_base};
use crate::backups::program::Backup;
use crate::backups::state::State;
use crate::backups::{QUICK, TIMEOUT, assert_refused, put, s3, waiting};
use crate::snapshots::history::compact;

async fn lives_a_whole_life(backup: &mut Backup) -> Outcome {
    let (cluster, target) = tokio::try_join!(with_large_base(), waiting())?;
    backup.use_new_key()?;
    let runner = backup.follow(&cluster, &[QUICK]).await?;
    let revision = put(&cluster, 0..5).await?;
    backup.wait().await?;
    runner.stop().await?;
    assert!(backup.list().await?[0].bytes > 8 << 20);
    check_restore(backup, &cluster).await?;

    // Another process continues the history, and lets the large base expire.
    compact(&mut cluster.nodes[0].client().await?, revision).await?;
    put(&cluster, 3..9).await?;
    let flags = [QUICK, "--base-interval=1s", "--retention=1s"];
    let runner = backup.follow(&cluster, &flags).await?;
    wait::until("the first base expires", TIMEOUT, async || {
        let span = backup.only_span().await?;
        ensure!(span.first_revision > revision, "{span:?}");
        Ok(())
    })
    .await?;
    runner.stop().await?;
    assert!(backup.verify(&[]).await? > 0);

    let mut neighbour = Backup::in_directory()?;
    (neighbour.url, neighbour.variables) = (format!("{}2", backup.url), backup.variables.clone());
    neighbour.follow(&cluster, &[QUICK]).await?.stop().await?;
    check_restore(backup, &cluster).await?;
    let said = delete_all(backup).await?;
    assert!(
        !said.contains("versions") && !said.contains("Kept"),
        "{said}"
    );
    assert_refused(backup.restore(&[]).await, &["no backup"]);
    start_empty(backup, &target).await?;
    assert_eq!(State::of_cluster(&target).await?, State::default());
    Ok(check_restore(&neighbour, &cluster).await?)
}

async fn removes_only_its_unfinished_uploads(backup: &Backup, s3: &[(&str, String)]) -> Outcome {
    for end in [format!("/{BASE}"), format!("2/{BASE}"), "/video".to_owned()] {
        ask_s3(s3, "POST", &format!("/{PREFIX}{end}?uploads="), "").await?;
    }
    let said = delete_all(backup).await?;
    assert!(said.contains("1 unfinished upload"), "{said}");
    let left = ask_s3(s3, "GET", "?uploads=", "").await?;
    assert!(
        left.matches("<Upload>").count() == 2 && !left.contains(&format!("d/{BASE}")),
        "{left}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_lives_in_a_directory() -> Outcome {
    lives_a_whole_life(&mut Backup::in_directory()?).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_lives_in_minio() -> Outcome {
    let (_directory, server) = s3().await?;
    let mut backup = Backup::in_bucket(&server, PREFIX)?;
    lives_a_whole_life(&mut backup).await?;
    removes_only_its_unfinished_uploads(&backup, &server.variables()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_lives_in_minio_as_gcs() -> Outcome {
    let (_directory, server) = s3().await?;
    let mut backup = as_gcs(&server).await?;
    lives_a_whole_life(&mut backup).await?;
    removes_only_its_unfinished_uploads(&backup, &server.variables()).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "installs Azurite; runs in soak"]
async fn a_backup_lives_in_azurite() -> Outcome {
    let (mut backup, _server) = azurite().await?;
    lives_a_whole_life(&mut backup).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "installs SeaweedFS; runs in soak"]
async fn a_backup_lives_in_seaweedfs() -> Outcome {
    let (mut backup, _server) = seaweedfs().await?;
    lives_a_whole_life(&mut backup).await?;
    removes_only_its_unfinished_uploads(&backup, &backup.variables).await
}
