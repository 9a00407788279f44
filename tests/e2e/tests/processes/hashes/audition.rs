//! The comparison for which the operator asks a member with a new image.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::peer_proxy::PeerProxies;
use raftery_e2e::wait;
use raftery_proto::admin::comparison::Outcome as Found;
use raftery_proto::admin::{CompareRequest, Comparison};

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn a_canary_is_unknown_equal_or_different_without_an_alarm() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    let proxies = PeerProxies::in_front_of(&mut cluster).await?;
    cluster.start().await?;
    cluster.etcdctl().run(&["put", "k", "v"]).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let (first, second) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut ids = Vec::new();
    for node in &cluster.nodes {
        ids.push(node.wait_for_status(TIMEOUT).await?.member_id);
    }
    let refusal = compare(&cluster.nodes[first], &[ids[first]])
        .await
        .unwrap_err();
    assert!(refusal.to_string().contains("another member"), "{refusal}");

    // A member that is away proves nothing, and is asked again.
    cluster.nodes[second].kill()?;
    compare(&cluster.nodes[first], &[ids[second]]).await?;
    wait_for(&cluster.nodes[first], Found::Unknown, |it| {
        it.evidence.contains("gives none")
    })
    .await?;
    cluster.nodes[second].start()?;
    wait_for(&cluster.nodes[first], Found::Equal, |it| {
        it.evidence.contains("revision 2")
    })
    .await?;

    let (canary, others) = (&cluster.nodes[second], [ids[leader], ids[first]]);
    wait_for(canary, Found::Unspecified, |it| it.evidence.is_empty()).await?;
    proxies.falsify_hashes(leader, true);
    proxies.falsify_hashes(first, true);
    compare(canary, &others).await?;
    wait_for(canary, Found::Different, |it| {
        others.iter().all(|id| it.witness_ids.contains(id))
    })
    .await?;
    cluster.etcdctl().run(&["put", "k", "w"]).await?;
    assert!(crate::alarms::list(&cluster.etcdctl()).await?.is_empty());
    Ok(())
}

async fn compare(node: &Node, with: &[u64]) -> Result<()> {
    let member_ids = with.to_vec();
    node.admin()?
        .client()
        .compare(CompareRequest { member_ids })
        .await?;
    Ok(())
}

async fn wait_for(node: &Node, outcome: Found, holds: impl Fn(&Comparison) -> bool) -> Result<()> {
    wait::until(
        &format!("the outcome is {outcome:?}"),
        TIMEOUT,
        async || {
            let status = node.admin()?.status().await?;
            let found = status.comparison.context("the status has no comparison")?;
            ensure!(found.outcome() == outcome && holds(&found), "{found:?}");
            println!("{outcome:?}: {}", found.evidence);
            Ok(())
        },
    )
    .await?;
    Ok(())
}
