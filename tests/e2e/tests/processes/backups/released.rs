//! Backups with two histories that a release has written are restored whole, and continued from their last member.

use anyhow::{Context, Result};
use raftery_e2e::environment::checkout;
use raftery_e2e::outcome::Outcome;
use serde::Deserialize;

use super::program::Backup;
use super::samples::tar;
use super::state::State;
use super::story::Moment;
use super::{QUICK, TIMEOUT, put, quick_cluster, waiting};

/// The samples grow older, and must not expire.
const RETENTION: &str = "--retention=36500d";

#[derive(Deserialize)]
struct Expected {
    /// Oldest first.
    histories: Vec<String>,
    /// The last one has no option.
    moments: Vec<Moment>,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_55d917d_with_a_restore_is_continued() -> Outcome {
    Ok(check("55d917d/backup-restored").await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_55d917d_with_a_gap_is_continued() -> Outcome {
    Ok(check("55d917d/backup-gap").await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_of_017d173_with_labels_are_continued() -> Outcome {
    check("017d173/backup-restored").await?;
    Ok(check("017d173/backup-gap").await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_2722d14_with_a_restore_is_continued() -> Outcome {
    Ok(check("2722d14/backup-restored").await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_a4eb949_with_a_restore_is_continued() -> Outcome {
    Ok(check("a4eb949/backup-restored").await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_63ef9bf_with_a_restore_is_continued() -> Outcome {
    Ok(check("63ef9bf/backup-restored").await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_3616ba1_with_a_restore_is_continued() -> Outcome {
    Ok(check("3616ba1/backup-restored").await?)
}

async fn check(sample: &str) -> Result<()> {
    let backup = Backup::in_directory()?;
    let archive = checkout(&format!("tests/releases/{sample}.tar.gz"));
    tar(&backup, "--extract", &archive, &[]).await?;
    let Expected { histories, moments } =
        serde_json::from_slice(&std::fs::read(backup.path("expected.json"))?)?;
    let (last, named) = moments.split_last().context("no moments")?;
    assert_eq!((histories.len(), backup.verify(&[]).await?), (2, 2));
    check_moments(&backup, &moments).await?;

    // A single member calls no peer, so it needn't listen at the URL in its data.
    let mut cluster = quick_cluster(1)?;
    std::fs::rename(backup.path("m1"), &cluster.nodes[0].data)?;
    cluster.nodes[0].start()?;
    cluster.wait_until_all_ready(TIMEOUT).await?;
    assert_eq!(State::of_cluster(&cluster).await?, last.state);

    let unwatched = put(&cluster, 0..3).await?;
    let runner = backup.follow(&cluster, &[QUICK, RETENTION]).await?;
    let revision = put(&cluster, 3..6).await?;
    backup.wait().await?;
    let status = runner.until("it answers", |_| true).await?;
    assert_eq!(status["errors"], serde_json::json!([]), "{status}");
    runner.stop().await?;
    let listed = backup.list().await?;
    assert!(listed.iter().map(|it| &it.id).eq(&histories), "{listed:?}");
    assert!(
        listed
            .iter()
            .all(|it| it.spans.len() == 1 && it.flaws.is_empty()),
        "{listed:?}"
    );

    let target = waiting().await?;
    let restored = backup.restore_into(&target, &[]).await?;
    assert_eq!(
        (&restored.history, restored.revision),
        (&histories[1], revision)
    );
    assert!(!restored.notes.contains("Warning"), "{restored:?}");
    assert_eq!(
        State::of_cluster(&target).await?,
        State::of_cluster(&cluster).await?
    );
    backup
        .restore(&[&format!("--revision={}", unwatched - 1)])
        .await?;
    check_moments(&backup, named).await
}

async fn check_moments(backup: &Backup, moments: &[Moment]) -> Result<()> {
    for moment in moments {
        let (restored, state) = backup.restore(&moment.flags()).await?;
        assert_eq!(
            (restored.revision, &state),
            (moment.revision, &moment.state),
            "{:?}",
            moment.option
        );
    }
    Ok(())
}
