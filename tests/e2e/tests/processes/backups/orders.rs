//! The two processes that prove a restore in place: one while clients are served, and one behind the fence.

use anyhow::Result;
use etcd_client::PutOptions;
use jiff::Timestamp;
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use serde_json::{Value, json};

use super::forks::copy;
use super::program::{Backup, Runner};
use super::state::State;
use super::{back_up, put, single};
use crate::snapshots::history::compact;

const FULL_RESTORE: &str = "A test restore has reached";
const FULL_COMPARISON: &str = "Comparing all data";

/// A new base is always due, and no upload is.
fn start(backup: &mut Backup, cluster: &Cluster, order: &Value) -> Result<Runner> {
    (backup.variables).push(("RAFTERY_BACKUP_ORDER", order.to_string()));
    backup.start(cluster, &["--interval=1h", "--base-interval=1s"])
}

/// Returns the first process, and the order for the second one.
async fn prepare(backup: &mut Backup, cluster: &Cluster, revision: i64) -> Result<(Runner, Value)> {
    let mut order = json!({
        "id": Timestamp::now(), "history": backup.list().await?[0].id, "revision": revision,
        "storesLastWrite": false, "settings": "a",
    });
    let runner = start(backup, cluster, &order)?;
    let is_prepared = |it: &Value| it["order"]["isPreparing"] == false;
    let mut status = runner.until("it is prepared", is_prepared).await?;
    assert_eq!(status["order"]["lastWrite"], Value::Null);
    (order["receipt"], order["storesLastWrite"]) = (status["order"]["receipt"].take(), json!(true));
    Ok((runner, order))
}

/// Returns the last write, and whether each proof was made in full.
async fn finish(
    backup: &mut Backup,
    cluster: &Cluster,
    order: &Value,
) -> Result<(Value, [bool; 2])> {
    let runner = start(backup, cluster, order)?;
    let is_done = |it: &Value| it["order"]["lastWrite"].is_object();
    let mut answer = runner.until("it is verified", is_done).await?["order"].take();
    assert_eq!(answer["proof"]["revision"], order["revision"]);
    let log = runner.process.output();
    runner.stop().await?;
    let in_full = [FULL_RESTORE, FULL_COMPARISON].map(|it| log.contains(it));
    Ok((answer["lastWrite"]["revision"].take(), in_full))
}

/// Counts the requests for which the member has read all of its data.
async fn full_reads(cluster: &Cluster) -> Result<u64> {
    let mut count = 0;
    for (method, kind) in [("HashKV", "unary"), ("Snapshot", "server_stream")] {
        let name = format!(
            r#"grpc_server_started_total{{grpc_method="{method}",grpc_service="etcdserverpb.Maintenance",grpc_type="{kind}"}}"#
        );
        count += cluster.nodes[0].metric(&name).await?;
    }
    Ok(count)
}

