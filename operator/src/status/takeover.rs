//! The status of a cluster of the release e2a9e84, until its new members start.

use k8s_openapi::jiff::Timestamp;
use raftery_plan::takeover::{Phase, Plan};
use raftery_status::names::conditions::{QUORUM_HEALTHY, READY, RECONCILING, STALLED, WRITABLE};

use super::conditions::{ConditionValue, merge_conditions};
use super::problem::Problem;
use super::stalled;
use crate::api::{ClientAccess, OperatorNotes, RaftClusterStatus};

const TAKING_OVER: &str = "TakingOver";

/// Returns the status without what the old operator reported about the members, because nobody
/// updates that any more. `failure` is the reason why the last step failed.
pub(crate) fn status_of_takeover(
    previous: &RaftClusterStatus,
    operator: OperatorNotes,
    plan: &Plan,
    failure: Option<Problem>,
    (generation, ready_pods): (i64, i32),
) -> RaftClusterStatus {
    let of_plan = plan.stalled.as_ref().map(|(reason, advice)| Problem {
        reason,
        summary: plan.summary.clone(),
        advice: advice.clone(),
        stalls: true,
    });
    let problem = of_plan.or(failure);
    let summary = problem.as_ref().map_or(&plan.summary, |it| &it.summary);
    let (reason, reconciling, stalled) = match problem.as_ref().filter(|problem| problem.stalls) {
        Some(problem) => (
            problem.reason,
            ConditionValue::no("Stalled", summary),
            stalled::of_problem(problem),
        ),
        None => (
            TAKING_OVER,
            ConditionValue::yes(TAKING_OVER, summary),
            ConditionValue::no("NotStalled", "the operator needs no intervention"),
        ),
    };
    let unknown = || ConditionValue::unknown(reason, "the operator does not observe old members");
    let values = [
        (READY, ConditionValue::no(reason, summary)),
        (WRITABLE, unknown()),
        (RECONCILING, reconciling),
        (STALLED, stalled),
        (QUORUM_HEALTHY, unknown()),
    ];
    RaftClusterStatus {
        observed_generation: Some(generation),
        founded: previous.founded,
        cluster_id: previous.cluster_id.clone(),
        replicas: previous.replicas,
        ready_replicas: ready_pods,
        image: operator.retired_image.clone(),
        selector: previous.selector.clone(),
        ledger_windows_lost: previous.ledger_windows_lost,
        client_access: (plan.phase == Phase::Waiting && ready_pods > 0)
            .then_some(ClientAccess::Plaintext),
        plan: Some(summary.clone()),
        advice: problem.as_ref().map(|problem| problem.advice.clone()),
        conditions: merge_conditions(&previous.conditions, values, generation, Timestamp::now()),
        operator,
        ..RaftClusterStatus::default()
    }
}
