//! A cluster waits rather than lose acknowledged writes to a restore, and says how that wait ends.

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::proxy::{Link, Network};
use raftery_e2e::wait;
use raftery_proto::admin::StatusRequest;
use raftery_proto::peer::{Held, PeerFrame, Stamp};

use super::{
    Restore, TIMEOUT, check_no_alarm, check_owner, kill_and_restore, owner, set_owner, started,
    started_as, take_snapshot, wait_until_pinged,
};
use crate::diagnosis::{finding, follow, shell};
use crate::impostor::Impostor;

const IS_COPY: &str = "volume is a copy";
const IS_MISSING: &str = "acknowledged writes are missing";

/// Returns the last line with these words.
async fn wait_for_log(node: &Node, words: &str) -> Result<String> {
    let find = async || {
        let log = node.log();
        let line = log.lines().rfind(|it| it.contains(words));
        Ok(line.context("not logged")?.to_owned())
    };
    Ok(wait::until(words, TIMEOUT, find).await?.0)
}

/// The first two members get copies from before the last writes, and the third one stays down.
async fn restore_a_majority(cluster: Cluster) -> Result<Cluster> {
    let (mut cluster, _) = started_as(cluster).await?;
    for node in &mut cluster.nodes[..2] {
        take_snapshot(node).await?;
    }
    set_owner(&cluster.nodes[2], "alice", 5).await?;
    set_owner(&cluster.nodes[2], "alice", 0).await?;
    cluster.nodes[2].kill()?;
    for node in &mut cluster.nodes[..2] {
        kill_and_restore(node, Restore::Files)?;
    }
    cluster.nodes[..2].iter_mut().try_for_each(Node::start)?;
    for node in &cluster.nodes[..2] {
        wait_for_log(node, IS_COPY).await?;
        ensure!(owner(node).await.is_err(), "{} serves old data", node.name);
    }
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_wait_for_the_intact_member_or_a_person() -> Outcome {
    let returns = async {
        let mut cluster = restore_a_majority(Cluster::new(3)?).await?;
        cluster.nodes[2].start()?;
        try_join_all(cluster.nodes.iter().map(|it| check_owner(it, "alice"))).await?;
        anyhow::Ok(())
    };
    let by_status = async {
        let cluster = restore_a_majority(Cluster::with_tls(3)?).await?;
        let text = finding(&cluster, "A copied volume waits").await?;
        ensure!(text.contains("until m3 can be reached"), "{text}");
        let printed = follow(&cluster, &text).await?;
        ensure!(printed.contains("Clients can write"), "{printed}");
        let text = finding(&cluster, "m3: unreachable").await?;
        ensure!(
            text.contains("Do not start it") && !text.contains("bring it back"),
            "{text}"
        );
        check_owner(&cluster.nodes[0], "old").await
    };
    let by_log = async {
        let mut cluster = restore_a_majority(Cluster::new(3)?).await?;
        follow(&cluster, &wait_for_log(&cluster.nodes[0], IS_COPY).await?).await?;
        // The decision outlasts a restart.
        wait_until_pinged(&cluster, 0, 1).await?;
        cluster.nodes[0].kill()?;
        cluster.nodes[0].start()?;
        check_owner(&cluster.nodes[0], "old").await
    };
    // A member reports its wait only some seconds after its start.
    let before_the_report = async |restarted: usize| {
        let mut cluster = restore_a_majority(Cluster::new(3)?).await?;
        for node in &mut cluster.nodes[..restarted] {
            node.kill()?;
            node.start()?;
        }
        for node in &cluster.nodes[..2] {
            node.wait_for_status(TIMEOUT).await?;
        }
        let urls = cluster.client_urls()[..2].join(",");
        let printed = shell(&cluster, &format!("raftery accept-loss --endpoint {urls}")).await?;
        ensure!(printed.contains("Clients can write"), "{printed}");
        Ok(())
    };
    let (of_one, of_both) = (before_the_report(1), before_the_report(2));
    tokio::try_join!(returns, by_status, by_log, of_one, of_both)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_volume_is_no_copy_once_it_has_caught_up() -> Outcome {
    let (mut cluster, _) = started().await?;
    cluster.nodes[0].kill()?;
    let (data, old) = (
        cluster.nodes[0].data.clone(),
        cluster.directory().join("old"),
    );
    std::fs::rename(&data, &old)?;
    crate::rollback::copy_all(&old, &data)?;
    cluster.nodes[0].start()?;
    set_owner(&cluster.nodes[0], "alice", 0).await?;
    wait_until_pinged(&cluster, 0, 1).await?;
    cluster.nodes.iter_mut().try_for_each(Node::kill)?;
    cluster.nodes[..2].iter_mut().try_for_each(Node::start)?;
    check_owner(&cluster.nodes[0], "alice").await?;
    check_no_alarm(&cluster.nodes[0]).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_in_another_pvc_counts_as_a_copy() -> Outcome {
    let tell = async |node: &Node, uid: &str| {
        let request = StatusRequest {
            claim_uid: uid.to_owned(),
        };
        let status = node.admin()?.client().status(request).await?;
        anyhow::Ok(status.into_inner().withheld_vote)
    };
    let (mut cluster, _) = started().await?;
    tell(&cluster.nodes[0], "first").await?;
    wait_until_pinged(&cluster, 0, 1).await?;
    cluster.nodes.iter_mut().try_for_each(Node::kill)?;
    cluster.nodes[0].start()?;
    cluster.nodes[0].wait_for_status(TIMEOUT).await?;
    tell(&cluster.nodes[0], "second").await?;
    cluster.nodes[1].start()?;
    wait::until("the operator learns of the wait", TIMEOUT, async || {
        let why = tell(&cluster.nodes[0], "second").await?;
        ensure!(
            why.contains(IS_COPY) && why.contains("accept-loss"),
            "{why}"
        );
        Ok(())
    })
    .await?;
    cluster.nodes[2].start()?;
    check_owner(&cluster.nodes[0], "old").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proven_loss_lasts_until_a_forced_recovery() -> Outcome {
    let mut cluster = Cluster::with_fixed_timers(3, "the witness must not become the leader")?;
    let (network, ports) = Network::between(cluster.node_addresses()).await?;
    cluster.advertise(&ports);
    let (mut cluster, _) = started_as(cluster).await?;
    for node in &mut cluster.nodes {
        take_snapshot(node).await?;
    }
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let (holder, witness) = ((leader + 1) % 3, (leader + 2) % 3);
    for (from, to) in [(leader, witness), (witness, leader)] {
        network.set(from, to, Link::Cut);
    }
    set_owner(&cluster.nodes[leader], "alice", 5).await?;
    check_owner(&cluster.nodes[holder], "alice").await?;
    wait_until_pinged(&cluster, holder, witness).await?;
    // Otherwise it could take over from the leader, and pass the writes on.
    cluster.nodes[holder].freeze()?;
    for at in [leader, holder] {
        kill_and_restore(&mut cluster.nodes[at], Restore::InPlace)?;
    }
    network.heal();
    for at in [leader, holder] {
        cluster.nodes[at].start()?;
    }
    for at in [holder, witness] {
        wait_for_log(&cluster.nodes[at], IS_MISSING).await?;
    }

    cluster.nodes.iter_mut().try_for_each(Node::kill)?;
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    let status = format!(
        "raftery status --endpoint {}",
        cluster.nodes[0].client_url()
    );
    wait::until("the status names the loss", TIMEOUT, async || {
        let shown = crate::incident::unwrapped(&shell(&cluster, &status).await?);
        let texts = ["Acknowledged writes are missing", "--bump-revision"];
        ensure!(texts.iter().all(|it| shown.contains(it)), "{shown}");
        Ok(())
    })
    .await?;
    assert!(
        shell(&cluster, &status.replace("status", "accept-loss"))
            .await
            .is_err()
    );
    for node in &cluster.nodes {
        assert!(owner(node).await.is_err(), "{} serves", node.name);
    }

    cluster.nodes.iter_mut().try_for_each(Node::kill)?;
    super::continue_from(&mut cluster.nodes[witness], "old").await?;
    assert_eq!(
        cluster.nodes[witness]
            .metric("raftery_member_missing_writes")
            .await?,
        0
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stranger_cannot_stop_a_member_with_a_statement() -> Outcome {
    let (mut cluster, _) = started_as(Cluster::new(1)?).await?;
    let node = &mut cluster.nodes[0];
    let status = node.admin()?.status().await?;
    let frame = |stranger: &Impostor, ping| PeerFrame {
        handshake: Some(stranger.hello.clone()),
        ping,
        ..PeerFrame::default()
    };
    // Anybody who reaches a port without TLS can get a true statement.
    let mut stranger = Impostor::of(node, &status, 7).await?;
    let frames = futures::stream::iter([frame(&stranger, 0), frame(&stranger, 1)]);
    let mut notices = stranger.client.deliver(frames).await?.into_inner();
    notices.message().await?;
    let held = (notices.message().await?).and_then(|it| it.held);
    let held = held.context("the answer to the ping has no statement")?;
    node.kill()?;
    node.start()?;
    check_owner(node, "old").await?;

    let stamp = held.stamp.map(|it| Stamp {
        index: it.index + 1_000,
        ..it
    });
    let index = held.index + 1_000;
    for statement in [
        held,
        Held { stamp, ..held },
        Held {
            index,
            stamp,
            ..held
        },
    ] {
        let mut stranger = Impostor::of(node, &status, 7).await?;
        stranger.hello.statements = vec![statement];
        stranger.send(vec![frame(&stranger, 0)]).await;
    }
    set_owner(node, "alice", 1).await?;
    check_no_alarm(node).await?;
    assert!(!node.log().contains("rolled back"), "{}", node.log());
    Ok(())
}
