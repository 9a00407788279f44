//! The rules of the limit on concurrent rollouts, and of maintenance windows.

use std::time::Duration;

use raftery_plan::{ClusterView, Observed, Plan, Step};

use super::{BAD_TEMPLATES, Model};

impl Model {
    /// Closes the maintenance window for a week, or opens it.
    pub fn set_window(&mut self, is_open: bool) {
        self.spec.next_window = (!is_open).then(|| self.now + Duration::from_hours(7 * 24));
    }

    /// A cluster that takes no writes may be changed at any time.
    fn is_outside_window(&self) -> bool {
        let takes_writes = |it: &Observed| {
            ClusterView::new(&self.spec, it, self.notes.clone(), self.now)
                .refusal()
                .is_none()
        };
        self.spec.next_window.is_some()
            && takes_writes(&self.observe())
            && self.pods.values().any(|it| it.object.ready)
    }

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
            self.require(
                !self.is_outside_window() || self.spec.is_template_urgent || notes.holds_slot(),
                "no rollout begins outside a window",
            );
        }
        let moves_volume = matches!(plan.step, Some(Step::StartReplacement { .. }))
            && plan
                .summary
                .contains("its volume does not have the storage class");
        let rebalances =
            plan.notes.spread.moving.is_some() && plan.notes.spread.moving != notes.spread.moving;
        self.require(
            !self.is_outside_window() || !(moves_volume || rebalances),
            "no move begins outside a window",
        );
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
