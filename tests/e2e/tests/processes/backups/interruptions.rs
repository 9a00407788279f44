//! A restore into a cluster is killed, or meets damage after it has sent records.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail, ensure};
use etcd_client::PutOptions;
use raftery_e2e::bare::Cluster;
use raftery_e2e::outcome::Outcome;
use raftery_e2e::process::Process;
use raftery_e2e::wait;
use raftery_proto::imports::import_client::ImportClient;
use raftery_proto::imports::import_server::{Import, ImportServer};
use raftery_proto::imports::step_request::Step;
use raftery_proto::imports::{MoveRequest, MoveState, Progress, StepRequest};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Server};
use tonic::{Request, Response, Status};

use super::program::Backup;
use super::state::State;
use super::{QUICK, TIMEOUT, assert_refused, back_up, check_unbound, put, single, waiting};
use crate::snapshots::history::write_large;
use crate::snapshots::start_waiting;

/// A backup with two verified bases, each of which has history and is followed by changes.
struct TwoBases {
    backup: Backup,
    older: PathBuf,
    newer: PathBuf,
    state: State,
}

/// Passes requests on to a member, but holds back the responses to one kind of step.
struct Relay {
    member: ImportClient<Channel>,
    is_last: fn(&Step) -> bool,
    reached: mpsc::UnboundedSender<()>,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_restore_continues_even_from_another_base() -> Outcome {
    let (it, mut target, old) = tokio::try_join!(TwoBases::record(), waiting(), waiting())?;
    it.kill_after(&old, |step| matches!(step, Step::Records(_)))
        .await?;
    it.kill_after(
        &target,
        |step| matches!(step, Step::Stage(stage) if stage.records.is_some()),
    )
    .await?;
    check_unbound(&target).await?;
    it.kill_after(&target, |step| matches!(step, Step::BeginWithUsers(_)))
        .await?;

    fs::remove_file(&it.newer)?;
    remove_bitmap(&it.older)?;
    it.finish(&old).await?;
    target.nodes[0].kill()?;
    start_waiting(&mut target).await?;
    it.kill_after(&target, |step| matches!(step, Step::Adopt(_)))
        .await?;
    it.kill_after(&target, |step| matches!(step, Step::Leases(_)))
        .await?;
    assert!(State::of_cluster(&target).await.is_err());
    it.kill_after(&target, |step| matches!(step, Step::FinishWithUsers(_)))
        .await?;
    assert_refused(
        it.backup.restore_into(&target, &[]).await,
        &["serves clients already"],
    );
    assert!(State::of_cluster(&target).await? == it.state);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_restore_continues_after_its_source_has_changed() -> Outcome {
    let (source, bumped, kept) = tokio::try_join!(single(), waiting(), waiting())?;
    let (backup, mut client) = (Backup::in_directory()?, source.nodes[0].client().await?);
    client.user_add("app", "password", None).await?;
    put(&source, 0..3).await?;
    let revision = back_up(&backup, &source, 0..3).await?;
    let state = State::of_cluster(&source).await?;
    let restores: [(&Cluster, &[&str]); 2] =
        [(&bumped, &[][..]), (&kept, &["--keep-revision"][..])];
    for (target, flags) in restores {
        let has_begun = |step: &Step| matches!(step, Step::BeginWithUsers(_));
        kill_restore(&backup, target, flags, has_begun).await?;
    }

    // The new base has the same revision, but other users and less history.
    client.user_add("later", "password", None).await?;
    client.compact(revision - 1, None).await?;
    let runner = backup.start(&source, &[QUICK, "--base-interval=1s"])?;
    wait::until("the changes are backed up", 4 * TIMEOUT, async || {
        ensure!(backup.objects("base")?.len() >= 2);
        Ok(())
    })
    .await?;
    runner.stop().await?;
    for (target, flags) in restores {
        backup.restore_into(target, flags).await?;
        assert_eq!(State::of_cluster(target).await?, state);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_in_mid_stream_never_binds_the_cluster() -> Outcome {
    let (it, target, other) = tokio::try_join!(TwoBases::record(), waiting(), waiting())?;
    let damages: [fn(&mut Vec<u8>); 3] = [
        |bytes| bytes.truncate(bytes.len() / 2),
        |bytes| bytes.truncate(bytes.len() - 1),
        // In a base, this hits a value, so only the checksum at the end shows it.
        |bytes| {
            let middle = bytes.len() * 9 / 20;
            bytes[middle..middle + 8]
                .iter_mut()
                .for_each(|it| *it = !*it);
        },
    ];
    let damage = |path: &Path, change: fn(&mut Vec<u8>)| {
        let intact = fs::read(path)?;
        let mut bytes = intact.clone();
        change(&mut bytes);
        fs::write(path, bytes).map(|()| intact)
    };
    let (aside, changes) = (it.backup.path("aside"), it.backup.objects("changes")?);
    fs::rename(&it.older, &aside)?;
    for path in [&changes[changes.len() - 1], &it.newer] {
        for change in damages.into_iter().rev() {
            let intact = damage(path, change)?;
            let name = path.file_name().unwrap().to_string_lossy();
            assert_refused(
                it.backup.restore_into(&target, &[]).await,
                &[&name, "is damaged"],
            );
            check_unbound(&target).await?;
            fs::write(path, intact)?;
        }
    }
    // The base is repaired, but the member has staged the damaged value.
    it.finish(&target).await?;

    fs::rename(aside, &it.older)?;
    damage(&it.newer, damages[2])?;
    assert!(it.finish(&other).await?.contains("trying without it"));
    Ok(())
}

impl TwoBases {
    async fn record() -> Result<Self> {
        let (source, backup) = (single().await?, Backup::in_directory()?);
        let mut client = source.nodes[0].client().await?;
        for id in [-7, 7] {
            let options = etcd_client::LeaseGrantOptions::new().with_id(id);
            client.lease_grant(3_600, Some(options)).await?;
            let leased = PutOptions::new().with_lease(id);
            client.put(format!("leased/{id}"), "", Some(leased)).await?;
        }
        client.user_add("app", "password", None).await?;
        write_large(&source.nodes[0], "large", 5).await?;
        write_large(&source.nodes[0], "large", 1).await?;
        back_up(&backup, &source, 0..4).await?;
        let runner = backup.start(&source, &[QUICK, "--base-interval=1s"])?;
        wait::until("both bases are verified", 4 * TIMEOUT, async || {
            ensure!(backup.objects("verified")?.len() >= 3);
            Ok(())
        })
        .await?;
        runner.stop().await?;
        client.delete("key/0", None).await?;
        back_up(&backup, &source, 2..6).await?;
        let mut bases = backup.objects("base")?;
        let (older, newer) = (bases.remove(0), bases.remove(0));
        bases.iter().try_for_each(fs::remove_file)?;
        Ok(Self {
            backup,
            older,
            newer,
            state: State::of_cluster(&source).await?,
        })
    }

    async fn kill_after(&self, target: &Cluster, is_last: fn(&Step) -> bool) -> Result<()> {
        kill_restore(&self.backup, target, &[], is_last).await
    }

    /// Returns the notes of the restore.
    async fn finish(&self, target: &Cluster) -> Result<String> {
        let notes = self.backup.restore_into(target, &[]).await?.notes;
        ensure!(
            State::of_cluster(target).await? == self.state,
            "the cluster has other data"
        );
        Ok(notes)
    }
}

/// Kills a restore once the member has taken a step.
async fn kill_restore(
    backup: &Backup,
    target: &Cluster,
    flags: &[&str],
    is_last: fn(&Step) -> bool,
) -> Result<()> {
    let (reached, mut has_reached) = mpsc::unbounded_channel();
    let member = ImportClient::connect(target.nodes[0].client_url()).await?;
    let relay = ImportServer::new(Relay {
        member,
        is_last,
        reached,
    });
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let mut command = backup.command("restore", None)?;
    command.args(flags).env(
        "ETCDCTL_ENDPOINTS",
        format!("http://{}", listener.local_addr()?),
    );
    let mut restore = Process::start("the restore", &command, &backup.path("restore.log"))?;
    let serve = Server::builder().serve_with_incoming(relay, TcpIncoming::from(listener));
    tokio::select! {
        _ = has_reached.recv() => restore.kill(),
        ended = serve => bail!("the relay has ended: {ended:?}"),
        ended = restore.ended(TIMEOUT) => bail!("{ended:?}: {}", restore.output()),
    }
}

/// Turns a base into one of format 4.
fn remove_bitmap(base: &Path) -> Result<()> {
    let mut bytes = fs::read(base)?;
    let start = 8 + usize::from(bytes[4]);
    ensure!(bytes[start..].starts_with(b"\x51\x2a\x4d\x18"));
    let end = start + 8 + usize::from(bytes[start + 4]);
    bytes.drain(start..end);
    Ok(fs::write(base, bytes)?)
}

#[tonic::async_trait]
impl Import for Relay {
    async fn step(&self, request: Request<StepRequest>) -> Result<Response<Progress>, Status> {
        // A sender uses the log only if the cluster takes no stages.
        let is_old = (self.is_last)(&Step::Records(Default::default()));
        if is_old && matches!(request.get_ref().step, Some(Step::Stage(_))) {
            return Err(Status::unimplemented("the cluster version is too low"));
        }
        let is_last = request.get_ref().step.as_ref().is_some_and(self.is_last);
        let response = self.member.clone().step(request.into_inner()).await?;
        if is_last {
            // The test may have heard of an earlier step.
            let _ = self.reached.send(());
            std::future::pending::<()>().await;
        }
        Ok(Response::new(response.into_inner()))
    }

    async fn r#move(&self, request: Request<MoveRequest>) -> Result<Response<MoveState>, Status> {
        let response = self.member.clone().r#move(request.into_inner()).await?;
        Ok(Response::new(response.into_inner()))
    }
}
