//! Bits rot in the stores of running members.

mod repairs;

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Command, Output};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{Compare, CompareOp, DeleteOptions, PutOptions, Txn, TxnOp, WatchOptions};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::etcd::{read_locally, unpackable};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::volume::Volume;
use raftery_e2e::{environment, wait};

use crate::data_directory::tree;
use crate::files::{LOST, REPAIRED, find, wait_for_metric};

const TIMEOUT: Duration = Duration::from_secs(60);
const EXIT_DAMAGED: i32 = 12;

fn key(number: usize) -> String {
    format!("marked{number}")
}

fn value(number: usize) -> String {
    format!("the value with the number {number}")
}

/// Starts the cluster, and puts three marked keys into a segment that has an outline on every member.
async fn start_marked(mut cluster: Cluster) -> Result<Cluster> {
    cluster.set("segment-bytes", "1048576");
    cluster.start().await?;
    let mut client = cluster.nodes[0].client().await?;
    for number in 0..3 {
        client.put(key(number), value(number), None).await?;
    }
    let mut count = 0;
    wait::until("the first segment has an outline", TIMEOUT, async || {
        count += 1;
        let filler = unpackable(if count <= 7 { 200_000 } else { 1 });
        client.put(format!("filler{count}"), filler, None).await?;
        for node in &cluster.nodes {
            let (file, _) = find(&node.data.join("store"), "log", value(0).as_bytes())?;
            ensure!(file.with_extension("outline").metadata()?.len() > 0);
        }
        Ok(())
    })
    .await?;
    Ok(cluster)
}

/// Returns three members that fetch no values from each other.
fn below_version_11() -> Result<Cluster> {
    let mut cluster = Cluster::new(3)?;
    cluster.set("test-cluster-version-max", "10");
    Ok(cluster)
}

fn rot(node: &Node, number: usize) -> Result<()> {
    let (file, offset) = find(&node.data.join("store"), "log", value(number).as_bytes())?;
    let file = File::options().write(true).open(file)?;
    file.write_all_at(b"T", offset as u64)?;
    Ok(file.sync_all()?)
}

async fn wait_for_line(node: &Node, line: &str) -> Result<()> {
    let what = format!("{} logs {line:?}", node.name);
    wait::until(&what, TIMEOUT, async || {
        ensure!(node.log().contains(line), "{}", node.log());
        Ok(())
    })
    .await?;
    Ok(())
}

/// Damages a value, and reads it so that the member notices.
async fn lose(node: &Node, number: usize) -> Result<()> {
    rot(node, number)?;
    let error = read_locally(&node.client_url(), &key(number)).await.err();
    match error
        .context("the value was served")?
        .downcast::<etcd_client::Error>()?
    {
        etcd_client::Error::GRpcStatus(status) => ensure!(
            status.code() as i32 == tonic::Code::Unavailable as i32
                && status.message().contains("checksum mismatch"),
            "{status}"
        ),
        other => return Err(other.into()),
    }
    Ok(())
}

async fn serves_value(node: &Node, number: usize) -> Result<()> {
    let read = read_locally(&node.client_url(), &key(number)).await?;
    ensure!(read.get(&key(number)) == Some(&value(number)), "{read:?}");
    Ok(())
}

async fn takes_writes(node: &Node) -> Result<()> {
    let put = async || Ok(node.client().await?.put("other", "value", None).await?);
    wait::until("a put succeeds", TIMEOUT, put).await.map(drop)
}

/// Returns a transaction that every member can apply only if it can read the value.
fn comparing(number: usize) -> Txn {
    let compare = Compare::value(key(number), CompareOp::Equal, value(number));
    (Txn::new().when([compare])).and_then([TxnOp::put("compared", "equal", None)])
}

fn exited(cluster: &mut Cluster) -> Result<Vec<usize>> {
    let mut exited = Vec::new();
    for (at, node) in cluster.nodes.iter_mut().enumerate() {
        if let Some(status) = node.process()?.exit_status()? {
            ensure!(status.code() == Some(EXIT_DAMAGED), "{}", node.log());
            exited.push(at);
        }
    }
    Ok(exited)
}

#[tokio::test(flavor = "multi_thread")]
async fn rot_in_compacted_values_of_all_members_is_rewritten_away() -> Outcome {
    for has_outlines in [true, false] {
        restart_with_dead_rot(has_outlines).await?;
    }
    Ok(())
}

