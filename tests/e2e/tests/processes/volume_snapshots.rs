//! Volumes are restored from snapshots that were taken while their members ran.

mod changed_members;
mod waits;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::future::try_join_all;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::{etcd, http, wait};
use tokio::time::{sleep, timeout};

use super::files::find;
use super::rollback::{copy_all, wait_until_readmitted, wait_until_restart_is_saved};

const TIMEOUT: Duration = Duration::from_secs(40);
const QUARANTINED: &str = "this member is quarantined";
/// The cluster version from which leaders mark their terms.
const MARKS_LEADERSHIPS: u32 = 8;

/// Returns a cluster in which `owner` is `old` on all members, and its leader.
async fn started() -> Result<(Cluster, usize)> {
    started_as(Cluster::new(3)?).await
}

async fn started_as(mut cluster: Cluster) -> Result<(Cluster, usize)> {
    cluster.start().await?;
    wait::until("the cluster version is raised", TIMEOUT, async || {
        let (_, leader) = cluster.leader(TIMEOUT).await?;
        ensure!(leader.cluster_version >= leader.cluster_version_max.min(MARKS_LEADERSHIPS));
        Ok(())
    })
    .await?;
    set_owner(&cluster.nodes[0], "old", 0).await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    Ok((cluster, leader))
}

/// Puts so many other keys, and then `owner`.
async fn set_owner(node: &Node, owner: &str, others: usize) -> Result<()> {
    let mut client = node.client().await?;
    let keys = (0..others).map(|number| format!("key-{number}"));
    for key in keys.chain(["owner".to_owned()]) {
        let put = async || Ok(client.put(&*key, owner, None).await.map(drop)?);
        wait::until("a put is acknowledged", TIMEOUT, put).await?;
    }
    Ok(())
}

/// Reads `owner` linearizably.
async fn owner(node: &Node) -> Result<String> {
    let read = async { anyhow::Ok(node.client().await?.get("owner", None).await?) };
    let answer = timeout(Duration::from_secs(1), read).await??;
    let pair = answer.kvs().first().context("there is no owner")?;
    Ok(pair.value_str()?.to_owned())
}

/// Waits until the member answers, and checks its first answer.
async fn check_owner(node: &Node, expected: &str) -> Result<()> {
    let (found, _) = wait::until("the member answers", TIMEOUT, async || owner(node).await).await?;
    ensure!(found == expected, "{} says {found}", node.name);
    Ok(())
}

fn snapshot_dir(node: &Node) -> PathBuf {
    node.data.with_extension("snapshot")
}

async fn take_snapshot(node: &mut Node) -> Result<()> {
    node.freeze()?;
    // A thread may finish a rename after the signal.
    let copy = async || {
        let _ = std::fs::remove_dir_all(snapshot_dir(node));
        copy_all(&node.data, &snapshot_dir(node))
    };
    wait::until("the volume is copied", TIMEOUT, copy).await?;
    node.thaw()
}

/// The way in which a volume goes back.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Restore {
    /// The block device is rolled back, so the member finds the files that it has created.
    InPlace,
    /// The files are copies.
    Files,
}

fn kill_and_restore(node: &mut Node, how: Restore) -> Result<()> {
    node.kill()?;
    if how == Restore::InPlace {
        let key = "start-key";
        std::fs::rename(node.data.join(key), snapshot_dir(node).join(key))?;
    }
    std::fs::remove_dir_all(&node.data)?;
    Ok(std::fs::rename(snapshot_dir(node), &node.data)?)
}

/// Waits until both members have all present entries, and `witness` knows that of `node`.
async fn wait_until_witnessed(cluster: &Cluster, node: usize, witness: usize) -> Result<()> {
    for at in [node, witness] {
        check_owner(&cluster.nodes[at], "alice").await?;
    }
    wait_until_pinged(cluster, node, witness).await
}

/// Waits until `witness` has the answers to several pings that it has sent to `node` after this call.
async fn wait_until_pinged(cluster: &Cluster, node: usize, witness: usize) -> Result<()> {
    let id = cluster.nodes[node].admin()?.status().await?.member_id;
    let name = format!("etcd_network_peer_round_trip_time_seconds_count{{To=\"{id:x}\"}}");
    let before = cluster.nodes[witness].metric(&name).await?;
    wait::until("pings are answered", TIMEOUT, async || {
        ensure!(cluster.nodes[witness].metric(&name).await? >= before + 3);
        Ok(())
    })
    .await?;
    Ok(())
}

