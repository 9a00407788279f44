//! A backup of the real etcd is restored into etcd and into Raftery, with its hash.

use anyhow::{Context, Result};
use fastrand::Rng;
use jiff::Timestamp;
use raftery_e2e::environment::{is_soak, seed};
use raftery_e2e::outcome::Outcome;

use super::program::Backup;
use super::state::State;
use super::{BUMP, QUICK, assert_refused, put, waiting};
use crate::snapshots::etcds::Etcd;
use crate::snapshots::history::{compact, write_random};
use crate::snapshots::view::Digest;

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_etcd_restores_with_its_hash() -> Outcome {
    let mut rng = Rng::with_seed(seed()?);
    for etcd in Etcd::all().await? {
        let rounds = if is_soak() { 20 } else { 2 };
        for round in 0..rounds {
            let restored = back_up_and_restore(&etcd, &mut rng, round % 2 == 1).await;
            restored.with_context(|| format!("round {round} with etcd {}", etcd.version))?;
        }
        println!(
            "figure: etcd {}: {rounds} backups have its hash in etcd and in Raftery",
            etcd.version
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn values_that_only_etcd_can_restore_are_named() -> Outcome {
    let (mut source, backup) = (Etcd::pinned()?.cluster(1)?, Backup::in_directory()?);
    source.set("max-request-bytes", "33554432");
    source.start().await?;
    let mut client = source.nodes[0].client().await?;
    client.put("/in/base", vec![0; 12 << 20], None).await?;
    let runner = backup.follow(&source, &[QUICK]).await?;
    client.put("/in/changes", vec![0; 12 << 20], None).await?;
    backup.wait().await?;
    let (verdict, _) = backup.run("verify", None, &[]).await?;
    for output in [runner.process.output(), verdict] {
        for text in ["\"/in/base\"", "\"/in/changes\"", "Delete or shrink"] {
            assert!(output.contains(text), "expected {text}: {output}");
        }
    }
    let target = waiting().await?;
    let refused = backup.restore_into(&target, &[]).await;
    assert_refused(refused, &["\"/in/base\"", "Delete or shrink"]);

    client.delete("/in/base", None).await?;
    client.put("/in/changes", "small", None).await?;
    backup.wait().await?;
    runner.stop().await?;
    backup.restore_into(&target, &[]).await?;
    Ok(())
}

async fn back_up_and_restore(etcd: &Etcd, rng: &mut Rng, compacts: bool) -> Result<()> {
    let (source, backup) = (etcd.single(None).await?, Backup::in_directory()?);
    let mut client = source.nodes[0].client().await?;
    write_random(&source.nodes[0], rng.u64(..)).await?;
    let runner = backup.follow(&source, &[QUICK]).await?;
    for _ in 0..3 {
        write_random(&source.nodes[0], rng.u64(..)).await?;
    }
    // etcd 3.4 doesn't show that its users have changed. They are then those of the last base.
    if etcd.version != "3.4" {
        client.user_add("app", "password", None).await?;
    }
    let revision = put(&source, 0..3).await?;
    if compacts {
        backup.wait().await?;
        compact(&mut client, revision - 1).await?;
    }
    let status = runner
        .until_later("recoverableUntil", Timestamp::now())
        .await?;
    anyhow::ensure!(status["errors"][0].is_null(), "{status}");
    runner.stop().await?;
    let (digest, mut expected) = (
        Digest::of(&source.nodes[0]).await?,
        State::of_cluster(&source).await?,
    );
    // A watch doesn't show leases without keys.
    expected
        .leases
        .retain(|id, _| expected.keys.values().any(|pair| pair.lease == *id));

    let file = backup.path("restored.db");
    backup
        .restore_into_file(&file, &["--keep-revision"])
        .await?;
    let (in_etcd, in_raftery) = tokio::try_join!(etcd.single(Some(&file)), waiting())?;
    backup
        .restore_into(&in_raftery, &["--keep-revision"])
        .await?;
    for cluster in [&in_etcd, &in_raftery] {
        digest.check(&cluster.nodes).await?;
        assert_eq!(State::of_cluster(cluster).await?, expected);
    }

    let file = backup.path("raised.db");
    backup.restore_into_file(&file, &[]).await?;
    let raised = etcd.single(Some(&file)).await?;
    assert_eq!(State::of_cluster(&raised).await?, expected);
    assert!(put(&raised, 0..1).await? > revision + BUMP);
    Ok(())
}
