//! Explains the wait for a slot under the limit on concurrent rollouts.

use raftery_plan::SKIP_QUEUE_ANNOTATION;

use super::inputs::StatusInputs;
use crate::api::RolloutPhase;

/// Says for whom the cluster waits, if it does.
pub(super) fn summary(inputs: &StatusInputs<'_>) -> Option<String> {
    let rollout = inputs
        .rollout
        .filter(|it| it.phase == RolloutPhase::Waiting)?;
    Some(match &*rollout.waiting_for.join(", ") {
        "" => "waiting to change the pods: the operator cannot count the other rollouts".to_owned(),
        names => format!("waiting for other clusters to finish their rollouts: {names}"),
    })
}

/// Adds the way past the queue, because the change may be what a broken cluster needs.
pub(super) fn advise(inputs: &StatusInputs<'_>, advice: String) -> String {
    if summary(inputs).is_none() {
        return advice;
    }
    let goal = &inputs.desired.goal;
    let skip = goal.kubectl(&format!(
        "annotate --overwrite raftcluster {} {SKIP_QUEUE_ANNOTATION}={}",
        goal.name, goal.generation
    ));
    format!("{advice} To roll out this change at once, run {skip}.")
}

/// Describes the part of the spec that the planner does not get before the next maintenance window.
pub(super) fn describe_deferred(inputs: &StatusInputs<'_>) -> Option<String> {
    let goal = &inputs.desired.goal;
    let is_deferred =
        inputs.is_template_refused && goal.is_template_urgent && inputs.problems.is_empty();
    let start = goal.next_window.filter(|_| is_deferred)?;
    let advice = goal.advise_skipping_queue();
    Some(format!(
        "a change of the spec is waiting for the maintenance window at {start:.0}. {advice}"
    ))
}
