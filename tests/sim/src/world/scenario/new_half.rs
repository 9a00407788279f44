//! A joint configuration is left, and the new majority learns this, but gets none of the entries
//! after it. Only the old majority has these entries when the network is partitioned. The answers
//! of the old majority arrive before those of the new one. So the leader would commit all these
//! entries at once if it still asked the old majority alone.

use std::time::Duration;

use raftery_raft::{ConfChange, Heartbeat, Instant, LogIndex, MemberId, MessageBody, PeerMessage};

use super::halves::{Halves, joint_since, last};
use super::{Clients, Next, Plot};
use crate::world::World;

#[derive(Debug)]
pub(super) struct NewHalf {
    sides: Halves,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    /// Waits until the joint configuration is committed.
    Joining,
    /// Clients write, and no answers reach the leader.
    Writing { leave: LogIndex, until: Instant },
    /// The old majority has answered; waits until the leader reports its commit index.
    Telling { leave: LogIndex },
}

impl NewHalf {
    pub(super) fn prepare(
        world: &mut World<'_>,
        leader: MemberId,
        change: &ConfChange,
    ) -> Option<(Plot, Duration)> {
        let sides = Halves::of(world, leader, change, false)?;
        if !sides.leader_stays {
            return None; // the leader would step down at the end of the joint configuration
        }
        world.conditions.are_faults_paused = true;
        let stage = Stage::Joining;
        let plot = Plot::NewHalf(Self { sides, stage });
        Some((plot, Duration::from_millis(300)))
    }

    pub(super) fn advance(self, world: &mut World<'_>) -> Next {
        let stage = match self.stage {
            Stage::Joining => self.join(world),
            Stage::Writing { leave, until } if until <= world.now => self.answer(world, leave),
            Stage::Telling { leave } if self.is_told(world, leave) => {
                return self.trigger(world, leave);
            }
            stage => Some(stage),
        };
        stage.map_or(Next::Over, |stage| {
            Next::Wait(Plot::NewHalf(Self { stage, ..self }))
        })
    }

    /// The entry that ends the joint configuration was sent. Holds back everything after it.
    fn join(&self, world: &mut World<'_>) -> Option<Stage> {
        let leader = self.sides.leader;
        if joint_since(world, leader).is_none() {
            return Some(Stage::Joining);
        }
        for id in &self.sides.new {
            world.network.hold(leader, *id);
        }
        for id in self.sides.new.iter().chain(&self.sides.old) {
            world.network.hold(*id, leader);
        }
        world.conditions.clients = Clients::Busy;
        let lasts = Duration::from_millis(30);
        world.check_again_in(lasts);
        Some(Stage::Writing {
            leave: last(world, leader),
            until: world.now + lasts,
        })
    }

    fn answer(&self, world: &mut World<'_>, leave: LogIndex) -> Option<Stage> {
        let has_it = |id: &MemberId| last(world, *id) >= leave;
        if !self.sides.new.iter().all(has_it) {
            return None;
        }
        for id in &self.sides.old {
            let mut held = world.network.release(*id, self.sides.leader);
            // The last answer implies the earlier ones, so drop those.
            let furthest = held.iter().map(|it| accepts(&it.message)).max().flatten();
            held.retain(|it| accepts(&it.message).is_none_or(|to| Some(to) == furthest));
            world.deliver_late(held);
        }
        for id in &self.sides.new {
            let held = world.network.release(*id, self.sides.leader);
            world.deliver_after(Duration::from_millis(3), held);
        }
        world.conditions.clients = Clients::Quiet;
        Some(Stage::Telling { leave })
    }

    /// Whether the heartbeats that report the end of the joint configuration are held back for all
    /// members of the new majority.
    fn is_told(&self, world: &World<'_>, leave: LogIndex) -> bool {
        let tells = |id: &MemberId| {
            let mut held = world.network.held_back(self.sides.leader, *id);
            held.any(|message| says_left(message, leave))
        };
        self.sides.new.iter().all(tells)
    }

    fn trigger(&self, world: &mut World<'_>, leave: LogIndex) -> Next {
        for id in &self.sides.new {
            let mut held = world.network.release(self.sides.leader, *id);
            held.retain(|it| says_left(&it.message, leave));
            world.deliver_late(held);
        }
        self.sides.separate(world, false);
        world.conditions.clients = Clients::Usual;
        world.faults().left_new_halves += 1;
        Next::Triggered(Duration::from_millis(1200))
    }
}

/// Returns the index up to which a follower accepted the log.
fn accepts(message: &PeerMessage) -> Option<LogIndex> {
    match message.body {
        MessageBody::AppendAccepted { matched } => Some(matched),
        _ => None,
    }
}

fn says_left(message: &PeerMessage, leave: LogIndex) -> bool {
    matches!(message.body, MessageBody::Heartbeat(Heartbeat { commit, .. }) if commit >= leave)
}
