//! Test of a member that needs a snapshot while clients write.

use std::num::NonZeroU64;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::GetOptions;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::proxy::{Link, Network, Shape};
use raftery_e2e::{etcd, wait, writer};
use raftery_rig::writer::{Pace, Settings};

const TIMEOUT: Duration = Duration::from_secs(30);
/// Number of writers, each with one put at a time.
const WRITERS: usize = 4;
/// Logged by the leader for each snapshot that it sends.
const SENDING_SNAPSHOT: &str = "sending a snapshot";

/// Sizes and rates of a run. They are chosen so that the log grows beyond the part kept in memory
/// while the snapshot is sent.
struct Scale {
    state_bytes: usize,
    value_bytes: usize,
    written_per_second: usize,
    link_bytes_per_second: u64,
    limit: Duration,
}

const SHORT: Scale = Scale {
    state_bytes: 160 << 20,
    value_bytes: 256 << 10,
    written_per_second: 6 << 20,
    link_bytes_per_second: 16 << 20,
    limit: Duration::from_secs(90),
};

const LONG: Scale = Scale {
    state_bytes: 2 << 30,
    value_bytes: 1 << 20,
    written_per_second: 10 << 20,
    link_bytes_per_second: 64 << 20,
    limit: Duration::from_secs(600),
};

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_needs_a_snapshot_catches_up_while_clients_write() -> Outcome {
    let form = if is_soak() { LONG } else { SHORT };
    let mut cluster = Cluster::with_fixed_timers(3, "a new leader would send another snapshot")?;
    // The default quota is 2 GiB, as etcd's.
    let quota_bytes = 4 * form.state_bytes;
    for node in &mut cluster.nodes {
        node.set("quota-backend-bytes", &quota_bytes.to_string());
    }
    let (network, doors) = Network::between(cluster.node_addresses()).await?;
    cluster.advertise(&doors);
    cluster.start().await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let late = (leader + 1) % 3;
    cluster.nodes[late].kill()?;
    let others: Vec<String> = (0..3)
        .filter(|index| *index != late)
        .map(|index| cluster.nodes[index].client_url())
        .collect();
    let start_writer = |prefix, pace| {
        let settings = Settings {
            clients: WRITERS,
            pace,
            timeout: TIMEOUT,
        };
        writer::start(others.clone(), None, prefix, form.value_bytes, settings)
    };
    let state = start_writer("state/", Pace::ClosedLoop);
    while state.acknowledged() * form.value_bytes < form.state_bytes {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    state.stop().await;
    // After a restart, the log contains only entries that the store may lack, so the late member
    // needs a snapshot.
    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        if index != late {
            node.kill()?;
            node.start()?;
        }
    }
    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        if index != late {
            node.serves(TIMEOUT).await?;
        }
    }

    let slow = Shape {
        bytes_per_second: NonZeroU64::new(form.link_bytes_per_second),
        ..Shape::default()
    };
    network.set_inbound(late, Link::Shaped(slow));
    let pace = Pace::Sequential((form.written_per_second / form.value_bytes) as u32);
    let load = start_writer("load/", pace);
    let began = Instant::now();
    cluster.nodes[late].start()?;
    wait_until_following(&cluster.nodes[late], &others, form.limit).await?;
    let took = began.elapsed();
    // Puts may fail during a leader change. They aren't counted.
    let written = load.acknowledged() * form.value_bytes;
    drop(load);
    let sent: usize = cluster
        .nodes
        .iter()
        .map(|n| n.log().matches(SENDING_SNAPSHOT).count())
        .sum();
    println!("caught up in {took:.0?}, {written} bytes written in the meantime, {sent} snapshots");
    assert!((1..=2).contains(&sent), "{sent} snapshots");
    let expected = form.written_per_second as f64 * took.as_secs_f64();
    assert!(
        written as f64 > expected / 2.0,
        "the clients wrote too little"
    );
    Ok(())
}

/// Waits until the node applies a new write within a second.
async fn wait_until_following(node: &Node, others: &[String], limit: Duration) -> Result<()> {
    let mut client = etcd::client(others).await?;
    let own = [node.client_url()];
    let mut mark = 0;
    wait::until("the late member follows the leader", limit, async || {
        mark += 1;
        let mark = mark.to_string();
        client.put("mark", &*mark, None).await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let local = GetOptions::new().with_serializable();
        let found = etcd::client(&own).await?.get("mark", Some(local)).await?;
        let found = found
            .kvs()
            .first()
            .context("the late member has no mark yet")?;
        ensure!(
            found.value_str()? == mark,
            "the late member has only mark {}",
            found.value_str()?
        );
        Ok(())
    })
    .await?;
    Ok(())
}
