//! Tests of nodes with damaged files.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{Txn, TxnOp};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::etcd::unpackable;
use raftery_e2e::outcome::Outcome;
use raftery_rig::wait;

const TIMEOUT: Duration = Duration::from_secs(30);
/// Exit code of a node with a damaged store.
const EXIT_DAMAGED: i32 = 12;
const MARK: &str = "a mark that is found again in the file";
pub(crate) const LOST: &str = "raftery_store_lost_values";
pub(crate) const REPAIRED: &str = "raftery_store_repaired_segments_total";

#[tokio::test(flavor = "multi_thread")]
async fn a_log_damaged_below_its_watermark_is_kept_aside_unchanged_and_repaired_from_the_leader()
-> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let follower = (leader + 1) % 3;
    let mut client = cluster.nodes[leader].client().await?;
    client.put("marked", MARK, None).await?;
    // Only frames that are written after the mark was synced have a watermark above it.
    wait_until_followers_synced(&cluster).await?;
    for number in 0..50 {
        client.put(format!("later-{number}"), "x", None).await?;
    }
    wait_until_followers_synced(&cluster).await?;
    let node = &mut cluster.nodes[follower];
    node.kill()?;

    let (file, offset) = find(&node.data, "wal", MARK.as_bytes())?;
    let mut bytes = fs::read(&file)?;
    bytes[offset] ^= 0x01;
    fs::write(&file, &bytes)?;
    node.start()?;
    node.serves(TIMEOUT).await?;
    let log = node.log();
    let named = file
        .file_name()
        .context("the path has no file name")?
        .to_string_lossy()
        .into_owned();
    let line = log
        .lines()
        .rev()
        .find(|line| line.contains(&named) && line.contains("offset"));
    let line = line.with_context(|| format!("no line names {named} and an offset:\n{log}"))?;
    let numbers: Vec<usize> = numbers(line.split("offset").nth(1).unwrap_or_default());
    // The damaged frame begins a little before the value that it contains.
    assert!(
        numbers
            .iter()
            .any(|at| (offset - 200..=offset).contains(at)),
        "{offset}: {line}"
    );
    let aside = fs::read_dir(&node.data)?
        .filter_map(Result::ok)
        .find(|entry| entry.file_name().to_string_lossy().contains("damaged"));
    let aside = aside.context("the damaged log wasn't kept")?.path();
    assert!(
        fs::read(aside.join(&named))? == bytes,
        "the damaged file was modified"
    );

    client.put("others", "continue", None).await?;
    wait_until_followers_synced(&cluster).await?;
    let found =
        raftery_e2e::etcd::read_locally(&cluster.nodes[follower].client_url(), "later-").await?;
    assert_eq!(found.len(), 50);
    // The log is intact again, so the next start finds nothing to repair.
    let node = &mut cluster.nodes[follower];
    node.kill()?;
    let log_bytes = node.log().len();
    node.start()?;
    node.serves(TIMEOUT).await?;
    assert!(
        !node.log()[log_bytes..].contains("damaged"),
        "{}",
        &node.log()[log_bytes..]
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_torn_tail_is_left_behind_and_the_node_comes_back_whole() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let mut client = cluster.nodes[0].client().await?;
    for number in 0..50 {
        client.put(format!("key-{number:02}"), "x", None).await?;
    }
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let node = &mut cluster.nodes[2];
    node.kill()?;

    // Simulate a half-written frame behind the last whole one. The last whole frame must stay
    // intact: it may contain an acknowledged entry whose seal, which is written within 10 ms, is
    // missing because of the kill.
    let file = last_segment(&node.data)?;
    let mut bytes = fs::read(&file)?;
    let last = bytes.iter().rposition(|byte| *byte != 0);
    let behind = last.context("the segment is empty")?.next_multiple_of(8) + 64;
    bytes[behind..behind + 100].fill(0xab);
    fs::write(&file, &bytes)?;
    node.start()?;
    node.serves(TIMEOUT).await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let found = raftery_e2e::etcd::read_locally(&cluster.nodes[2].client_url(), "key-").await?;
    assert_eq!(found.len(), 50);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_store_ends_the_node_with_its_own_code_and_the_rest_goes_on() -> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let node = &mut cluster.nodes[(leader + 1) % 3];
    node.kill()?;
    // Without a valid manifest, the store can't know which of its data is durable.
    let manifest = node.data.join("store/manifest");
    let mut bytes = fs::read(&manifest)?;
    bytes[20] ^= 1;
    fs::write(&manifest, &bytes)?;
    node.start()?;
    let status = node.process()?.ended(TIMEOUT).await?;
    assert_eq!(status.code(), Some(EXIT_DAMAGED), "{status}");
    let log = node.log();
    let last = log.lines().last().context("the node logged nothing")?;
    assert!(last.contains("store/manifest"), "{last}");
    assert!(
        fs::read(&manifest)? == bytes,
        "the damaged file was modified"
    );
    let mut client = cluster.nodes[leader].client().await?;
    client.put("others", "continue", None).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_value_in_the_newest_segment_is_restored_from_the_log() -> Outcome {
    let mut cluster = Cluster::with_default_segments(3)?;
    // Otherwise a peer supplies the value.
    cluster.set("test-cluster-version-max", "10");
    cluster.start().await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let mut client = cluster.nodes[leader].client().await?;
    // The log's first segment has only 8 MiB.
    for _ in 0..10 {
        client.put("filler", unpackable(1_000_000), None).await?;
    }
    client.put("marked", MARK, None).await?;
    // The entry leaves the member's memory, but not the log's files.
    for _ in 0..12 {
        client.put("filler", unpackable(1_000_000), None).await?;
    }
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let node = &mut cluster.nodes[(leader + 1) % 3];
    let store = node.data.join("store");
    let written = async || find(&store, "log", MARK.as_bytes());
    let ((file, offset), _) = wait::until("the value is in its file", TIMEOUT, written).await?;
    let mut byte = [0];
    let file = fs::File::options().read(true).write(true).open(file)?;
    file.read_exact_at(&mut byte, offset as u64)?;
    file.write_all_at(&[byte[0] ^ 1], offset as u64)?;

    let read = raftery_e2e::etcd::read_locally(&node.client_url(), "marked").await;
    assert!(read.is_err(), "{read:?}");
    wait_for_metric(node, REPAIRED, 1).await?;
    node.serves(TIMEOUT).await?;
    let read = raftery_e2e::etcd::read_locally(&node.client_url(), "marked").await?;
    assert_eq!(read["marked"], MARK);
    Ok(())
}

async fn with_small_segments() -> Result<Cluster> {
    let mut cluster = Cluster::started(1).await?;
    let node = &mut cluster.nodes[0];
    node.process()?.kill()?;
    node.set("segment-bytes", "1048576");
    node.start()?;
    cluster.leader(TIMEOUT).await?;
    Ok(cluster)
}

/// Fills the log with puts that aren't executed, and so seal no segment of the store, until it has lost this entry.
async fn drop_from_log(node: &mut Node, index: u64) -> Result<()> {
    wait::until("the log has lost its start", TIMEOUT, async || {
        let (mut client, value) = (node.client().await?, "x".repeat(500_000));
        for _ in 0..16 {
            let put = TxnOp::put("other", &*value, None);
            client.txn(Txn::new().or_else([put])).await?;
        }
        // The store syncs four times a second.
        tokio::time::sleep(Duration::from_secs(1)).await;
        node.kill()?;
        node.start()?;
        node.serves(TIMEOUT).await?;
        ensure!(node.admin()?.status().await?.base_index >= index);
        Ok(())
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_does_not_cut_off_rot_that_the_log_cannot_repair() -> Outcome {
    let node = &mut with_small_segments().await?.nodes[0];
    node.client().await?.put("marked", MARK, None).await?;
    let marked = node.admin()?.status().await?.last_index;
    drop_from_log(node, marked).await?;
    node.kill()?;

    let (file, offset) = find(&node.data.join("store"), "log", MARK.as_bytes())?;
    let mut bytes = fs::read(&file)?;
    // A start would locate a single bit.
    bytes[offset] ^= 0b11;
    fs::write(&file, &bytes)?;
    node.start()?;
    node.process()?.ended(TIMEOUT).await?;
    assert!(fs::read(&file)? == bytes, "the damaged file was modified");
    Ok(ends_damaged(node, "a durable frame is damaged").await?)
}

/// Returns one member that has scrubbed its store, after which the value of `marked` has rotted.
async fn with_hidden_rot() -> Result<Cluster> {
    let mut cluster = with_small_segments().await?;
    let node = &mut cluster.nodes[0];
    let (store, client) = (node.data.join("store"), node.client().await?);
    let value = MARK.to_owned() + &unpackable(380_000);
    client.clone().put("marked", &*value, None).await?;
    let ((file, offset), _) = wait::until("its segment has an outline", TIMEOUT, async || {
        client
            .clone()
            .put("other", unpackable(100_000), None)
            .await?;
        let (file, offset) = find(&store, "log", MARK.as_bytes())?;
        ensure!(file.with_extension("outline").metadata()?.len() > 0);
        Ok((file, offset))
    })
    .await?;

    // A new member must need a snapshot.
    drop_from_log(node, 1).await?;
    let client = node.client().await?;

    let segment = fs::File::options().write(true).open(&file)?;
    segment.sync_all()?;
    rustix::fs::fadvise(&segment, 0, None, rustix::fs::Advice::DontNeed)?;
    let cold = client.clone().get("marked", None).await?;
    assert!(cold.kvs()[0].value() == value.as_bytes());

    wait::until("the first scrub ends", TIMEOUT, async || {
        ensure!(
            node.metric("raftery_store_scrub_end_timestamp_seconds")
                .await?
                > 0
        );
        Ok(())
    })
    .await?;
    segment.write_all_at(b"A", offset as u64)?;
    Ok(cluster)
}

pub(crate) async fn wait_for_metric(node: &Node, name: &str, expected: u64) -> Result<()> {
    let what = format!("{name} is {expected} on {}", node.name);
    wait::until(&what, TIMEOUT, async || {
        let found = node.metric(name).await?;
        ensure!(found == expected, "it is {found}");
        Ok(())
    })
    .await?;
    Ok(())
}

async fn ends_damaged(node: &mut Node, reason: &str) -> Result<()> {
    let status = node.process()?.ended(TIMEOUT).await?;
    ensure!(
        status.code() == Some(EXIT_DAMAGED)
            && node.log().contains(reason)
            && node.log().contains("restore a backup"),
        "{status}: {}",
        node.log()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_scrub_finds_rot_that_nobody_reads_and_the_next_start_remembers_it() -> Outcome {
    let node = &mut with_hidden_rot().await?.nodes[0];
    for _ in 0..2 {
        node.kill()?;
        node.start()?;
        wait_for_metric(node, LOST, 1).await?;
        node.serves(TIMEOUT).await?;
    }
    assert_eq!(node.log().matches("found damage in the store").count(), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_is_applied_although_its_response_needs_a_damaged_value() -> Outcome {
    let node = &mut with_hidden_rot().await?.nodes[0];
    let mut client = node.client().await?;
    let options = etcd_client::PutOptions::new().with_prev_key();
    let error = client.put("marked", "new", Some(options)).await.err();
    let error = error.context("the damaged value was served")?.to_string();
    assert!(error.contains("the write is committed"), "{error}");
    assert_eq!(client.get("marked", None).await?.kvs()[0].value(), b"new");
    Ok(wait_for_metric(node, LOST, 1).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_finds_its_rot_when_a_new_member_refuses_the_snapshot() -> Outcome {
    let mut cluster = with_hidden_rot().await?;
    cluster.add_node();
    let urls = format!("--peer-urls={}", cluster.nodes[1].peer_url());
    let add = ["member", "add", "m2", "--learner", &urls];
    cluster.etcdctl().run(&add).await?;
    cluster.nodes[1].start()?;
    wait_for_metric(&cluster.nodes[0], LOST, 1).await?;
    let log = cluster.nodes[1].log();
    assert!(!log.contains("installed the leader's snapshot"), "{log}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_rot_does_not_continue_alone() -> Outcome {
    let node = &mut with_hidden_rot().await?.nodes[0];
    node.kill()?;
    node.set("force-new-cluster", "true");
    node.start()?;
    ends_damaged(node, "frame checksum mismatch").await?;
    assert!(!node.data.join("forced-lineage").exists());
    Ok(())
}

/// Waits until all followers have synced the entries that the leader has now. Members that count as
/// caught up may still lack some.
async fn wait_until_followers_synced(cluster: &Cluster) -> Result<()> {
    let last = cluster.leader(TIMEOUT).await?.1.last_index;
    wait::until("the followers have synced the log", TIMEOUT, async || {
        let (_, status) = cluster.leader(TIMEOUT).await?;
        for member in &status.members {
            ensure!(member.match_index >= Some(last), "{last}: {member:?}");
        }
        Ok(())
    })
    .await?;
    Ok(())
}

fn numbers(text: &str) -> Vec<usize> {
    let digits = text.split(|c: char| !c.is_ascii_digit());
    digits.filter_map(|digits| digits.parse().ok()).collect()
}

pub(crate) fn segments(directory: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let mut open = vec![directory.to_owned()];
    while let Some(directory) = open.pop() {
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            if path.is_dir() {
                open.push(path);
            } else if path.extension().is_some_and(|found| found == extension) {
                found.push(path);
            }
        }
    }
    found.sort();
    Ok(found)
}

/// Returns the segment in which the log ends. Later segments are preallocated and contain only a
/// header.
fn last_segment(directory: &Path) -> Result<PathBuf> {
    const HEADER_BYTES: usize = 4096;
    let has_frames = |file: &PathBuf| {
        let bytes = fs::read(file).unwrap_or_default();
        bytes.iter().skip(HEADER_BYTES).any(|byte| *byte != 0)
    };
    let mut segments = segments(directory, "wal")?;
    segments.retain(has_frames);
    segments.pop().context("no segment contains frames")
}

/// Returns the first occurrence of some bytes in the segments, as file and offset.
pub(crate) fn find(directory: &Path, extension: &str, wanted: &[u8]) -> Result<(PathBuf, usize)> {
    for file in segments(directory, extension)? {
        let bytes = fs::read(&file)?;
        if let Some(at) = bytes
            .windows(wanted.len())
            .position(|window| window == wanted)
        {
            return Ok((file, at));
        }
    }
    anyhow::bail!("no segment contains the bytes")
}
