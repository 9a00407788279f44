//! After an outage, each lease has its whole time again. Members that restart one by one restart no lease.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use rustix::process::Signal;

const TIMEOUT: Duration = Duration::from_secs(30);
/// The tests read the time that is left, so no lease has to expire.
const TTL_S: i64 = 600;
/// How much of its time the lease has used when the outage begins.
const USED: Duration = Duration::from_secs(3);
/// A restarted majority waits this long for the missing member. A lease must have used more to show the difference.
const WAIT_FOR_PEERS: Duration = Duration::from_secs(5);
/// More than three election timeouts.
const OUTAGE: Duration = Duration::from_millis(3_500);

#[derive(Clone, Copy, Debug)]
enum Outage {
    FollowersKilled,
    FollowersFrozen,
    AllKilled,
    AllFrozen,
}

#[tokio::test(flavor = "multi_thread")]
async fn after_an_outage_each_lease_has_its_whole_time() -> Outcome {
    tokio::try_join!(
        survive(3, Outage::FollowersKilled, OUTAGE),
        survive(3, Outage::FollowersFrozen, OUTAGE),
        survive(3, Outage::AllFrozen, OUTAGE),
        survive(1, Outage::AllFrozen, OUTAGE),
        // Nobody can tell how long these outages were.
        survive(3, Outage::AllKilled, Duration::ZERO),
        survive(1, Outage::AllKilled, Duration::ZERO),
    )?;
    Ok(())
}

