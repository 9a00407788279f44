//! A restore that begins again, and the rules for giving up its first cluster.

use raftery_plan::restore::{ABANDON_RESTORE_ANNOTATION, Attempt, AttemptState};
use raftery_plan::{Plan, Step};

use super::raft::Raft;
use super::{Model, printed};

impl Model {
    /// Runs the command that abandons a restore. Returns false if the plan does not offer it.
    pub fn abandon_as_advised(&mut self, plan: &Plan) -> bool {
        let Some(command) = printed(plan, ABANDON_RESTORE_ANNOTATION) else {
            return false;
        };
        self.execute(command);
        true
    }

    /// Returns whether the Service has given up the restored cluster, so that the rules which protect it have ended.
    pub(super) fn is_abandoning(&self) -> bool {
        self.restores.attempt.iter().any(Attempt::is_abandoned)
    }

    /// Checks a plan at the moment at which it is made.
    pub(super) fn check_attempt(&self, plan: &Plan) {
        let recorded = self.restores.attempt.as_ref().map(|it| it.state);
        self.require(
            !matches!(plan.step, Some(Step::Open | Step::AwaitImport))
                || matches!(recorded, None | Some(AttemptState::Released)),
            "a restored cluster only opens after the Service has released it",
        );
    }

    /// Writes the attempt to the Service. Its cluster lives until new pods get the order to erase it.
    pub(super) fn apply_attempt(&mut self, plan: &Plan) {
        let order = plan.notes.reset_for_pods().filter(|_| !self.is_replacing());
        let erased =
            (self.raft.cluster_id).filter(|id| order.is_some_and(|it| it.cluster_ids.contains(id)));
        if let Some(id) = erased {
            self.require(
                !self.raft.open || self.restores.abandon == Some(id),
                "only a person abandons a restore that may have opened",
            );
            self.require(
                self.is_abandoning(),
                "the Service has the decision before an abandoned restore is erased",
            );
            self.restores.abandoned.push(id);
            self.raft = Raft {
                config_index: self.raft.config_index + 1,
                ..Raft::default()
            };
        }
        if self.restores.attempt != plan.notes.attempt {
            self.restores.attempt.clone_from(&plan.notes.attempt);
            self.workload_version += 1;
        }
    }

    /// Returns whether a late call is meant for an erased cluster. The model has only one cluster,
    /// which that call would not reach.
    pub(super) fn is_for_erased_cluster(&self, plan: &Plan, step: &Step) -> bool {
        let is_meant = matches!(
            step,
            Step::Open
                | Step::AwaitImport
                | Step::AssignIdentity {
                    creates_cluster: true,
                    ..
                }
        );
        let order = self.restores.reset.as_ref().zip(plan.notes.cluster_id);
        is_meant && order.is_some_and(|(order, id)| order.cluster_ids.contains(&id))
    }
}
