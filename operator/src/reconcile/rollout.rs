//! Applies the limits on concurrent rollouts and moves to one cluster. A failure here never ends the
//! reconciliation: the cluster waits, and heals meanwhile.

use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use raftery_plan::Plan;
use tracing::warn;

use super::pass::Pass;
use crate::api::{DesiredCluster, RolloutPhase, RolloutStatus};
use crate::error::format_error_chain;
use crate::observe::Snapshot;
use crate::template::{Inputs, Template};

/// Without it, each rollout that ends would write the status of each cluster that waits.
const NAMES_AGE_MAX: Duration = Duration::from_secs(30);
const NAMES_MAX: usize = 10;

impl Pass<'_> {
    /// Fails with the clusters for which this one must wait. It takes a slot if the plan for the same
    /// inputs needs one.
    pub(super) async fn admit_rollout(
        &self,
        desired: &DesiredCluster,
        snapshot: &Snapshot,
        wanted: &Template,
        now: Timestamp,
    ) -> Result<(), Vec<String>> {
        let (context, notes) = (self.context, self.status.operator.planner());
        let proven =
            (notes.proven_template.as_ref()).and_then(|hash| snapshot.children.templates.get(hash));
        if context.rollouts_max == 0
            || notes.holds_slot()
            || desired.skips_queue
            || proven.is_some_and(|proven| only_heals(desired, proven, wanted))
        {
            return Ok(());
        }
        let slots = &context.fleet.slots;
        if let Err(error) = slots.refresh(&context.client, &context.installation).await {
            warn!(
                error = format_error_chain(&error),
                "cannot count the rollouts"
            );
            return Err(Vec::new());
        }
        let plan = snapshot.plan(desired, self.status.notes(), now);
        slots.admit(&self.cluster, context.rollouts_max, plan.notes.holds_slot())
    }

    /// Keeps the plan from beginning a move while too many other clusters have one.
    pub(super) fn admit_move(
        &self,
        desired: &DesiredCluster,
        snapshot: &mut Snapshot,
        now: Timestamp,
    ) {
        let known = &self.status.operator.planner().spread;
        if known.wants_move() {
            let next = snapshot
                .plan(desired, self.status.notes(), now)
                .notes
                .spread;
            let begins = next.moving.is_some() && next.moving != known.moving;
            snapshot.admission.mobility.lacks_slot =
                begins && !self.context.fleet.admit_move(&desired.uid, now);
        }
    }

    /// `holders` is the error of [`Self::admit_rollout`].
    pub(super) fn rollout_status(
        &self,
        plan: &Plan,
        holders: Option<Vec<String>>,
    ) -> Option<RolloutStatus> {
        if self.context.rollouts_max > 0 && plan.notes.holds_slot() {
            let phase = match plan.notes.failed_rollout {
                Some(_) => RolloutPhase::Failed,
                None => RolloutPhase::Rolling,
            };
            return Some(RolloutStatus {
                phase: phase.into(),
                waiting_for: Vec::new(),
            });
        }
        let mut waiting_for =
            holders.filter(|_| plan.notes.wants_slot() && !plan.only_awaits_window)?;
        waiting_for.truncate(NAMES_MAX);
        let is_recent = (self.memory.status_written).is_some_and(|at| at.elapsed() < NAMES_AGE_MAX);
        let known = self.status.rollout.clone();
        known
            .filter(|it| is_recent && !it.waiting_for.is_empty())
            .or(Some(RolloutStatus {
                phase: RolloutPhase::Waiting.into(),
                waiting_for,
            }))
    }
}

/// Returns whether the templates differ at most by a quota that grows by itself.
fn only_heals(desired: &DesiredCluster, proven: &Template, wanted: &Template) -> bool {
    let with_quota = || {
        Template::new(Inputs {
            quota_bytes: wanted.inputs.quota_bytes,
            ..proven.inputs.clone()
        })
    };
    proven.hash == wanted.hash
        || (desired.goal.growth.is_some_and(|it| it.raises_quota)
            && with_quota().hash == wanted.hash)
}