async fn survive(size: usize, outage: Outage, lasts: Duration) -> Result<()> {
    let (mut cluster, lease) = start_with_lease(Cluster::new(size)?).await?;
    tokio::time::sleep(USED + WAIT_FOR_PEERS).await;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let mut victims: Vec<&mut Node> = cluster.nodes.iter_mut().collect();
    if matches!(outage, Outage::FollowersKilled | Outage::FollowersFrozen) {
        victims.remove(leader);
    }
    let is_killed = matches!(outage, Outage::FollowersKilled | Outage::AllKilled);
    for node in &mut victims {
        if is_killed {
            node.kill()
        } else {
            node.freeze()
        }?;
    }
    tokio::time::sleep(lasts).await;
    let ended = Instant::now();
    // Only a bare majority returns.
    if size > 1 {
        victims.pop();
    }
    for node in &mut victims {
        if is_killed { node.start() } else { node.thaw() }?;
    }
    let member = &victims[0];
    let what = format!("the lease has its whole time after {outage:?} with {size} members");
    wait::until(&what, TIMEOUT, async || {
        let used = used_time(member, lease).await?;
        // The answer is rounded down to whole seconds.
        ensure!(
            used <= ended.elapsed() + Duration::from_millis(1_100),
            "it has used {used:?}"
        );
        Ok(())
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restarts_give_no_lease_more_time() -> Outcome {
    let (mut cluster, lease) = start_with_lease(Cluster::new(3)?).await?;
    tokio::time::sleep(USED).await;
    let mut used = used_time(&cluster.nodes[0], lease).await?;
    for index in (0..3).cycle().take(6) {
        let node = &mut cluster.nodes[index];
        node.process()?.signal(Signal::TERM)?;
        node.process()?.ended(TIMEOUT).await?;
        node.start()?;
        node.serves(TIMEOUT).await?;
        let before = std::mem::replace(&mut used, used_time(node, lease).await?);
        assert!(
            used >= before,
            "the lease had used {before:?}, and now {used:?}"
        );
    }
    assert_eq!(count_restarts(&cluster), 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_crashes_and_returns_restarts_no_lease() -> Outcome {
    let cluster = Cluster::with_fixed_timers(3, "the leader must be back before an election")?;
    let (mut cluster, _) = start_with_lease(cluster).await?;
    let (mut crashes, mut restarts) = (0, 0);
    // A split vote can make an election so long that it is an outage, so one restart is allowed.
    while crashes < 3 + restarts {
        let (leader, _) = cluster.leader(TIMEOUT).await?;
        cluster.nodes[leader].kill()?;
        tokio::time::sleep(Duration::from_millis(200)).await;
        cluster.nodes[leader].start()?;
        cluster.wait_until_all_ready(TIMEOUT).await?;
        crashes += 1;
        restarts = count_restarts(&cluster);
        assert!(
            restarts <= 1,
            "{restarts} restarts of leases in {crashes} crashes"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_cluster_writes_rarely_and_keeps_the_time() -> Outcome {
    let granted_from = Instant::now();
    let (mut cluster, lease) = start_with_lease(Cluster::with_fixed_timers(
        3,
        "an election would end the silence",
    )?)
    .await?;
    let granted_by = Instant::now();
    let check_time = async |node: &Node| {
        let least = granted_by.elapsed();
        let used = used_time(node, lease).await?;
        // A change of leader loses a moment, and answers are rounded down.
        let expected =
            least - Duration::from_secs(1)..granted_from.elapsed() + Duration::from_secs(2);
        ensure!(
            expected.contains(&used),
            "it has used {used:?}, not {expected:?}"
        );
        Ok(())
    };
    wait_for_silence(&cluster).await?;
    for node in &cluster.nodes {
        check_time(node).await?;
    }
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    cluster.nodes[leader].process()?.signal(Signal::TERM)?;
    cluster.nodes[leader].process()?.ended(TIMEOUT).await?;
    cluster.nodes[leader].start()?;
    cluster.wait_until_all_ready(TIMEOUT).await?;
    for node in &cluster.nodes {
        check_time(node).await?;
    }
    assert_eq!(count_restarts(&cluster), 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_cluster_notices_an_outage() -> Outcome {
    let (mut cluster, lease) = start_with_lease(Cluster::with_fixed_timers(
        3,
        "an election would end the silence",
    )?)
    .await?;
    wait_for_silence(&cluster).await?;
    cluster.nodes.iter_mut().try_for_each(Node::freeze)?;
    tokio::time::sleep(OUTAGE).await;
    let ended = Instant::now();
    cluster.nodes.iter_mut().try_for_each(Node::thaw)?;
    wait::until("the lease has its whole time", TIMEOUT, async || {
        let used = used_time(&cluster.nodes[0], lease).await?;
        ensure!(
            used <= ended.elapsed() + Duration::from_millis(1_100),
            "it has used {used:?}"
        );
        Ok(())
    })
    .await?;
    Ok(())
}

/// Returns when nothing has been committed for as long as an outage lasts. A busy machine may delay that.
async fn wait_for_silence(cluster: &Cluster) -> Result<()> {
    let committed = || cluster.nodes[0].metric("etcd_server_proposals_committed_total");
    let mut last = (committed().await?, Instant::now());
    wait::until("the cluster is silent", 6 * TIMEOUT, async || {
        let index = committed().await?;
        if index != last.0 {
            last = (index, Instant::now());
        }
        ensure!(last.1.elapsed() > OUTAGE, "entry {index} is new");
        Ok(())
    })
    .await?;
    Ok(())
}

/// Returns how often a leader has given each lease its whole time again.
fn count_restarts(cluster: &Cluster) -> usize {
    let logs = cluster.nodes.iter().map(Node::log);
    logs.map(|log| log.matches("leases restart with their full TTL").count())
        .sum()
}

/// Starts a cluster and grants a lease that nobody renews.
async fn start_with_lease(mut cluster: Cluster) -> Result<(Cluster, i64)> {
    cluster.start().await?;
    for node in &cluster.nodes {
        wait::until("the cluster version is raised", TIMEOUT, async || {
            ensure!(node.metric("raftery_cluster_version").await? >= 2);
            Ok(())
        })
        .await?;
    }
    let mut client = cluster.nodes[0].client().await?;
    let lease = client.lease_grant(TTL_S, None).await?.id();
    Ok((cluster, lease))
}

async fn used_time(member: &Node, lease: i64) -> Result<Duration> {
    let mut client = member.client().await?;
    let left_s = client.lease_time_to_live(lease, None).await?.ttl();
    Ok(Duration::from_secs((TTL_S - left_s).try_into()?))
}
