//! The largest and the most expensive requests, at members with limited memory.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::WatchOptions;
use futures::future::{select_all, try_join_all};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use raftery_proto::etcdserverpb as pb;

use super::crowd::{Crowd, Profile};
use super::greed::{self, Greed, Manner, PUT, RANGE, RANGE_STREAM, TXN, WATCH};
use super::limited::LimitedCluster;
use super::raw_client::{RawClient, frame, read};
use super::{
    ORDINARY_TIMEOUT, POOL_BYTES, TIMEOUT, delete, fill, fill_for_greed, send_ordinary_requests,
};

const LIMIT_MIB: u64 = 512;
/// Clients with a lease and a watch each, which stay connected during all loads.
const CLIENTS: u64 = 5_000;
/// Connections with the same greed to each member.
const CONNECTIONS: usize = 2;
const LOAD_TIME: Duration = Duration::from_secs(3);
/// Time in which all kinds of greed are at work together. Stalled calls are dropped in it.
const ALL_LOADS_TIME: Duration = Duration::from_secs(40);

#[tokio::test(flavor = "multi_thread")]
async fn members_with_a_memory_limit_refuse_what_exceeds_it() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.set("pool-memory-bytes", &POOL_BYTES.to_string());
    cluster.start().await?;
    let node = &cluster.nodes[0];
    let sum_mib = (POOL_BYTES >> 20).to_string();
    let is_sum = |line: &str| line.contains("sum_mib") && line.contains(&sum_mib);
    assert!(node.log().lines().any(is_sum), "{}", node.log());
    fill_beyond_limits(node).await?;
    tokio::time::timeout(ORDINARY_TIMEOUT, exceed_each_limit(node)).await??;
    Ok(check_recovery(&cluster).await?)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes; `make soak CASE=memory` runs it"]
async fn members_with_a_memory_limit_survive_the_worst_requests() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    cluster.set("quota-backend-bytes", "-1");
    let mut limited = LimitedCluster::start(cluster, LIMIT_MIB).await?;
    let node = &limited.cluster.nodes[0];
    let deleted_at = fill_beyond_limits(node).await?;
    fill(node, "largest-allowed/", 36, 1 << 20).await?;
    fill(node, "large-for-writes/", 64, 1 << 20).await?;
    // At the other members, the greedy clients can take all the memory.
    let mut crowd = Crowd::at(node).await?;
    crowd.add(CLIENTS, &Profile::service("config/")).await?;
    limited.finish_step(&format!("{CLIENTS} clients at the first member"))?;

    let mut greeds = Greed::all(deleted_at);
    greeds.extend(worst_allowed());
    for greed in &greeds {
        let greed = std::slice::from_ref(greed);
        load(&mut limited, &greed[0].to_string(), greed, LOAD_TIME).await?;
    }
    load(&mut limited, "all at once", &greeds, ALL_LOADS_TIME).await?;
    check_recovery(&limited.cluster).await?;
    let interrupted = crowd.check().await?.interrupted;
    Ok(limited.finish_step(&format!(
        "all clients still work, and {interrupted} were interrupted"
    ))?)
}

/// Returns the revision of a large delete.
async fn fill_beyond_limits(node: &Node) -> Result<i64> {
    let deleted_at = fill_for_greed(node).await?;
    fill(node, "larger/", 40, 1 << 20).await?;
    fill(node, "many/", 21_000, 1).await?;
    Ok(deleted_at)
}

async fn check_recovery(cluster: &Cluster) -> Result<()> {
    cluster.wait_until_caught_up(TIMEOUT).await?;
    for node in &cluster.nodes {
        // The member may still work off the last load.
        let served = async || send_ordinary_requests(node).await;
        wait::until("ordinary requests are served", TIMEOUT, served).await?;
    }
    Ok(())
}

