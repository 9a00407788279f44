//! A leader is isolated at the very moment at which it asks another member to campaign. That member
//! may be elected despite the promises to the old leader, whose clients continue to read.

use std::time::Duration;

use raftery_raft::MemberId;

use super::{Next, Plot};
use crate::member::Input;
use crate::world::{BrokenProperty, World};

#[derive(Debug)]
pub(super) struct HandOver {
    leader: MemberId,
}

impl HandOver {
    pub(super) fn prepare(
        world: &mut World<'_>,
    ) -> Result<Option<(Plot, Duration)>, BrokenProperty> {
        let Some((leader, others)) = world.calm_cluster() else {
            return Ok(None);
        };
        let to = world.rng.choice(others).expect("others follow");
        world.conditions.last_transfer_from = None;
        world.turn(leader, Input::TransferLeader(to))?;
        let plot = Plot::HandOver(Self { leader });
        Ok(Some((plot, Duration::from_millis(300))))
    }

    pub(super) fn advance(self, world: &mut World<'_>) -> Next {
        let Self { leader } = self;
        if world.conditions.last_transfer_from != Some(leader) {
            return Next::Wait(Plot::HandOver(self));
        }
        world.isolate(leader);
        world.conditions.are_faults_paused = true;
        world.conditions.reads_at = Some(leader);
        world.faults().lonely_hand_overs += 1;
        Next::Triggered(Duration::from_millis(600))
    }
}
