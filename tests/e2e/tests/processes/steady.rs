//! Steady load, steady size: keys that last, beside keys that come and go under new names.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use etcd_client::{Client, DeleteOptions, TxnOp};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::is_soak;
use raftery_e2e::etcd::{fill, unpackable};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{procfs, wait};

const TIMEOUT: Duration = Duration::from_secs(60);
const KEYS_PER_TXN: usize = 125;
/// The keys of one round are created, deleted and compacted together.
const KEYS_PER_ROUND: usize = 40 * KEYS_PER_TXN;
/// So many rounds at the end of a run are measured. Sizes rise and fall with each segment.
const MEASURED_ROUNDS: usize = 40;

struct Scale {
    lasting_keys: usize,
    lasting_value_bytes: usize,
    passing_keys: usize,
    segment_bytes: u64,
}

const SHORT: Scale = Scale {
    lasting_keys: 250,
    lasting_value_bytes: 4_096,
    passing_keys: 25_000,
    segment_bytes: 1 << 20,
};

const LONG: Scale = Scale {
    lasting_keys: 50_000,
    lasting_value_bytes: 500,
    passing_keys: 400_000,
    segment_bytes: 4 << 20,
};

fn bytes_below(path: &Path) -> Result<u64> {
    let metadata = std::fs::metadata(path)?;
    if !metadata.is_dir() {
        return Ok(metadata.len());
    }
    std::fs::read_dir(path)?
        .map(|entry| bytes_below(&entry?.path()))
        .sum()
}

async fn put_keys(client: &mut Client, prefix: &str, count: usize, value: &str) -> Result<()> {
    let put = |number| TxnOp::put(format!("{prefix}{number:08}"), value, None);
    fill(client, count, KEYS_PER_TXN, 1, put).await?;
    Ok(())
}

async fn run_round(client: &mut Client, round: usize) -> Result<()> {
    let prefix = format!("/registry/events/some-namespace/some-deployment-7c5ddbdf54.{round:08}.");
    put_keys(client, &prefix, KEYS_PER_ROUND, "value").await?;
    client
        .delete(prefix, Some(DeleteOptions::new().with_prefix()))
        .await?;
    // One of the lasting keys changes, so that the oldest segment always has something dead.
    let changed = client
        .put(format!("/lasting/{round:08}"), "changed", None)
        .await?;
    let revision = changed.header().context("no header")?.revision();
    client.compact(revision, None).await?;
    Ok(())
}

/// Waits until the store's files are within their bound, and the member reports their size.
pub(crate) async fn bounded_files(node: &Node, segment_bytes: u64) -> Result<u64> {
    let (bytes, _) = wait::until("the files are within their bound", TIMEOUT, async || {
        let files = bytes_below(&node.data.join("store"))?;
        let live = node.metric("etcd_mvcc_db_total_size_in_bytes").await?;
        ensure!(
            files <= 2 * live + 4 * segment_bytes,
            "{live} live bytes take {files}"
        );
        let metric = node.metric("raftery_store_file_bytes").await?;
        let status = node.admin()?.status().await?.store_file_bytes;
        let manifest = bytes_below(&node.data.join("store/manifest"))?;
        ensure!(
            [metric, status] == [files - manifest; 2],
            "{metric} and {status} for {files}, of which the manifest has {manifest}"
        );
        Ok(files)
    })
    .await?;
    Ok(bytes)
}

/// Runs rounds. Returns the highest size of the files, memory and open files in the last ones.
async fn run_rounds(
    node: &mut Node,
    scale: &Scale,
    rounds: std::ops::Range<usize>,
) -> Result<[u64; 3]> {
    let mut client = node.client().await?;
    let measured_from = rounds.end - if is_soak() { MEASURED_ROUNDS } else { 1 };
    let mut highest = [0; 3];
    for round in rounds {
        run_round(&mut client, round).await?;
        if round >= measured_from {
            let files = bounded_files(node, scale.segment_bytes).await?;
            let memory = procfs::resident_bytes(&[node.process()?.id()])?;
            let open = node.metric("process_open_fds").await?;
            highest = [0, 1, 2].map(|at| highest[at].max([files, memory, open][at]));
        }
    }
    Ok(highest)
}

/// Returns the mean time of a start over further rounds, in microseconds. It rises and falls with the
/// tombstones that wait to be reclaimed.
async fn mean_start_time(node: &mut Node, first_round: usize) -> Result<u64> {
    let mut sum = 0;
    for round in first_round..first_round + MEASURED_ROUNDS {
        run_round(&mut node.client().await?, round).await?;
        sum += start_time(node).await?;
    }
    Ok(sum / MEASURED_ROUNDS as u64)
}

/// Returns the shortest of some starts, in microseconds, until the member has opened its files.
async fn start_time(node: &mut Node) -> Result<u64> {
    let mut shortest = Duration::MAX;
    for _ in 0..2 {
        node.kill()?;
        let began = Instant::now();
        node.start()?;
        while node.admin()?.status().await.is_err() {
            ensure!(began.elapsed() < TIMEOUT, "{}", node.log());
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        shortest = shortest.min(began.elapsed());
        node.serves(TIMEOUT).await?;
    }
    Ok(shortest.as_micros().try_into()?)
}

async fn measure(scale: &Scale, rounds: usize) -> Result<[u64; 4]> {
    let mut cluster = Cluster::new(1)?;
    cluster.nodes[0].set("segment-bytes", &scale.segment_bytes.to_string());
    cluster.start().await?;
    let node = &mut cluster.nodes[0];
    let value = unpackable(scale.lasting_value_bytes);
    put_keys(
        &mut node.client().await?,
        "/lasting/",
        scale.lasting_keys,
        &value,
    )
    .await?;
    let [files, memory, open] = run_rounds(node, scale, 0..rounds).await?;
    let start = if is_soak() {
        mean_start_time(node, rounds).await?
    } else {
        0
    };
    node.kill()?;
    node.start()?;
    node.serves(TIMEOUT).await?;
    let all = etcd_client::GetOptions::new()
        .with_all_keys()
        .with_count_only();
    let count = node.client().await?.get("", Some(all)).await?.count();
    ensure!(
        usize::try_from(count)? == scale.lasting_keys,
        "{count} keys"
    );
    Ok([files, memory, open, start])
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_that_come_and_go_leave_nothing_behind() -> Outcome {
    if !is_soak() {
        measure(&SHORT, 4 * SHORT.passing_keys / KEYS_PER_ROUND).await?;
        return Ok(());
    }
    let rounds = LONG.passing_keys / KEYS_PER_ROUND;
    let (once, four_times) = (
        measure(&LONG, rounds).await?,
        measure(&LONG, 4 * rounds).await?,
    );
    let names = [
        "bytes of files",
        "bytes of memory",
        "open files",
        "microseconds for a start",
    ];
    for ((name, once), four_times) in names.iter().zip(once).zip(four_times) {
        println!(
            "figure: {name}: {once} after {rounds} rounds, {four_times} after four times as many"
        );
        assert!(four_times <= once + once / 4, "{name} grow");
    }
    Ok(())
}
