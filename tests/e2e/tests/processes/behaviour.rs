//! Tests of scoring: members are judged, and leadership moves accordingly.

mod healthy;
mod leaders;
mod shedding;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::report::Progress;
use raftery_e2e::slowfs::Fault;
use raftery_e2e::writer::Writer;
use raftery_e2e::{http, wait};
use raftery_proto::admin::{ClusterConfig, StatusResponse};

use crate::space::disks;

const TIMEOUT: Duration = Duration::from_secs(20);
/// Time limit for moving leadership off a slow disk: seven slow windows, three more, and extra time
/// on a busy machine.
const TRANSFER_LIMIT: Duration = Duration::from_secs(40);
/// Observation time in which leadership must not change. It is longer than a transfer from a slow
/// leader would take.
const OBSERVED: Duration = Duration::from_secs(15);
/// Time limit for election timeouts to fall. A single late heartbeat keeps them up for at most 30 s.
const ADAPTATION_LIMIT: Duration = Duration::from_secs(60);
const PUTS_PER_SECOND: u32 = 200;
/// A load under which a machine with two cores is still partly idle.
const PUTS_PER_SECOND_HEALTHY: u32 = 2_000;
const HEALTHY: Duration = Duration::from_secs(8);

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_disk_alone_is_slow_hands_over_and_the_ledger_says_why() -> Outcome {
    let mut cluster = Cluster::with_fixed_timers(3, "only scores may move leadership")?;
    let mut disks = disks(&mut cluster)?;
    cluster.start().await?;
    let writer = Writer::start(cluster.client_urls(), "w", PUTS_PER_SECOND);

    // If all disks are equally slow, nobody is penalised.
    for disk in &mut disks {
        disk.inject(Fault::SlowSyncs(Duration::from_millis(50)))?;
    }
    let (leader, before) = cluster.leader(TIMEOUT).await?;
    tokio::time::sleep(OBSERVED).await;
    let (still, after) = cluster.leader(TIMEOUT).await?;
    assert_eq!(
        (still, after.term),
        (leader, before.term),
        "needless election"
    );
    let penalised = penalised(&cluster, "slow_disk").await?;
    assert!(
        penalised.is_empty(),
        "no member is slower than the others, but these were penalised: {penalised:?}"
    );

    // A leader whose disk alone is slow must hand over.
    for disk in &mut disks {
        disk.heal()?;
    }
    disks[leader].inject(Fault::SlowSyncs(Duration::from_millis(200)))?;
    let slow = after.member_id;
    let what = "another member leads";
    let ((), took) = wait::until(what, TRANSFER_LIMIT, async || {
        let (now, _) = cluster.leader(TIMEOUT).await?;
        ensure!(now != leader, "m{} is still the leader", leader + 1);
        Ok(())
    })
    .await?;
    println!(
        "leadership left the slow disk after {:.1} s",
        took.as_secs_f64()
    );
    let log = cluster.nodes[leader].log();
    assert!(log.contains("this member's disk is slow"), "{log}");
    let (_, status) = cluster.leader(TIMEOUT).await?;
    let member = status.members.iter().find(|member| member.id == slow);
    let member = member.context("the slow node isn't a member")?;
    assert!(member.fast_score >= 80, "{member:?}");
    assert_eq!(self::penalised(&cluster, "slow_disk").await?, [slow]);

    // The slow member still replicates everything, and no acknowledged write is lost.
    disks[leader].heal()?;
    let record = writer.stop().await;
    assert!(!record.acknowledged.is_empty(), "nothing was written");
    cluster.wait_until_caught_up(TIMEOUT).await?;
    for node in &cluster.nodes {
        record.check_member(&node.client_url()).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_disk_hangs_is_replaced_while_its_process_lives() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    let mut disks = disks(&mut cluster)?;
    cluster.start().await?;
    let writer = Writer::start(cluster.client_urls(), "w", PUTS_PER_SECOND);
    let (first, status) = cluster.leader(TIMEOUT).await?;
    let process = cluster.nodes[first].process()?.id();

    disks[first].inject(Fault::Frozen)?;
    let others: Vec<_> = (0..3).filter(|index| *index != first).collect();
    let ((), took) = wait::until("another leads", TIMEOUT, async || {
        for index in &others {
            let seen = cluster.nodes[*index].admin()?.status().await?;
            ensure!(seen.term > status.term && seen.leader_id != 0, "{seen:?}");
        }
        Ok(())
    })
    .await?;
    println!(
        "another member leads {:.2} s after the disk froze",
        took.as_secs_f64()
    );
    let node = &cluster.nodes[others[0]];
    wait::until("writes are acknowledged", TIMEOUT, async || {
        node.client().await?.put("after", "x", None).await?;
        Ok(())
    })
    .await?;
    disks[first].heal()?;
    assert_eq!(cluster.nodes[first].process()?.id(), process);
    let record = writer.stop().await;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    for node in &cluster.nodes {
        record.check_member(&node.client_url()).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn healthy_members_under_load_are_rewarded_alike_and_the_leader_stays() -> Outcome {
    let cluster = Cluster::started(3).await?;
    let progress = Progress::default();
    let (leader, before) = cluster.leader(TIMEOUT).await?;
    let writer = Writer::start(cluster.client_urls(), "w", PUTS_PER_SECOND_HEALTHY);
    tokio::time::sleep(HEALTHY).await;
    let (still, after) = cluster.leader(TIMEOUT).await?;
    progress.print(writer.stop().await.summary());
    assert_eq!(
        (still, after.term),
        (leader, before.term),
        "needless election"
    );
    let (scores, _) = wait::until(
        "all members have applied the same window",
        TIMEOUT,
        async || {
            let mut seen = Vec::new();
            for node in &cluster.nodes {
                seen.push(scores(&node.admin()?.status().await?));
            }
            let first = seen.pop().context("no members")?;
            let at = |scores: &Scores| scores.as_of;
            ensure!(seen.iter().all(|other| at(other) == at(&first)), "{seen:?}");
            assert!(
                seen.iter().all(|other| *other == first),
                "{seen:?}, {first:?}"
            );
            Ok(first)
        },
    )
    .await?;
    let rows = cluster.nodes[leader].admin()?.ledger().await?;
    let penalties: Vec<_> = rows.iter().filter(|row| row.points < 0).collect();
    let share = penalties.len() as f64 / rows.len() as f64;
    progress.print(format!(
        "{} verdicts, {} of them penalties ({:.2} %): {:?}; slow scores {:?}",
        rows.len(),
        penalties.len(),
        share * 100.0,
        penalties
            .iter()
            .map(|row| (row.reason.as_str(), row.points))
            .collect::<Vec<_>>(),
        scores.slow,
    ));
    assert!(!rows.is_empty(), "no member was judged");
    // Each window adds a reward, and little of it has decayed yet.
    let risen = scores.slow.values().all(|score| *score > 0);
    assert!(risen, "{scores:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn timers_follow_what_is_measured_unless_they_are_fixed() -> Outcome {
    // One of the two members with the defaults is a follower.
    let mut cluster = Cluster::new(4)?;
    cluster.nodes[1].override_default("election-timeout", "5000", "tests this flag");
    cluster.nodes[2].override_default("adaptive-timers", "false", "tests this flag");
    cluster.start().await?;
    wait::until("the timeout falls", ADAPTATION_LIMIT, async || {
        let leader = cluster.leader(TIMEOUT).await?.0;
        for (index, node) in cluster.nodes.iter().enumerate() {
            let timeout = election_timeout(node).await?;
            if let Some(fixed) = [None, Some(5.0), Some(1.0), None][index] {
                ensure!(
                    (timeout - fixed).abs() < 1e-9,
                    "the fixed timeout changed to {timeout} s"
                );
            } else if index != leader {
                ensure!(
                    timeout < 0.6,
                    "the election timeout of {} is still {timeout} s",
                    node.name
                );
            }
        }
        Ok(())
    })
    .await?;
    Ok(())
}

/// Lets verdicts come four times as often. Returns the leader.
async fn shorten_windows(cluster: &Cluster) -> Result<usize> {
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let config = ClusterConfig {
        window_ms: Some(250),
        ..ClusterConfig::default()
    };
    cluster.nodes[leader].admin()?.configure(config).await?;
    Ok(leader)
}

/// The scores of all members, as one member reports them.
#[derive(Debug, PartialEq, Eq)]
struct Scores {
    /// Raft index of the window that last changed the scores.
    as_of: u64,
    slow: BTreeMap<u64, i64>,
    fast: BTreeMap<u64, i64>,
}

fn scores(status: &StatusResponse) -> Scores {
    let members = || status.members.iter();
    Scores {
        as_of: status.ledger.as_ref().map_or(0, |ledger| ledger.last_index),
        slow: members().map(|member| (member.id, member.score)).collect(),
        fast: members()
            .map(|member| (member.id, member.fast_score))
            .collect(),
    }
}

/// Reads a node's election timeout in seconds.
pub(crate) async fn election_timeout(node: &Node) -> Result<f64> {
    let (_, page) = http::get(&format!("{}/metrics", node.metrics_url())).await?;
    let name = "raftery_election_timeout_seconds ";
    let value = page.lines().find_map(|line| line.strip_prefix(name));
    Ok(value
        .context("the node exports no election timeout")?
        .parse()?)
}

/// Returns the IDs of the members that lost points for `reason`.
async fn penalised(cluster: &Cluster, reason: &str) -> Result<Vec<u64>> {
    let rows = cluster.nodes[cluster.leader(TIMEOUT).await?.0]
        .admin()?
        .ledger()
        .await?;
    let mut penalised: Vec<_> = rows
        .iter()
        .filter(|row| row.reason == reason && row.points < 0)
        .map(|row| row.member_id)
        .collect();
    penalised.sort_unstable();
    penalised.dedup();
    Ok(penalised)
}
