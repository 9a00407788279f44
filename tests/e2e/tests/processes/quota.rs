//! Tests of `--auto-compaction-mode=quota`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::GetOptions;
use futures::future::try_join_all;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;

const TIMEOUT: Duration = Duration::from_secs(30);
const QUOTA_BYTES: usize = 16 << 20;
const LARGE_BYTES: usize = 1_000_000;
const SMALL_BYTES: usize = 4_000;
const SMALL_CLIENTS: usize = 24;
const COMPACTIONS: &str = "raftery_quota_compactions_total";

#[tokio::test(flavor = "multi_thread")]
async fn overwriting_a_key_never_fills_one_member() -> Outcome {
    let cluster = start(Cluster::new(1)?, "quota").await?;
    let node = &cluster.nodes[0];
    overwrite(&[node], LARGE_BYTES).await?;
    overwrite(&[node; SMALL_CLIENTS], SMALL_BYTES).await?;
    Ok(check_compacted_without_alarm(&cluster).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn overwriting_a_key_never_fills_three_members() -> Outcome {
    let cluster = Cluster::with_fixed_timers(3, "no put may fail while both cores are busy")?;
    let cluster = start(cluster, "quota").await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    for index in [leader, (leader + 1) % 3] {
        overwrite(&[&cluster.nodes[index]], LARGE_BYTES).await?;
    }
    let all: Vec<&Node> = cluster.nodes.iter().cycle().take(SMALL_CLIENTS).collect();
    overwrite(&all, SMALL_BYTES).await?;
    Ok(check_compacted_without_alarm(&cluster).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn live_data_raises_the_alarm_and_keeps_its_history() -> Outcome {
    let cluster = start(Cluster::new(1)?, "quota").await?;
    let node = &cluster.nodes[0];
    let mut client = node.client().await?;
    // Half of this history is less than a tenth of the quota.
    for _ in 0..3 {
        client.put("key", vec![0; LARGE_BYTES], None).await?;
    }
    fill(node, |number| format!("live-{number}")).await?;
    wait_for_alarms(&cluster, 1).await?;
    let oldest = GetOptions::new().with_revision(2);
    assert_eq!(client.get("key", Some(oldest)).await?.kvs().len(), 1);
    assert_eq!(node.admin()?.status().await?.compacted_for_quota, 0);

    // One revision turns all of it into history.
    let all = etcd_client::DeleteOptions::new().with_prefix();
    client.delete("live-", Some(all)).await?;
    client.put("key", vec![0; LARGE_BYTES], None).await?;
    Ok(wait_for_alarms(&cluster, 0).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_full_of_history_recovers_when_the_mode_is_turned_on() -> Outcome {
    let mut cluster = start(Cluster::new(3)?, "periodic").await?;
    let written = fill(&cluster.nodes[0], |_| "key".to_owned()).await?;
    wait_for_alarms(&cluster, 3).await?;
    for node in &mut cluster.nodes {
        node.kill()?;
        node.set("auto-compaction-mode", "quota");
        node.start()?;
        node.serves(TIMEOUT).await?;
    }
    wait_for_alarms(&cluster, 0).await?;
    let mut client = cluster.nodes[0].client().await?;
    let at = |revision| Some(GetOptions::new().with_revision(revision));
    let middle = 2 + i64::try_from(written)? / 2;
    client.get("key", at(middle)).await?;
    let older = client.get("key", at(middle - 2)).await.err();
    let older = older.context("the older half was kept")?.to_string();
    assert!(older.contains("compacted"), "{older}");
    client.put("key", vec![0; LARGE_BYTES], None).await?;
    Ok(())
}

async fn start(mut cluster: Cluster, mode: &str) -> Result<Cluster> {
    for node in &mut cluster.nodes {
        node.set("quota-backend-bytes", &QUOTA_BYTES.to_string());
        node.set("auto-compaction-mode", mode);
    }
    cluster.start().await?;
    Ok(cluster)
}

/// Writes ten times the quota to one key, with a client for each item of `nodes`.
async fn overwrite(nodes: &[&Node], value_bytes: usize) -> Result<()> {
    let puts = (10 * QUOTA_BYTES).div_ceil(value_bytes * nodes.len());
    let clients = nodes.iter().map(async |node| {
        let mut client = node.client().await?;
        for number in 0..puts {
            let put = client.put("key", vec![0; value_bytes], None).await;
            put.with_context(|| format!("put {number} of {value_bytes} bytes on {}", node.name))?;
        }
        anyhow::Ok(())
    });
    try_join_all(clients).await.map(drop)
}

/// Writes large values until one is refused for lack of space. Returns how many were written.
async fn fill(node: &Node, key: impl Fn(usize) -> String) -> Result<usize> {
    let mut client = node.client().await?;
    for number in 0..=QUOTA_BYTES / LARGE_BYTES {
        if let Err(error) = client.put(key(number), vec![0; LARGE_BYTES], None).await {
            ensure!(error.to_string().contains("space exceeded"), "{error}");
            return Ok(number);
        }
    }
    anyhow::bail!("the quota isn't enforced")
}

async fn wait_for_alarms(cluster: &Cluster, count: usize) -> Result<()> {
    for node in &cluster.nodes {
        wait::until(&format!("{count} alarms are active"), TIMEOUT, async || {
            let alarms = node.admin()?.status().await?.alarms;
            ensure!(alarms.len() == count, "{alarms:?}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

async fn check_compacted_without_alarm(cluster: &Cluster) -> Result<()> {
    let (mut compactions, mut compacted_to) = (0, 0);
    for node in &cluster.nodes {
        let log = node.log();
        ensure!(!log.contains("NoSpace"), "{} saw an alarm", node.name);
        let status = node.admin()?.status().await?;
        ensure!(status.compacted_for_quota < status.revision, "{status:?}");
        let is_logged = log.contains("compacted the oldest history");
        ensure!(is_logged == (status.compacted_for_quota > 0), "{status:?}");
        compacted_to = status.compacted_for_quota.max(compacted_to);
        compactions += node.metric(COMPACTIONS).await?;
    }
    ensure!(compactions >= 10 && compacted_to > 0, "{compactions}");
    Ok(())
}
