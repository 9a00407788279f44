//! Leaders that are badly placed or dead.

use std::time::Duration;

use anyhow::ensure;
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::proxy::{Link, Network};
use raftery_e2e::wait;
use raftery_e2e::writer::Writer;

use super::{TIMEOUT, TRANSFER_LIMIT, penalised, shorten_windows};

#[tokio::test(flavor = "multi_thread")]
async fn a_distant_leader_hands_over_unless_a_person_chose_it() -> Outcome {
    let mut cluster = Cluster::with_fixed_timers(3, "only leader placement may move leadership")?;
    cluster.set("leader-placement", "true");
    let (network, ports) = Network::between(cluster.node_addresses()).await?;
    cluster.advertise(&ports);
    cluster.start().await?;
    let distant = shorten_windows(&cluster).await?;
    let node = &cluster.nodes[distant];
    let id = node.admin()?.status().await?.member_id;
    let writer = Writer::start(cluster.client_urls(), "w", 20);

    network.isolate(distant, Link::delayed(Duration::from_millis(80)));
    let (successor, _) = wait::until("another member leads", TRANSFER_LIMIT, async || {
        let (leader, _) = cluster.leader(TIMEOUT).await?;
        ensure!(leader != distant, "{} still leads", node.name);
        Ok(leader)
    })
    .await?;
    assert_eq!(node.metric("raftery_hand_overs_total").await?, 1);

    let mut client = cluster.nodes[successor].client().await?;
    client.move_leader(id).await?;
    let (_, chosen) = cluster.leader(TIMEOUT).await?;
    // The pause between two hand-overs would keep it, too. So its verdicts must show that it may stay.
    let (own, _) = wait::until("it has led for 20 windows", TIMEOUT, async || {
        let mut rows = node.admin()?.ledger().await?;
        rows.retain(|row| (row.term, row.member_id) == (chosen.term, id));
        ensure!(rows.len() >= 20, "{rows:?}");
        Ok(rows)
    })
    .await?;
    assert!(own.iter().all(|row| row.reason != "slow_links"), "{own:?}");
    let (_, later) = cluster.leader(TIMEOUT).await?;
    assert_eq!((later.member_id, later.term), (id, chosen.term));
    assert_eq!(penalised(&cluster, "slow_links").await?, [0; 0]);
    writer.stop().await.check_member(&node.client_url()).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_leader_is_replaced_at_once_and_its_restart_counts() -> Outcome {
    let mut cluster = Cluster::with_fixed_timers(3, "no timer may elect the successor")?;
    // Only the first member can win an election by its timer.
    for node in &mut cluster.nodes[1..] {
        node.set("election-timeout", "50000");
    }
    cluster.start().await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;
    let id = cluster.nodes[0].admin()?.status().await?.member_id;
    let leader = shorten_windows(&cluster).await?;
    cluster.nodes[leader]
        .client()
        .await?
        .move_leader(id)
        .await?;
    cluster.wait_until_caught_up(TIMEOUT).await?;

    cluster.nodes[0].kill()?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let mut client = cluster.nodes[leader].client().await?;
    client.put("after", "the kill", None).await?;

    cluster.nodes[0].start()?;
    wait::until("the restart is penalised", TIMEOUT, async || {
        let restarted = penalised(&cluster, "restarted").await?;
        ensure!(restarted == [id], "{restarted:x?}");
        Ok(())
    })
    .await?;
    Ok(())
}
