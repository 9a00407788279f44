//! The data of an import reaches members that are absent, new, old or short of space.

use std::cell::Cell;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::volume::Volume;
use raftery_e2e::{environment, wait};
use raftery_proto::imports::step_request::Step;
use raftery_proto::imports::{Stage, StepRequest};
use raftery_proto::peer::{StageRequest, stage_request};
use tonic::Status;

use super::trial::{Saved, Trial, has_data_in_wal};
use crate::impostor::Impostor;
use crate::snapshots::{TIMEOUT, import, isolated, run, start, text};

#[tokio::test(flavor = "multi_thread")]
async fn absent_and_new_members_get_data_that_no_wal_has() -> Outcome {
    let (saved, mut cluster) = (Saved::new(2).await?, Cluster::with_default_segments(3)?);
    let trial = Trial::start(&saved, &mut cluster, false).await?;
    wait_until_stages_are_taken(&trial).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let absent = (leader + 1) % 3;
    cluster.nodes[absent].kill()?;
    import(&cluster.nodes[leader], &saved.file, &[]).await?;
    cluster.nodes[absent].start()?;
    trial.watched(saved.check(&mut cluster)).await?;

    cluster.add_node();
    wait::until("the member is added", TIMEOUT, async || {
        let mut client = cluster.nodes[leader].client().await?;
        Ok(client
            .member_add([cluster.nodes[3].peer_url()], None)
            .await?)
    })
    .await?;
    cluster.nodes[3].start()?;
    saved.check(&mut cluster).await?;
    for node in &mut cluster.nodes {
        node.kill()?;
        assert!(!has_data_in_wal(node)?, "{}", node.name);
    }
    start(&mut cluster).await?;
    Ok(saved.check(&mut cluster).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sender_completes_the_stage_that_the_log_waits_for() -> Outcome {
    let (saved, mut cluster) = (Saved::new(2).await?, Cluster::new(3)?);
    let trial = Trial::start(&saved, &mut cluster, false).await?;
    wait_until_stages_are_taken(&trial).await?;
    cluster.nodes[1].kill()?;
    let until_adoption = async |request: StepRequest| match request.step {
        Some(Step::Adopt(_)) => Err(Status::permission_denied("the test interrupts it")),
        _ => trial.step(request).await,
    };
    let error = trial.send(until_adoption).await.unwrap_err();
    assert!(error.to_string().contains("interrupts"), "{error}");

    // The third member requests the adoption and fails. Only the first one has a stage then.
    let sender = cluster.nodes[2].wait_for_status(TIMEOUT).await?.member_id;
    cluster.nodes[2].kill()?;
    cluster.nodes[1].start()?;
    let staged = cluster.nodes[0].wait_for_status(TIMEOUT).await?.member_id;
    wait::until("the log waits for a stage", TIMEOUT, async || {
        let adopt = stage_request::Step::AdoptOrPassTo(staged);
        send_as_peer(&cluster.nodes[0], sender, stage_request::Step::SealAfter(0)).await?;
        // This transfers leadership, or fails if the second member does not lead.
        let _ = send_as_peer(&cluster.nodes[1], sender, adopt.clone()).await;
        let adopted = send_as_peer(&cluster.nodes[0], sender, adopt);
        let ended = tokio::time::timeout(Duration::from_secs(1), adopted).await;
        ensure!(ended.is_err(), "the adoption has ended with {ended:?}");
        let status = cluster.nodes[0].wait_for_status(TIMEOUT).await?;
        ensure!(status.commit_index < status.last_index, "all is committed");
        Ok(())
    })
    .await?;
    assert_eq!(trial.count_serving().await?, 0);

    trial
        .watched(trial.send(async |request| trial.step(request).await))
        .await?;
    cluster.nodes[2].start()?;
    Ok(trial.watched(saved.check(&mut cluster)).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_members_load_their_own_files_without_the_wal() -> Outcome {
    let (saved, mut cluster) = (Saved::new(2).await?, Cluster::with_default_segments(3)?);
    cluster.set("import-file", &text(&saved.file));
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    // Nothing holds the members up, so each kill meets this step or a later one.
    for step in ["staging the data", "the staged data matches"] {
        let reached = async {
            while !cluster.nodes.iter().any(|node| node.log().contains(step)) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, reached).await.context(step)?;
        cluster.nodes.iter_mut().try_for_each(Node::kill)?;
        cluster.nodes.iter_mut().try_for_each(Node::start)?;
    }
    saved.check(&mut cluster).await?;
    for node in &mut cluster.nodes {
        node.kill()?;
        assert!(!has_data_in_wal(node)?, "{}", node.log());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_through_the_log_continues_after_an_upgrade() -> Outcome {
    let (saved, mut cluster) = (Saved::new(2).await?, Cluster::with_default_segments(3)?);
    let trial = Trial::start(&saved, &mut cluster, true).await?;
    let has_records = Cell::new(false);
    let without_stages = async |request: StepRequest| match request.step {
        Some(Step::Stage(_)) => Err(Status::unimplemented("the version is too low")),
        _ if has_records.get() => Err(Status::permission_denied("the test interrupts it")),
        _ => (trial.step(request).await).inspect(|now| has_records.set(now.newest.is_some())),
    };
    assert!(trial.send(without_stages).await.is_err() && has_records.get());
    cluster.nodes.iter_mut().try_for_each(Node::kill)?;
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    trial
        .watched(trial.send(async |request| trial.step(request).await))
        .await?;
    saved.check(&mut cluster).await?;
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    assert!(has_data_in_wal(&cluster.nodes[leader])?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disks_stop_an_import_until_a_quorum_has_room() -> Outcome {
    const VOLUME_BYTES: u64 = 256 << 20;
    // A full member releases its reserve of 12 MiB. The data must not fit into that space either.
    let (saved, mut cluster) = (Saved::new(32).await?, Cluster::new(3)?);
    let (directory, mut volumes) = (cluster.directory().to_owned(), Vec::new());
    for node in &mut cluster.nodes {
        let volume = Volume::mount(&directory, &format!("{}-volume", node.name), VOLUME_BYTES)?;
        node.set_data_parent(volume.directory());
        volumes.push(volume);
    }
    let trial = Trial::start(&saved, &mut cluster, false).await?;
    let is_filled = Cell::new(false);
    let fill_midway = async |request: StepRequest| {
        let now = trial.step(request).await?;
        if now.done_bytes > 0 && !is_filled.replace(true) {
            let filled = volumes.iter().try_for_each(|it| it.leave_free(0));
            filled.expect("the volumes can be filled");
        }
        Ok(now)
    };
    let refused = wait::until("the import names the cause", TIMEOUT, async || {
        let error = trial.last_error.borrow();
        ensure!(error.contains("its disk is full"), "{error}");
        Ok(())
    });
    tokio::select! {
        ended = trial.send(fill_midway) => panic!("the import has ended with {ended:?}"),
        refused = refused => refused?,
    };
    assert_eq!(trial.count_serving().await?, 0);

    // The leader's disk stays full, and the importer tries that member first.
    let (leader, _) = cluster.leader(TIMEOUT).await?;
    let mut urls = cluster.client_urls();
    urls.swap(0, leader);
    volumes.swap(0, leader);
    for volume in &volumes[1..] {
        volume.leave_free(VOLUME_BYTES)?;
    }
    let mut command = isolated(&environment::raftery()?);
    command.args(["import", "--keep-revision"]).arg(&saved.file);
    command.env("ETCDCTL_ENDPOINTS", urls.join(","));
    trial
        .watched(async { run(command).await.map(drop) })
        .await?;
    volumes[0].leave_free(VOLUME_BYTES)?;
    trial.watched(saved.check(&mut cluster)).await?;
    Ok(cluster.nodes.iter_mut().try_for_each(Node::kill)?)
}

/// The cluster version rises only while all members run.
async fn wait_until_stages_are_taken(trial: &Trial<'_>) -> Result<()> {
    let open = StepRequest {
        source: None,
        step: Some(Step::Stage(Stage::default())),
    };
    wait::until("the cluster takes stages", TIMEOUT, async || {
        Ok(trial.step(open.clone()).await?)
    })
    .await?;
    Ok(())
}

async fn send_as_peer(node: &Node, from: u64, step: stage_request::Step) -> Result<()> {
    let mut peer = Impostor::of(node, &node.wait_for_status(TIMEOUT).await?, from).await?;
    let request = StageRequest {
        cluster_id: peer.hello.cluster_id,
        lineage: peer.hello.lineage,
        to: peer.hello.to,
        step: Some(step),
    };
    peer.client.stage(request).await?;
    Ok(())
}
