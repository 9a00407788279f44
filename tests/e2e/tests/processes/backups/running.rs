//! A backup that runs: its status, its end, its retention, and the form of its bases.

use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, ensure};
use jiff::Timestamp;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use serde_json::json;

use super::program::Backup;
use super::state::State;
use super::{QUICK, TIMEOUT, assert_refused, put, single};

#[tokio::test(flavor = "multi_thread")]
async fn status_and_metrics_agree_with_the_bucket() -> Outcome {
    let (mut cluster, backup) = (single().await?, Backup::in_directory()?);
    let first_base = put(&cluster, 0..2).await?;
    let runner = backup.follow(&cluster, &[QUICK]).await?;
    let revision = put(&cluster, 0..5).await?;
    let latest = format!("--revision={revision}");
    for flags in [&[&*latest][..], &[&latest, "--restorable"]] {
        let (_, notes) = backup.run("wait", None, flags).await?;
        assert!(!notes.contains("Warning"), "{notes}");
    }
    let early = format!("--revision={}", first_base - 1);
    let never = format!("revision {} can never be restored", first_base - 1);
    // The test gives up long before this timeout.
    let strict = [&early, "--timeout=1h"];
    let next = format!("can be restored is {first_base}");
    assert_refused(backup.run("wait", None, &strict).await, &[&never, &next]);

    // Without its cluster, the backup stands still.
    cluster.nodes[0].kill()?;
    let cannot_read =
        |status: &serde_json::Value| status["errors"].to_string().contains("cannot read");
    let status = runner.until("the cluster is missed", cannot_read).await?;
    assert_refused(backup.run("wait", None, &["--timeout=1s"]).await, &[]);

    let (history, span) = (backup.list().await?.remove(0), backup.only_span().await?);
    for (field, expected) in [
        ("phase", json!("Following")),
        ("history", json!(history.id)),
        ("revision", json!(revision)),
        ("recoverableFrom", json!(span.from)),
        ("recoverableUntil", json!(history.recovery_point)),
        ("verifiedAt", json!(history.verified_at)),
    ] {
        assert_eq!(status[field], expected, "{field}");
    }
    assert!(status["lagSeconds"].as_f64() > Some(0.2), "{status}");
    let page = runner.get("/metrics").await?;
    let metric = |name: &str| {
        let value = page
            .lines()
            .find_map(|line| line.strip_prefix(&format!("raftery_backup_{name} ")));
        anyhow::Ok(
            value
                .with_context(|| format!("no {name} in {page}"))?
                .parse::<f64>()?,
        )
    };
    let seconds = |time: Option<Timestamp>| time.unwrap_or_default().as_duration().as_secs_f64();
    for (name, expected) in [
        (
            "recovery_point_timestamp_seconds",
            seconds(history.recovery_point),
        ),
        ("verified_timestamp_seconds", seconds(history.verified_at)),
        ("revision", revision as f64),
        ("written_bytes_total", history.bytes as f64),
        ("histories_begun_total", 1.0),
    ] {
        assert_eq!(metric(name)?, expected, "{name}");
    }
    assert!(
        metric("errors")? > 0.0 && metric("failures_total")? > 0.0 && metric("stored_bytes")? > 0.0
    );
    runner.get("/livez").await?;

    cluster.start().await?;
    runner
        .until("the errors end", |status| status["errors"][0].is_null())
        .await?;
    backup.wait().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn sigterm_stores_the_rest_and_zstd_opens_a_base() -> Outcome {
    let (cluster, backup) = (single().await?, Backup::in_directory()?);
    put(&cluster, 0..5).await?;
    let at_base = State::of_cluster(&cluster).await?;
    let runner = backup.follow(&cluster, &["--interval=1h"]).await?;
    put(&cluster, 3..50).await?;
    let before_stop = Timestamp::now();
    runner.stop().await?;
    assert!(
        backup.list().await?[0]
            .recovery_point
            .map(Timestamp::as_millisecond)
            >= Some(before_stop.as_millisecond())
    );
    assert_eq!(
        backup.restore(&[]).await?.1,
        State::of_cluster(&cluster).await?
    );

    let (base, file) = (
        std::fs::read(&backup.objects("base")?[0])?,
        backup.path("base.db"),
    );
    std::fs::write(&file, zstd::decode_all(&base[..])?)?;
    assert_eq!(State::of_file(&file)?, at_base);
    crate::snapshots::etcds::Etcd::pinned()?
        .status(&file)
        .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_directory_gets_a_new_base() -> Outcome {
    let (cluster, backup) = (single().await?, Backup::in_directory()?);
    put(&cluster, 0..5).await?;
    let runner = backup.follow(&cluster, &[QUICK]).await?;
    let (directory, since) = (backup.objects_directory(), Timestamp::now());
    std::fs::rename(&directory, backup.path("removed"))?;
    runner.until_later("verifiedAt", since).await?;
    runner.stop().await?;
    assert_eq!(
        backup.restore(&[]).await?.1,
        State::of_cluster(&cluster).await?
    );
    assert_eq!(directory.metadata()?.permissions().mode() & 0o077, 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn retention_bounds_the_bucket_and_keeps_a_verified_chain() -> Outcome {
    let (cluster, backup) = (single().await?, Backup::in_directory()?);
    let notes = backup.objects_directory().join("0000-notes/readme");
    std::fs::create_dir_all(notes.parent().context("no parent")?)?;
    std::fs::write(&notes, "belongs to no backup")?;
    let runner = backup
        .follow(&cluster, &[QUICK, "--retention=2s", "--base-interval=1s"])
        .await?;

    // Each object of two generations expires in turn, while the backup stays restorable.
    for _ in 0..2 {
        let generation = backup.objects_with_contents()?;
        let has_expired = async || {
            put(&cluster, 0..3).await?;
            let span = backup.only_span().await;
            let span = span.unwrap_or_else(|error| panic!("{error:#}"));
            let reach = Timestamp::now().duration_since(span.from);
            assert!(span.first_revision == 1 || reach.as_secs() >= 2, "{span:?}");
            let left = Vec::from_iter(generation.iter().filter(|path| path.exists()));
            ensure!(left.is_empty(), "these remain: {left:?}");
            Ok(())
        };
        wait::until("the objects expire", TIMEOUT, has_expired).await?;
    }
    runner.stop().await?;
    assert!(notes.exists() && backup.verify(&[]).await? > 0);
    let span = backup.only_span().await?;
    let (oldest, _) = backup.restore(&[&format!("--time={}", span.from)]).await?;
    assert!(oldest.revision >= span.first_revision && span.first_revision > 1);
    assert_eq!(
        backup.restore(&[]).await?.1,
        State::of_cluster(&cluster).await?
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proven_state_outlasts_the_retention() -> Outcome {
    let (cluster, mut backup) = (single().await?, Backup::in_directory()?);
    let runner = backup.follow(&cluster, &[QUICK]).await?;
    let wanted = put(&cluster, 0..5).await?;
    backup.wait().await?;
    runner.stop().await?;
    let last = put(&cluster, 5..9).await?;

    let order = json!({"id": Timestamp::now(), "revision": wanted, "storesLastWrite": true});
    backup
        .variables
        .push(("RAFTERY_BACKUP_ORDER", order.to_string()));
    let flags = [QUICK, "--retention=1s", "--base-interval=1s"];
    let runner = backup.follow(&cluster, &flags).await?;
    for (part, revision) in [("proof", wanted), ("lastWrite", last)] {
        runner
            .until(part, |it| it["order"][part]["revision"] == revision)
            .await?;
    }
    // Each base is one retention later than the one before.
    for _ in 0..3 {
        put(&cluster, 0..1).await?;
        runner.until_later("verifiedAt", Timestamp::now()).await?;
    }
    let (restored, _) = backup.restore(&[&format!("--revision={wanted}")]).await?;
    assert_eq!(restored.revision, wanted);
    Ok(())
}
