//! `QuorumHealthy`: a leader is in contact with a quorum.

use raftery_status::names::reasons::SOME_VOTERS_UNRESPONSIVE;

use super::conditions::ConditionValue;
use super::inputs::StatusInputs;

pub(super) fn condition(inputs: &StatusInputs<'_>) -> ConditionValue {
    let view = inputs.view;
    if view.leader.is_none() {
        return if inputs.desired.goal.replicas == 0 && !inputs.is_stop_delayed() {
            ConditionValue::unknown("Stopped", "spec.replicas is 0")
        } else if inputs.lacks_contact() {
            ConditionValue::unknown("NoContact", "the operator cannot reach enough members")
        } else if inputs.plan.notes.founded {
            ConditionValue::no("NoLeader", "no leader with a quorum responds")
        } else {
            ConditionValue::unknown("Bootstrapping", "not all members have joined yet")
        };
    }
    let unresponsive: Vec<String> = view
        .voters()
        .filter(|placed| !view.is_heard(*placed))
        .map(|placed| placed.member.name.clone())
        .collect();
    if unresponsive.is_empty() {
        let links = view.describe_cut_links().map(|it| format!(", but {it}"));
        let message = format!(
            "all voters respond to the leader{}",
            links.unwrap_or_default()
        );
        ConditionValue::yes("AllVotersResponsive", message)
    } else {
        let message = format!(
            "a quorum responds to the leader, but not {}",
            unresponsive.join(", ")
        );
        ConditionValue::yes(SOME_VOTERS_UNRESPONSIVE, message)
    }
}
