//! Tests of members with full disks or with a reached quota.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{CompactionOptions, DeleteOptions, Error};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::slowfs;
use raftery_e2e::etcd::{self, unpackable};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::slowfs::{Fault, SlowFs};
use raftery_e2e::{http, wait};
use raftery_proto::admin::{Alarm, alarm};

use crate::alarms;

const TIMEOUT: Duration = Duration::from_secs(20);
/// Time limit for writes and refusals that should happen immediately.
const SHORT_TIMEOUT: Duration = Duration::from_secs(5);
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_a_full_disk_hands_over_to_one_with_room_and_recovers_without_a_restart()
-> Outcome {
    let mut cluster = Cluster::with_default_segments(3)?;
    cluster.fix_timers("asserts who leads");
    let mut disks = disks(&mut cluster)?;
    start_and_set_space_aside(&mut cluster).await?;
    let (first, _) = cluster.leader(TIMEOUT).await?;
    let processes = processes(&mut cluster)?;

    // One disk is full: another member leads, and also serves clients of the full member.
    disks[first].inject(Fault::Full)?;
    wait_for_leader(&cluster, |leader| leader != first).await?;
    for (index, node) in cluster.nodes.iter().enumerate() {
        put(node, &format!("one-is-full-{index}")).await?;
    }
    assert!(
        cluster.nodes[first]
            .log()
            .contains("disk full: only writes")
    );
    wait_for_status(&cluster, |index| index == first, |index| index == first).await?;

    // All disks are full: writes are refused, but reads work.
    for disk in &mut disks {
        disk.inject(Fault::Full)?;
    }
    for node in &cluster.nodes {
        refused(node, NO_SPACE).await?;
        let read = node.client().await?.get("one-is-full-0", None).await?;
        assert_eq!(read.kvs().len(), 1);
    }
    // The leader refuses at once, and the others hear of it with its next message.
    for node in &cluster.nodes {
        wait::until("its alarm is active", SHORT_TIMEOUT, async || {
            let status = node.client().await?.maintenance_client().status().await?;
            let alarm = status.errors().iter().find(|e| e.contains("alarm:NOSPACE"));
            alarm.map(drop).context("none")
        })
        .await?;
    }

    wait_for_status(&cluster, |_| true, |_| true).await?;

    // One disk has space: its member becomes the leader. Writes are still refused, because the
    // other members couldn't store them.
    let (full, _) = cluster.leader(TIMEOUT).await?;
    let with_room = (full + 1) % 3;
    disks[with_room].heal()?;
    wait_for_leader(&cluster, |leader| leader == with_room).await?;
    refused(&cluster.nodes[with_room], NO_SPACE).await?;
    wait_for_status(&cluster, |_| true, |_| true).await?;

    // A majority has space: writes are accepted.
    disks[(full + 2) % 3].heal()?;
    for (index, node) in cluster.nodes.iter().enumerate() {
        put(node, &format!("two-have-room-{index}")).await?;
    }

    // All disks have space: all members recover without a restart.
    for disk in &mut disks {
        disk.heal()?;
    }
    cluster.wait_until_caught_up(TIMEOUT).await?;
    for node in &cluster.nodes {
        put(node, "all-have-room").await?;
        wait::until(
            "the node notices that it has space again",
            TIMEOUT,
            async || {
                let log = node.log();
                let was_full = log.rfind("disk full: only writes");
                ensure!(
                    log.rfind("the disk has space again") >= was_full,
                    "the disk still counts as full"
                );
                Ok(())
            },
        )
        .await?;
        check(node).await?;
    }
    wait_for_status(&cluster, |_| false, |_| false).await?;
    assert_eq!(
        self::processes(&mut cluster)?,
        processes,
        "a node was restarted"
    );

    // All accepted writes are durable.
    for node in &mut cluster.nodes {
        node.kill()?;
        node.start()?;
    }
    cluster.wait_until_all_ready(TIMEOUT).await?;
    for node in &cluster.nodes {
        check(node).await?;
    }
    Ok(())
}

