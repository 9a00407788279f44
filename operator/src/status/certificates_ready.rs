//! `CertificatesReady`: the members and the Secret for clients have valid certificates.

use raftery_plan::PlanState;
use raftery_plan::certificates::State;

use super::conditions::ConditionValue;
use super::inputs::StatusInputs;

pub(super) fn condition(inputs: &StatusInputs<'_>) -> ConditionValue {
    if inputs.snapshot.credentials.blocker.is_some() {
        let message = format!("certificates are not renewed: {}", inputs.plan.summary);
        return ConditionValue::unknown("Blocked", message);
    }
    let report = &inputs.certificates.report;
    if inputs.plan.state == PlanState::Stopped && report.state == State::NoContact {
        return ConditionValue::unknown(
            "Stopped",
            "members get their certificates when they start",
        );
    }
    let reason = format!("{:?}", report.state);
    let message = match &report.advice {
        Some(advice) => format!("{}. {advice}", report.summary),
        None if inputs.view.is_closed_for_restore() => report.summary.clone(),
        // Advice in the report would stall every cluster whose pods are still starting.
        None if report.state == State::NoContact || inputs.snapshot.tls.is_empty() => format!(
            "{}. Certificates are not renewed for members that the operator cannot reach. If their \
             pods run, check that port 2382 admits it with {}; \
             the policy of a paused or blocked cluster is not updated.",
            report.summary,
            inputs.desired.goal.kubectl("describe networkpolicies")
        ),
        None => report.summary.clone(),
    };
    match report.state {
        State::Valid | State::RotatingCA => ConditionValue::yes(&reason, message),
        State::NoContact => ConditionValue::unknown(&reason, message),
        State::Expired | State::BadFile | State::Expiring | State::NameTaken | State::Issuing => {
            ConditionValue::no(&reason, message)
        }
    }
}

/// Returns the text for `status.plan` if only the certificates need attention.
pub(super) fn summary(inputs: &StatusInputs<'_>) -> Option<String> {
    let plan = inputs.certificates;
    match plan.report.state {
        _ if inputs.plan.state != PlanState::Steady => None,
        State::Valid => Some(plan.steps.first()?.describe(&inputs.desired.goal)),
        _ => Some(plan.report.summary.clone()),
    }
}
