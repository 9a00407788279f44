//! Test of a member that needs a snapshot while clients write.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::GetOptions;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::is_soak;
use raftery_e2e::etcd::{self, unpackable};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::proxy::{Link, Network, Shape};
use raftery_e2e::wait;
use tokio::task::JoinSet;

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
    let value = unpackable(form.value_bytes).into_bytes();
    Load::start(&others, "state", &value, None)
        .until(form.state_bytes)
        .await?;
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
    let load = Load::start(&others, "load", &value, Some(form.written_per_second));
    let began = Instant::now();
    cluster.nodes[late].start()?;
    wait_until_following(&cluster.nodes[late], &others, form.limit).await?;
    let took = began.elapsed();
    let written = load.stop().await?;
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

/// Clients that write new keys.
struct Load {
    written: Arc<AtomicUsize>,
    writers: JoinSet<Result<()>>,
}

impl Load {
    /// Starts writing, at this many bytes per second or as fast as possible.
    fn start(urls: &[String], prefix: &str, value: &[u8], per_second: Option<usize>) -> Self {
        let written = Arc::new(AtomicUsize::new(0));
        let mut writers = JoinSet::new();
        for writer in 0..WRITERS {
            let (written, value) = (Arc::clone(&written), value.to_vec());
            let (urls, prefix) = (urls.to_vec(), format!("{prefix}/{writer}"));
            writers.spawn(async move {
                let mut client = etcd::client(&urls).await?;
                let began = Instant::now();
                for number in 0_u32.. {
                    if let Some(per_second) = per_second {
                        let share = per_second as f64 / WRITERS as f64;
                        let due = f64::from(number) * value.len() as f64 / share;
                        tokio::time::sleep_until((began + Duration::from_secs_f64(due)).into())
                            .await;
                    }
                    // Puts may fail during a leader change. They aren't counted.
                    if client
                        .put(format!("{prefix}/{number}"), &*value, None)
                        .await
                        .is_ok()
                    {
                        written.fetch_add(value.len(), Ordering::Relaxed);
                    }
                }
                Ok(())
            });
        }
        Self { written, writers }
    }

    /// Waits until this many bytes are written, then stops.
    async fn until(self, bytes: usize) -> Result<()> {
        while self.written.load(Ordering::Relaxed) < bytes {
            ensure!(!self.writers.is_empty(), "all writers have ended");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        self.stop().await.map(drop)
    }

    /// Stops and returns the number of acknowledged bytes.
    async fn stop(mut self) -> Result<usize> {
        self.writers.shutdown().await;
        Ok(self.written.load(Ordering::Relaxed))
    }
}