/// Checks that the node has all keys that were written while some disks had space.
async fn check(node: &Node) -> Result<()> {
    for prefix in ["one-is-full-", "two-have-room-"] {
        let found = etcd::read_locally(&node.client_url(), prefix).await?;
        ensure!(found.len() == 3, "{found:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_are_refused_while_a_majority_is_full_and_no_member_ends() -> Outcome {
    const FIRST_BYTES: usize = 8 << 20;
    const VALUE_BYTES: usize = 1 << 20;
    let mut cluster = Cluster::with_default_segments(3)?;
    cluster.fix_timers("the leader must keep its place while its followers are frozen");
    let mut disks = disks(&mut cluster)?;
    for node in &mut cluster.nodes {
        node.set("election-timeout", "3000");
        node.set("max-request-bytes", &(2 * FIRST_BYTES).to_string());
    }
    start_and_set_space_aside(&mut cluster).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    cluster.wait_until_names_published(TIMEOUT).await?;
    let mut client = cluster.nodes[leader].client().await?;
    client.put("before", "x", None).await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    // The followers are frozen, so that they can't report their full disks before the puts below.
    for index in followers {
        cluster.nodes[index].freeze()?;
        disks[index].inject(Fault::Full)?;
    }
    let before = processes(&mut cluster)?;

    // Write more than fits into the followers' logs. The leader admits only one large put until the
    // followers answer, so the first is large enough by itself.
    let mut first_client = client.clone();
    let first = tokio::spawn(async move {
        let value = unpackable(FIRST_BYTES);
        first_client.put("big-first", value, None).await
    });
    wait::until("the leader has proposed the put", TIMEOUT, async || {
        let pending = cluster.nodes[leader].metric("etcd_server_proposals_pending");
        ensure!(pending.await? > 0, "nothing is pending");
        Ok(())
    })
    .await?;
    for index in followers {
        cluster.nodes[index].thaw()?;
    }
    first.await??;
    let (value, mut accepted) = (unpackable(VALUE_BYTES), 1);
    let error = loop {
        match client.put(format!("big-{accepted}"), &*value, None).await {
            Ok(_) => accepted += 1,
            Err(error) => break error,
        }
        assert!(accepted < 300, "300 MiB were accepted");
    };
    assert_eq!(message(&error)?, NO_SPACE, "after {accepted} puts");
    println!("refused after {accepted} puts");
    assert_eq!(processes(&mut cluster)?, before, "a node was restarted");

    // Members with full disks can be restarted.
    for index in followers {
        let node = &mut cluster.nodes[index];
        node.kill()?;
        node.start()?;
        node.serves(TIMEOUT).await?;
    }
    for node in &cluster.nodes {
        refused(node, NO_SPACE).await?;
    }

    // Requests that free space are accepted.
    let prefix = DeleteOptions::new().with_prefix();
    let deleted = cluster.nodes[leader]
        .client()
        .await?
        .delete("big-", Some(prefix))
        .await?;
    assert_eq!(usize::try_from(deleted.deleted())?, accepted);
    let revision = deleted
        .header()
        .context("the answer has no header")?
        .revision();
    cluster.nodes[leader]
        .client()
        .await?
        .compact(revision, None)
        .await?;

    for index in followers {
        disks[index].heal()?;
    }
    cluster.wait_until_caught_up(TIMEOUT).await?;
    for node in &cluster.nodes {
        put(node, "all-have-room").await?;
    }
    processes(&mut cluster).map(drop)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn deletes_and_a_compaction_make_room_on_disks_that_are_all_full() -> Outcome {
    const VALUE_BYTES: usize = 1 << 20;
    const ROOM_BYTES: u64 = 300 << 20;
    let mut cluster = Cluster::with_default_segments(3)?;
    let mut disks = disks(&mut cluster)?;
    start_and_set_space_aside(&mut cluster).await?;
    for disk in &mut disks {
        disk.inject(Fault::Room(ROOM_BYTES))?;
    }
    let before = processes(&mut cluster)?;
    let value = unpackable(VALUE_BYTES);
    let mut accepted = 0;
    let mut refusals = 0;
    while refusals < 5 {
        let mut client = cluster.nodes[accepted % 3].client().await?;
        match client.put(format!("big-{accepted}"), &*value, None).await {
            Ok(_) => (accepted, refusals) = (accepted + 1, 0),
            // One member may refuse writes before the others do.
            Err(_) => {
                refusals += 1;
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
        assert!(accepted < 1_000, "the disks don't fill up");
    }
    println!("full after {accepted} MiB");
    for node in &cluster.nodes {
        refused(node, NO_SPACE).await?;
    }

    let mut client = cluster.nodes[0].client().await?;
    let prefix = DeleteOptions::new().with_prefix();
    let deleted = client.delete("big-", Some(prefix)).await?;
    assert!(usize::try_from(deleted.deleted())? >= accepted);
    let revision = deleted
        .header()
        .context("the answer has no header")?
        .revision();
    client.compact(revision, None).await?;
    for node in &cluster.nodes {
        put(node, "there-is-room").await?;
    }
    assert_eq!(processes(&mut cluster)?, before, "a node was restarted");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reached_quota_refuses_puts_and_clears_by_itself_after_deletes_and_a_compaction()
-> Outcome {
    const QUOTA_BYTES: usize = 1 << 20;
    const VALUE_BYTES: usize = 64 << 10;
    let mut cluster = Cluster::new(3)?;
    for node in &mut cluster.nodes {
        node.set("quota-backend-bytes", &QUOTA_BYTES.to_string());
    }
    cluster.start().await?;
    let etcdctl = cluster.etcdctl();
    assert_eq!(etcdctl.run(&["alarm", "list"]).await?, "");

    let mut client = cluster.nodes[0].client().await?;
    let value = unpackable(VALUE_BYTES);
    let mut accepted = 0;
    let error = loop {
        match client.put(format!("big-{accepted}"), &*value, None).await {
            Ok(_) => accepted += 1,
            Err(error) => break error,
        }
        assert!(
            accepted <= QUOTA_BYTES / VALUE_BYTES,
            "the quota isn't enforced"
        );
    };
    assert_eq!(message(&error)?, NO_SPACE);
    for node in &cluster.nodes {
        refused_value(node, &value, NO_SPACE).await?;
    }
    assert!(usize::try_from(client.status().await?.db_size())? <= QUOTA_BYTES);
    let mut expected = Vec::new();
    for node in &cluster.nodes {
        expected.push(node.admin()?.status().await?.member_id);
    }
    expected.sort_unstable();
    let expected = expected
        .iter()
        .map(|id| format!("memberID:{id} alarm:NOSPACE"));
    let expected: Vec<_> = expected.collect();
    wait::until("every member has an alarm", SHORT_TIMEOUT, async || {
        let alarms = alarms::list(&etcdctl).await?;
        ensure!(alarms == expected, "{alarms:?}");
        Ok(())
    })
    .await?;
    for node in &cluster.nodes {
        // After this read, the member has applied all alarms, too.
        let read = node.client().await?.get("big-0", None).await?;
        assert_eq!(read.kvs().len(), 1);
        let health = format!("{}/health", node.client_url());
        let reason = r#"{"health":"false","reason":"ALARM NOSPACE"}"#;
        assert_eq!(http::get(&health).await?, (503, reason.to_owned()));
        let (code, _) = http::get(&format!("{health}?exclude=NOSPACE")).await?;
        assert_eq!(code, 200);
        let status = node.client().await?.maintenance_client().status().await?;
        assert_eq!(usize::try_from(status.db_size_quota())?, QUOTA_BYTES);
        assert_eq!(status.errors(), expected);
        let status = node.admin()?.status().await?;
        assert_eq!(usize::try_from(status.quota_bytes)?, QUOTA_BYTES);
        assert!(status.db_bytes >= status.quota_bytes / 16 * 15);
    }
    wait_for_status(&cluster, |_| true, |_| false).await?;

    let deleted = client
        .delete("big-", Some(DeleteOptions::new().with_prefix()))
        .await?;
    assert_eq!(usize::try_from(deleted.deleted())?, accepted);
    // Old revisions still need space until they are compacted.
    refused_value(&cluster.nodes[0], &value, NO_SPACE).await?;
    let revision = deleted
        .header()
        .context("the answer has no header")?
        .revision();
    let physically = CompactionOptions::new().with_physical();
    client.compact(revision, Some(physically)).await?;
    for node in &cluster.nodes {
        put(node, "small").await?;
    }
    let none = async || {
        let alarms = etcdctl.run(&["alarm", "list"]).await?;
        ensure!(alarms.is_empty(), "{alarms:?}");
        Ok(())
    };
    wait::until("no alarm is active", SHORT_TIMEOUT, none).await?;
    Ok(())
}

pub(crate) fn disks(cluster: &mut Cluster) -> Result<Vec<SlowFs>> {
    let directory = cluster.directory().to_owned();
    let mut disks = Vec::new();
    for node in &mut cluster.nodes {
        let disk = SlowFs::mount(&slowfs()?, &directory, &node.name)?;
        node.set_data_parent(disk.directory());
        disks.push(disk);
    }
    Ok(disks)
}

/// Starts the cluster, and waits until each member has its reserve and the next segment of its log.
/// Members create both in the background, and need them to keep serving on a full disk.
async fn start_and_set_space_aside(cluster: &mut Cluster) -> Result<()> {
    cluster.start().await?;
    for node in &cluster.nodes {
        let what = format!("node {} has set space aside", node.name);
        wait::until(&what, TIMEOUT, async || {
            for file in ["reserve", "wal/0000000000000002.wal"] {
                ensure!(node.data.join(file).exists(), "{file} is missing");
            }
            Ok(())
        })
        .await?;
    }
    Ok(())
}

fn processes(cluster: &mut Cluster) -> Result<Vec<u32>> {
    let mut ids = Vec::new();
    for node in &mut cluster.nodes {
        let process = node.process()?;
        ensure!(process.exit_status()?.is_none(), "a node has exited");
        ids.push(process.id());
    }
    Ok(ids)
}

async fn wait_for_leader(cluster: &Cluster, is_right: impl Fn(usize) -> bool) -> Result<()> {
    wait::until("the expected member leads", TIMEOUT, async || {
        let (leader, _) = cluster.leader(Duration::from_secs(1)).await?;
        ensure!(is_right(leader), "m{} leads", leader + 1);
        Ok(())
    })
    .await?;
    Ok(())
}

/// Waits until each node is ready and shows the operator these alarms, and whether it lacks disk space.
async fn wait_for_status(
    cluster: &Cluster,
    has_alarm: impl Fn(usize) -> bool,
    is_full: impl Fn(usize) -> bool,
) -> Result<()> {
    let mut expected = Vec::new();
    for (_, node) in (0..).zip(&cluster.nodes).filter(|(i, _)| has_alarm(*i)) {
        expected.push(Alarm {
            kind: alarm::Kind::NoSpace.into(),
            member_id: node.admin()?.status().await?.member_id,
        });
    }
    expected.sort_unstable_by_key(|alarm| alarm.member_id);
    for (index, node) in cluster.nodes.iter().enumerate() {
        let what = format!("the status of {} shows its space", node.name);
        wait::until(&what, TIMEOUT, async || {
            let status = node.admin()?.status().await?;
            ensure!(status.alarms == expected, "{:?}", status.alarms);
            let disk = status.disk.context("the disk is missing")?;
            ensure!(disk.is_full == is_full(index), "{disk:?}");
            ensure!(disk.total_bytes > disk.free_bytes, "{disk:?}");
            let ready = http::get(&format!("{}/readyz", node.client_url())).await?;
            ensure!(ready.0 == 200, "{ready:?}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Waits until the node accepts a put. It may be refused until the disk's state has spread.
async fn put(node: &Node, key: &str) -> Result<()> {
    let what = format!("node {} accepts {key}", node.name);
    wait::until(&what, TIMEOUT, async || {
        node.client().await?.put(key, "x", None).await?;
        Ok(())
    })
    .await?;
    Ok(())
}

/// Waits until the node refuses a put for this reason. It may be accepted until the disk's state
/// has spread.
async fn refused(node: &Node, reason: &str) -> Result<()> {
    refused_value(node, "x", reason).await
}

async fn refused_value(node: &Node, value: &str, reason: &str) -> Result<()> {
    let what = format!("node {} refuses a put: {reason}", node.name);
    wait::until(&what, TIMEOUT, async || {
        match node.client().await?.put("refused?", value, None).await {
            Ok(_) => bail!("the put was accepted"),
            Err(error) => ensure!(message(&error)? == reason, "{error}"),
        }
        Ok(())
    })
    .await?;
    Ok(())
}

fn message(error: &Error) -> Result<&str> {
    match error {
        Error::GRpcStatus(status) => Ok(status.message()),
        other => bail!("the request failed without an answer: {other}"),
    }
}
