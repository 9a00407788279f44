//! The bucket is away or hangs.

use jiff::Timestamp;
use raftery_e2e::outcome::Outcome;
use rustix::process::Signal;
use serde_json::Value;

use super::program::Backup;
use super::state::State;
use super::{QUICK, assert_refused, put, s3, single};
use crate::snapshots::history::{compact, write_large};

fn cannot_write(status: &Value) -> bool {
    status["errors"].to_string().contains("cannot write s3://")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_that_is_away_or_hangs_loses_nothing() -> Outcome {
    let ((_directory, mut server), cluster) = tokio::try_join!(s3(), single())?;
    let mut backup = Backup::in_bucket(&server, "a/b")?;
    let runner = backup.follow(&cluster, &[QUICK]).await?;

    server.kill();
    let revision = put(&cluster, 0..20).await?;
    // The process has these revisions, so it doesn't need the cluster's history.
    let status = runner.until("the upload fails", cannot_write).await?;
    assert_eq!(status["revision"], 1);
    compact(&mut cluster.nodes[0].client().await?, revision).await?;
    server.restart().await?;
    backup.wait().await?;
    runner
        .until("the errors end", |status| status["errors"][0].is_null())
        .await?;
    runner.stop().await?;

    backup.variables.push(("AWS_TIMEOUT", "1s".to_owned()));
    let runner = backup.follow(&cluster, &[QUICK, "--keep-trying"]).await?;
    backup.variables.pop();
    server.signal(Signal::STOP)?;
    let revision = put(&cluster, 10..30).await?;
    runner.until("the upload times out", cannot_write).await?;
    server.signal(Signal::CONT)?;
    backup.wait().await?;

    let span = backup.only_span().await?;
    assert_eq!((span.first_revision, span.last_revision), (1, revision));
    assert_eq!(
        backup.restore(&[]).await?.1,
        State::of_cluster(&cluster).await?
    );
    Ok(())
}

/// The process keeps about 70 MiB. Its base is larger than one part of an upload.
#[tokio::test(flavor = "multi_thread")]
async fn a_compaction_past_a_full_queue_leaves_a_listed_gap() -> Outcome {
    let ((_directory, mut server), cluster) = tokio::try_join!(s3(), single())?;
    let backup = Backup::in_bucket(&server, "demo")?;
    let runner = backup.follow(&cluster, &[QUICK]).await?;
    let mut client = cluster.nodes[0].client().await?;

    server.kill();
    for _ in 0..10 {
        write_large(&cluster.nodes[0], "large", 20).await?;
    }
    let (in_the_gap, revision) = (put(&cluster, 0..1).await?, put(&cluster, 1..3).await?);
    compact(&mut client, revision).await?;
    runner.until("the upload fails", cannot_write).await?;
    let since = Timestamp::now();
    server.restart().await?;
    runner.until_later("verifiedAt", since).await?;
    assert!(
        runner
            .process
            .output()
            .contains("was compacted at revision")
    );
    assert!(
        runner
            .get("/metrics")
            .await?
            .contains("raftery_backup_histories_begun_total 2\n")
    );
    runner.stop().await?;

    let histories = backup.list().await?;
    let spans = Vec::from_iter(histories.iter().flat_map(|it| &it.spans));
    assert!(histories.len() == 2 && spans.len() == 2, "{histories:?}");
    assert!(
        (2..in_the_gap).contains(&spans[0].last_revision),
        "{histories:?}"
    );
    assert_eq!(spans[1].first_revision, revision);
    let (table, notes) = backup.run("list", None, &[]).await?;
    assert!(table.to_lowercase().contains("gap"), "{table}{notes}");
    assert_refused(
        backup.restore(&[&format!("--revision={in_the_gap}")]).await,
        &["can't be restored"],
    );
    let file = backup.path("restored.db");
    assert_eq!(
        backup.restore_into_file(&file, &[]).await?.revision,
        revision
    );
    Ok(())
}
