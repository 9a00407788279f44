//! Recreates pods whose template changed, one at a time. Each pod keeps its disk.

use std::time::Duration;

use crate::decision::{Decision, Obstacle};
use crate::observed::{Container, Exit, Pod};
use crate::step::{Grace, Step};
use crate::view::{ClusterView, PlacedMember};
use crate::{audition, gates, leadership};

/// A new pod often waits for a moment, for example until its volume is provisioned.
const NORMAL_WAIT: Duration = Duration::from_secs(10);

/// Recreates an outdated pod that does not work. This disrupts nobody, so it needs no quorum.
pub(crate) fn renew_broken_pod(view: &ClusterView<'_>) -> Option<Decision> {
    if view.is_on_trial() && !view.may_add_canary() {
        return None;
    }
    let broken = view.pods().filter(|(ordinal, pod)| {
        pod.template != view.target_template()
            && !pod.terminating
            && !view.is_machine_away(*ordinal)
            // Kubernetes deletes a terminating claim together with its pod.
            && !view.is_claim_terminating(*ordinal)
            && !view.must_leave_pool(*ordinal)
            && is_broken(view, *ordinal, pod)
    });
    // A node that responds is the better canary, because its disk works.
    let (ordinal, pod) = broken.min_by_key(|(ordinal, _)| !view.responds(*ordinal))?;
    let summary = format!(
        "recreate pod {}, which does not work with its template",
        view.spec.pod_name(ordinal)
    );
    Some(renew(
        view,
        Decision::step(delete_pod(ordinal, pod), summary),
    ))
}

/// Restarts the next voter with an outdated template: one that is not well, then the followers,
/// and finally the leader after it has handed over.
pub(crate) fn restart_voter(view: &ClusterView<'_>) -> Option<Decision> {
    // A step would hide the report that asks a person which data is right.
    let has_difference = view.voters().any(|it| view.difference(it).is_some());
    let has_quarantine = !view.notes.quarantined.is_empty();
    if view.notes.failed_rollout.is_some() || view.lacks_slot() || has_difference || has_quarantine
    {
        return None;
    }
    let (voter, pod) = view
        .voters()
        .filter_map(|voter| Some((voter, view.pod(voter.ordinal)?)))
        .filter(|(_, pod)| pod.template != view.spec.template)
        .min_by_key(|(voter, _)| {
            let is_replaced = view.must_leave_pool(voter.ordinal);
            (is_replaced, view.is_well(*voter), view.is_leader(*voter))
        })?;
    let (ordinal, name) = (voter.ordinal, &voter.member.name);
    if view.must_leave_pool(ordinal) {
        let other = view.other_voters(voter).find(|it| !view.is_well(*it));
        let wait = match other {
            Some(other) => view.wait_for(other.ordinal),
            None => Decision::wait("another change is in progress"),
        };
        return Some(wait.in_context(&format!("waiting to move {name} to other nodes")));
    }
    if let Some(wait) = wait_before_restart(view, voter, pod) {
        return Some(wait.in_context(&format!("waiting to restart {name}")));
    }
    if view.is_leader(voter) && view.voter_count() > 1 {
        return Some(leadership::hand_over(
            view,
            voter,
            "the leader will be restarted",
        ));
    }
    if awaits_new_certificate(view, ordinal) {
        // The disruption budget does not count this pod, and refuses evictions while too few are ready.
        let summary = format!("restart pod {name}, whose certificate has expired");
        let restart = Decision::step(delete_pod(ordinal, pod), summary);
        return Some(renew(view, restart));
    }
    Some(renew(
        view,
        evict(view, ordinal, pod, "with the new template"),
    ))
}

/// Restarts a voter with the template that it has. Returns `None` while that is not safe.
pub(crate) fn restart_unchanged<'a>(
    view: &ClusterView<'a>,
    voter: PlacedMember<'a>,
    purpose: &str,
) -> Option<Decision> {
    let (ordinal, pod) = (voter.ordinal, view.pod(voter.ordinal)?);
    let set = view.observed.statefulset.as_ref()?;
    // The pod must come back, and as it is. A deleted PVC would end with it.
    let returns = set.is_settled
        && set.template == pod.template
        && view.statefulset_template(false) == pod.template
        && set.create_error.is_none()
        && !view.is_claim_terminating(ordinal);
    let is_in_doubt =
        !view.notes.quarantined.is_empty() || view.voters().any(|it| view.difference(it).is_some());
    if !returns || is_in_doubt || wait_before_restart(view, voter, pod).is_some() {
        return None;
    }
    if view.is_leader(voter) && view.voter_count() > 1 {
        let why = "the leader will be restarted";
        return Some(leadership::hand_over(view, voter, why));
    }
    Some(evict(view, ordinal, pod, purpose))
}

