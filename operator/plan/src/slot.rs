//! One cluster's side of the limit on concurrent rollouts.
//!
//! The plan that first writes a new template takes a slot, so a cluster that cannot roll now keeps no
//! other one waiting. A failed rollout keeps its slot, so a bad image reaches no more clusters than
//! there are slots. Without a slot, the cluster heals with the template that it has.

use std::time::Duration;

use crate::decision::Decision;
use crate::notes::RolloutSlot;
use crate::view::ClusterView;

pub(crate) const WAITING: &str =
    "waiting for other clusters to finish their rollouts before the pods are changed";

/// Reports the wait. It has no deadline, because the cluster that causes it reports its own trouble.
pub(crate) fn wait(view: &ClusterView<'_>) -> Option<Decision> {
    (view.lacks_slot() && !view.template_awaits_window()).then(|| {
        Decision::wait(WAITING).stalls_after(Duration::MAX).advise(
            "A failed rollout keeps its slot until it is corrected or undone; see `kubectl \
             raftery status -A`. The limit is the chart's value maxConcurrentRollouts.",
        )
    })
}

impl ClusterView<'_> {
    /// Returns whether the template of the spec is new, and must not reach any pod yet.
    pub(crate) fn lacks_slot(&self) -> bool {
        !self.may_roll() && self.safe_template() != self.spec.template
    }

    pub(crate) fn may_roll(&self) -> bool {
        // If the notes were lost, the pods show that a rollout has begun.
        (self.spec.may_start_rollout && !self.template_awaits_window())
            || self.notes.holds_slot()
            || self.has_begun_rollout()
    }

    /// Notes the slot for a plan that gives the StatefulSet this template.
    pub(crate) fn note_slot(&mut self, template: &str, is_rolled_out: bool) {
        let wanted = &self.spec.template;
        let set = self.observed.statefulset.as_ref();
        let old = std::iter::once(self.safe_template())
            .chain(set.map(|set| &*set.template))
            .chain(self.pods().map(|(_, pod)| &*pod.template))
            .find(|it| it != wanted);
        let is_stopped = self.spec.replicas == 0;
        let has_begun =
            template == wanted || self.has_begun_rollout() || self.notes.failed_rollout.is_some();
        self.notes.rollout = match (&self.notes.rollout, old) {
            (Some(RolloutSlot::Held { from }), None)
                if is_rolled_out || is_stopped || from == wanted =>
            {
                None
            }
            (Some(RolloutSlot::Held { .. }), _) => return,
            (_, None) => None,
            _ if !self.notes.founded || is_stopped => None,
            (_, Some(old)) if has_begun => Some(RolloutSlot::Held {
                from: old.to_owned(),
            }),
            (_, Some(_)) => Some(RolloutSlot::Wanted),
        };
    }

    fn has_begun_rollout(&self) -> bool {
        self.holds_spec_template()
            || (self.pods()).any(|(_, pod)| pod.template == self.spec.template)
    }
}