async fn exceed_each_limit(node: &Node) -> Result<()> {
    let client = RawClient::connect(node).await?;
    let delete_with_values = pb::DeleteRangeRequest {
        key: "larger/".into(),
        range_end: "larger0".into(),
        prev_kv: true,
    };
    let counted = pb::RangeRequest {
        // A filter visits every key.
        max_mod_revision: 1,
        ..greed::range_request("many/")
    };
    for (path, message, limit) in [
        (RANGE, greed::range("large"), "--pool-memory-bytes"),
        (RANGE, greed::sorted("large", 0), "--pool-memory-bytes"),
        (
            "/etcdserverpb.KV/DeleteRange",
            frame(&delete_with_values),
            "--pool-memory-bytes",
        ),
        (TXN, greed::write_and(counted), "--max-txn-keys"),
        (PUT, greed::put(3 << 20), "vs. 2097152"),
    ] {
        let refused = client.call(path, message).await?.status;
        ensure!(refused.message().contains(limit), "{path}: {refused}");
    }
    let streamed = client.call(RANGE_STREAM, greed::range("large")).await?;
    ensure!(streamed.bytes > 64 << 20, "a stream has no limit");

    let head = greed::put(1 << 20).slice(..5);
    let puts = try_join_all((0..40).map(|_| client.send(PUT, &[], head.clone(), false))).await?;
    let (answers, _streams): (Vec<_>, Vec<_>) = puts.into_iter().unzip();
    let answers = answers
        .into_iter()
        .map(|answer| read(answer, Duration::ZERO));
    let refused = select_all(answers.map(Box::pin)).await.0?.status;
    ensure!(refused.message() == "etcdserver: too many requests");
    let pool = refused.metadata().get("raftery-pool");
    ensure!(pool.is_some_and(|pool| pool == "requests"), "{refused:?}");

    fill(node, "revision/", 64, 1 << 20).await?;
    let options = WatchOptions::new().with_prefix().with_prev_key();
    let options = options.with_start_revision(delete(node, "revision/").await?);
    let mut watch = node
        .client()
        .await?
        .watch("revision/", Some(options))
        .await?;
    loop {
        let response = watch.message().await?.context("the watch has ended")?;
        if response.canceled() {
            ensure!(response.cancel_reason().contains("--pool-memory-bytes"));
            return Ok(());
        }
    }
}

/// Returns the largest requests that are allowed, as often as a connection may have them.
fn worst_allowed() -> Vec<Greed> {
    use Manner::{ReadsNothing, Repeats};
    let written_with_all = greed::write_and(greed::range_request("large/"));
    let written_with_more = greed::write_and(greed::range_request("large-for-writes/"));
    let watchers = greed::watch(&"k".repeat(100 << 10), 0).repeat(100).into();
    let new_events = greed::watch("greedy", 0);
    vec![
        Greed::new(
            "answers",
            Repeats,
            100,
            RANGE,
            &greed::range("largest-allowed/"),
        ),
        // Only a member without other clients has room for these three.
        Greed::new("answers", Repeats, 100, RANGE, &greed::range("large")),
        Greed::new("answers", Repeats, 100, TXN, &written_with_more),
        Greed::new("watchers", ReadsNothing, 20, WATCH, &watchers),
        Greed::new("answers", Repeats, 100, RANGE, &greed::sorted("large/", 0)),
        Greed::new("answers", Repeats, 100, TXN, &written_with_all),
        Greed::new(
            "answers",
            ReadsNothing,
            2_000,
            RANGE,
            &greed::range("page/1"),
        ),
        Greed::new("answers", Repeats, 2_000, TXN, &greed::write_and_get()),
        Greed::new("answers", ReadsNothing, 2_000, TXN, &greed::write_and_get()),
        Greed::new("requests", Repeats, 500, PUT, &greed::put(1_500 << 10)),
        Greed::new("requests", Repeats, 2_000, PUT, &greed::put(16_000)),
        Greed::new("watch_events", ReadsNothing, 1_500, WATCH, &new_events),
        Greed::new(
            "unread_answers",
            ReadsNothing,
            700,
            greed::OBSERVE,
            &greed::observe("large"),
        ),
        Greed::new(
            "watch_events",
            ReadsNothing,
            1_500,
            WATCH,
            &greed::watch("large", 1),
        ),
    ]
}

async fn load(
    limited: &mut LimitedCluster,
    name: &str,
    greeds: &[Greed],
    time: Duration,
) -> Result<()> {
    let mut clients = Vec::new();
    for node in &limited.cluster.nodes {
        for greed in greeds {
            for _ in 0..CONNECTIONS {
                clients.push(greed.start(node).await?);
            }
        }
    }
    tokio::time::sleep(time).await;
    drop(clients);
    limited.finish_step(name)
}