#[tokio::test(flavor = "multi_thread")]
async fn behind_the_fence_only_the_last_changes_are_read() -> Outcome {
    let (cluster, mut backup) = (single().await?, Backup::in_directory()?);
    let wanted = back_up(&backup, &cluster, 0..5).await?;
    let (runner, mut order) = prepare(&mut backup, &cluster, wanted).await?;
    runner.until_current().await?;
    let mut client = cluster.nodes[0].client().await?;
    let lease = client.lease_grant(600, None).await?.id();
    let leased = PutOptions::new().with_lease(lease);
    client.put("leased", "", Some(leased)).await?;
    let revision = put(&cluster, 3..9).await?;
    let covers = |it: &Value| {
        let receipt = it["order"]["receipt"].as_str().unwrap_or_default();
        serde_json::from_str::<Value>(receipt)
            .is_ok_and(|it| it["verified"]["revision"] == revision)
    };
    order["receipt"] = runner.until("the receipt grows", covers).await?["order"]["receipt"].take();
    let stored = put(&cluster, 0..2).await?;
    runner.stop().await?;
    compact(&mut client, stored).await?;
    client.lease_revoke(lease).await?;

    let before = full_reads(&cluster).await?;
    let found = finish(&mut backup, &cluster, &order).await?;
    assert_eq!(found, (json!(stored + 1), [false, false]));
    assert_eq!(full_reads(&cluster).await?, before);
    assert_eq!(backup.objects("base")?.len(), 1);
    assert_eq!(
        backup.restore(&[]).await?.1,
        State::of_cluster(&cluster).await?
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_backup_takes_orders_from_a_file() -> Outcome {
    let (cluster, mut backup) = (single().await?, Backup::in_directory()?);
    let wanted = back_up(&backup, &cluster, 0..5).await?;
    let directory = tempfile::tempdir()?;
    let (file, next) = (
        directory.path().join("order"),
        directory.path().join("next"),
    );
    (backup.variables).push(("RAFTERY_BACKUP_ORDER_FILE", file.display().to_string()));
    let runner = backup.start(&cluster, &[])?;
    runner.until_current().await?;

    let order = json!({"id": Timestamp::now(), "revision": wanted, "storesLastWrite": false});
    std::fs::write(&next, order.to_string())?;
    std::fs::rename(&next, &file)?;
    let is_proven = |it: &Value| it["order"]["proof"]["revision"] == wanted;
    runner.until("it is proven", is_proven).await?;
    std::fs::write(&file, "")?;
    let is_plain = |it: &Value| it["order"].is_null() && it["current"] == true;
    runner.until("the order has ended", is_plain).await?;
    runner.stop().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receipt_holds_only_for_what_it_has_proven() -> Outcome {
    let (mut cluster, mut backup) = (single().await?, Backup::in_directory()?);
    let wanted = back_up(&backup, &cluster, 0..5).await?;
    let (runner, order) = prepare(&mut backup, &cluster, wanted).await?;
    runner.stop().await?;
    cluster.nodes[0].kill()?;
    cluster.start().await?;
    let last = put(&cluster, 0..2).await?;
    let mut other_writes: Value =
        serde_json::from_str(order["receipt"].as_str().unwrap_or_default())?;
    other_writes["verified"]["fingerprint"] = json!(1);
    for (field, value, in_full) in [
        ("settings", json!("a"), [false, false]),
        ("settings", json!("b"), [true, true]),
        ("receipt", json!("of another version"), [true, true]),
        ("receipt", json!(other_writes.to_string()), [false, true]),
        ("revision", json!(wanted - 1), [true, false]),
    ] {
        let mut order = order.clone();
        order[field] = value;
        let found = finish(&mut backup, &cluster, &order).await?;
        assert_eq!(found, (json!(last), in_full), "{order}");
    }

    // The backup cannot get these revisions any more, so it begins a new history.
    let last = put(&cluster, 5..9).await?;
    compact(&mut cluster.nodes[0].client().await?, last).await?;
    let found = finish(&mut backup, &cluster, &order).await?;
    assert_eq!(found, (json!(last), [false, true]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_after_the_receipt_is_found() -> Outcome {
    let (cluster, mut backup) = (single().await?, Backup::in_directory()?);
    let wanted = back_up(&backup, &cluster, 0..5).await?;
    let (runner, order) = prepare(&mut backup, &cluster, wanted).await?;
    put(&cluster, 0..1).await?;
    runner.stop().await?;
    for (kind, field) in [("changes", "hindrance"), ("base", "refusal")] {
        let mut objects = backup.objects(kind)?;
        let path = objects.remove(if kind == "base" { 0 } else { objects.len() - 1 });
        let mut bytes = std::fs::read(&path)?;
        *bytes.last_mut().expect("it has contents") ^= 1;
        std::fs::write(path, bytes)?;
        let runner = start(&mut backup, &cluster, &order)?;
        let is_found = |it: &Value| it["order"][field].to_string().contains("is damaged");
        let status = runner.until("the damage is found", is_found).await?;
        assert_eq!(status["order"]["lastWrite"], Value::Null);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_voids_a_receipt_but_a_fork_does_not() -> Outcome {
    let (mut cluster, mut backup) = (single().await?, Backup::in_directory()?);
    let (data, saved) = (cluster.nodes[0].data.clone(), backup.path("volume"));
    cluster.nodes[0].kill()?;
    copy(&data, &saved)?;
    cluster.start().await?;
    let wanted = back_up(&backup, &cluster, 0..5).await?;
    let (runner, order) = prepare(&mut backup, &cluster, wanted).await?;
    runner.stop().await?;
    cluster.nodes[0].kill()?;
    copy(&saved, &data)?;
    cluster.start().await?;
    // The revision and the last write are the same again.
    put(&cluster, 10..14).await?;
    assert_eq!(put(&cluster, 4..5).await?, wanted);
    let found = finish(&mut backup, &cluster, &order).await?;
    assert_eq!(found, (json!(wanted), [false, true]));

    let (runner, order) = prepare(&mut backup, &cluster, wanted).await?;
    runner.stop().await?;
    let before = full_reads(&cluster).await?;
    let found = finish(&mut backup, &cluster, &order).await?;
    assert_eq!(found, (json!(wanted), [false, false]));
    assert_eq!(
        (full_reads(&cluster).await?, backup.list().await?.len()),
        (before, 2)
    );
    Ok(())
}
