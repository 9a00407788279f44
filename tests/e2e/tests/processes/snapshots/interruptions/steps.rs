//! The sender and the members are killed at each step of an import.

use std::cell::RefCell;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::maybe_done;
use raftery_e2e::bare::{Cluster, Node};
use raftery_e2e::environment::is_soak;
use raftery_e2e::outcome::Outcome;
use raftery_proto::imports::StepRequest;
use raftery_proto::imports::step_request::Step;
use tokio::sync::{mpsc, oneshot};

use super::trial::{Saved, Trial};
use crate::snapshots::TIMEOUT;

const LARGE_VALUES: usize = 2;
const SOAK_ROUNDS: usize = 5;
const DELAY_MICROS_MAX: u64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Victim {
    Sender,
    Leader,
    Follower,
    AllMembers,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Point {
    Begin,
    Stage,
    Adopt,
    Leases,
    Finish,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_sender_continues_after_each_step() -> Outcome {
    Ok(kill_at_each_step(Victim::Sender).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_may_be_killed_at_each_step() -> Outcome {
    Ok(kill_at_each_step(Victim::Leader).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_may_be_killed_at_each_step() -> Outcome {
    Ok(kill_at_each_step(Victim::Follower).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn all_members_may_be_killed_at_each_step() -> Outcome {
    Ok(kill_at_each_step(Victim::AllMembers).await?)
}

async fn kill_at_each_step(victim: Victim) -> Result<()> {
    let saved = Saved::new(LARGE_VALUES).await?;
    let all = [
        Point::Stage,
        Point::Begin,
        Point::Adopt,
        Point::Leases,
        Point::Finish,
    ];
    // A stream begins with a complete stage. In the import of the file, all members have their stages at the first kill.
    let mut cases = vec![(&all[..3], true, TIMEOUT), (&all[2..], false, TIMEOUT)];
    for round in (0..SOAK_ROUNDS).filter(|_| is_soak()) {
        let delay = || Duration::from_micros(fastrand::u64(..DELAY_MICROS_MAX));
        cases.extend(all.chunks(1).map(|point| (point, round % 2 == 1, delay())));
    }
    for (points, is_stream, delay) in cases {
        let imported = import_with_kills(&saved, victim, points, is_stream, delay).await;
        imported.with_context(|| {
            format!("kills within {delay:?} of {points:?}; stream: {is_stream}")
        })?;
    }
    Ok(())
}

/// Kills at the first step of each kind: after `delay`, or when the response arrives.
async fn import_with_kills(
    saved: &Saved,
    victim: Victim,
    points: &[Point],
    is_stream: bool,
    delay: Duration,
) -> Result<()> {
    let mut cluster = Cluster::new(3)?;
    let trial = Trial::start(saved, &mut cluster, is_stream).await?;
    let left = RefCell::new(points.to_vec());
    let (reach, mut reached) = mpsc::unbounded_channel();
    let call = async |request: StepRequest| {
        let point = point_of(&request).filter(|it| left.borrow().contains(it));
        let mut step = Box::pin(maybe_done(trial.step(request)));
        let _ = tokio::time::timeout(delay, &mut step).await;
        let has_failed = step.as_mut().output_mut().is_some_and(|it| it.is_err());
        if let Some(point) = point.filter(|_| !has_failed) {
            left.borrow_mut().retain(|it| *it != point);
            let (pause, resumed) = oneshot::channel::<()>();
            reach.send((point, pause)).expect("the receiver lives");
            let _ = resumed.await;
        }
        step.as_mut().await;
        step.as_mut().take_output().expect("the step has ended")
    };
    let work = async {
        let mut sender = Box::pin(trial.send(&call));
        loop {
            // Looking for the leader must not delay the kill.
            let (leader, _) = cluster.leader(TIMEOUT).await?;
            let (point, _pause) = tokio::select! {
                ended = &mut sender => break ended?,
                Some(point) = reached.recv() => point,
            };
            match victim {
                Victim::Sender => sender = Box::pin(trial.send(&call)),
                Victim::Leader => restart(&mut cluster.nodes[leader..][..1]).await?,
                Victim::Follower => restart(&mut cluster.nodes[(leader + 1) % 3..][..1]).await?,
                Victim::AllMembers => restart(&mut cluster.nodes).await?,
            }
            let serving = trial.count_serving().await?;
            ensure!(
                serving == 0 || point == Point::Finish,
                "{serving} members serve after {point:?}"
            );
        }
        ensure!(left.borrow().is_empty(), "no kill has met {left:?}");
        saved.check(&mut cluster).await
    };
    trial.watched(work).await
}

fn point_of(request: &StepRequest) -> Option<Point> {
    match request.step.as_ref()? {
        Step::Begin(_) | Step::BeginWithUsers(_) => Some(Point::Begin),
        Step::Stage(stage) => stage.records.as_ref().map(|_| Point::Stage),
        Step::Adopt(_) => Some(Point::Adopt),
        Step::Leases(_) => Some(Point::Leases),
        Step::Finish(_) | Step::FinishWithUsers(_) => Some(Point::Finish),
        Step::Records(_) => None,
    }
}

async fn restart(nodes: &mut [Node]) -> Result<()> {
    nodes.iter_mut().try_for_each(Node::kill)?;
    nodes.iter_mut().try_for_each(Node::start)?;
    for node in nodes {
        node.wait_for_status(TIMEOUT).await?;
    }
    Ok(())
}
