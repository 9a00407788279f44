//! The conditions under which the cluster can spare a voter. An error says what to wait for.

use std::time::Duration;

use crate::decision::{Decision, Obstacle};
use crate::view::{ClusterView, PlacedMember};

/// A missing ServiceAccount or PriorityClass may come with the same commit as the change.
const REFUSAL_DEADLINE: Duration = Duration::from_secs(30);

/// Stopping a working pod needs a successor that Kubernetes admits, and a node that takes it.
pub(crate) fn may_stop(view: &ClusterView<'_>, ordinal: u32) -> Result<(), Box<Decision>> {
    admits_successor(view, ordinal)?;
    if !view.admission.stranded.contains(&ordinal) {
        return Ok(());
    }
    let wait = Decision::wait(format!(
        "its requests, labels or taints keep a new pod {} off each Kubernetes node that can use its volume",
        view.spec.pod_name(ordinal)
    ));
    let advice = format!(
        "Change the nodes, or spec.resources or spec.podTemplate with {}. {}",
        view.edit_command(),
        view.spec.advise_skipping_admission()
    );
    Err(Box::new(
        wait.because(Obstacle::PodUnschedulable).advise(advice),
    ))
}

/// The quota on pods also applies if no dry run was possible.
pub(crate) fn admits_successor(view: &ClusterView<'_>, ordinal: u32) -> Result<(), Box<Decision>> {
    let (cause, advice) = match (&view.admission.refusal, view.room_for_pods(&[ordinal], 1)) {
        (Some(refusal), _) => (
            refusal.clone(),
            format!(
                "Change what refuses it, or the spec with {}. {}",
                view.edit_command(),
                view.spec.advise_skipping_admission()
            ),
        ),
        (None, Err(shortage)) => (shortage.cause, shortage.advice),
        (None, Ok(())) => return Ok(()),
    };
    let wait = Decision::wait(format!("a new pod would be refused: {cause}"));
    let wait = wait.because(Obstacle::RolloutFailed).advise(advice);
    Err(Box::new(wait.stalls_after(REFUSAL_DEADLINE)))
}

/// Restarting or removing a live voter needs every other voter to be well, and one of them to reach a majority.
pub(crate) fn may_disturb<'a>(
    view: &ClusterView<'a>,
    voter: PlacedMember<'a>,
) -> Result<(), Box<Decision>> {
    match view.other_voters(voter).find(|other| !view.is_well(*other)) {
        Some(other) => Err(Box::new(view.wait_for(other.ordinal))),
        None => (view.wait_for_links(voter)).map_or(Ok(()), |wait| Err(Box::new(wait))),
    }
}

/// Removing a dead voter needs a quorum of live, up-to-date voters among the rest.
pub(crate) fn may_remove<'a>(
    view: &ClusterView<'a>,
    voter: PlacedMember<'a>,
) -> Result<(), Box<Decision>> {
    if view.leader.is_some_and(|leader| leader.identity.is_joint) {
        return Err(Box::new(Decision::wait(
            "the leader is completing the replacement of a voter",
        )));
    }
    let rest = view.other_voters(voter).count();
    let up_to_date = view
        .other_voters(voter)
        .filter(|other| view.is_up_to_date(*other));
    if view.is_dead(voter) && up_to_date.count() > rest / 2 {
        return Ok(());
    }
    may_disturb(view, voter)
}
