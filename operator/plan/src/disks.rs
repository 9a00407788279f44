//! Marks volume claims with the ID of their member, and deletes those that are no longer needed.
//!
//! A node that does not respond cannot tell whose data it has. So a claim is marked before its node
//! gets an identity, and a claim without a mark holds no data unless a person has restored it.

use std::time::Duration;

use crate::decision::Decision;
use crate::observed::{ClaimTemplate, Container, MachineState, WaitingFor};
use crate::restore_state::Note;
use crate::step::{Grace, Step};
use crate::view::{ClusterView, PlacedMember, Presence};
use crate::{moved, size};

/// The operator may see a new pod this much earlier than its claim.
const CACHE_DELAY: Duration = Duration::from_secs(10);
/// Kubernetes records creation times in whole seconds.
const TIMESTAMP_PRECISION: Duration = Duration::from_secs(1);

/// Marks the claims of voters that lack their mark: the founder's, or one that was restored.
pub(crate) fn mark_voters(view: &ClusterView<'_>) -> Option<Decision> {
    view.voters()
        .filter(|voter| matches!(view.presence(*voter), Presence::ExpectedMember(_)))
        .find_map(|voter| mark(view, voter))
}

/// Marks the claim of a member. Returns `None` once it has the mark.
pub(crate) fn mark(view: &ClusterView<'_>, placed: PlacedMember<'_>) -> Option<Decision> {
    let (id, ordinal) = (placed.member.id, placed.ordinal);
    let Some(claim) = view.claim(ordinal) else {
        return Some(Decision::wait(format!("waiting for the PVC of {placed}")));
    };
    (claim.member != Some(id)).then(|| {
        let version = claim.version.clone();
        Decision::step(
            Step::MarkClaim {
                id,
                ordinal,
                version,
            },
            format!("mark the PVC of {placed}"),
        )
    })
}

/// Deletes the disks of removed members, and empty disks that are surplus or unusable.
pub(crate) fn clean_up(view: &ClusterView<'_>) -> Option<Decision> {
    let ordinals = view.observed.ordinals.keys().copied();
    let vacant = ordinals
        .filter(|ordinal| view.member_at(*ordinal).is_none() && !moved::keeps_copy(view, *ordinal));
    Decision::choose(vacant.filter_map(|ordinal| {
        let why = why_unneeded(view, ordinal)?;
        renew_waiting_pod(view, ordinal).or_else(|| wipe(view, ordinal, &why))
    }))
}

/// A pod that is not scheduled outlives its PVC, and gets the next one. If it is from before the
/// removal of its member, it lacks the scheduling preferences for a new member.
fn renew_waiting_pod(view: &ClusterView<'_>, ordinal: u32) -> Option<Decision> {
    let (pod, claim) = (view.pod(ordinal)?, view.claim(ordinal)?);
    let is_due = view.notes.spread.steering.is_some()
        && !view.observed.schedulable.is_empty()
        && view.is_unschedulable(ordinal)
        && claim.member.is_some()
        && !(pod.terminating || claim.terminating)
        && view.time_since(pod.created) > view.time_without_progress() + TIMESTAMP_PRECISION;
    let step = Step::DeletePod {
        ordinal,
        version: pod.version.clone(),
        grace: Grace::Short,
    };
    let name = view.spec.pod_name(ordinal);
    is_due.then(|| Decision::step(step, format!("recreate pod {name} for a new member")))
}

/// Deletes a pod that waits for a claim that no longer exists. A pod that is not scheduled does not
/// keep its claim from being deleted, and the StatefulSet creates claims together with pods.
pub(crate) fn recreate_pod_without_claim(view: &ClusterView<'_>) -> Option<Decision> {
    let (ordinal, pod) = view.pods().find(|(ordinal, pod)| {
        matches!(pod.container, Container::Waiting(WaitingFor::Machine, _))
            && view.claim(*ordinal).is_none()
            && !pod.terminating
            && view.time_since(pod.created) >= CACHE_DELAY
    })?;
    let step = Step::DeletePod {
        ordinal,
        version: pod.version.clone(),
        grace: Grace::Short,
    };
    let name = view.spec.pod_name(ordinal);
    Some(Decision::step(
        step,
        format!("recreate pod {name}, whose PVC is gone"),
    ))
}

