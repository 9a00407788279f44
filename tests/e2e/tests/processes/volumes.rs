//! One member on volumes that are small or full, that copy on write, or that preallocate space.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use etcd_client::{Client, DeleteOptions, Error, Txn, TxnOp};
use raftery_e2e::bare::Cluster;
use raftery_e2e::environment::file_system;
use raftery_e2e::etcd::unpackable;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::volume::{FileSystem, Volume};
use raftery_e2e::wait;
use rustix::io::Errno;

use crate::machines::refusing;

const TIMEOUT: Duration = Duration::from_secs(60);
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

fn is_no_space(error: &Error) -> bool {
    matches!(error, Error::GRpcStatus(status) if status.message() == NO_SPACE)
}

/// Writes until that is refused.
async fn fill(client: &mut Client) -> Result<()> {
    let value = unpackable(256 << 10);
    for number in 0..4_000 {
        match client.put(format!("fill/{number}"), &*value, None).await {
            Ok(_) => {}
            Err(error) if is_no_space(&error) => return Ok(()),
            Err(error) => return Err(error.into()),
        }
    }
    bail!("the volume doesn't fill up")
}

/// Deletes and compacts what `fill` wrote, and waits until writes are accepted.
async fn make_room(client: &mut Client) -> Result<()> {
    let deleted = client
        .delete("fill/", Some(DeleteOptions::new().with_prefix()))
        .await?;
    let revision = deleted.header().map_or(0, |header| header.revision());
    client.compact(revision, None).await?;
    let put = async || Ok(client.put("key", "value", None).await?);
    wait::until("writes are accepted again", TIMEOUT, put).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn half_of_a_small_volume_is_available_for_data() -> Outcome {
    let mut cluster = Cluster::with_default_segments(1)?;
    let volume = Volume::mount_as(file_system()?, cluster.directory(), "m1", 128 << 20)?;
    let capacity = usize::try_from(volume.free_bytes()?)?;
    cluster.nodes[0].set_data_parent(volume.directory());
    cluster.start().await?;
    let mut client = cluster.nodes[0].client().await?;
    // A burst may be refused for a moment, until the log is cut.
    wait::until("half of the volume holds data", TIMEOUT, async || {
        fill(&mut client).await?;
        let bytes = usize::try_from(client.status().await?.db_size())?;
        ensure!(
            bytes > capacity / 2,
            "full with {bytes} of {capacity} bytes"
        );
        Ok(())
    })
    .await?;
    make_room(&mut client).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_volume_of_unknown_size_can_be_emptied() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    let volume = Volume::mount_as(file_system()?, cluster.directory(), "m1", 64 << 20)?;
    cluster.nodes[0].launcher = refusing(&cluster, Errno::NOSYS, "statfs").await?;
    let node = &mut cluster.nodes[0];
    node.set_data_parent(volume.directory());
    node.set("segment-bytes", &(2 << 20).to_string());
    node.start()?;
    node.serves(TIMEOUT).await?;
    fill(&mut node.client().await?).await?;
    node.kill()?;
    node.start()?;
    node.serves(TIMEOUT).await?;
    Ok(make_room(&mut node.client().await?).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_volume_can_be_emptied_after_losing_its_reserve() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    let volume = Volume::mount_as(file_system()?, cluster.directory(), "m1", 96 << 20)?;
    volume.leave_free(80 << 20)?;
    cluster.nodes[0].set_data_parent(volume.directory());
    cluster.start().await?;
    let mut client = cluster.nodes[0].client().await?;
    fill(&mut client).await?;

    // Another program takes the released reserve, and whatever else the member frees.
    for _ in 0..10 {
        volume.leave_free(0)?;
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    let refused = client.put("key", "value", None).await;
    assert!(refused.is_err_and(|error| is_no_space(&error)));
    Ok(make_room(&mut client).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn complete_segments_keep_no_preallocated_space_on_xfs() -> Outcome {
    const ROUNDS: usize = 32;
    let mut cluster = Cluster::new(1)?;
    let volume = Volume::mount_as(FileSystem::Xfs, cluster.directory(), "m1", 300 << 20)?;
    cluster.nodes[0].set_data_parent(volume.directory());
    cluster.start().await?;
    let store = cluster.nodes[0].data.join("store");
    let mut client = cluster.nodes[0].client().await?;
    for round in 0..ROUNDS {
        for (prefix, bytes) in [("kept", 100 << 10), ("fill", 700 << 10)] {
            let key = format!("{prefix}/{round}");
            client.put(key, unpackable(bytes), None).await?;
        }
    }
    let is_tight = async || ensure_no_preallocation(&store).map(drop);
    wait::until("written segments take only their length", TIMEOUT, is_tight).await?;

    make_room(&mut client).await?;
    let is_tight = async || {
        let names = ensure_no_preallocation(&store)?;
        let is_rewritten = |name: &String| !name.ends_with("-0000000000000000.log");
        ensure!(names.iter().any(is_rewritten), "not rewritten: {names:?}");
        Ok(())
    };
    wait::until(
        "rewritten segments take only their length",
        TIMEOUT,
        is_tight,
    )
    .await?;
    Ok(())
}

/// Checks the disk usage of all segments except the newest, and returns their names.
fn ensure_no_preallocation(store: &Path) -> Result<Vec<String>> {
    const OVERHEAD_BYTES_MAX: u64 = 64 << 10;
    let mut segments = Vec::new();
    for epoch in std::fs::read_dir(store)? {
        // The manifest is no directory.
        for file in std::fs::read_dir(epoch?.path()).into_iter().flatten() {
            let file = file?;
            let name = file.file_name().to_string_lossy().into_owned();
            if name.ends_with(".log") {
                segments.push((name, file.metadata()?));
            }
        }
    }
    segments.sort_by(|a, b| a.0.cmp(&b.0));
    segments.pop();
    ensure!(!segments.is_empty(), "no segment is complete");
    for (name, file) in &segments {
        let (length, used) = (file.len(), file.blocks() * 512);
        ensure!(
            used <= length + OVERHEAD_BYTES_MAX,
            "{name} has {length} bytes, but takes {used}"
        );
    }
    Ok(segments.into_iter().map(|(name, _)| name).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_btrfs_does_not_end_the_member() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    let volume = Volume::mount_btrfs(cluster.directory(), "m1", 200 << 20)?;
    cluster.nodes[0].set_data_parent(volume.directory());
    cluster.nodes[0].set("segment-bytes", &(4 << 20).to_string());
    cluster.start().await?;
    let mut client = cluster.nodes[0].client().await?;

    // Another program takes all space at once. Each delete is written to the log.
    for _ in 0..200 {
        volume.leave_free(0)?;
        client.delete("key", None).await?;
    }
    volume.leave_free(60 << 20)?;
    let put = async || Ok(client.put("key", "value", None).await?);
    wait::until("writes are accepted again", TIMEOUT, put).await?;

    fill(&mut client).await?;
    make_room(&mut client).await?;
    assert!(cluster.nodes[0].process()?.exit_status()?.is_none());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_quota_counts_the_request_itself() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    cluster.nodes[0].set("quota-backend-bytes", "200000");
    cluster.start().await?;
    let mut client = cluster.nodes[0].client().await?;
    let refused = client.put("key", unpackable(200_000), None).await;
    assert!(refused.is_err_and(|error| is_no_space(&error)));
    let put = |key| TxnOp::put(key, unpackable(120_000), None);
    let refused = client.txn(Txn::new().and_then([put("a"), put("b")])).await;
    assert!(refused.is_err_and(|error| is_no_space(&error)));
    // Only one branch runs.
    client
        .txn(Txn::new().and_then([put("a")]).or_else([put("b")]))
        .await?;
    Ok(())
}
