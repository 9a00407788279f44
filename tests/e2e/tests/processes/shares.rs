//! No client starves another, and no client makes a member run out of memory.

pub(crate) mod control_group;
mod crowd;
mod full_pool;
mod greed;
mod limited;
mod many_clients;
mod many_imported_keys;
mod many_keys;
mod many_overwrites;
mod many_users;
mod memory;
mod protocol;
pub(crate) mod raw_client;
mod slow_reads;
mod stalled_clients;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, Compare, CompareOp, GetOptions, PutOptions, Txn, TxnOp, WatchOptions};
use futures::future::try_join_all;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::etcd::{self, unpackable};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;

use self::greed::Greed;
use self::raw_client::RawClient;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Time for all ordinary requests together. A pool that waited for its stalled holders would need longer.
const ORDINARY_TIMEOUT: Duration = Duration::from_secs(25);
const POOL_BYTES: u64 = 128 << 20;
/// With more memory, a connection reaches `--max-concurrent-streams` before it has its share of the pool `streams`.
const FEW_STREAMS_POOL_BYTES: u64 = 24 << 20;
/// So many keys make a transaction long.
const SMALL_KEYS: usize = 2_000;
const PAGE_KEYS: usize = 32;
const PAGE_VALUE_BYTES: usize = 64 << 10;

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_takes_all_of_a_pool_starves_no_other() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.nodes[0].set("pool-memory-bytes", &POOL_BYTES.to_string());
    cluster.start().await?;
    let node = &cluster.nodes[0];
    let deleted_at = fill_for_greed(node).await?;
    let (of_streams, others): (Vec<_>, Vec<_>) = Greed::all(deleted_at)
        .into_iter()
        .partition(|greed| greed.pool == "streams");
    check_others_are_served(node, &others).await?;

    cluster.nodes[0].kill()?;
    cluster.set("pool-memory-bytes", &FEW_STREAMS_POOL_BYTES.to_string());
    cluster.start().await?;
    Ok(check_others_are_served(&cluster.nodes[0], &of_streams).await?)
}

