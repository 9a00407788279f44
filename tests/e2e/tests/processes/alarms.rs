//! Tests of alarms that clients raise, and of the other calls of etcd's Maintenance service.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::{AlarmAction, AlarmOptions, AlarmType, Error, MaintenanceClient};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::peer_proxy::PeerProxies;
use raftery_e2e::{http, wait};

const TIMEOUT: Duration = Duration::from_secs(30);
/// Time limit for an alarm to reach all members.
const SHORT_TIMEOUT: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread")]
async fn a_raised_alarm_refuses_writes_on_every_member_until_it_is_disarmed() -> Outcome {
    let cluster = Cluster::started(3).await?;
    let etcdctl = cluster.etcdctl();
    etcdctl.run(&["put", "k", "v"]).await?;
    for (kind, refusal, deletes) in [
        (
            AlarmType::Nospace,
            "etcdserver: mvcc: database space exceeded",
            true,
        ),
        (AlarmType::Corrupt, "etcdserver: corrupt cluster", false),
    ] {
        let name = kind.as_str_name();
        let raised = set(&cluster.nodes[0], AlarmAction::Activate, kind).await?;
        assert_eq!(raised, [(7, kind)]);
        for node in &cluster.nodes {
            wait_for_errors(node, &[format!("memberID:7 alarm:{name}")]).await?;
            let alarms = node.admin()?.status().await?.alarms;
            let alarms = alarms.iter().map(|it| (it.member_id, it.kind));
            assert_eq!(alarms.collect::<Vec<_>>(), [(7, kind as i32)]);
            let mut client = node.client().await?;
            let put = client.put("k", "v", None).await.map(drop);
            assert_eq!(message(put), refusal);
            let compacted = client.compact(0, None).await.map(drop);
            assert_eq!(message(compacted) == refusal, !deletes);
            assert_eq!(client.delete("absent", None).await.is_ok(), deletes);
            assert_eq!(client.get("k", None).await?.kvs().len(), 1);
            let health = format!("{}/health", node.client_url());
            let reason = format!(r#"{{"health":"false","reason":"ALARM {name}"}}"#);
            assert_eq!(http::get(&health).await?, (503, reason));
            assert_eq!(http::get(&format!("{health}?exclude={name}")).await?.0, 200);
            let ready = http::get(&format!("{}/readyz", node.client_url())).await?;
            assert_eq!(ready.0 == 200, deletes, "{ready:?}");
        }
        assert_eq!(list(&etcdctl).await?, [format!("memberID:7 alarm:{name}")]);
        etcdctl.run(&["alarm", "disarm"]).await?;
        assert_eq!(etcdctl.run(&["alarm", "list"]).await?, "");
        let ended = set(&cluster.nodes[0], AlarmAction::Deactivate, kind).await?;
        assert!(ended.is_empty(), "{ended:?}");
        for node in &cluster.nodes {
            wait_for_errors(node, &[]).await?;
            node.client().await?.put("k", "v", None).await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_data_differs_from_the_others_is_reported_as_corrupt() -> Outcome {
    let mut cluster =
        Cluster::with_fixed_timers(3, "the member with the false hash must be a follower")?;
    for node in &mut cluster.nodes {
        node.set("corrupt-check-time", "1s");
    }
    let proxies = PeerProxies::in_front_of(&mut cluster).await?;
    cluster.start().await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let etcdctl = cluster.etcdctl();
    etcdctl.run(&["put", "k", "v"]).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    // Time for a few comparisons.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert!(list(&etcdctl).await?.is_empty());

    let follower = (leader + 1) % 3;
    let id = cluster.nodes[follower].admin()?.status().await?.member_id;
    proxies.falsify_hashes(follower, true);
    for node in &cluster.nodes {
        wait_for_errors(node, &[format!("memberID:{id} alarm:CORRUPT")]).await?;
    }
    let refused = etcdctl.run(&["put", "k", "v"]).await.err();
    let refused = refused.context("a write was accepted")?.to_string();
    assert!(refused.contains("corrupt cluster"), "{refused}");

    proxies.falsify_hashes(follower, false);
    // A comparison may still be in progress.
    tokio::time::sleep(Duration::from_secs(2)).await;
    etcdctl.run(&["alarm", "disarm"]).await?;
    etcdctl.run(&["put", "k", "v"]).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn defragmenting_succeeds_and_members_have_the_same_hash() -> Outcome {
    let cluster = Cluster::started(3).await?;
    let etcdctl = cluster.etcdctl();
    etcdctl.run(&["put", "k", "v"]).await?;
    let defragmented = etcdctl.run(&["defrag"]).await?;
    assert_eq!(
        defragmented.matches("Finished").count(),
        3,
        "{defragmented}"
    );
    wait::until(
        "all members have the same hash",
        SHORT_TIMEOUT,
        async || {
            let mut hashes = Vec::new();
            for node in &cluster.nodes {
                hashes.push(maintenance(node).await?.hash().await?.hash());
            }
            ensure!(hashes[0] != 0 && hashes == [hashes[0]; 3], "{hashes:?}");
            Ok(())
        },
    )
    .await?;
    let status = maintenance(&cluster.nodes[0]).await?.status().await?;
    assert_eq!(status.version(), "3.7.3");
    assert_eq!(status.storage_version(), "3.7.0");
    assert_eq!(status.db_size_quota(), 2 << 30);
    assert!(status.db_size() > 0 && status.raft_used_db_size() == status.db_size());
    assert!(status.downgrade_info().is_some_and(|info| !info.enabled()));
    Ok(())
}

/// Returns the alarms that etcdctl lists. It separates their fields by one space or two.
pub(crate) async fn list(etcdctl: &Etcdctl) -> Result<Vec<String>> {
    let alarms = etcdctl.run(&["alarm", "list"]).await?;
    let fields = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let lines = alarms.lines().map(fields);
    Ok(lines.filter(|line| !line.is_empty()).collect())
}

async fn maintenance(node: &Node) -> Result<MaintenanceClient> {
    Ok(node.client().await?.maintenance_client())
}

/// Raises or ends the alarm of member 7, which doesn't exist. Returns the alarms of the answer.
async fn set(node: &Node, action: AlarmAction, kind: AlarmType) -> Result<Vec<(u64, AlarmType)>> {
    let mut options = AlarmOptions::new();
    options.with_member(7);
    let mut client = maintenance(node).await?;
    let answer = client.alarm(action, kind, Some(options)).await?;
    let alarms = answer.alarms().iter();
    Ok(alarms.map(|a| (a.member_id(), a.alarm())).collect())
}

async fn wait_for_errors(node: &Node, expected: &[String]) -> Result<()> {
    let what = format!("the status of {} lists {expected:?}", node.name);
    wait::until(&what, SHORT_TIMEOUT, async || {
        let status = maintenance(node).await?.status().await?;
        ensure!(status.errors() == expected, "{:?}", status.errors());
        Ok(())
    })
    .await?;
    Ok(())
}

/// Returns the message of a refusal.
fn message(result: Result<(), Error>) -> String {
    match result {
        Err(Error::GRpcStatus(status)) => status.message().to_owned(),
        other => format!("{other:?}"),
    }
}
