//! Moves members to the Kubernetes nodes that a new template selects, if their volumes cannot follow.
//!
//! Such a member is replaced instead of restarted, so its successor is the canary. The old template
//! stays the proven one while it is the only one with which a majority of the voters can start.

use crate::decision::Decision;
use crate::size;
use crate::view::{ClusterView, PlacedMember};

/// A successor must run as long as any canary before a voter leaves for it.
pub(crate) fn wait_for_trial(
    view: &ClusterView<'_>,
    learner: PlacedMember<'_>,
) -> Option<Decision> {
    let pod = view.pod(learner.ordinal)?;
    (view.changes_pool() && view.is_on_trial() && !view.has_settled(pod))
        .then(|| Decision::wait(format!("{learner} has just started with the new template")))
}

impl ClusterView<'_> {
    /// Returns whether the rollout needs another volume at this ordinal.
    pub(crate) fn must_leave_pool(&self, ordinal: u32) -> bool {
        let wanted = &self.spec.template;
        // A pod that was scheduled with the template refutes the observation.
        let is_rolling = || match self.pod(ordinal) {
            Some(pod) if pod.template != *wanted => true,
            Some(_) | None => self.place(ordinal).is_none() && self.notes.holds_slot(),
        };
        // A cache may still show the claim of the previous member at this ordinal.
        let mark = || self.claim(ordinal).and_then(|claim| claim.member);
        self.admission.mobility.outside_pool.contains(&ordinal)
            && self.notes.founded
            && self.target_template() == wanted
            && is_rolling()
            && (self.member_at(ordinal)).is_none_or(|placed| mark() == Some(placed.member.id))
    }

    /// Returns whether the empty volume at this ordinal is outside the pool, and the next one would not be.
    pub(crate) fn is_blank_outside_pool(&self, ordinal: u32) -> bool {
        self.must_leave_pool(ordinal) && (self.changes_pool() || !self.is_on_trial())
    }

    pub(crate) fn changes_pool(&self) -> bool {
        self.voters_outside_pool() > 0
    }

    pub(crate) fn is_majority_outside_pool(&self) -> bool {
        self.voters_outside_pool() > self.voters().count() / 2
    }

    /// Returns whether the StatefulSet is about to create the pod of a successor.
    pub(crate) fn awaits_pod_in_pool(&self) -> bool {
        self.knows_members()
            && self.changes_pool()
            && (0..size::wanted_ordinals(self)).any(|it| self.gets_new_pod(it))
    }

    fn voters_outside_pool(&self) -> usize {
        let voters = self.voters();
        voters.filter(|it| self.must_leave_pool(it.ordinal)).count()
    }
}