/// Reports a pod that fails with a new template, before the template is taken back.
pub(crate) fn report_failing_pod(view: &ClusterView<'_>) -> Option<Decision> {
    let is_rolling = view.is_on_trial()
        || view
            .pods()
            .any(|(_, pod)| pod.template != view.spec.template);
    if !is_rolling || !view.notes.founded {
        return None;
    }
    let mut waits = view
        .canaries()
        .filter(|(ordinal, _)| !view.responds(*ordinal))
        .map(|(ordinal, _)| view.wait_for(ordinal));
    let wait = waits.find(|wait| wait.obstacle == Obstacle::PodFailing)?;
    Some(
        wait.in_context("rollout stopped")
            .because(Obstacle::RolloutFailed),
    )
}

/// Reports a template that was taken back.
pub(crate) fn report_failure(view: &ClusterView<'_>) -> Option<Decision> {
    let failed = view.notes.failed_rollout.as_ref()?;
    let restart = view
        .spec
        .kubectl(&format!("raftery restart {}", view.spec.name));
    let summary = format!(
        "the last change of the spec was not rolled out: {}",
        failed.reason
    );
    Some(Decision::wait(summary).because(Obstacle::RolloutFailed).stalls_after(Duration::ZERO).advise(format!(
        "The previous settings apply to all pods. Correct or undo the change with {}. To try it \
         again unchanged, run {restart}.",
        view.edit_command()
    )))
}

/// Updates the replicated settings, which needs no restart.
pub(crate) fn update_settings(view: &ClusterView<'_>) -> Option<Decision> {
    let scoring = view.spec.scoring;
    (view.leader?.identity.scoring != scoring)
        .then(|| Decision::step(Step::Configure { scoring }, "update the scoring settings"))
}

fn is_broken(view: &ClusterView<'_>, ordinal: u32, pod: &Pod) -> bool {
    let placed = view.member_at(ordinal);
    // A member that needs another disk would fail with any template.
    if pod.ready
        || placed.is_some_and(|placed| view.is_heard(placed) || view.fault(placed).is_some())
        || placed.is_some_and(|placed| view.awaits_readmission(placed))
    {
        return false;
    }
    // No template makes it ready, and a person may be saving its data.
    if view.quarantine_at(ordinal).is_some() && view.responds(ordinal) {
        return false;
    }
    let failed = view.notes.failed_rollout.as_ref();
    if failed.is_some_and(|failed| failed.template == pod.template) {
        return true;
    }
    let (time, patience) = (view.time_to_start(ordinal), view.spec.patience());
    if view.responds(ordinal) {
        let has_data = view
            .node(ordinal)
            .is_some_and(|node| node.identity.is_some());
        return has_data && view.uptime(pod) >= patience && is_cut_off(view, ordinal);
    }
    // A pod that is about to work must not get a template that may not.
    let is_safe = !view.is_on_trial();
    match pod.container {
        Container::Creating => is_safe || time >= patience,
        Container::Waiting(..) => is_safe || time >= NORMAL_WAIT,
        Container::Exited => {
            is_safe
                || view.repeated_exit(ordinal).is_some()
                || pod
                    .last_exit
                    .as_ref()
                    .is_some_and(Exit::is_caused_by_template)
        }
        Container::Starting => is_safe && time >= patience,
        Container::Started(_) => {
            time >= patience && placed.is_none_or(|placed| view.is_dead(placed))
        }
    }
}

/// Returns whether the template may keep a node that runs from reaching the others, for example by
/// a label that a network policy selects.
fn is_cut_off(view: &ClusterView<'_>, ordinal: u32) -> bool {
    if view.leader.is_some() {
        return view
            .member_at(ordinal)
            .is_some_and(|placed| view.is_dead(placed));
    }
    view.cannot_elect()
}

