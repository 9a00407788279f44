//! Tests of the cluster version, which is raised when every member supports a higher one, and not
//! before.

pub(crate) mod rollout;
mod too_old;
mod trial;

use std::time::Duration;

use anyhow::{Result, ensure};
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::peer_proxy::PeerProxies;
use raftery_e2e::wait;
use raftery_proto::peer::{PeerNotice, Start, peer_notice};

/// The flag that makes a node claim to support another cluster version than its build does.
const SUPPORTED: &str = "test-cluster-version-max";
const TIMEOUT: Duration = Duration::from_secs(20);
/// Twice the interval at which a leader checks whether it can raise the version.
const TWO_CHECKS: Duration = Duration::from_secs(1);

#[tokio::test(flavor = "multi_thread")]
async fn the_cluster_version_is_raised_only_once_every_member_supports_it() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    let proxies = PeerProxies::in_front_of(&mut cluster).await?;
    for (node, supported) in cluster.nodes.iter_mut().zip(["11", "11", "10"]) {
        node.set(SUPPORTED, supported);
        node.set("upgrade-delay", "0s");
    }
    cluster.start().await?;
    wait::until("the leader knows all versions", TIMEOUT, async || {
        let (_, leader) = cluster.leader(TIMEOUT).await?;
        for member in &leader.members {
            let expected = if member.name == "m3" { 10 } else { 11 };
            let supported = member.cluster_version_max;
            ensure!(supported == expected, "{} has {supported}", member.name);
        }
        Ok(())
    })
    .await?;
    tokio::time::sleep(TWO_CHECKS).await;
    wait_for_version(&cluster, 10).await?;

    let last = &mut cluster.nodes[2];
    last.kill()?;
    last.set(SUPPORTED, "11");
    last.start()?;
    wait_for_version(&cluster, 11).await?;

    // A member writes that an entry is committed only together with a later entry.
    let raised = cluster.leader(TIMEOUT).await?.1.last_index;
    let mut client = cluster.nodes[2].client().await?;
    client.put("later", "x", None).await?;
    wait::until("m3 has a later entry on its disk", TIMEOUT, async || {
        let (_, leader) = cluster.leader(TIMEOUT).await?;
        let member = leader.members.iter().find(|member| member.name == "m3");
        let matched = member.and_then(|member| member.match_index);
        ensure!(matched > Some(raised), "{matched:?}, {raised}");
        Ok(())
    })
    .await?;

    // The cluster version is durable, so an older build can't open the data any more.
    let last = &mut cluster.nodes[2];
    last.kill()?;
    last.set(SUPPORTED, "10");
    last.start()?;
    let status = last.process()?.ended(TIMEOUT).await?;
    assert_eq!(status.code(), Some(14), "{status}");
    last.set(SUPPORTED, "11");
    last.start()?;
    cluster.wait_until_caught_up(TIMEOUT).await?;

    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let older = (leader + 1) % 3;
    let answer = PeerNotice {
        kind: peer_notice::Kind::Accepted.into(),
        cluster_version_max: 10,
        start: Some(Start::default()),
        ..PeerNotice::default()
    };
    proxies.answer_handshakes_with(older, answer, 1).await?;
    let node = &cluster.nodes[leader];
    wait::until("the leader refuses the older member", TIMEOUT, async || {
        let log = node.log();
        ensure!(
            log.contains("supports only up to 10"),
            "the leader hasn't logged the refusal"
        );
        Ok(())
    })
    .await?;
    proxies.forward_handshakes(older);
    cluster.wait_until_caught_up(TIMEOUT).await?;
    Ok(())
}

pub(crate) async fn wait_for_version(cluster: &Cluster, expected: u32) -> Result<()> {
    for node in &cluster.nodes {
        wait::until("the node has the cluster version", TIMEOUT, async || {
            let version = node.admin()?.status().await?.cluster_version;
            ensure!(version == expected, "{version}");
            ensure!(node.metric("raftery_cluster_version").await? == u64::from(expected));
            Ok(())
        })
        .await?;
    }
    Ok(())
}

/// Waits until all members are connected, have this cluster version, and report a trial of `next` or none.
pub(crate) async fn wait_for_trial(
    cluster: &Cluster,
    current: u32,
    next: Option<u32>,
) -> Result<()> {
    for node in &cluster.nodes {
        wait::until("the node reports the trial", TIMEOUT, async || {
            let versions = node.admin()?.status().await?.versions.unwrap_or_default();
            let trial = versions
                .trial
                .as_ref()
                .map(|it| (it.next_version, it.awaits_member));
            ensure!(
                versions.cluster_version == current && trial == next.map(|next| (next, false)),
                "{} has {versions:?}",
                node.name
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}
