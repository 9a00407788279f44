//! A member with a memory limit refuses ordinary clients only when its memory is short.

use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, Node, Program};
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::ports::free_port;
use raftery_e2e::{http, wait};

use super::crowd::{Crowd, Profile};
use super::limited::{LimitedCluster, scaled_mib};
use super::{TIMEOUT, delete, fill, pool_metric};

const CLIENTS_BYTES: &str = "raftery_memory_clients_bytes";
const REFUSAL_LOG: &str = "not enough memory";
/// A lease that is not renewed expires within this time.
const LEASE_EXPIRY: Duration = Duration::from_secs(65);

#[tokio::test(flavor = "multi_thread")]
async fn clients_are_served_until_memory_is_short() -> Outcome {
    let (limit_mib, service) = (scaled_mib(512), Profile::service("config/"));
    let clients_min = if is_soak() {
        clients_of_etcd(limit_mib, &service).await?.max(5_000)
    } else {
        600
    };
    let mut cluster = Cluster::new(3)?;
    let probe_url = format!("http://127.0.0.1:{}", free_port());
    cluster.nodes[0].set("listen-probe-urls", &probe_url);
    let mut limited = LimitedCluster::start(cluster, limit_mib).await?;
    let node = &limited.cluster.nodes[0];
    let mut crowd = Crowd::at(node).await?;
    let counted_before = node.metric(CLIENTS_BYTES).await;
    let used_before = limited.groups[0].used_bytes()?;
    assert_eq!(refusals(node).await?, 0);

    let (served, error) = crowd.add_until_failure(&service).await?;
    limited.finish_step(&format!("Raftery serves {served} clients (then: {error})"))?;
    assert!(served >= clients_min, "{served} of {clients_min}: {error}");
    assert!(!error.contains("hangs"), "{error}");
    let node = &limited.cluster.nodes[0];
    check_refusal_is_reported(node).await?;
    for url in [probe_url, node.metrics_url()] {
        for path in ["livez", "readyz"] {
            let (status, body) = http::get(&format!("{url}/{path}")).await?;
            assert_eq!(status, 200, "{url}/{path}: {body}");
        }
    }

    let counted = (node.metric(CLIENTS_BYTES).await? - counted_before?) / served;
    let used = (limited.groups[0].used_bytes()? - used_before) / served;
    println!("figure: a client counts for {counted} bytes, and takes {used}");
    // The count also covers buffers that these quiet clients haven't filled.
    assert!((used * 3 / 4..used * 7 / 4).contains(&counted));

    if is_soak() {
        tokio::time::sleep(LEASE_EXPIRY).await;
    }
    assert_eq!(crowd.check().await?.interrupted, 0);
    drop(crowd);
    wait::until("new clients take the free places", TIMEOUT, async || {
        Crowd::at(node).await?.add(100, &service).await
    })
    .await?;
    Ok(limited.finish_step("all clients get an event and leave")?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_gets_all_events_of_a_deleted_prefix() -> Outcome {
    const KEYS: usize = 45_000;
    const PREFIX: &str = "/services/00000";
    let mut limited = LimitedCluster::start(Cluster::new(3)?, 512).await?;
    let node = &limited.cluster.nodes[0];
    fill(node, PREFIX, KEYS, 1).await?;
    let mut crowd = Crowd::at(node).await?;
    crowd.add(1, &Profile::watcher(PREFIX)).await?;
    delete(node, PREFIX).await?;
    // The check writes one more key.
    assert_eq!(crowd.check().await?.events, KEYS + 1);
    Ok(limited.finish_step("45,000 watched keys are deleted")?)
}

#[tokio::test(flavor = "multi_thread")]
async fn eight_large_puts_at_once_are_accepted() -> Outcome {
    let mut limited = LimitedCluster::start(Cluster::new(3)?, 256).await?;
    for node in &limited.cluster.nodes {
        let mut crowd = Crowd::at(node).await?;
        crowd.add(1, &Profile::idle("large/")).await?;
        crowd.put(8, 1_000_000).await?;
    }
    Ok(limited.finish_step("eight puts of 1 MB at once")?)
}

/// Returns how many clients one member of etcd serves before it runs out of memory.
async fn clients_of_etcd(limit_mib: u64, profile: &Profile) -> Result<u64> {
    let mut etcd = LimitedCluster::start(Cluster::running(Program::Etcd, 3)?, limit_mib).await?;
    let mut crowd = Crowd::at(&etcd.cluster.nodes[0]).await?;
    let (served, error) = crowd.add_until_failure(profile).await?;
    // The kernel may evict and reload etcd's code for a long time before it kills the process.
    let used_mib = etcd.groups[0].used_bytes()? >> 20;
    let is_full = etcd.groups[0].oom_kills()? > 0 || used_mib > limit_mib * 9 / 10;
    ensure!(
        is_full,
        "etcd failed at {served} clients and {used_mib} MiB: {error}"
    );
    let end = etcd
        .check_alive()
        .map_or_else(|exit| exit.to_string(), |()| error);
    println!("figure: etcd serves {served} clients in {limit_mib} MiB (then: {end})");
    Ok(served)
}

/// Fails unless the metrics and the log say that a client was refused for lack of memory.
pub(super) async fn check_refusal_is_reported(node: &Node) -> Result<()> {
    ensure!(refusals(node).await? > 0, "no refusal was counted");
    ensure!(
        node.log().contains(REFUSAL_LOG),
        "the log lacks {REFUSAL_LOG:?}"
    );
    Ok(())
}

async fn refusals(node: &Node) -> Result<u64> {
    let mut sum = 0;
    for pool in ["connections", "streams", "watchers"] {
        sum += pool_metric(node, "refused_total", pool).await?;
    }
    Ok(sum)
}