async fn check_no_alarm(node: &Node) -> Result<()> {
    let rolled_back = node.admin()?.status().await?.rolled_back;
    ensure!(rolled_back.is_empty(), "{}: {rolled_back}", node.name);
    ensure!(!node.log().contains(QUARANTINED), "{}", node.name);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_volume_is_noticed_whoever_leads() -> Outcome {
    let restore = async |is_leader: bool| {
        let (mut cluster, leader) = started().await?;
        let victim = (leader + usize::from(!is_leader)) % 3;
        let (witness, third) = ((victim + 1) % 3, (victim + 2) % 3);
        take_snapshot(&mut cluster.nodes[victim]).await?;
        set_owner(&cluster.nodes[witness], "alice", 5).await?;
        wait_until_witnessed(&cluster, victim, witness).await?;
        kill_and_restore(&mut cluster.nodes[victim], Restore::InPlace)?;
        // No leader is left that knows what the victim has acknowledged.
        cluster.nodes[third].kill()?;
        cluster.nodes[third].start()?;
        check_owner(&cluster.nodes[third], "alice").await?;
        cluster.nodes[victim].start()?;
        wait_until_readmitted(&cluster.nodes[victim]).await?;
        check_owner(&cluster.nodes[victim], "alice").await?;
        check_no_alarm(&cluster.nodes[third]).await
    };
    tokio::try_join!(restore(true), restore(false))?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn two_restored_volumes_never_outvote_the_third_member() -> Outcome {
    let (rounds, pairs, age) = match is_soak() {
        true => (5, 5, Duration::from_secs(30)),
        false => (1, 1, Duration::ZERO),
    };
    for _ in 0..rounds {
        try_join_all((0..2 * pairs).map(|trial| restore_two(age, trial % 2 == 0))).await?;
    }
    let trials = rounds * pairs;
    println!(
        "figure: snapshots {age:?} old: {trials} times the third member kept running, and {trials} times it was \
         restarted; the cluster always resumed with all writes"
    );
    Ok(())
}

async fn restore_two(age: Duration, keeps_running: bool) -> Result<()> {
    let (mut cluster, _) = started().await?;
    for node in &mut cluster.nodes[..2] {
        take_snapshot(node).await?;
    }
    sleep(age).await;
    set_owner(&cluster.nodes[2], "alice", 20).await?;
    for restored in 0..2 {
        wait_until_witnessed(&cluster, restored, 2).await?;
    }
    cluster.nodes[..2]
        .iter_mut()
        .try_for_each(|it| kill_and_restore(it, Restore::InPlace))?;
    if !keeps_running {
        cluster.nodes[2].kill()?;
        cluster.nodes[2].start()?;
        cluster.nodes[2].wait_for_status(TIMEOUT).await?;
    }
    cluster.nodes[..2].iter_mut().try_for_each(Node::start)?;
    try_join_all(cluster.nodes.iter().map(|node| check_owner(node, "alice"))).await?;
    if keeps_running {
        try_join_all(cluster.nodes[..2].iter().map(wait_until_readmitted)).await?;
    }
    let keys = etcd::read_locally(&cluster.nodes[2].client_url(), "key-").await?;
    ensure!(keys.len() == 20, "{keys:?}");
    Ok(())
}

async fn continue_from(node: &mut Node, expected: &str) -> Result<()> {
    node.set("force-new-cluster", "true");
    node.start()?;
    check_owner(node, expected).await
}

#[tokio::test(flavor = "multi_thread")]
async fn all_restored_volumes_resume_from_the_newest_snapshot() -> Outcome {
    let (mut cluster, _) = started().await?;
    for (at, owner) in ["alice", "bob", "carol"].into_iter().enumerate() {
        set_owner(&cluster.nodes[at], owner, 5).await?;
        // A member can apply an entry before its own log has it.
        let (node, key) = (&cluster.nodes[at], format!("stored-{at}"));
        node.client().await?.put(&*key, "", None).await?;
        let stored = async || find(&node.data, "wal", key.as_bytes());
        wait::until("the log has the puts", TIMEOUT, stored).await?;
        take_snapshot(&mut cluster.nodes[at]).await?;
        if at == 0 {
            // The later snapshots must not hold this start against the first one.
            cluster.nodes[at].kill()?;
            cluster.nodes[at].start()?;
            cluster.nodes[at].serves(TIMEOUT).await?;
        }
    }
    set_owner(&cluster.nodes[0], "too late", 5).await?;
    cluster
        .nodes
        .iter_mut()
        .try_for_each(|it| kill_and_restore(it, Restore::InPlace))?;
    // The third member arrives late, however long a start takes.
    cluster.nodes[2].start()?;
    cluster.nodes[2].wait_for_status(TIMEOUT).await?;
    cluster.nodes[2].freeze()?;
    cluster.nodes[..2].iter_mut().try_for_each(Node::start)?;
    for node in &cluster.nodes[..2] {
        node.wait_for_status(TIMEOUT).await?;
    }
    // Two members that didn't wait for the third would have a leader by then.
    sleep(Duration::from_secs(1)).await;
    cluster.nodes[2].thaw()?;
    for node in &cluster.nodes {
        check_owner(node, "carol").await?;
        check_no_alarm(node).await?;
    }
    Ok(())
}

/// How the member with the lost writes meets the other history.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Fork {
    /// The leader's log is shorter than its own.
    Shorter,
    /// The leader's log is longer, and has the same terms.
    SameTerm,
    /// It lacks entries that the leader has dropped, so it receives a snapshot.
    BehindSnapshot,
    /// It remembers a start that the restored member has forgotten.
    AfterRestart,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_another_history_is_quarantined_and_keeps_its_data() -> Outcome {
    let forks = [
        Fork::Shorter,
        Fork::SameTerm,
        Fork::BehindSnapshot,
        Fork::AfterRestart,
    ];
    let fork = async |fork| diverge(fork).await.with_context(|| format!("{fork:?}"));
    try_join_all(forks.map(fork)).await?;
    Ok(())
}

/// One volume goes back while another member lags and the third is down. No rule can save the writes then.
async fn diverge(fork: Fork) -> Result<()> {
    let (mut cluster, leader) = started().await?;
    let lagging = (leader + usize::from(fork != Fork::SameTerm)) % 3;
    let (restored, holder) = ((lagging + 1) % 3, (lagging + 2) % 3);
    take_snapshot(&mut cluster.nodes[restored]).await?;
    cluster.nodes[lagging].kill()?;
    if fork == Fork::AfterRestart {
        cluster.nodes[restored].kill()?;
        cluster.nodes[restored].start()?;
        wait_until_restart_is_saved(&cluster.nodes[restored], &cluster.nodes[holder]).await?;
    }
    let (lost, later) = match fork {
        Fork::Shorter => (100, 0),
        Fork::SameTerm | Fork::BehindSnapshot | Fork::AfterRestart => (5, 100),
    };
    set_owner(&cluster.nodes[holder], "alice", lost).await?;
    cluster.nodes[holder].kill()?;
    kill_and_restore(&mut cluster.nodes[restored], Restore::InPlace)?;
    for at in [restored, lagging] {
        cluster.nodes[at].start()?;
    }
    check_owner(&cluster.nodes[restored], "old").await?;
    set_owner(&cluster.nodes[restored], "bob", later).await?;
    if fork == Fork::BehindSnapshot {
        // Several segments of the log, which a restart doesn't read again.
        let mut client = cluster.nodes[restored].client().await?;
        for _ in 0..12 {
            client.put("large", etcd::unpackable(1 << 20), None).await?;
        }
        for at in [restored, lagging] {
            cluster.nodes[at].kill()?;
            cluster.nodes[at].start()?;
            check_owner(&cluster.nodes[at], "bob").await?;
        }
    }

    let node = &mut cluster.nodes[holder];
    node.start()?;
    check_quarantined(node, 1).await?;
    wait::until("the proof is stored", TIMEOUT, async || {
        let mut names = std::fs::read_dir(&node.data)?.flatten();
        let is_proof = |name: &str| name.starts_with("diverged-") && !name.contains('.');
        ensure!(names.any(|it| is_proof(&it.file_name().to_string_lossy())));
        Ok(())
    })
    .await?;
    for at in [restored, lagging] {
        check_owner(&cluster.nodes[at], "bob").await?;
        check_no_alarm(&cluster.nodes[at]).await?;
    }

    if fork == Fork::Shorter {
        let etcdctl =
            etcd::Etcdctl::new(&Vec::from_iter(cluster.nodes.iter().map(Node::client_url)));
        // Each process of Go's client picks one of the three endpoints.
        for _ in 0..12 {
            etcdctl.run(&["put", "other", "value"]).await?;
        }
    }

    // Without any peer, only the stored proof can keep it from serving.
    cluster.nodes.iter_mut().try_for_each(Node::kill)?;
    let node = &mut cluster.nodes[holder];
    node.start()?;
    check_quarantined(node, 2).await?;
    let file = node.data.with_extension("db");
    let etcdctl = etcd::Etcdctl::new(&[node.client_url()]);
    (etcdctl.run(&["snapshot", "save", &file.to_string_lossy()])).await?;
    let saved = std::fs::read(file)?;
    ensure!(saved.windows(5).any(|it| it == b"alice"));
    node.kill()?;
    continue_from(node, "alice").await
}

/// Waits until the node has said so many times that it is quarantined. It must not answer a read before or after.
async fn check_quarantined(node: &Node, times: usize) -> Result<()> {
    let (answer, _) = wait::until("the member is quarantined", TIMEOUT, async || {
        if let Ok(found) = owner(node).await {
            return Ok(Some(found));
        }
        ensure!(node.log().matches(QUARANTINED).count() >= times);
        ensure!(node.metric("raftery_member_quarantined").await? == 1);
        Ok(None)
    })
    .await?;
    if let Some(found) = answer.or(owner(node).await.ok()) {
        bail!("the diverged member says {found}");
    }
    let serializable = etcd::read_locally(&node.client_url(), "owner").await;
    ensure!(serializable.is_err(), "{serializable:?}");
    for (route, expected) in [("livez", 200), ("readyz", 503), ("health", 503)] {
        let (code, page) = http::get(&format!("{}/{route}", node.client_url())).await?;
        ensure!(code == expected, "/{route}: {code} {page}");
    }
    Ok(())
}
