//! What the status depends on.

use raftery_plan::{ClusterView, Plan, PlanState, certificates};

use super::problem::Problem;
use crate::api::DesiredCluster;
use crate::observe::{ObservedMongodb, Snapshot};

pub(crate) struct StatusInputs<'a> {
    pub(crate) desired: &'a DesiredCluster,
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) view: &'a ClusterView<'a>,
    pub(crate) plan: &'a Plan,
    pub(crate) certificates: &'a certificates::Plan,
    /// The plan is for the template that runs, not for that of the spec.
    pub(crate) is_template_refused: bool,
    /// The most important one first.
    pub(crate) problems: Vec<Problem>,
    /// `None` if it could not be read.
    pub(crate) mongodb: Option<&'a ObservedMongodb>,
    pub(crate) mongodb_problem: Option<Problem>,
}

impl StatusInputs<'_> {
    /// Returns whether there may be a leader although the operator sees none.
    pub(super) fn lacks_contact(&self) -> bool {
        let mut pods = self
            .snapshot
            .observed
            .ordinals
            .values()
            .flat_map(|seen| &seen.pod);
        let state = self.plan.state;
        state == PlanState::NoContact
            || self.snapshot.children.has_orphans
            || (matches!(state, PlanState::Blocked | PlanState::Paused)
                && pods.any(|pod| pod.ready))
    }
}
