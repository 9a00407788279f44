//! The rules of the limit on concurrent rollouts.

use raftery_plan::{Plan, Step};

use super::{BAD_TEMPLATES, Model};

impl Model {
    /// Checks a plan that was made from current objects.
    pub(super) fn check_slot(&self, plan: &Plan) {
        let Some(workload) = plan.workload.as_ref().filter(|it| it.replicas > 0) else {
            return;
        };
        let (wanted, notes) = (&self.spec.template, &self.notes);
        let has_pod = self.pods.values().any(|pod| pod.object.template == *wanted);
        let is_new = !has_pod
            && plan.notes.founded
            && (self.statefulset.as_ref()).is_some_and(|set| set.template != *wanted)
            && (notes.proven_template.as_ref()).is_some_and(|proven| proven != wanted);
        if is_new && workload.template == *wanted {
            self.require(
                self.spec.may_start_rollout || notes.holds_slot(),
                "a new template only reaches a cluster with a slot",
            );
            self.require(plan.notes.holds_slot(), "a rollout takes its slot first");
        }
        self.require(
            plan.notes.holds_slot()
                || !matches!(plan.step, Some(Step::EvictPod { .. }))
                || plan.notes.spread.moving.is_some()
                || self.restart_for_expansion(plan).is_some(),
            "no voter is restarted without a slot",
        );
        let is_bad = BAD_TEMPLATES.contains(&&**wanted) && plan.notes.failed_rollout.is_some();
        self.require(
            !is_bad || plan.notes.holds_slot(),
            "a failed rollout keeps its slot",
        );
    }
}
