//! A disk that is slow to read values must not hold up heartbeats. These tests use FUSE, which can't tell
//! whether a value is cached.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use etcd_client::{Client, GetOptions, WatchOptions};
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::slowfs::{Fault, SlowFs};
use rustix::fs::{Advice, fadvise};

use super::{TIMEOUT, delete, fill};
use crate::space::disks;

/// Few enough for one step of the watch task.
const KEYS: usize = 40;
/// All reads together take longer than two election timeouts.
const READ_DELAY: Duration = Duration::from_millis(100);

#[tokio::test(flavor = "multi_thread")]
async fn slow_reads_for_watchers_do_not_depose_the_leader() -> Outcome {
    let mut cluster = Cluster::with_fixed_timers(3, "asserts that the term is unchanged")?;
    let mut disks = start_with_values(&mut cluster).await?;
    let (leader, before) = cluster.leader(TIMEOUT).await?;
    let node = &cluster.nodes[leader];
    let mut client = Client::connect([node.client_url()], None).await?;
    disks[leader].inject(Fault::SlowReads(READ_DELAY))?;
    let mut revision = 0;
    // The first watcher is up to date. The second one reads the history.
    for _ in 0..2 {
        let options = WatchOptions::new().with_prefix().with_prev_key();
        let options = options.with_start_revision(revision);
        forget_cached_pages(&node.data.join("store"))?;
        let began = Instant::now();
        let mut watch = client.watch("old/", Some(options)).await?;
        watch.message().await?.context("the watch has ended")?;
        if revision == 0 {
            revision = delete(node, "old/").await?;
        }
        let response = tokio::time::timeout(TIMEOUT, watch.message()).await??;
        let response = response.context("the watch has ended")?;
        let previous = response.events().iter().filter_map(|event| event.prev_kv());
        assert_eq!(previous.count(), KEYS);
        let took = began.elapsed();
        assert!(took > READ_DELAY * KEYS as u32 / 2, "the reads were cached");
    }
    let (_, after) = cluster.leader(TIMEOUT).await?;
    assert_eq!(after.term, before.term, "the leader changed");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_reads_for_a_range_do_not_depose_the_leader() -> Outcome {
    let mut cluster = Cluster::with_fixed_timers(3, "asserts that the term is unchanged")?;
    // Requests and heartbeats then share a thread, whichever member leads.
    cluster.set("runtime-threads", "1");
    let mut disks = start_with_values(&mut cluster).await?;
    let (leader, before) = cluster.leader(TIMEOUT).await?;
    let node = &cluster.nodes[leader];
    let mut client = Client::connect([node.client_url()], None).await?;
    disks[leader].inject(Fault::SlowReads(READ_DELAY))?;
    forget_cached_pages(&node.data.join("store"))?;
    let began = Instant::now();
    let found = client.get("old/", Some(GetOptions::new().with_prefix()));
    assert_eq!(found.await?.kvs().len(), KEYS);
    let took = began.elapsed();
    assert!(took > READ_DELAY * KEYS as u32 / 2, "the reads were cached");
    let (_, after) = cluster.leader(TIMEOUT).await?;
    assert_eq!(after.term, before.term, "the leader changed");
    Ok(())
}

/// Starts the cluster on disks with faults, and writes the keys under `old/`.
async fn start_with_values(cluster: &mut Cluster) -> Result<Vec<SlowFs>> {
    let disks = disks(cluster)?;
    cluster.start().await?;
    for number in (0..KEYS).rev() {
        fill(&cluster.nodes[0], &format!("old/{number:02}"), 1, 1).await?;
        // Keeps the kernel from reading the next value ahead.
        fill(&cluster.nodes[0], "gap", 1, 200 << 10).await?;
    }
    Ok(disks)
}

fn forget_cached_pages(directory: &Path) -> Result<()> {
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            forget_cached_pages(&path)?;
        } else if let Ok(file) = File::open(&path) {
            fadvise(&file, 0, None, Advice::DontNeed)?;
        }
    }
    Ok(())
}
