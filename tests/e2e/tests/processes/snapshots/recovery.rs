//! After a lost quorum, one member continues alone, and the old members never serve again.

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::{Cluster, Node, add_voter};
use raftery_e2e::etcd::Etcdctl;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::wait;
use raftery_proto::admin::{EndLineageRequest, RecoverRequest};
use tonic::Code;

use super::history::write_random;
use super::view::{Digest, View, watch};
use super::{BUMP, TIMEOUT, channel, report};
use crate::data_directory::exit_code;

const EXIT_REMOVED: i32 = 10;

#[tokio::test(flavor = "multi_thread")]
async fn the_best_survivor_continues_and_the_old_majority_ends() -> Outcome {
    let mut cluster = Cluster::started(5).await?;
    cluster.wait_until_names_published(TIMEOUT).await?;
    write_random(&cluster.nodes[1], 1).await?;
    cluster.nodes[0].kill()?;
    cluster.nodes[1].serves(TIMEOUT).await?;
    write_random(&cluster.nodes[1], 2).await?;
    let before = View::of(&cluster.nodes[1]).await?;
    cluster.nodes.iter_mut().try_for_each(Node::kill)?;
    let mut lost = cluster.nodes.split_off(2);

    // Each survivor runs alone, so neither can learn from the other.
    let mut last_entries = Vec::new();
    for node in &mut cluster.nodes {
        node.start()?;
        let last_entry = async || {
            let term = node.metric("raftery_log_last_term").await?;
            ensure!(term > 0, "the log isn't open yet");
            Ok((term, node.metric("raftery_log_last_index").await?))
        };
        last_entries.push(
            wait::until("the metrics name the last entry", TIMEOUT, last_entry)
                .await?
                .0,
        );
        node.kill()?;
    }
    assert!(last_entries[1] > last_entries[0], "{last_entries:?}");

    let best = &mut cluster.nodes[1];
    best.set("force-new-cluster", "true");
    // The bump is forgotten at first.
    best.start()?;
    best.serves(TIMEOUT).await?;
    best.kill()?;
    best.set("bump-revision", &BUMP.to_string());
    best.start()?;
    best.serves(TIMEOUT).await?;
    let after = check_recovered(best, &before).await?;

    lost.iter_mut().try_for_each(Node::start)?;
    for node in &mut lost {
        assert_eq!(
            node.process()?.ended(TIMEOUT).await?.code(),
            Some(EXIT_REMOVED)
        );
    }
    assert_eq!(exit_code(&mut lost[0]).await?, Some(EXIT_REMOVED));

    // A lost member returns with an empty disk, at its old address.
    let (etcdctl, new) = (Etcdctl::new(&[best.client_url()]), &mut lost[0]);
    std::fs::remove_dir_all(&new.data)?;
    etcdctl
        .run(&["member", "add", &new.name, "--peer-urls", &new.peer_url()])
        .await?;
    let members = [&*best, &*new].map(|node| format!("{}={}", node.name, node.peer_url()));
    new.set("initial-cluster", &members.join(","));
    new.set("initial-cluster-state", "existing");
    new.start()?;
    new.serves(TIMEOUT).await?;

    // The flags have no effect a second time.
    best.kill()?;
    best.start()?;
    best.serves(TIMEOUT).await?;
    new.serves(TIMEOUT).await?;
    after.check(&cluster.nodes[1..]).await?;
    after.check(&lost[..1]).await?;
    check_reported(&cluster.nodes[1]).await?;

    // The new member, too, ends a member of the old lineage.
    cluster.nodes[1].kill()?;
    assert_eq!(exit_code(&mut cluster.nodes[0]).await?, Some(EXIT_REMOVED));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_managed_survivor_continues_when_the_operator_asks() -> Outcome {
    let mut cluster = Cluster::new(3)?;
    cluster.start_managed().await?;
    write_random(&cluster.nodes[0], 1).await?;
    let before = View::of(&cluster.nodes[0]).await?;
    let [survivor, told, returning] = &mut cluster.nodes[..] else {
        unreachable!()
    };
    let old = survivor.admin()?.status().await?;
    let request = RecoverRequest {
        member_id: old.member_id,
        lineage: old.lineage,
        bump_revision: BUMP.unsigned_abs(),
    };
    let mut admin = survivor.admin()?.client();
    let refusal = admin
        .recover(request)
        .await
        .err()
        .context("a cluster with a quorum was recovered")?;
    assert_eq!(refusal.code(), Code::FailedPrecondition, "{refusal}");

    told.kill()?;
    returning.kill()?;
    let accepts = async || Ok(admin.recover(request).await?);
    wait::until("the survivor accepts the request", TIMEOUT, accepts).await?;
    survivor.serves(TIMEOUT).await?;
    let after = check_recovered(survivor, &before).await?;
    assert_eq!(
        survivor.admin()?.status().await?.ended_lineages,
        [old.lineage]
    );

    // A member that doesn't reach the survivor is told by the operator.
    survivor.kill()?;
    told.start()?;
    let member_id = wait::until("the old member has opened its data", TIMEOUT, async || {
        let status = told.admin()?.status().await?;
        ensure!(status.lineage == old.lineage);
        Ok(status.member_id)
    });
    let (member_id, lineage) = (member_id.await?.0, old.lineage);
    let mut admin = told.admin()?.client();
    for (member_id, lineage) in [(old.member_id, lineage), (member_id, lineage ^ 1)] {
        let answer = admin
            .end_lineage(EndLineageRequest { member_id, lineage })
            .await;
        assert_eq!(
            answer.err().map(|status| status.code()),
            Some(Code::FailedPrecondition)
        );
    }
    admin
        .end_lineage(EndLineageRequest { member_id, lineage })
        .await?;
    assert_eq!(
        told.process()?.ended(TIMEOUT).await?.code(),
        Some(EXIT_REMOVED)
    );

    survivor.start()?;
    survivor.serves(TIMEOUT).await?;
    check_reported(survivor).await?;
    assert_eq!(exit_code(returning).await?, Some(EXIT_REMOVED));
    std::fs::remove_dir_all(&returning.data)?;
    returning.start()?;
    add_voter(survivor, returning, old.member_id + 100).await?;
    returning.serves(TIMEOUT).await?;
    assert_eq!(
        returning.admin()?.status().await?.ended_lineages,
        [old.lineage]
    );
    after.check(&cluster.nodes[2..]).await?;
    Ok(())
}

/// Checks that a report lists the recovery once, although the survivor has restarted since.
async fn check_reported(survivor: &Node) -> Result<()> {
    let (page, name) = (report(survivor).await?, &survivor.name);
    let line =
        format!("Forced recovery: {name} became the only member (revision bumped by {BUMP})");
    ensure!(page.matches(&line).count() == 1, "{page}");
    Ok(())
}

/// Checks that the node has all keys and leases at a raised revision, and sends watchers back to a list.
async fn check_recovered(node: &Node, before: &View) -> Result<View> {
    let after = View::of(node).await?;
    let Digest {
        revision,
        compact_revision,
        ..
    } = after.digest;
    ensure!(
        [revision, compact_revision] == [before.digest.revision + BUMP; 2],
        "{:?} after {:?}",
        after.digest,
        before.digest
    );
    ensure!(after.keys() == before.keys() && after.leases == before.leases);
    // A watcher may have seen revisions that only the lost members had.
    for start in [before.digest.revision + 1, before.digest.revision + 1_000] {
        let mut answers = watch(&channel(node)?, start, false).await?;
        let mut answer = answers.message().await?.context("the watch has ended")?;
        if !answer.canceled {
            let next = tokio::time::timeout(TIMEOUT, answers.message()).await?;
            answer = next?.context("the watch has ended")?;
        }
        ensure!(
            answer.canceled && answer.compact_revision == revision,
            "{answer:?}"
        );
    }
    node.client().await?.put("recovered", "", None).await?;
    View::of(node).await
}
