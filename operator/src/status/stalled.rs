//! `Stalled`: the operator probably cannot continue until a user acts.

use raftery_plan::Obstacle;

use super::conditions::ConditionValue;
use super::inputs::StatusInputs;
use super::problem::Problem;
use super::users_ready;

pub(super) fn condition(inputs: &StatusInputs<'_>) -> ConditionValue {
    let (plan, certificates) = (inputs.plan, &inputs.certificates.report);
    match (main_problem(inputs), plan.stalled) {
        (Some(problem), _) => of_problem(&problem),
        (None, Some(obstacle)) => stalled(
            obstacle.name(),
            &plan.summary,
            plan.advice.as_deref().unwrap_or_default(),
        ),
        (None, None) => match &certificates.advice {
            Some(advice) => stalled(
                &format!("{:?}", certificates.state),
                &certificates.summary,
                advice,
            ),
            None => match users_ready::problem(inputs) {
                Some(problem) => of_problem(&problem),
                None => ConditionValue::no("NotStalled", "the operator needs no intervention"),
            },
        },
    }
}

/// Returns the summary of the plan. The planner only knows the members, so it may find nothing to do
/// in a cluster that is stalled for another reason.
pub(super) fn plan_summary(inputs: &StatusInputs<'_>) -> String {
    let stalled = condition(inputs);
    if stalled.is_true == Some(true) && inputs.plan.summary == "up to date" {
        return format!("waiting for your intervention ({})", stalled.reason);
    }
    if inputs.backup.is_change_refused && inputs.plan.summary == "up to date" {
        return "waiting for your intervention (BackupCurrent)".to_owned();
    }
    inputs.plan.summary.clone()
}

/// Returns the problem to report instead of the plan's obstacle, which it may have caused. Refused
/// writes come first, because clients notice them.
pub(super) fn main_problem(inputs: &StatusInputs<'_>) -> Option<Problem> {
    let is_outage = inputs.plan.stalled == Some(Obstacle::QuorumLost)
        && inputs.snapshot.observed.statefulset.is_some();
    let mut problems = inputs.problems.iter();
    let other = problems.find(|problem| problem.stalls && !is_outage);
    let Some(refusal) = inputs.view.refusal() else {
        return other.cloned();
    };
    // The other problem may be why the remedy has no effect, as with a volume that cannot grow.
    let also = other.map(|other| format!("; {}", other.summary));
    Some(Problem {
        reason: refusal.obstacle.name(),
        summary: refusal.summary + &also.unwrap_or_default(),
        advice: refusal.advice,
        stalls: true,
    })
}

pub(super) fn of_problem(problem: &Problem) -> ConditionValue {
    stalled(problem.reason, &problem.summary, &problem.advice)
}

fn stalled(reason: &str, summary: &str, advice: &str) -> ConditionValue {
    ConditionValue::yes(
        reason,
        format!("{}. {advice}", summary.trim_end_matches('.')),
    )
}
