//! `Writable`: clients can write.

use raftery_plan::PlanState;

use super::conditions::ConditionValue;
use super::import;
use super::inputs::StatusInputs;

pub(super) fn condition(inputs: &StatusInputs<'_>) -> ConditionValue {
    if let Some(closed) = super::restore::closed(inputs) {
        return closed;
    }
    if let Some(refusal) = inputs.view.refusal() {
        let message = format!("{}. {}", refusal.summary, refusal.advice);
        return ConditionValue::no(refusal.obstacle.name(), message);
    }
    let plan = inputs.plan;
    let with_advice = |cause: &str| {
        let text = format!("{cause}. {}", plan.advice.as_deref().unwrap_or_default());
        text.trim_end().to_owned()
    };
    match inputs.view.leader.map(|leader| leader.identity) {
        _ if plan.state == PlanState::Stopped => {
            ConditionValue::no("Stopped", with_advice("spec.replicas is 0"))
        }
        None if inputs.lacks_contact() => {
            ConditionValue::unknown("NoContact", "the operator cannot reach enough members")
        }
        None if plan.notes.founded => {
            ConditionValue::no("NoLeader", with_advice("no leader with a quorum responds"))
        }
        Some(leader) if leader.open => {
            ConditionValue::yes("Writable", "there is a leader, and it accepts writes")
        }
        leader => match leader.and_then(import::unfinished) {
            Some((reason, message)) => ConditionValue::no(reason, with_advice(message)),
            None => ConditionValue::no("Bootstrapping", "the cluster does not accept clients yet"),
        },
    }
}
