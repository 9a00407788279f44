//! Quarantined members: what the operator knows about them, and the rules for their volumes.

use raftery_plan::restore::Phase;
use raftery_plan::{MemberId, Observed, Plan, Step};

use super::raft::is_majority;
use super::{Flaw, Model};

impl Model {
    /// Returns whether the volume of a member has a history that has diverged.
    pub(crate) fn is_quarantined(&self, id: MemberId) -> bool {
        (self.claims.keys()).any(|ordinal| self.quarantined_at(*ordinal) == Some(id))
    }

    /// Writes the status of a plan that was made from `observed`.
    pub(crate) fn store_notes(&mut self, plan: &Plan, observed: &Observed) {
        self.notes = plan.notes.clone();
        self.known_quarantines.extend(reported(observed));
        // A person's decision still holds after the annotation names another member.
        let is_removed =
            |it: &MemberId| matches!(plan.step, Some(Step::Remove { id, .. }) if id == *it);
        let decided = [
            plan.notes.handled.replace,
            self.spec.replace.filter(is_removed),
        ];
        (self.known_quarantines).retain(|id| !decided.contains(&Some(*id)));
    }

    /// Checks a plan at the moment at which it is made. The operator cannot protect a member that it has never seen
    /// in quarantine.
    pub(crate) fn check_quarantines(&self, plan: &Plan, observed: &Observed) {
        let is_known = |id: &MemberId| {
            self.known_quarantines.contains(id) || reported(observed).any(|it| it == *id)
        };
        let awaits_decision = |ordinal: u32| {
            self.quarantined_at(ordinal)
                .filter(is_known)
                .is_some_and(|id| {
                    let requests = [self.spec.replace, self.notes.handled.replace];
                    !requests.contains(&Some(id)) && !self.claims[&ordinal].object.terminating
                })
        };
        let was_decided = self.restore_phase() == Some(Phase::Replacing) || self.is_replacing();
        let erases_all = (plan.notes.restore.iter())
            .any(|note| note.phase == Phase::Replacing && !note.request.discards && !was_decided);
        self.require(
            !erases_all || !self.claims.keys().any(|at| awaits_decision(*at)),
            "a restore erases a quarantined member only if a person discards its data",
        );
        let is_restoring = (plan.notes.restore.as_ref()).is_some_and(|note| note.is_under_way());
        match plan.step {
            Some(Step::DeleteClaim { ordinal, .. }) if !is_restoring => self.require(
                !awaits_decision(ordinal),
                "the volume of a quarantined member stays until a person decides",
            ),
            Some(
                Step::StartReplacement { id, ordinal }
                | Step::Remove { id, ordinal, .. }
                | Step::Swap { id, ordinal, .. },
            ) => self.require(
                !awaits_decision(ordinal) || !self.is_quarantined(id),
                "a quarantined member stays until a person decides",
            ),
            _ => {}
        }
        let is_stopped = plan.workload.as_ref().is_some_and(|it| it.replicas == 0);
        let others_serve = self.raft.leader.is_some() && !is_restoring && !is_stopped;
        if others_serve && self.claims.keys().any(|at| awaits_decision(*at)) {
            let disturbed = match plan.step {
                Some(Step::EvictPod { ordinal, .. } | Step::Remove { ordinal, .. }) => {
                    self.member_at(ordinal)
                }
                _ => None,
            };
            let keeps_quorum = |id| match plan.step {
                // A removal also lowers the quorum.
                Some(Step::Remove { .. }) => {
                    is_majority(&self.voters().filter(|it| *it != id), |it| self.is_live(it))
                }
                _ => self.is_quorum(|other| other != id && self.is_live(other)),
            };
            self.require(
                disturbed.is_none_or(keeps_quorum),
                "the other members keep serving beside a quarantined one",
            );
        }
    }

    /// After a recovery, a person has decided about the disks of the old lineage.
    fn quarantined_at(&self, ordinal: u32) -> Option<MemberId> {
        let (_, id) = self.claims.get(&ordinal)?.identity?;
        (self.flaw(ordinal) == Some(Flaw::Diverged) && self.old_disk(ordinal).is_none())
            .then_some(id)
    }
}

fn reported(observed: &Observed) -> impl Iterator<Item = MemberId> {
    let nodes = observed.ordinals.values().flat_map(|seen| &seen.node);
    let identities = nodes.flat_map(|node| &node.identity);
    identities
        .filter(|own| own.quarantined.is_some())
        .map(|own| own.member_id)
}
