//! Tests of managed members whose data was copied to other addresses, and of `Admin.Recover`.

use std::io::ErrorKind;
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::{Cluster, Node, add_voter};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{etcd, http, wait};
use raftery_proto::admin::{AssignRequest, RecoverRequest, StatusResponse};
use rustix::io::Errno;
use tonic::Code;

use crate::machines::refusing;
use crate::rollback::copy_all;

const TIMEOUT: Duration = Duration::from_secs(30);
/// A running member would have campaigned after this time.
const ELECTION_TIME: Duration = Duration::from_millis(2_500);
const NEW_MEMBER_ID: u64 = 0x77;
const MOVED: &str = "copy from another address";

#[tokio::test(flavor = "multi_thread")]
async fn the_best_copy_continues_beside_the_undisturbed_original() -> Outcome {
    let mut original = small(3)?;
    original.fix_timers("asserts that the term is unchanged");
    original.start_managed().await?;
    let mut copies = small(3)?;
    for index in [2, 0, 1] {
        put(&original.nodes[index], &format!("key-{index}")).await?;
        copy(&mut original.nodes[index], &copies.nodes[index])?;
    }
    put(&original.nodes[0], "key-after").await?;
    let before = observe(&original).await?;

    copies.start_blank()?;
    let mut statuses = Vec::new();
    for (node, source) in copies.nodes.iter().zip(&original.nodes) {
        statuses.push(check_waits(node, source).await?);
    }
    let position = |index: &usize| (statuses[*index].last_term, statuses[*index].last_index);
    assert_eq!((0..3).max_by_key(position), Some(1), "{statuses:?}");
    let old = &statuses[1];
    assert_eq!(old.members.len(), 3);
    assert_eq!(observe(&original).await?, before);

    let [first, best, _] = &mut copies.nodes[..] else {
        unreachable!("the cluster has three nodes");
    };
    refuses(best, statuses[0].member_id, old.lineage).await?;
    refuses(best, old.member_id, old.lineage + 1).await?;
    recover(best, old.member_id, old.lineage).await?;
    let lineage = check_alone(best, old, 3).await?;
    assert_eq!(best.process()?.exit_status()?, None);

    first.kill()?;
    std::fs::remove_dir_all(&first.data)?;
    first.start()?;
    add_voter(best, first, NEW_MEMBER_ID).await?;
    put(first, "key-new").await?;
    refuses(best, old.member_id, old.lineage).await?;
    refuses(best, old.member_id, lineage).await?;
    for node in [&mut *first, &mut *best] {
        node.kill()?;
        node.start()?;
    }
    for node in [first, best] {
        node.serves(TIMEOUT).await?;
        let status = node.admin()?.status().await?;
        assert_eq!((status.lineage, status.members.len()), (lineage, 2));
        assert_eq!(keys(node).await?, ["key-0", "key-1", "key-2", "key-new"]);
    }
    assert_eq!(observe(&original).await?, before);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_the_only_voter_waits_too() -> Outcome {
    let mut original = managed(1).await?;
    let (source, mut copies) = (&mut original.nodes[0], small(1)?);
    put(source, "key").await?;
    copy(source, &copies.nodes[0])?;
    copies.start_blank()?;
    let node = &mut copies.nodes[0];
    let old = check_waits(node, source).await?;
    tokio::time::sleep(ELECTION_TIME).await;
    node.kill()?;
    node.start()?;
    let later = check_waits(node, source).await?;
    assert_eq!((later.term, later.last_index), (old.term, old.last_index));
    recover(node, old.member_id, old.lineage).await?;
    check_alone(node, &old, 1).await?;

    // Without an operator, a change of the URL is left to `etcdctl member update`.
    let mut unmanaged = small(1)?;
    copy(source, &unmanaged.nodes[0])?;
    unmanaged.start().await?;
    Ok(refuses(&unmanaged.nodes[0], old.member_id, old.lineage).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_recovers_without_the_links_of_proc() -> Outcome {
    let mut original = managed(1).await?;
    let (source, mut copies) = (&mut original.nodes[0], small(1)?);
    put(source, "key").await?;
    copy(source, &copies.nodes[0])?;
    copies.nodes[0].launcher = refusing(&copies, Errno::INVAL, "readlink,readlinkat").await?;
    copies.start_blank()?;
    let node = &mut copies.nodes[0];
    let old = check_waits(node, source).await?;
    recover(node, old.member_id, old.lineage).await?;
    check_alone(node, &old, 1).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_survives_kills_and_never_calls_the_old_addresses() -> Outcome {
    let mut original = managed(3).await?;
    put(&original.nodes[0], "key").await?;
    let mut old_ports = Vec::new();
    for node in &mut original.nodes {
        node.kill()?;
    }
    for node in &original.nodes {
        let port = TcpListener::bind(peer_address(node))?;
        port.set_nonblocking(true)?;
        old_ports.push(port);
    }
    // Each of these files exists during one step.
    for step in ["recovery", "wal.repair.tmp", "wal.repair", "wal.replaced-1"] {
        let mut copies = small(1)?;
        let node = &mut copies.nodes[0];
        copy_all(&original.nodes[0].data, &node.data)?;
        node.start_managed()?;
        let old = node.wait_for_status(TIMEOUT).await?;
        recover(node, old.member_id, old.lineage).await?;
        let (began, request) = (Instant::now(), node.data.join("recovery"));
        while !node.data.join(step).exists() && request.exists() && began.elapsed() < TIMEOUT {
            std::thread::yield_now();
        }
        node.kill()?;
        node.start()?;
        check_alone(node, &old, 1).await.context(step)?;
        assert!(!request.exists() && !node.data.join("wal.replaced-1").exists());
    }
    for port in old_ports {
        let call = port.accept().map_err(|error| error.kind());
        assert_eq!(call.err(), Some(ErrorKind::WouldBlock));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_is_recovered_only_after_it_has_lost_its_quorum() -> Outcome {
    let mut cluster = managed(2).await?;
    put(&cluster.nodes[1], "key").await?;
    let mut statuses = Vec::new();
    for node in &cluster.nodes {
        let status = node.admin()?.status().await?;
        refuses(node, status.member_id, status.lineage).await?;
        statuses.push(status);
    }
    cluster.nodes[0].kill()?;
    let (survivor, old) = (&mut cluster.nodes[1], &statuses[1]);
    let accepted = async || recover(survivor, old.member_id, old.lineage).await;
    wait::until("the survivor accepts the request", TIMEOUT, accepted).await?;
    let serves_anew = async || {
        ensure!(survivor.admin()?.status().await?.lineage != old.lineage);
        Ok(())
    };
    wait::until("the lineage is new", TIMEOUT, serves_anew).await?;
    check_alone(survivor, old, 1).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_without_entries_is_neither_moved_nor_recovered() -> Outcome {
    let mut cluster = small(1)?;
    cluster.start_blank()?;
    let node = &mut cluster.nodes[0];
    let identity = AssignRequest {
        incarnation: node.wait_for_status(TIMEOUT).await?.incarnation,
        cluster_id: 1,
        lineage: 2,
        member_id: 3,
        creates_cluster: false,
        cluster_version: None,
    };
    refuses(node, 0, 0).await?;
    node.admin()?.client().assign(identity).await?;
    node.kill()?;
    node.start()?;
    let status = node.wait_for_status(TIMEOUT).await?;
    assert_eq!((status.blank, status.moved_from.as_str()), (false, ""));
    let refusal = async || {
        let message = refusal(node, 3, 2).await?;
        ensure!(message.contains("has not received"), "{message}");
        Ok(())
    };
    wait::until("it has been without a leader for long", TIMEOUT, refusal).await?;
    Ok(())
}

/// Creates nodes whose directories are quick to copy.
fn small(size: usize) -> Result<Cluster> {
    let mut cluster = Cluster::new(size)?;
    for node in &mut cluster.nodes {
        node.set("segment-bytes", "1048576");
    }
    Ok(cluster)
}

async fn managed(size: usize) -> Result<Cluster> {
    let mut cluster = small(size)?;
    cluster.start_managed().await?;
    Ok(cluster)
}

/// Copies the data of a running node at one moment, like a snapshot of its volume.
fn copy(from: &mut Node, to: &Node) -> Result<()> {
    from.freeze()?;
    copy_all(&from.data, &to.data)?;
    from.thaw()
}

/// Writes a key, and waits until the node's own log has it.
async fn put(node: &Node, key: &str) -> Result<()> {
    let mut client = node.client().await?;
    client.put(key, "value", None).await?;
    // A member may apply an entry that a majority has stored before its own disk has.
    let is_stored = async || {
        let stored = std::fs::read_dir(node.data.join("wal"))?.any(|file| {
            let bytes = file.and_then(|file| std::fs::read(file.path()));
            bytes.is_ok_and(|all| all.windows(key.len()).any(|part| part == key.as_bytes()))
        });
        ensure!(stored, "{key} is not in the log's files");
        Ok(())
    };
    wait::until("the key is stored", TIMEOUT, is_stored).await?;
    Ok(())
}

async fn keys(node: &Node) -> Result<Vec<String>> {
    let pairs = etcd::read_locally(&node.client_url(), "key").await?;
    Ok(pairs.into_keys().collect())
}

fn peer_address(node: &Node) -> String {
    node.peer_url().replace("http://", "")
}

/// Returns what calls of copies would change in a cluster.
async fn observe(cluster: &Cluster) -> Result<Vec<String>> {
    let mut seen = Vec::new();
    for node in &cluster.nodes {
        let status = node.admin()?.status().await?;
        let (leader, term, rolled_back) = (status.leader_id, status.term, status.rolled_back);
        let connections = node.metric(r#"raftery_connections{port="peer"}"#).await?;
        let refused = node.metric("raftery_peers_refused_total").await?;
        seen.push(format!(
            "leader {leader:x}, term {term}, {connections} peers, {refused} refused {rolled_back}"
        ));
    }
    Ok(seen)
}

/// Checks that a copy of `source` serves only the operator, and returns its status.
async fn check_waits(node: &Node, source: &Node) -> Result<StatusResponse> {
    let status = node.wait_for_status(TIMEOUT).await?;
    ensure!(status.moved_from == source.peer_url(), "{status:?}");
    ensure!(!status.blank && status.open, "{status:?}");
    ensure!(status.leader_id == 0 && status.last_term > 0, "{status:?}");
    ensure!(node.log().contains(MOVED), "the log gives no reason");
    let is_refused = async || {
        let serializable = etcd_client::GetOptions::new().with_serializable();
        let read = node.client().await?.get("key", Some(serializable)).await;
        let error = read.err().context("a client was served")?;
        ensure!(error.to_string().contains(MOVED), "{error}");
        Ok(())
    };
    wait::until("a client gets the reason", TIMEOUT, is_refused).await?;
    // The admin port opens before the metrics port, and the client port after it.
    let probe = async |path| http::get(&format!("{}/{path}", node.metrics_url())).await;
    ensure!(probe("livez").await?.0 == 200);
    let (code, reason) = probe("readyz").await?;
    ensure!(code == 503 && reason.contains(MOVED), "{code} {reason}");
    let called = TcpStream::connect(peer_address(node));
    ensure!(called.is_err(), "the peer port is open");
    Ok(status)
}

/// Checks that the node serves its keys as the only member, at its own URLs. Returns its new lineage.
async fn check_alone(node: &mut Node, old: &StatusResponse, key_count: usize) -> Result<u64> {
    node.serves(TIMEOUT).await?;
    let status = node.admin()?.status().await?;
    ensure!(status.lineage != old.lineage && status.moved_from.is_empty());
    let [me] = &status.members[..] else {
        anyhow::bail!("other members are left: {status:?}");
    };
    ensure!(me.id == old.member_id && me.peer_urls == [node.peer_url()]);
    ensure!(me.client_urls == [node.client_url()], "{me:?}");
    let keys = keys(node).await?;
    ensure!(keys.len() == key_count, "{keys:?}");
    let recoveries = node.log().matches("recovered: this member").count();
    ensure!(recoveries <= 1, "{recoveries} recoveries");
    Ok(status.lineage)
}

async fn recover(node: &Node, member_id: u64, lineage: u64) -> Result<()> {
    let request = RecoverRequest {
        member_id,
        lineage,
        bump_revision: 0,
    };
    node.admin()?.client().recover(request).await?;
    Ok(())
}

async fn refusal(node: &Node, member_id: u64, lineage: u64) -> Result<String> {
    let error = recover(node, member_id, lineage).await.err();
    let status: tonic::Status = error.context("the request was accepted")?.downcast()?;
    ensure!(status.code() == Code::FailedPrecondition, "{status}");
    Ok(status.message().to_owned())
}

async fn refuses(node: &Node, member_id: u64, lineage: u64) -> Result<()> {
    refusal(node, member_id, lineage).await.map(drop)
}
