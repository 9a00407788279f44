//! `Ready`: the cluster has the desired number of voters, their pods are ready and up to date, one
//! of them leads, no alarm refuses writes, and authentication is on if the spec says so.
//! MongoDB and the backup matter only if a change of theirs could not be applied.

use raftery_status::names::reasons::{
    POD_NOT_READY, ROLLING_OUT, ROLLOUT_FAILED, ROLLOUT_QUEUED, WAITING_FOR_WINDOW, WRONG_SIZE,
};

use super::conditions::ConditionValue;
use super::import;
use super::inputs::StatusInputs;

pub(super) fn condition(inputs: &StatusInputs<'_>) -> ConditionValue {
    if let Some(closed) = super::restore::closed(inputs) {
        return closed;
    }
    let view = inputs.view;
    let wanted = inputs.desired.goal.replicas;
    if inputs.is_stop_delayed() {
        return ConditionValue::no(
            "Stopping",
            "spec.replicas is 0, but the pods must keep running for now",
        );
    }
    if wanted == 0 {
        return ConditionValue::no("Stopped", "spec.replicas is 0");
    }
    if let Some(refusal) = view.refusal() {
        return ConditionValue::no(refusal.obstacle.name(), refusal.summary);
    }
    let Some(leader) = view.leader else {
        return if inputs.lacks_contact() {
            ConditionValue::no("NoContact", "the operator cannot reach enough members")
        } else if inputs.plan.notes.founded {
            ConditionValue::no("NoLeader", "no leader with a quorum responds")
        } else {
            ConditionValue::no("Bootstrapping", "not all members have joined yet")
        };
    };
    if let Some((reason, message)) = import::unfinished(leader.identity) {
        return ConditionValue::no(reason, message);
    }
    if !leader.identity.open {
        return ConditionValue::no("Bootstrapping", "the cluster does not accept clients yet");
    }
    let voters: Vec<_> = view.voters().collect();
    let is_outdated = |ordinal| {
        view.pod(ordinal)
            .is_some_and(|pod| pod.template != inputs.desired.goal.template)
    };
    if inputs.plan.only_awaits_window {
        return ConditionValue::no(WAITING_FOR_WINDOW, &inputs.plan.summary);
    }
    if let Some(waiting) = super::rollout::describe_deferred(inputs) {
        return match voters.iter().any(|placed| is_outdated(placed.ordinal)) {
            true => ConditionValue::no(
                ROLLING_OUT,
                format!("a rollout is in progress, but {waiting}"),
            ),
            false => ConditionValue::no(WAITING_FOR_WINDOW, waiting),
        };
    }
    if inputs.is_template_refused {
        let message = "the spec cannot be applied; the pods keep their previous settings";
        return ConditionValue::no("SpecNotApplied", message);
    }
    if let Some(failed) = &inputs.plan.notes.failed_rollout {
        let mut pods = voters.iter().map(|placed| view.pod(placed.ordinal));
        let message = if pods.all(|pod| pod.is_some_and(|pod| pod.template != failed.template)) {
            "the last change of the spec was rolled back; all pods have the previous settings"
        } else {
            "the last change of the spec is being rolled back"
        };
        return ConditionValue::no(ROLLOUT_FAILED, message);
    }
    if voters.iter().any(|placed| is_outdated(placed.ordinal)) {
        if let Some(message) = super::rollout::summary(inputs) {
            return ConditionValue::no(ROLLOUT_QUEUED, message);
        }
        return ConditionValue::no(ROLLING_OUT, "not all pods match the spec yet");
    }
    if let Some(placed) = voters.iter().find(|placed| view.has_other_class(**placed)) {
        let name = &placed.member.name;
        let message =
            format!("the volume of {name} does not have the storage class of the spec yet");
        return ConditionValue::no("MovingVolumes", message);
    }
    // A leader that was just elected may not have applied the declaration yet.
    if view.awaits_users() && !leader.identity.members_may_be_stale {
        let message = "spec.auth is set, but authentication is not on yet";
        return ConditionValue::no("WaitingForUsers", message);
    }
    if voters.len() != wanted as usize {
        let message = format!("{} voting members, {wanted} desired", voters.len());
        return ConditionValue::no(WRONG_SIZE, message);
    }
    let unready = voters.iter().find(|placed| {
        !view
            .pod(placed.ordinal)
            .is_some_and(|pod| pod.ready && !pod.terminating)
    });
    if let Some(placed) = unready {
        let name = &placed.member.name;
        return ConditionValue::no(POD_NOT_READY, format!("pod {name} is not ready"));
    }
    if let Some(failure) = inputs
        .problems
        .iter()
        .find(|it| it.reason == ROLLOUT_FAILED)
    {
        return ConditionValue::no(ROLLOUT_FAILED, &failure.summary);
    }
    let backup = (inputs.backup.held.as_deref()).filter(|_| inputs.backup.is_change_refused);
    let mongodb = inputs.mongodb_held.filter(|_| inputs.is_mongodb_refused);
    let names_image = (inputs.desired.spec.ledger.managed()).is_some_and(|it| it.image.is_some());
    let image = (inputs.mongodb_plan.image.warning.as_deref()).filter(|_| names_image);
    if let Some(why) = backup.or(mongodb).or(image) {
        return ConditionValue::no("SpecNotApplied", why);
    }
    ConditionValue::yes("AllMembersReady", "all members vote and are ready")
}
