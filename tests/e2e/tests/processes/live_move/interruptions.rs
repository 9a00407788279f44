//! A move is interrupted while clients write and hold locks. Each test takes it back, and then finishes it.

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use raftery_e2e::bare::Node;
use raftery_e2e::environment::{is_soak, seed};
use raftery_e2e::outcome::Outcome;
use raftery_e2e::recorder::Recorder;
use raftery_e2e::{environment, linear, process, wait};
use raftery_proto::imports::import_client::ImportClient;
use raftery_proto::imports::move_state::Phase;
use rustix::process::Signal;
use tonic::Code;

use super::TIMEOUT;
use super::locks::{Locks, TTL};
use super::rig::Rig;
use super::tap::{Moment, Tap};
use crate::snapshots::etcds::Etcd;
use crate::snapshots::history::write_large;
use crate::snapshots::{channel, isolated, report, start_waiting};

/// A base with these values takes four steps or more.
const LARGE_VALUES: usize = 16;

struct Trial {
    rig: Rig,
    tap: Tap,
    recorder: Recorder,
    locks: Locks,
}

impl Trial {
    /// In a soak, both clusters always have three members.
    async fn start(size: usize) -> Result<Self> {
        let mut rig = Rig::plain(&Etcd::pinned()?, if is_soak() { 3 } else { size }).await?;
        let recorder = Recorder::start(rig.addresses.clone(), &mut Rng::with_seed(seed()?)).await?;
        let trial = Self {
            tap: Tap::insert(&mut rig).await?,
            locks: Locks::start(&rig.addresses),
            recorder,
            rig,
        };
        trial.recorder.serves(None, TIMEOUT).await?;
        Ok(trial)
    }

    async fn kill_mover(&mut self, moment: Moment) -> Result<()> {
        self.tap.hold(&mut self.rig, moment).await?.0.kill()
    }

    /// Fails unless the target is in this phase, and etcd has a fence or none.
    async fn expect(&self, phase: Phase, is_fenced: bool) -> Result<()> {
        let found = (self.rig.state().await?.phase(), self.rig.is_fenced().await?);
        ensure!(found == (phase, is_fenced), "phase and fence are {found:?}");
        Ok(())
    }

    /// Fails unless etcd takes the clients' writes, and the target holds nobody.
    async fn expect_taken_back(&self) -> Result<()> {
        self.expect(Phase::Copying, false).await?;
        self.recorder.serves(None, TIMEOUT).await.map(drop)
    }

    async fn abort(&self) -> Result<()> {
        self.rig.run(&["--abort"], 0).await?;
        self.expect_taken_back().await
    }

    /// Checks that the target has taken over, and all that the clients have seen.
    async fn check(mut self) -> Result<()> {
        self.recorder.serves(None, TIMEOUT).await?;
        ensure!(self.rig.state().await?.phase() == Phase::Open);
        self.locks.check().await?;
        let history = self.recorder.stop().await;
        println!("{} answered operations", history.answered());
        linear::check(&history, TIMEOUT)?;
        self.rig.compare_with_fenced_etcd().await.map(drop)
    }

