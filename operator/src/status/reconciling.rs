//! `Reconciling`: the operator works towards the desired state, or waits for something on the way.

use raftery_plan::PlanState;

use super::conditions::ConditionValue;
use super::inputs::StatusInputs;
use super::problem::Problem;
use super::restore_succeeded;

pub(super) fn condition(inputs: &StatusInputs<'_>, is_stalled: bool) -> ConditionValue {
    if let Some(problem) = inputs.problems.first() {
        return of_problem(problem);
    }
    let summary = &inputs.plan.summary;
    match inputs.plan.state {
        PlanState::Paused => ConditionValue::no("Paused", summary),
        PlanState::Stopped => ConditionValue::no("Stopped", summary),
        PlanState::Steady if inputs.view.is_closed_for_restore() && !is_stalled => {
            ConditionValue::yes("Waiting", summary)
        }
        PlanState::Steady => match restore_succeeded::running(inputs) {
            Some(note) if !is_stalled => ConditionValue::yes("Waiting", note.summary()),
            Some(_) | None => ConditionValue::no("Steady", summary),
        },
        PlanState::Working => ConditionValue::yes("Working", summary),
        _ if is_stalled => ConditionValue::no("Stalled", summary),
        PlanState::Founding => ConditionValue::yes("Bootstrapping", summary),
        PlanState::Waiting => ConditionValue::yes("Waiting", summary),
        PlanState::NoContact => ConditionValue::yes("NoContact", summary),
        PlanState::QuorumLost => ConditionValue::yes("QuorumLost", summary),
        PlanState::Blocked => ConditionValue::yes("WaitingForDeletion", summary),
    }
}

pub(super) fn of_problem(problem: &Problem) -> ConditionValue {
    if problem.stalls {
        ConditionValue::no("Stalled", &problem.summary)
    } else {
        ConditionValue::yes(problem.reason, &problem.summary)
    }
}
