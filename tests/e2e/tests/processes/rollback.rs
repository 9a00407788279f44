//! Tests of data directories that were rolled back to an earlier state, for example by restoring a
//! volume snapshot.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::etcd;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::proxy::{Link, Network};
use raftery_e2e::wait;
use raftery_proto::admin::{Role, StatusResponse};
use rustix::process::Signal;

const TIMEOUT: Duration = Duration::from_secs(20);
/// Observation time in which no leader may be elected: the wait of a restarted member, and two election timeouts.
const ELECTIONS: Duration = Duration::from_secs(7);

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_volume_was_put_back_is_told_so_and_votes_no_more_while_the_rest_goes_on()
-> Outcome {
    let mut cluster = Cluster::started(3).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let victim = (leader + 1) % 3;
    write(&cluster.nodes[leader], "before").await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;

    let node = &mut cluster.nodes[victim];
    stop(node).await?;
    let copy = node.data.with_extension("copy");
    copy_all(&node.data, &copy)?;
    node.start()?;
    node.serves(TIMEOUT).await?;
    write(&cluster.nodes[victim], "acknowledged").await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let node = &mut cluster.nodes[victim];
    assert_eq!(node.admin()?.status().await?.rolled_back, "");
    stop(node).await?;
    std::fs::remove_dir_all(&node.data)?;
    std::fs::rename(&copy, &node.data)?;
    node.start()?;

    let node = &cluster.nodes[victim];
    let status = wait_until_rolled_back(node).await?;
    assert!(!status.repairing, "its log is whole, if old");
    assert!(node.log().contains("rolled back to an earlier state"));

    // The other members continue, and the rolled-back one still replicates.
    write(&cluster.nodes[leader], "after").await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    wait::until("it has applied the writes", TIMEOUT, async || {
        let found = etcd::read_locally(&node.client_url(), "after").await?;
        ensure!(found.len() == 10, "{found:?}");
        Ok(())
    })
    .await?;

    // It doesn't vote, so no leader can be elected after the leader is killed.
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    assert_ne!(leader, victim);
    let other = 3 - leader - victim;
    cluster.nodes[leader].kill()?;
    wait::until("the other one campaigns", TIMEOUT, async || {
        let status = cluster.nodes[other].admin()?.status().await?;
        ensure!(status.role() == Role::Candidate, "{:?}", status.role());
        Ok(())
    })
    .await?;
    check_no_leader(&cluster, [victim, other]).await?;
    cluster.nodes[leader].start()?;
    cluster.nodes[leader].serves(TIMEOUT).await?;
    let (now, _) = cluster.leader(TIMEOUT).await?;
    assert_ne!(now, victim);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_volume_was_put_back_votes_no_more_however_often_it_and_its_peers_restart()
-> Outcome {
    let mut cluster = Cluster::new(3)?;
    let (network, ports) = Network::between(cluster.node_addresses()).await?;
    cluster.advertise(&ports);
    cluster.start().await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let (victim, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let node = &mut cluster.nodes[victim];
    stop(node).await?;
    let copy = node.data.with_extension("copy");
    copy_all(&node.data, &copy)?;
    node.start()?;
    node.serves(TIMEOUT).await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    wait_until_restart_is_saved(&cluster.nodes[victim], &cluster.nodes[other]).await?;

    // Only the leader and the victim have the acknowledged writes. Then the leader is killed, and
    // the victim's data is rolled back to before the writes.
    network.isolate(other, Link::Cut);
    write(&cluster.nodes[leader], "acknowledged").await?;
    cluster.nodes[leader].kill()?;
    let node = &mut cluster.nodes[victim];
    stop(node).await?;
    std::fs::remove_dir_all(&node.data)?;
    std::fs::rename(&copy, &node.data)?;
    network.heal();
    cluster.nodes[other].kill()?;
    cluster.nodes[other].start()?;

    cluster.nodes[victim].start()?;
    wait_until_rolled_back(&cluster.nodes[victim]).await?;
    for _ in 0..2 {
        cluster.nodes[victim].kill()?;
        cluster.nodes[victim].start()?;
        wait_until_rolled_back(&cluster.nodes[victim]).await?;
    }
    check_no_leader(&cluster, [victim, other]).await?;

    cluster.nodes[leader].start()?;
    cluster.nodes[other].serves(TIMEOUT).await?;
    let url = cluster.nodes[other].client_url();
    assert_eq!(etcd::read_locally(&url, "acknowledged").await?.len(), 10);
    Ok(())
}

/// Waits until `witness` has the second start of `node` on its disk. It learns of the start only
/// when it has connected again, and saves it 30 s later.
pub(crate) async fn wait_until_restart_is_saved(node: &Node, witness: &Node) -> Result<()> {
    node.wait_for_status(TIMEOUT).await?;
    let id = node.admin()?.status().await?.member_id;
    let start = format!("{id:x} 2 ");
    wait::until("the peer has saved the start", 3 * TIMEOUT, async || {
        let saved = std::fs::read(witness.data.join("peer-boots"))?;
        let saved = String::from_utf8_lossy(&saved);
        ensure!(saved.contains(&start), "{start:?} isn't in its file");
        Ok(())
    })
    .await?;
    Ok(())
}

/// Waits until a node reports that its data directory was rolled back.
pub(crate) async fn wait_until_rolled_back(node: &Node) -> Result<StatusResponse> {
    let (status, _) = wait::until("the node reports the rollback", TIMEOUT, async || {
        let status = node.admin()?.status().await?;
        ensure!(
            !status.rolled_back.is_empty(),
            "the node reports no rollback so far"
        );
        Ok(status)
    })
    .await?;
    println!("reported rollback: {}", status.rolled_back);
    Ok(status)
}

/// Checks that none of these nodes becomes the leader within the time of an election.
async fn check_no_leader(cluster: &Cluster, indices: [usize; 2]) -> Result<()> {
    let began = Instant::now();
    while began.elapsed() < ELECTIONS {
        for index in indices {
            let status = cluster.nodes[index].admin()?.status().await?;
            ensure!(
                status.role() != Role::Leader,
                "elected by the vote of a rolled-back member"
            );
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

async fn write(node: &Node, prefix: &str) -> Result<()> {
    let mut client = node.client().await?;
    for number in 0..10 {
        client.put(format!("{prefix}-{number}"), "x", None).await?;
    }
    Ok(())
}

async fn stop(node: &mut Node) -> Result<()> {
    let process = node.process()?;
    process.signal(Signal::TERM)?;
    let status = process.ended(TIMEOUT).await?;
    ensure!(status.success(), "{status}");
    Ok(())
}

pub(crate) fn copy_all(from: &Path, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_all(&entry.path(), &target)?;
        } else {
            std::fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}