async fn check_others_are_served(node: &Node, greeds: &[Greed]) -> Result<()> {
    for greed in greeds {
        let (pool, before) = (greed.pool, shortages(node, greed.pool).await?);
        let greedy = greed.start(node).await?;
        let what = format!("{greed} fills its share");
        wait::until(&what, TIMEOUT, async || {
            ensure!(shortages(node, pool).await? > before, "nothing is short");
            Ok(())
        })
        .await?;
        let served = tokio::time::timeout(ORDINARY_TIMEOUT, send_ordinary_requests(node)).await;
        let failed = || format!("beside {greed}");
        served.with_context(failed)?.with_context(failed)?;
        drop(greedy);
        wait::until(&format!("{pool} is free"), TIMEOUT, async || {
            let held = pool_metric(node, "used", pool).await?;
            ensure!(held == 0, "{held} are held");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn frozen_clients_that_fill_a_pool_give_way() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.nodes[0].set("pool-memory-bytes", &POOL_BYTES.to_string());
    cluster.start().await?;
    let node = &cluster.nodes[0];
    fill(node, "large/", 24, 1 << 20).await?;
    let list = greed::range("large/");
    let mut frozen = Vec::new();
    for _ in 0..2 {
        let client = RawClient::connect(node).await?;
        let (answer, _) = client.send(greed::RANGE, &[], list.clone(), true).await?;
        frozen.push((answer.await?, client));
    }
    let other = RawClient::connect(node).await?;
    let answer = tokio::time::timeout(ORDINARY_TIMEOUT, other.call(greed::RANGE, list)).await??;
    assert!(answer.is_ok() && answer.bytes > 24 << 20, "{answer:?}");
    assert!(pool_metric(node, "dropped_total", "answers").await? > 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn three_hundred_lists_at_once_are_all_answered() -> Outcome {
    let cluster = Cluster::started(1).await?;
    let node = &cluster.nodes[0];
    fill(node, "page/", PAGE_KEYS, PAGE_VALUE_BYTES).await?;
    let clients = try_join_all((0..10).map(|_| RawClient::connect(node))).await?;
    let list = |number: usize| clients[number % 10].call(greed::RANGE, greed::range("page/"));
    for answer in tokio::time::timeout(TIMEOUT, try_join_all((0..300).map(list))).await?? {
        let is_whole = answer.bytes > PAGE_KEYS * PAGE_VALUE_BYTES;
        assert!(answer.is_ok() && is_whole, "{answer:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_burst_of_writes_loses_no_previous_value() -> Outcome {
    const KEYS: usize = 60;
    const VALUE_BYTES: usize = 900 << 10;
    let mut cluster = Cluster::new(1)?;
    cluster.nodes[0].set("pool-memory-bytes", &POOL_BYTES.to_string());
    cluster.start().await?;
    let node = &cluster.nodes[0];
    fill(node, "old/", KEYS, VALUE_BYTES).await?;
    let client = node.client().await?;
    let delete = async |number| {
        let with_previous = etcd_client::DeleteOptions::new().with_prev_key();
        client
            .clone()
            .delete(format!("old/{number}"), Some(with_previous))
            .await
    };
    for deleted in try_join_all((0..KEYS).map(delete)).await? {
        assert_eq!(deleted.prev_kvs()[0].value().len(), VALUE_BYTES);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_with_many_open_calls_starve_no_other() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.nodes[0].set("pool-memory-bytes", &(16 << 20).to_string());
    cluster.start().await?;
    let node = &cluster.nodes[0];
    let unfinished = greed::put(100).slice(..5);
    let mut open = Vec::new();
    for _ in 0..16 {
        let client = RawClient::connect(node).await?;
        let calls = (0..300).map(|_| client.send(greed::PUT, &[], unfinished.clone(), false));
        open.push((try_join_all(calls).await?, client));
    }
    wait::until("the pool of calls is full", TIMEOUT, async || {
        let size = pool_metric(node, "size", "calls").await?;
        let used = pool_metric(node, "used", "calls").await?;
        ensure!(used <= size && used > size * 9 / 10, "{used} of {size}");
        ensure!(pool_metric(node, "refused_total", "calls").await? > 0);
        Ok(())
    })
    .await?;
    node.client().await?.put("ordinary", "x", None).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limit_on_keys_of_a_transaction_names_its_flag() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.nodes[0].set("max-txn-keys", "1500");
    cluster.start().await?;
    let node = &cluster.nodes[0];
    fill(node, "small/", 1_500, 1).await?;
    let mut client = node.client().await?;
    assert!(client.txn(guarded_put()).await?.succeeded());
    client.put("small/another", "x", None).await?;
    let refused = client.txn(guarded_put()).await.err().context("accepted")?;
    let refused = refused.to_string();
    let is_named = refused.contains("1500 keys") && refused.contains("--max-txn-keys");
    assert!(is_named, "{refused}");
    Ok(())
}

fn guarded_put() -> Txn {
    let unchanged = Compare::mod_revision("small/", CompareOp::Less, i64::MAX).with_prefix();
    let put = TxnOp::put("guarded", "x", None);
    Txn::new().when([unchanged]).and_then([put])
}

/// Sends what well-behaved clients send, on a new connection. Together these requests need every pool.
async fn send_ordinary_requests(node: &Node) -> Result<()> {
    let mut client = Client::connect([node.client_url()], None).await?;
    let value = vec![7; 200 << 10];
    let first = client.put("own", value.clone(), None).await?;
    let first = first.header().context("no header")?.revision();
    let with_previous = PutOptions::new().with_prev_key();
    let second = client
        .put("own", value.clone(), Some(with_previous))
        .await?;
    ensure!(second.prev_key().context("no previous value")?.value() == value);
    let kept = PutOptions::new().with_ignore_value();
    client.put("own", "", Some(kept)).await?;
    ensure!(client.get("own", None).await?.kvs()[0].value() == value);
    let page = client.get("page/", Some(GetOptions::new().with_prefix()));
    ensure!(page.await?.kvs().len() == PAGE_KEYS);
    ensure!(client.txn(guarded_put()).await?.succeeded());

    let since_first = WatchOptions::new().with_start_revision(first);
    let mut watch = client.watch("own", Some(since_first)).await?;
    let mut events = 0;
    while events < 3 {
        let response = watch.message().await?.context("the watch has ended")?;
        ensure!(!response.canceled(), "{}", response.cancel_reason());
        events += response.events().len();
    }
    let lease = client.lease_grant(600, None).await?.id();
    client.lease_keep_alive(lease).await?;
    let raw = RawClient::connect(node).await?;
    let streamed = raw.call(greed::RANGE_STREAM, greed::range("page/")).await?;
    ensure!(streamed.is_ok(), "{streamed:?}");
    Ok(())
}

/// Writes the keys that greedy and ordinary clients ask for. Returns the revision of a large delete.
async fn fill_for_greed(node: &Node) -> Result<i64> {
    fill(node, "small/", SMALL_KEYS, 1).await?;
    fill(node, "page/", PAGE_KEYS, PAGE_VALUE_BYTES).await?;
    fill(node, "large/", 24, 1 << 20).await?;
    fill(node, "deleted/", 8, 1 << 20).await?;
    delete(node, "deleted/").await
}

async fn delete(node: &Node, prefix: &str) -> Result<i64> {
    let all = etcd_client::DeleteOptions::new().with_prefix();
    let deleted = node.client().await?.delete(prefix, Some(all)).await?;
    Ok(deleted.header().context("no header")?.revision())
}

async fn fill(node: &Node, prefix: &str, keys: usize, value_bytes: usize) -> Result<()> {
    let client = Client::connect([node.client_url()], None).await?;
    let put = |number| TxnOp::put(format!("{prefix}{number}"), unpackable(value_bytes), None);
    let per_txn = ((1 << 20) / value_bytes).clamp(1, 128);
    etcd::fill(&client, keys, per_txn, 1, put).await.map(drop)
}

async fn pool_metric(node: &Node, name: &str, pool: &str) -> Result<u64> {
    let name = format!("raftery_pool_{name}{{pool=\"{pool}\"}}");
    node.metric(&name).await
}

/// Returns how many requests wait for a pool, were refused by it or were dropped.
async fn shortages(node: &Node, pool: &str) -> Result<u64> {
    let names = ["waiting", "refused_total", "dropped_total"];
    let counts = try_join_all(names.map(|name| pool_metric(node, name, pool))).await?;
    Ok(counts.into_iter().sum())
}
