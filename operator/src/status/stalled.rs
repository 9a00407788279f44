//! `Stalled`: the operator probably cannot continue until a user acts.

use raftery_plan::Obstacle;

use super::conditions::ConditionValue;
use super::inputs::StatusInputs;
use super::problem::Problem;

pub(super) fn condition(inputs: &StatusInputs<'_>) -> ConditionValue {
    let (plan, certificates) = (inputs.plan, &inputs.certificates.report);
    match (main_problem(inputs), plan.stalled) {
        (Some(problem), _) => of_problem(problem),
        (None, Some(obstacle)) => stalled(
            &format!("{obstacle:?}"),
            &plan.summary,
            plan.advice.as_deref().unwrap_or_default(),
        ),
        (None, None) => match &certificates.advice {
            Some(advice) => stalled(
                &format!("{:?}", certificates.state),
                &certificates.summary,
                advice,
            ),
            None => ConditionValue::no("NotStalled", "no wait has passed its deadline"),
        },
    }
}

/// Returns the problem to report instead of the plan's obstacle, which it may have caused.
pub(super) fn main_problem<'a>(inputs: &'a StatusInputs<'_>) -> Option<&'a Problem> {
    let is_outage = inputs.plan.stalled == Some(Obstacle::QuorumLost)
        && inputs.snapshot.observed.statefulset.is_some();
    inputs
        .problems
        .iter()
        .find(|problem| problem.stalls && !is_outage)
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
