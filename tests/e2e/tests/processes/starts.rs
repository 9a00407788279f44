//! Members answer soon after their start, and still have all data.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::Figure;
use raftery_e2e::writer::Writer;
use raftery_proto::etcdserverpb::RangeRequest;
use raftery_proto::etcdserverpb::kv_client::KvClient;
use rustix::process::Signal;
use tokio::task::JoinSet;
use tonic::transport::Endpoint;

const TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between the reads that a starting member gets.
const READ_INTERVAL: Duration = Duration::from_millis(5);
/// Number of keys that restarted members have at least.
const KEYS: usize = 10_000;

#[tokio::test(flavor = "multi_thread")]
async fn three_new_members_answer_reads_soon() -> Outcome {
    let mut founded = Figure::new("three new members answer reads", Duration::from_secs(1));
    for _ in 0..rounds() {
        let mut cluster = Cluster::with_default_segments(3)?;
        founded.add(start(&mut cluster.nodes).await?);
    }
    founded.print();
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_members_answer_reads_soon_and_have_all_data() -> Outcome {
    let mut all = Figure::new(
        "three members started at once answer reads",
        Duration::from_secs(1),
    );
    let mut one = Figure::new(
        "a member restarted into a live cluster answers reads",
        Duration::from_millis(500),
    );
    let mut cluster = Cluster::with_default_segments(3)?;
    cluster.start().await?;
    let id = cluster.leader(TIMEOUT).await?.1.cluster_id;
    let writer = start_writing(&cluster, "keys", KEYS).await?;
    let mut records = vec![writer.stop().await];
    for round in 0..rounds() {
        let writer = start_writing(&cluster, &format!("round-{round}"), 200).await?;
        for node in &mut cluster.nodes {
            node.kill()?;
        }
        records.push(writer.stop().await);
        all.add(start(&mut cluster.nodes).await?);

        cluster.wait_until_caught_up(TIMEOUT).await?;
        let (leader, _) = cluster.leader(TIMEOUT).await?;
        let follower = &mut cluster.nodes[(leader + 1) % 3];
        follower.process()?.signal(Signal::TERM)?;
        let status = follower.process()?.ended(TIMEOUT).await?;
        assert_eq!(status.code(), Some(0), "{status}");
        one.add(start(std::slice::from_mut(follower)).await?);
    }
    for node in &cluster.nodes {
        assert_eq!(node.admin()?.status().await?.cluster_id, id);
        for record in &records {
            record.check_member(&node.client_url()).await?;
        }
    }
    all.print();
    one.print();
    Ok(())
}

fn rounds() -> usize {
    if is_soak() { 20 } else { 3 }
}

/// Starts a writer and waits until this many puts are acknowledged.
async fn start_writing(cluster: &Cluster, prefix: &str, puts: usize) -> Result<Writer> {
    const PUTS_PER_SECOND: u32 = 5000;
    let writer = Writer::start(cluster.client_urls(), prefix, PUTS_PER_SECOND);
    while writer.acknowledged() < puts {
        writer.wait_for_put_after(Instant::now(), TIMEOUT).await?;
    }
    Ok(writer)
}

/// Starts these nodes at once. Returns the time until each has answered a linearizable read.
async fn start(nodes: &mut [Node]) -> Result<Duration> {
    let began = Instant::now();
    for node in &mut *nodes {
        node.start()?;
    }
    let answers = nodes
        .iter()
        .map(|node| read_until_answered(node.client_url()));
    tokio::time::timeout(TIMEOUT, futures::future::try_join_all(answers))
        .await
        .context("a started member doesn't answer reads")??;
    Ok(began.elapsed())
}

/// Sends reads to a node until it answers one. Doesn't wait for an answer before it sends the next
/// read, because a starting node may hold a read and refuse it later.
async fn read_until_answered(url: String) -> Result<()> {
    let client = KvClient::new(Endpoint::new(url)?.connect_lazy());
    let mut clock = tokio::time::interval(READ_INTERVAL);
    let mut reads = JoinSet::new();
    loop {
        tokio::select! {
            _ = clock.tick() => {
                let mut client = client.clone();
                let request = RangeRequest { key: "ready?".into(), ..Default::default() };
                reads.spawn(async move { client.range(request).await });
            }
            Some(Ok(Ok(_))) = reads.join_next() => return Ok(()),
        }
    }
}