/// Returns why the disk at an ordinal without a member may be deleted.
fn why_unneeded(view: &ClusterView<'_>, ordinal: u32) -> Option<String> {
    let claim = (view.claim(ordinal)).filter(|_| view.quarantine_at(ordinal).is_none())?;
    let own = view.node(ordinal).and_then(|node| node.identity.as_ref());
    // The survivor of a lost quorum has only removed the members that it knew of.
    let is_old = view.notes.fence.is_some() && claim.member.is_some();
    if own.is_some_and(|own| view.is_left_behind(own)) || (is_old && view.node(ordinal).is_none()) {
        return Some("the cluster has continued with another copy of the data".to_owned());
    }
    // Until the cluster opens, the mark may be that of a founding that was given up.
    let mark = claim
        .member
        .filter(|id| view.notes.founded || view.is_removed(*id));
    let owner = match view.node(ordinal) {
        // The emptied volume of a removed member can be used again.
        Some(node) => node
            .identity
            .as_ref()
            .map(|own| own.member_id)
            .or(mark.filter(|id| !view.is_removed(*id))),
        None => mark,
    };
    if let Some(id) = owner {
        // "Not a member" is not enough: a new leader may not list its newest members yet.
        return view
            .is_removed(id)
            .then(|| format!("member {id} was removed"));
    }
    let is_surplus = ordinal >= size::statefulset_replicas(view)
        || (claim.member.is_some() && ordinal >= size::wanted_ordinals(view));
    // A claim that precedes the StatefulSet and all members' claims was put there by a person.
    let is_later = |(at, _)| view.claim(at).is_some_and(|it| it.created <= claim.created);
    let is_known = claim.member.is_some()
        || view.node(ordinal).is_some()
        || is_empty(view, ordinal)
        || view.marked_claims().any(is_later);
    if claim.terminating || (is_surplus && is_known) {
        return Some("it is empty and not needed".to_owned());
    }
    let age = view.time_since(view.pod(ordinal)?.created);
    // The wait slows the retries down if the storage keeps choosing that machine.
    // The scheduler itself may keep choosing a Kubernetes node that is being deleted.
    let runs_there = view.node(ordinal).is_some()
        && view.must_leave_machine(ordinal)
        && age >= view.time_without_progress() / 2;
    if (view.is_stranded(ordinal) || runs_there) && age >= CACHE_DELAY {
        return Some("it is empty, and bound to a cordoned Kubernetes node".to_owned());
    }
    if view.is_blank_outside_pool(ordinal) && age >= CACHE_DELAY && !view.is_irreplaceable(ordinal)
    {
        return Some("it is empty, and reaches no node that the template selects".to_owned());
    }
    if view.is_crowded_out(ordinal) && age >= CACHE_DELAY && !view.is_irreplaceable(ordinal) {
        return Some(
            "it is empty, and bound to a Kubernetes node that a voter occupies".to_owned(),
        );
    }
    let silent = if view.is_silent(ordinal, false) {
        age
    } else {
        Duration::ZERO
    };
    let fault = view
        .fault_at(ordinal, age, silent)
        .filter(|_| age >= view.spec.patience() && !view.is_irreplaceable(ordinal))?;
    Some(format!("the node has no data, and {fault}"))
}

/// Returns whether an unmarked volume has no data that counts. A person may have restored one without its mark.
pub(crate) fn is_empty(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let template = view.observed.statefulset.as_ref().map(|set| &set.claims);
    view.claim(ordinal).is_none_or(|claim| {
        claim.is_unused
            || view.notes.restore.iter().any(Note::refounds)
            || (view.notes.reset.iter()).any(|it| it.claims.contains(&claim.version.uid))
            || matches!(template, Some(ClaimTemplate::Current(since)) if claim.created >= *since)
    })
}

/// Deletes the volume claim of an ordinal, then its pod. Kubernetes keeps the claim until the pod
/// is gone, and the StatefulSet recreates both only after that.
pub(crate) fn wipe(view: &ClusterView<'_>, ordinal: u32, why: &str) -> Option<Decision> {
    let claim = view.claim(ordinal)?;
    let (name, claim_name) = (view.spec.pod_name(ordinal), view.spec.claim_name(ordinal));
    if !claim.terminating {
        let version = claim.version.clone();
        return Some(Decision::step(
            Step::DeleteClaim { ordinal, version },
            format!("delete PVC {claim_name}: {why}"),
        ));
    }
    let Some(pod) = view.pod(ordinal) else {
        let describe = view.spec.kubectl(&format!("describe pvc {claim_name}"));
        let wait = Decision::wait(format!("PVC {claim_name} is being deleted"));
        return Some(wait.advise(format!(
            "Look for finalizers and other pods that use it with {describe}."
        )));
    };
    let grace = match view.machine_state(ordinal) {
        // If the process still runs, the other members no longer accept it.
        Some(MachineState::NotReady(_) | MachineState::Lost) => Grace::Force,
        _ if pod.terminating => return Some(view.wait_for(ordinal)),
        _ => Grace::Short,
    };
    let version = pod.version.clone();
    Some(Decision::step(
        Step::DeletePod {
            ordinal,
            version,
            grace,
        },
        format!("delete pod {name} to release its volume"),
    ))
}

/// Has a blank pod scheduled again. Each attempt may use up a volume, so the wait for it doubles.
pub(crate) fn reschedule(view: &ClusterView<'_>, ordinal: u32) -> Option<Decision> {
    let age = view.time_since(view.pod(ordinal)?.created);
    let is_due = age >= (view.time_without_progress() / 2).max(view.spec.patience() / 10);
    let why = "it is empty, and a better Kubernetes node may have room";
    wipe(view, ordinal, why).filter(|_| is_due && view.member_at(ordinal).is_none())
}
