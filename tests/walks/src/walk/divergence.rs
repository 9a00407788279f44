//! In some walks, the history of a member diverges, and a person follows the advice in the status.

use raftery_plan::{Obstacle, Plan};

use super::Walk;
use crate::model::{Flaw, printed};

/// Has its own random numbers, so that it does not change the other walks.
pub(super) struct Divergence {
    rng: fastrand::Rng,
    is_active: bool,
}

impl Divergence {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rng: fastrand::Rng::with_seed(seed.rotate_left(40)),
            is_active: [2, 5, 10].contains(&(seed % 13)),
        }
    }
}

impl Walk<'_> {
    pub(super) fn let_histories_diverge(&mut self) {
        let Divergence {
            rng,
            is_active: true,
        } = &mut self.divergence
        else {
            return;
        };
        let (chance, ordinal) = (rng.u8(..200), rng.u32(..=self.model.spec.replicas));
        match chance {
            0..4 if self.may_diverge(ordinal) => {
                self.log(format_args!("the history at ordinal {ordinal} diverges"));
                self.model.set_flaw(ordinal, Some(Flaw::Diverged));
            }
            4 => self.resolve_quarantine(&self.model.plan()),
            _ => {}
        }
    }

    /// Only a follower of a leader finds out. As with other lasting faults, a majority is spared.
    fn may_diverge(&self, ordinal: u32) -> bool {
        let model = &self.model;
        model.member_at(ordinal).is_some_and(|victim| {
            model.raft.open
                && model.raft.leader.is_some_and(|leader| leader != victim)
                && model.is_live(victim)
                && model.claims[&ordinal].flaw.is_none()
                && model.is_quorum(|id| id != victim && self.can_return(id))
        })
    }

    /// Runs one of the commands that the status advises.
    pub(super) fn resolve_quarantine(&mut self, plan: &Plan) {
        let (model, rng) = (&mut self.model, &mut self.divergence.rng);
        if plan.stalled != Some(Obstacle::Quarantined) {
            return;
        }
        // Another request would withdraw the one that is under way.
        let is_replacing = (model.spec.replace).is_some_and(|id| model.is_quarantined(id));
        if let Some(delete) = printed(plan, "delete pvc/") {
            model.execute(delete);
        } else if let Some(recover) =
            printed(plan, "recover demo --member").filter(|_| rng.u8(..3) == 0)
        {
            model.execute(recover);
            self.count("RecoverFromQuarantine");
        } else if let Some(replace) =
            printed(plan, "raftery replace").filter(|_| !is_replacing || rng.u8(..50) == 0)
        {
            model.execute(replace);
        }
    }
}
