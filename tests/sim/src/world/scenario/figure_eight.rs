//! The scenario of figure 3.7 in the thesis (figure 8 in the paper), with three voters:
//!
//! 1. The first one leads and appends writes that reach nobody.
//! 2. The second one is elected by the third, and is isolated before it can replicate anything.
//! 3. The first one is elected again by the third, and replicates the entries of its earlier term.
//! 4. As soon as the third one has some of them, the first one is isolated. The second one, whose
//!    log ends with a later term, returns.

use std::time::Duration;

use raftery_raft::{LogIndex, MemberId, RoleKind, Term};

use super::halves::last;
use super::{Clients, Next, Plot};
use crate::world::World;

#[derive(Debug)]
pub(super) struct FigureEight {
    first: MemberId,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    /// Waits until one of the others asks the other for its vote in a term after this one.
    Elect { others: [MemberId; 2], term: Term },
    /// The third one was asked for its vote. Waits until the second one leads.
    Lead { second: MemberId, third: MemberId },
    /// Waits until the third one's log is longer than this.
    Bring {
        second: MemberId,
        third: MemberId,
        before: LogIndex,
    },
    /// The third one has some of the entries. Waits until the first one knows that.
    Answer { second: MemberId, third: MemberId },
}

impl FigureEight {
    pub(super) fn prepare(world: &mut World<'_>) -> Option<(Plot, Duration)> {
        let (first, one, other) = world.calm_three()?;
        let term = world.members[&first].status()?.term;
        world.isolate(first);
        world.conditions.are_faults_paused = true;
        let others = [one, other];
        let plot = Self {
            first,
            stage: Stage::Elect { others, term },
        };
        Some((Plot::FigureEight(plot), Duration::from_millis(2500)))
    }

    pub(super) fn advance(self, world: &mut World<'_>) -> Next {
        let first = self.first;
        let stage = match self.stage {
            Stage::Elect { others, term } => elect(world, others, term),
            Stage::Lead { second, third } => lead(world, first, second, third),
            Stage::Bring {
                second,
                third,
                before,
            } if last(world, third) > before => {
                // Drop all further messages to the third one, but not its answer.
                world.network.cut_one_way(first, third);
                world.check_again_in(Duration::from_millis(20));
                Stage::Answer { second, third }
            }
            Stage::Answer { second, third } if has_answer(world, first, third) => {
                world.isolate(first);
                world.network.reconnect(second, third);
                world.conditions.clients = Clients::Usual;
                world.faults().figure_eights += 1;
                return Next::Triggered(Duration::from_millis(1500));
            }
            stage => stage,
        };
        Next::Wait(Plot::FigureEight(Self { first, stage }))
    }
}

/// Waits until one of the two asks the other, which enters the new term before it answers.
fn elect(world: &mut World<'_>, others: [MemberId; 2], term: Term) -> Stage {
    let [one, other] = others;
    for (second, third) in [(one, other), (other, one)] {
        let is_asking = world.role(second) == Some(RoleKind::Candidate);
        let is_asked = world.members[&third]
            .status()
            .is_some_and(|status| status.term > term && status.role == RoleKind::Follower);
        if is_asking && is_asked {
            world.network.hold(second, third);
            return Stage::Lead { second, third };
        }
    }
    Stage::Elect { others, term }
}

/// Waits until the second one leads. Then isolates it and connects the first one with the third.
fn lead(world: &mut World<'_>, first: MemberId, second: MemberId, third: MemberId) -> Stage {
    if world.role(second) != Some(RoleKind::Leader) {
        return Stage::Lead { second, third };
    }
    world.isolate(second);
    // The new leader's messages are lost.
    drop(world.network.release(second, third));
    world.network.reconnect(first, third);
    world.conditions.clients = Clients::Quiet;
    Stage::Bring {
        second,
        third,
        before: last(world, third),
    }
}

/// Whether the first one knows the end of the third one's log.
fn has_answer(world: &World<'_>, first: MemberId, third: MemberId) -> bool {
    let running = world.members[&first].running.as_ref();
    let status = running.map(|running| running.raft().status());
    status.is_some_and(|status| {
        let progress = status.progress.get(&third);
        progress.is_some_and(|progress| progress.matched == last(world, third))
    })
}