/// Segments of small values have no outlines.
async fn restart_with_dead_rot(has_outlines: bool) -> Result<()> {
    let mut cluster = start_marked(Cluster::new(3)?).await?;
    let mut client = cluster.nodes[0].client().await?;
    let prefix = DeleteOptions::new().with_prefix();
    client.delete("marked", Some(prefix)).await?;
    let put = client.put("other", "value", None).await?;
    let revision = put.header().context("no header")?.revision();
    client.compact(revision, None).await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    for (number, node) in cluster.nodes.iter_mut().enumerate() {
        node.kill()?;
        if !has_outlines {
            let (file, _) = find(&node.data.join("store"), "log", value(number).as_bytes())?;
            fs::remove_file(file.with_extension("outline"))?;
        }
        rot(node, number)?;
    }
    for node in &mut cluster.nodes {
        node.start()?;
    }
    for node in &mut cluster.nodes {
        node.serves(TIMEOUT).await?;
        wait_for_metric(node, REPAIRED, 1).await?;
        wait_for_metric(node, "raftery_store_damaged_segments", 0).await?;
        assert!(read_locally(&node.client_url(), "marked").await?.is_empty());
        node.client().await?.hash_kv(0).await?;
        takes_writes(node).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rot_below_the_page_cache_is_repaired_from_the_cache() -> Outcome {
    let mut cluster = Cluster::new(1)?;
    let volume = Volume::mount(cluster.directory(), "m1", 64 << 20)?;
    let image = cluster.directory().join("m1.image");
    cluster.nodes[0].set_data_parent(volume.directory());
    let mut cluster = start_marked(cluster).await?;
    let node = &mut cluster.nodes[0];
    for (number, is_forced) in [(0, false), (1, true)] {
        node.kill()?;
        let (file, offset) = find(&node.data.join("store"), "log", value(number).as_bytes())?;
        // The record's header tells the store's copy from the log's.
        let record = fs::read(file)?[offset - 60..offset + 8].to_vec();
        let (device, file) = (fs::read(&image)?, File::options().write(true).open(&image)?);
        // Deleted files may have left further copies.
        for (at, _) in (device.windows(record.len()).enumerate()).filter(|(_, it)| *it == record) {
            file.write_all_at(b"T", at as u64 + 60)?;
        }
        node.set("force-new-cluster", &is_forced.to_string());
        node.start()?;
        wait_for_metric(node, REPAIRED, 1).await?;
        takes_writes(node).await?;

        let (file, _) = find(&node.data.join("store"), "log", value(number).as_bytes())?;
        rustix::fs::fadvise(File::open(file)?, 0, None, rustix::fs::Advice::DontNeed)?;
        serves_value(node, number).await?;
    }
    // A forced recovery verifies the store before it gives up the other members.
    let log = node.log();
    assert!(log.rfind("repaired the store") < log.rfind("starting this member"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_all_lose_a_value_keep_their_quorum() -> Outcome {
    let mut cluster = start_marked(below_version_11()?).await?;
    for (number, node) in cluster.nodes.iter().enumerate() {
        rot(node, number)?;
    }
    // The scrub of each start finds the damage.
    for node in &mut cluster.nodes {
        node.kill()?;
    }
    for node in &mut cluster.nodes {
        node.start()?;
    }
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    wait_for_line(&cluster.nodes[leader], "keeps running with a damaged store").await?;
    for (number, node) in cluster.nodes.iter().enumerate() {
        wait_for_metric(node, LOST, 1).await?;
        takes_writes(node).await?;
        serves_value(node, (number + 1) % 3).await?;
        assert!(
            read_locally(&node.client_url(), &key(number))
                .await
                .is_err()
        );
    }
    let refused = "the leader's store is damaged too";
    wait::until("the leader refuses two exits", TIMEOUT, async || {
        let nodes = cluster.nodes.iter();
        ensure!(nodes.filter(|it| it.log().contains(refused)).count() >= 2);
        Ok(())
    })
    .await?;
    assert!(exited(&mut cluster)?.is_empty());

    // Once no revision needs the values, the members repair themselves.
    let mut client = cluster.nodes[0].client().await?;
    let puts = (0..3).map(|number| TxnOp::put(key(number), value(number), None));
    let put = client
        .txn(Txn::new().and_then(Vec::from_iter(puts)))
        .await?;
    let revision = put.header().context("no header")?.revision();
    client.compact(revision, None).await?;
    for (number, node) in cluster.nodes.iter().enumerate() {
        wait_for_metric(node, REPAIRED, 1).await?;
        serves_value(node, number).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_members_that_cannot_apply_an_entry_only_one_exits() -> Outcome {
    let mut cluster = start_marked(below_version_11()?).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let (follower, intact) = ((leader + 1) % 3, (leader + 2) % 3);
    rot(&cluster.nodes[leader], 0)?;
    rot(&cluster.nodes[follower], 0)?;
    let mut client = cluster.nodes[intact].client().await?;
    assert!(client.txn(comparing(0)).await?.succeeded());

    let (first, _) = wait::until("a member exits", TIMEOUT, async || {
        exited(&mut cluster)?.first().copied().context("all run")
    })
    .await?;
    let second = leader + follower - first;
    wait_for_line(&cluster.nodes[second], "is being replaced first").await?;
    wait_for_metric(&cluster.nodes[second], "raftery_store_stalled", 1).await?;
    // The stalled member is a part of this quorum.
    takes_writes(&cluster.nodes[intact]).await?;

    // The operator replaces a member only after it has exited several times.
    cluster.nodes[first].start()?;
    cluster.nodes[first].process()?.ended(TIMEOUT).await?;
    assert_eq!(exited(&mut cluster)?, [first]);

    // A stop must not skip the entry either.
    let node = &mut cluster.nodes[second];
    node.process()?.signal(rustix::process::Signal::TERM)?;
    node.process()?.ended(TIMEOUT).await?;
    node.start()?;
    wait_for_metric(node, "raftery_store_stalled", 1).await?;
    Ok(takes_writes(&cluster.nodes[intact]).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_member_stays_while_it_is_needed() -> Outcome {
    let mut cluster = start_marked(below_version_11()?).await?;
    lose(&cluster.nodes[0], 0).await?;
    let status = cluster.nodes[0].process()?.ended(TIMEOUT).await?;
    assert_eq!(status.code(), Some(EXIT_DAMAGED));

    cluster.nodes[2].kill()?;
    cluster.nodes[0].start()?;
    wait_for_line(&cluster.nodes[0], "the cluster needs this member's vote").await?;
    Ok(takes_writes(&cluster.nodes[1]).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_continues_without_a_previous_value_that_is_lost() -> Outcome {
    let cluster = start_marked(Cluster::new(1)?).await?;
    let mut client = cluster.nodes[0].client().await?;
    lose(&cluster.nodes[0], 0).await?;
    let options = WatchOptions::new().with_prefix().with_prev_key();
    let mut watch = client.watch("marked", Some(options)).await?;
    let created = watch.message().await?.context("the stream ended")?;
    assert!(created.created());
    for (number, expected) in [(0, None), (1, Some(value(1).into_bytes()))] {
        client.delete(key(number), None).await?;
        let response = tokio::time::timeout(TIMEOUT, watch.message()).await??;
        let response = response.context("the stream ended")?;
        let previous = response.events()[0].prev_kv();
        assert_eq!(previous.map(|it| it.value().to_vec()), expected);
    }
    Ok(())
}

fn salvage(data: &Path, output: &Path) -> Result<Output> {
    let mut command = Command::new(environment::node()?);
    command.arg("salvage").arg("--data-dir").arg(data);
    Ok(command.arg("--output").arg(output).output()?)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_intact_keys_of_a_last_copy_are_salvaged_and_restored() -> Outcome {
    let mut cluster = start_marked(Cluster::new(1)?).await?;
    let snapshot = cluster.directory().join("salvaged.db");
    let node = &mut cluster.nodes[0];
    let mut client = node.client().await?;
    let lease = client.lease_grant(600, None).await?.id();
    let leased = PutOptions::new().with_lease(lease);
    client
        .put("leased", "x".repeat(9_000), Some(leased))
        .await?;
    client.delete(key(2), None).await?;
    let fillers = read_locally(&node.client_url(), "filler").await?;
    let refusal = |data: &Path, expected: &str| -> Result<()> {
        let output = salvage(data, &snapshot)?;
        let text = String::from_utf8(output.stderr)?;
        ensure!(
            !output.status.success() && text.contains(expected),
            "{text}"
        );
        Ok(())
    };
    refusal(&node.data, "stop the member first")?;
    refusal(&node.data.join("store"), "contains no store")?;

    lose(node, 0).await?;
    assert!(client.txn(comparing(0)).await.is_err());
    let status = node.process()?.ended(TIMEOUT).await?;
    assert!(status.code() == Some(EXIT_DAMAGED) && node.log().contains("salvage"));

    let before = tree(&node.data)?;
    let report = String::from_utf8(salvage(&node.data, &snapshot)?.stdout)?;
    let keys = fillers.len() + 2;
    assert_eq!(
        report,
        format!(
            "lost: key \"marked0\", written at revision 2\n\
             not applied: 1 later writes are only in the write-ahead log\n\
             saved {keys} keys at revision {}\n",
            keys + 4
        )
    );
    assert_eq!(tree(&node.data)?, before);
    refusal(&node.data, "File exists")?;

    let mut restored = Cluster::new(1)?;
    restored.set("import-file", &snapshot.display().to_string());
    restored.start().await?;
    let (url, mut client) = (
        restored.nodes[0].client_url(),
        restored.nodes[0].client().await?,
    );
    assert_eq!(
        read_locally(&url, "marked").await?,
        [(key(1), value(1))].into()
    );
    assert!(read_locally(&url, "filler").await? == fillers);
    let found = client.get("leased", None).await?;
    assert_eq!(
        (found.kvs()[0].lease(), found.kvs()[0].value().len()),
        (lease, 9_000)
    );
    assert_eq!(
        client.lease_time_to_live(lease, None).await?.granted_ttl(),
        600
    );
    Ok(())
}
