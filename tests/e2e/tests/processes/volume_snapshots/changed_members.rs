//! Volumes are restored from before a change of the membership. The peers use TLS, so they refuse unknown callers.

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;

use super::{
    QUARANTINED, Restore, TIMEOUT, check_owner, kill_and_restore, owner, set_owner, started_as,
    take_snapshot, wait_until_pinged, wait_until_witnessed,
};
use crate::rollback::wait_until_readmitted;

/// Adds a voter through the first member.
async fn add_voter(cluster: &mut Cluster, others: &[usize]) -> Result<()> {
    let new = add_member(cluster, others, "--learner=false").await?;
    cluster.nodes[new].serves(TIMEOUT).await.map(drop)
}

/// Adds and starts a member, and returns its place.
async fn add_member(cluster: &mut Cluster, others: &[usize], role: &str) -> Result<usize> {
    let urls = Vec::from_iter(others.iter().map(|at| cluster.nodes[*at].client_url()));
    let etcdctl =
        raftery_e2e::etcd::Etcdctl::new(&urls).with_credentials(Some(cluster.pki().user()));
    cluster.add_node();
    let new = cluster.nodes.len() - 1;
    let listed = others.iter().chain([&new]).map(|at| &cluster.nodes[*at]);
    let listed = Vec::from_iter(listed.map(|it| format!("{}={}", it.name, it.peer_url())));
    let node = &mut cluster.nodes[new];
    node.set("initial-cluster", &listed.join(","));
    let add = [
        "member",
        "add",
        &node.name,
        "--peer-urls",
        &node.peer_url(),
        role,
    ];
    wait::until("the member is added", TIMEOUT, async || {
        etcdctl.run(&add).await
    })
    .await?;
    node.start()?;
    Ok(new)
}

/// Replaces the third of three members by a fourth one.
async fn replace_third(cluster: &mut Cluster) -> Result<()> {
    let id = cluster.nodes[2].admin()?.status().await?.member_id;
    cluster.nodes[2].kill()?;
    wait::until("the member is removed", TIMEOUT, async || {
        let mut client = cluster.nodes[0].client().await?;
        let _ = client.member_remove(id).await;
        ensure!(client.member_list().await?.members().len() == 2);
        Ok(())
    })
    .await?;
    add_voter(cluster, &[0, 1]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_sole_member_does_not_split_its_grown_cluster() -> Outcome {
    let trials = [
        (Restore::Files, false),
        (Restore::InPlace, false),
        (Restore::InPlace, true),
    ];
    let run =
        async |trial| (restore_sole_member(trial).await).with_context(|| format!("{trial:?}"));
    try_join_all(trials.map(run)).await?;
    Ok(())
}

async fn restore_sole_member((how, restarts_peers): (Restore, bool)) -> Result<()> {
    let (mut cluster, _) = started_as(Cluster::with_tls(1)?).await?;
    take_snapshot(&mut cluster.nodes[0]).await?;
    add_voter(&mut cluster, &[0]).await?;
    add_voter(&mut cluster, &[0, 1]).await?;
    set_owner(&cluster.nodes[0], "alice", 5).await?;
    for witness in [1, 2] {
        wait_until_witnessed(&cluster, 0, witness).await?;
    }
    kill_and_restore(&mut cluster.nodes[0], how)?;
    for node in cluster.nodes[1..].iter_mut().filter(|_| restarts_peers) {
        node.kill()?;
        node.start()?;
    }
    check_owner(&cluster.nodes[1], "alice").await?;
    cluster.nodes[0].start()?;
    let restored = &cluster.nodes[0];
    match how {
        Restore::Files => check_owner(restored, "alice").await?,
        // It cannot know of the restore, so it may lead until the first peer calls.
        Restore::InPlace => {
            wait::until("it follows or is quarantined", TIMEOUT, async || {
                let is_quarantined = restored.log().contains(QUARANTINED);
                let found = owner(restored).await.ok();
                ensure!(
                    found.as_deref() == (!is_quarantined).then_some("alice"),
                    "{found:?}"
                );
                Ok(())
            })
            .await?;
        }
    }
    for at in [1, 2] {
        cluster.nodes[at].kill()?;
        cluster.nodes[at].start()?;
        check_owner(&cluster.nodes[at], "alice").await?;
        ensure!(
            owner(&cluster.nodes[0])
                .await
                .ok()
                .is_none_or(|it| it == "alice")
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_never_met_the_restored_one_stops_it() -> Outcome {
    let (mut cluster, _) = started_as(Cluster::with_tls(1)?).await?;
    take_snapshot(&mut cluster.nodes[0]).await?;
    add_voter(&mut cluster, &[0]).await?;
    add_voter(&mut cluster, &[0, 1]).await?;
    set_owner(&cluster.nodes[0], "alice", 5).await?;
    kill_and_restore(&mut cluster.nodes[0], Restore::InPlace)?;
    check_owner(&cluster.nodes[1], "alice").await?;
    let late = add_member(&mut cluster, &[0, 1, 2], "--learner").await?;
    let caught_up = async || {
        ensure!(
            cluster.nodes[late]
                .log()
                .contains("caught up with the cluster")
        );
        Ok(())
    };
    wait::until("the learner has the data", TIMEOUT, caught_up).await?;
    wait_until_pinged(&cluster, 1, late).await?;
    cluster.nodes[1..].iter_mut().try_for_each(Node::kill)?;
    for at in [late, 0] {
        cluster.nodes[at].start()?;
    }
    wait::until("it knows of its restore", TIMEOUT, async || {
        let restored = &cluster.nodes[0];
        let status = restored.admin()?.status().await?;
        ensure!(!status.rolled_back.is_empty() || restored.log().contains(QUARANTINED));
        ensure!(owner(restored).await.is_err(), "it serves old data");
        Ok(())
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn members_restored_around_a_replacement_resume_with_all_writes() -> Outcome {
    let trials = [
        ([0, 1], Restore::Files),
        ([0, 1], Restore::InPlace),
        ([0, 3], Restore::Files),
    ];
    let run = async |trial| (restore_pair(trial).await).with_context(|| format!("{trial:?}"));
    try_join_all(trials.map(run)).await?;
    Ok(())
}

async fn restore_pair((restored, how): ([usize; 2], Restore)) -> Result<()> {
    let (mut cluster, _) = started_as(Cluster::with_tls(3)?).await?;
    for node in &mut cluster.nodes[..2] {
        take_snapshot(node).await?;
    }
    replace_third(&mut cluster).await?;
    take_snapshot(&mut cluster.nodes[3]).await?;
    let intact = if restored == [0, 1] { 3 } else { 1 };
    set_owner(&cluster.nodes[intact], "alice", 5).await?;
    for at in restored {
        wait_until_witnessed(&cluster, at, intact).await?;
    }
    for at in restored {
        kill_and_restore(&mut cluster.nodes[at], how)?;
    }
    wait::until("the intact member has no leader", TIMEOUT, async || {
        ensure!(cluster.nodes[intact].admin()?.status().await?.leader_id == 0);
        Ok(())
    })
    .await?;
    for at in restored {
        cluster.nodes[at].start()?;
    }
    try_join_all([0, 1, 3].map(|at| check_owner(&cluster.nodes[at], "alice"))).await?;
    try_join_all(restored.map(|at| wait_until_readmitted(&cluster.nodes[at]))).await?;
    Ok(())
}