/// Returns whether an outdated pod serves no clients because its certificate has expired.
fn awaits_new_certificate(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let is_stuck = |pod: &Pod| !pod.ready && pod.template != view.spec.template;
    view.has_expired_certificate(ordinal) && view.pod(ordinal).is_some_and(is_stuck)
}

pub(crate) fn wait_before_restart<'a>(
    view: &ClusterView<'a>,
    voter: PlacedMember<'a>,
    pod: &Pod,
) -> Option<Decision> {
    if view.observed.has_bad_secret {
        return Some(Decision::wait("a Secret that spec.tls names is unusable"));
    }
    if pod.terminating
        || !view.responds(voter.ordinal)
        || view.is_machine_away(voter.ordinal)
        || view.awaits_readmission(voter)
    {
        return Some(view.wait_for(voter.ordinal));
    }
    if let Some(fault) = view.fault(voter) {
        return Some(Decision::wait(fault.to_string()));
    }
    // All members share a certificate of the user. If it expires, none is ready although Raft works.
    let works = |other: PlacedMember<'a>| {
        view.is_well(other)
            || (view.is_up_to_date(other) && awaits_new_certificate(view, other.ordinal))
    };
    let is_repair =
        awaits_new_certificate(view, voter.ordinal) && view.other_voters(voter).all(works);
    if !is_repair && let Err(wait) = gates::may_disturb(view, voter) {
        return Some(*wait);
    }
    let is_working = !is_repair && (pod.ready || view.is_heard(voter));
    if is_working && let Err(wait) = gates::may_stop(view, voter.ordinal) {
        return Some(*wait);
    }
    let is_founded = view.leader.is_some_and(|it| it.identity.is_founded());
    // Old members raise the disruption budget, and a refused eviction would hold up the steps that let others join.
    let is_recovering = view.notes.fence.is_some() && view.voter_count() < view.spec.replicas;
    if !is_founded
        || is_recovering
        || view.learner().is_some()
        || view.voter_count() < view.spec.replicas.min(3)
    {
        return Some(Decision::wait("other members must join first"));
    }
    // Another rollout would only spread the doubt. Going back is always possible.
    if view.is_on_trial() && view.voters().any(|it| view.difference(it).is_some()) {
        return Some(Decision::wait("the members have different data"));
    }
    let unproven = view.canaries().find(|(ordinal, pod)| {
        !view.has_settled(pod) && (view.is_on_trial() || view.member_at(*ordinal).is_some())
    });
    let Some((unproven, _)) = unproven else {
        return view.voters().find_map(|it| audition::wait_for(view, it));
    };
    Some(Decision::wait(format!(
        "{} has just started",
        view.spec.pod_name(unproven)
    )))
}

/// Takes the step of `decision` once the StatefulSet would recreate the pod from the right template.
fn renew(view: &ClusterView<'_>, decision: Decision) -> Decision {
    let set = view.observed.statefulset.as_ref();
    let decision =
        if set.is_some_and(|set| set.is_settled && set.template == view.target_template()) {
            decision
        } else {
            Decision::wait("waiting for the StatefulSet controller to see the pod template")
        };
    Decision {
        renews_pod: true,
        ..decision
    }
}

fn evict(view: &ClusterView<'_>, ordinal: u32, pod: &Pod, purpose: &str) -> Decision {
    // The API server checks evictions against the disruption budget, one after the other. So a
    // drain at the same moment cannot cost the quorum. One or two voters have no budget to spend.
    let step = if view.voter_count() > 2 {
        Step::EvictPod {
            ordinal,
            uid: pod.version.uid.clone(),
        }
    } else {
        delete_pod(ordinal, pod)
    };
    let budgets = view.spec.kubectl("get poddisruptionbudgets");
    let summary = format!("restart pod {} {purpose}", view.spec.pod_name(ordinal));
    Decision::step(step, summary).advise(format!("If its eviction is refused, see {budgets}."))
}

fn delete_pod(ordinal: u32, pod: &Pod) -> Step {
    Step::DeletePod {
        ordinal,
        version: pod.version.clone(),
        grace: Grace::Normal,
    }
}