    /// Kills a mover and takes its move back. Then kills another one, and resumes its move.
    async fn kill_twice(mut self, moment: Moment, phase: Phase, is_fenced: bool) -> Result<()> {
        self.kill_mover(moment).await?;
        self.expect(phase, is_fenced).await?;
        self.rig.run(&["--finish"], 1).await?;
        self.abort().await?;
        self.kill_mover(moment).await?;
        self.rig.complete().await?;
        self.check().await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mover_is_killed_in_the_middle_of_the_base() -> Outcome {
    let trial = Trial::start(1).await?;
    write_large(&trial.rig.etcd.nodes[0], "large", LARGE_VALUES).await?;
    let moment = Moment::InBase;
    Ok(trial.kill_twice(moment, Phase::Copying, false).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mover_is_killed_while_it_compares_hashes() -> Outcome {
    let (trial, moment) = (Trial::start(1).await?, Moment::Comparing);
    Ok(trial.kill_twice(moment, Phase::Copying, false).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mover_is_killed_just_before_the_fence() -> Outcome {
    let (trial, moment) = (Trial::start(1).await?, Moment::Holding);
    Ok(trial.kill_twice(moment, Phase::Holding, false).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mover_is_killed_between_the_fence_and_the_seal() -> Outcome {
    let (trial, moment) = (Trial::start(3).await?, Moment::Fenced);
    Ok(trial.kill_twice(moment, Phase::Holding, true).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mover_is_killed_before_its_switch_command() -> Outcome {
    let (trial, moment) = (Trial::start(1).await?, Moment::Sealed);
    Ok(trial.kill_twice(moment, Phase::Sealed, true).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_finish_checks_the_members_that_the_seal_names() -> Outcome {
    let mut rig = Rig::plain(&Etcd::pinned()?, 3).await?;
    let tap = Tap::insert(&mut rig).await?;
    tap.hold(&mut rig, Moment::Sealed).await?.0.kill()?;
    rig.target.nodes.iter_mut().try_for_each(Node::kill)?;
    start_waiting(&mut rig.target).await?;
    rig.to = rig.target.client_urls();
    rig.etcd.nodes[0].kill()?;
    let omitted = rig.from.split_off(1).join(", ");
    let output = rig.run(&["--finish"], 1).await?;
    assert!(
        output.contains(&format!("{omitted} still accepts")),
        "{output}"
    );
    assert_eq!(rig.state().await?.phase(), Phase::Sealed);

    rig.etcd.nodes.iter_mut().try_for_each(Node::kill)?;
    let mut finish = isolated(&environment::raftery()?);
    finish.args(["move", "--finish", "--to", &rig.to.join(",")]);
    process::run(&mut finish.into()).await?;
    rig.target.nodes[0].serves(TIMEOUT).await?;
    Ok(())
}

/// etcd goes on renewing the lease of one holder, while the other clients reach the target.
#[tokio::test(flavor = "multi_thread")]
async fn a_mover_is_killed_between_the_redirection_and_the_silence() -> Outcome {
    let mut trial = Trial::start(1).await?;
    for is_taken_back in [true, false] {
        let switch = format!("--switch={} && kill -KILL $PPID", trial.rig.redirect());
        let status = trial.rig.start_mover(&[&switch])?.ended(TIMEOUT).await?;
        assert_eq!(status.code(), None);
        trial.rig.run(&["--finish"], 1).await?;
        if is_taken_back {
            // If the target served, the holder's lease would expire there in this time.
            tokio::time::sleep(TTL + TTL / 4).await;
            trial.expect(Phase::Sealed, true).await?;
            trial.rig.direct_back()?;
            trial.abort().await?;
        }
    }
    trial.rig.complete().await?;
    Ok(trial.check().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mover_is_killed_after_its_switch_command() -> Outcome {
    let mut trial = Trial::start(1).await?;
    let (mut mover, finish) = trial.tap.hold(&mut trial.rig, Moment::Switched).await?;
    mover.kill()?;
    // Without etcd, the sealed target is the only way forward.
    trial.rig.run(&["--abort"], 1).await?;
    assert_eq!(trial.rig.state().await?.phase(), Phase::Sealed);
    trial.rig.direct_back()?;
    trial.rig.restart_etcd().await?;
    trial.abort().await?;
    let mut target = ImportClient::new(channel(&trial.rig.target.nodes[0])?);
    let late = target.r#move(finish).await;
    assert_eq!(late.err().map(|it| it.code()), Some(Code::Aborted));

    trial.kill_mover(Moment::Switched).await?;
    let switch = trial.rig.switch()?;
    assert!(trial.rig.run(&[&switch], 1).await?.contains("--finish"));
    let revision = trial
        .rig
        .state()
        .await?
        .position
        .unwrap_or_default()
        .revision;
    trial.rig.run(&["--finish"], 0).await?;
    let page = report(&trial.rig.target.nodes[0]).await?;
    let finished = format!("finished at revision {revision}.");
    for event in ["began", "was cancelled", &finished] {
        assert!(
            page.contains(&format!("A migration from etcd {event}")),
            "{page}"
        );
    }
    // The requests of clients fail while the target is sealed, but no step of the migration does.
    let steps = page.replace("failed with errors that are not listed", "");
    assert!(
        !steps.contains("failed with") && !steps.contains("failed to"),
        "{page}"
    );
    Ok(trial.check().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sealed_target_restarts_and_is_opened_by_hand() -> Outcome {
    let mut trial = Trial::start(1).await?;
    trial.kill_mover(Moment::Switched).await?;
    trial.rig.target.nodes.iter_mut().try_for_each(Node::kill)?;
    start_waiting(&mut trial.rig.target).await?;
    wait::until("the status names the seal", TIMEOUT, async || {
        let page = report(&trial.rig.target.nodes[0]).await?;
        ensure!(page.contains("sealed target of a migration"), "{page}");
        Ok(())
    })
    .await?;
    trial.rig.run(&["--finish"], 0).await?;
    Ok(trial.check().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_that_has_opened_is_never_taken_back() -> Outcome {
    let mut trial = Trial::start(1).await?;
    trial.kill_mover(Moment::Opened).await?;
    trial.rig.complete().await?;
    let output = trial.rig.run(&["--abort"], 1).await?;
    assert!(output.contains("Keep etcd stopped"), "{output}");
    trial.rig.restart_etcd().await?;
    trial.rig.run(&["--abort"], 1).await?;
    trial.expect(Phase::Open, true).await?;
    Ok(trial.check().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_switch_command_takes_the_fence_back() -> Outcome {
    let mut trial = Trial::start(1).await?;
    let switch = "--switch=echo no route >&2; exit 7";
    let output = trial.rig.run(&[switch], 1).await?;
    assert!(output.contains("no route"), "{output}");
    trial.expect_taken_back().await?;
    if is_soak() {
        // The mover waits a minute for an etcd that the command has left running.
        trial.rig.run(&["--switch=true"], 1).await?;
        trial.expect_taken_back().await?;
    }

    // The fence stays if the command has stopped etcd before it failed.
    let switch = format!("{} && sleep 0.5 && false", trial.rig.switch()?);
    let output = trial.rig.run(&[&switch], 1).await?;
    let printed = output.split('`').find(|it| it.ends_with(" --finish"));
    let finish = printed.and_then(|it| it.strip_prefix("raftery "));
    let mut shell = isolated("/bin/sh".as_ref());
    shell.args([
        "-c",
        &format!("\"$0\" {} 2>&1", finish.context(output.clone())?),
    ]);
    shell.arg(environment::raftery()?);
    let output = process::run(&mut shell.into()).await?;
    let silent = format!("etcd does not respond at {}", trial.rig.from[0]);
    assert!(output.contains(&silent), "{output}");
    trial.rig.restart_etcd().await?;
    let output = trial.rig.run(&["--finish"], 1).await?;
    assert!(output.contains("also accepts connections"), "{output}");
    Ok(trial.check().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn ctrl_c_takes_the_fence_back() -> Outcome {
    let mut trial = Trial::start(1).await?;
    for (moment, signal) in [
        (Moment::Comparing, Signal::INT),
        (Moment::Holding, Signal::INT),
        (Moment::Fenced, Signal::INT),
        (Moment::Sealed, Signal::TERM),
    ] {
        let (mut mover, _) = trial.tap.hold(&mut trial.rig, moment).await?;
        mover.signal(signal)?;
        let status = mover.ended(TIMEOUT).await?;
        assert!(status.code() > Some(0), "{status}: {}", mover.output());
        trial.expect_taken_back().await?;
    }
    trial.rig.complete().await?;
    Ok(trial.check().await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interruption_ends_the_jobs_of_the_switch_command() -> Outcome {
    let trial = Trial::start(1).await?;
    let file = trial.rig.etcd.directory().join("job");
    let switch = format!(
        "--switch=sleep 100 & echo $! > '{}'; kill -INT $PPID; wait",
        file.display()
    );
    trial.rig.run(&[&switch], 1).await?;
    trial.expect_taken_back().await?;
    let command_line = format!("/proc/{}/cmdline", std::fs::read_to_string(file)?.trim());
    let has_ended = async || {
        ensure!(!std::fs::read(&command_line).is_ok_and(|it| it.starts_with(b"sleep")));
        Ok(())
    };
    raftery_e2e::wait::until("the job has ended", TIMEOUT, has_ended).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fence_that_somebody_disarms_loses_no_write() -> Outcome {
    let mut trial = Trial::start(1).await?;
    let (mut mover, _) = trial.tap.hold(&mut trial.rig, Moment::Sealed).await?;
    trial.rig.etcd.etcdctl().run(&["alarm", "disarm"]).await?;
    trial.recorder.serves(None, TIMEOUT).await?;
    trial.tap.release();
    mover.ended(TIMEOUT).await?;
    assert!(
        mover.output().contains("has disarmed"),
        "{}",
        mover.output()
    );
    trial.expect_taken_back().await?;
    trial.rig.complete().await?;
    Ok(trial.check().await?)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "the mover waits half a minute for the target: CASE=move-faults make soak"]
async fn a_target_that_fails_before_the_seal_frees_etcd() -> Outcome {
    let mut trial = Trial::start(1).await?;
    trial.rig.etcd.nodes[0]
        .client()
        .await?
        .lease_grant(3_600, None)
        .await?;
    let (mut mover, _) = trial.tap.hold(&mut trial.rig, Moment::Holding).await?;
    trial.rig.target.nodes.iter_mut().try_for_each(Node::kill)?;
    trial.tap.release();
    assert_eq!(mover.ended(TIMEOUT).await?.code(), Some(1));
    assert!(!trial.rig.is_fenced().await?, "{}", mover.output());
    start_waiting(&mut trial.rig.target).await?;
    trial.rig.complete().await?;
    Ok(trial.check().await?)
}
