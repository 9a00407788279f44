//! Adds members, one learner at a time, until every wanted ordinal has a voter.

use crate::decision::{Decision, Obstacle};
use crate::moves::ACCEPT_SPREAD_ANNOTATION;
use crate::step::Step;
use crate::view::{ClusterView, PlacedMember, Presence};
use crate::{audition, disks, gates, moves, node_pool, replace, scale_up, size};

pub(crate) fn plan(view: &ClusterView<'_>) -> Option<Decision> {
    if let Some(learner) = view.learner() {
        return advance_learner(view, learner);
    }
    if let Some(hold) = scale_up::hold(view).filter(|_| replace::outgoing(view).is_none()) {
        return Some(hold);
    }
    let vacant = (0..size::wanted_ordinals(view)).filter(|ordinal| {
        view.member_at(*ordinal).is_none() && view.why_vacant(*ordinal).is_none()
    });
    Decision::choose(
        vacant.map(|ordinal| add_learner(view, ordinal).unwrap_or_else(|| wait(view, ordinal))),
    )
}

fn add_learner(view: &ClusterView<'_>, ordinal: u32) -> Option<Decision> {
    if !view.may_join(ordinal) {
        return None;
    }
    if let Some(hold) = hold_move(view, ordinal) {
        return Some(hold);
    }
    let incarnation = view.node(ordinal)?.incarnation;
    let config_index = view.config_index();
    let id = incarnation.member_id(config_index);
    let summary = format!(
        "add {} (member {id}) as a learner",
        view.spec.pod_name(ordinal)
    );
    Some(Decision::step(
        Step::AddLearner {
            id,
            ordinal,
            incarnation,
            config_index,
        },
        summary,
    ))
}

fn advance_learner<'a>(view: &ClusterView<'a>, learner: PlacedMember<'a>) -> Option<Decision> {
    let (id, ordinal) = (learner.member.id, learner.ordinal);
    // A learner may also be the last member with the writes that a majority has forgotten.
    if view.is_quarantined(learner) && view.spec.replace != Some(id) {
        return None;
    }
    if let Some(why) = why_drop(view, learner) {
        return Some(replace::remove(view, learner, &why));
    }
    if view.presence(learner) == Presence::Unassigned {
        return disks::mark(view, learner).or_else(|| assign_identity(view, learner));
    }
    if !view.is_up_to_date(learner) {
        return Some(wait(view, ordinal));
    }
    if let Some(wait) =
        audition::wait_for(view, learner).or_else(|| node_pool::wait_for_trial(view, learner))
    {
        return Some(wait);
    }
    // Raft only swaps a minority of the voters. Smaller clusters grow first and shrink afterwards.
    let hold = scale_up::hold(view);
    let is_complete = view.voter_count() >= view.spec.replicas.max(3) || hold.is_some();
    let reduction = hold_move(view, ordinal);
    if let Some(voter) = replace::outgoing(view).filter(|_| is_complete && reduction.is_none()) {
        return Some(replace::swap(view, voter, learner));
    }
    if let Some(hold) = reduction.or(hold) {
        // A learner holds up rollouts, so it does not wait for ever.
        let since = view.note(learner).and_then(|it| it.caught_up_at);
        if since.is_some_and(|it| view.time_since(it) >= view.spec.patience()) {
            return Some(replace::remove(view, learner, &hold.summary));
        }
        return Some(hold);
    }
    if let Some(stand_in) = stand_in_beside(view, learner) {
        return Some(replace::swap(view, stand_in, learner));
    }
    let config_index = view.config_index();
    Some(Decision::step(
        Step::Promote {
            id,
            ordinal,
            config_index,
        },
        format!("promote {learner} to a voter"),
    ))
}

/// Returns what must happen instead, if the node at this ordinal must not take over the outgoing vote.
fn hold_move(view: &ClusterView<'_>, newcomer: u32) -> Option<Decision> {
    let (voter, place) = (replace::outgoing(view)?, view.place(newcomer)?);
    if !moves::would_reduce_spread(view, voter, place) {
        return None;
    }
    let mut places = view.observed.schedulable.iter();
    let has_better_place = places.any(|it| !moves::would_reduce_spread(view, voter, it));
    if has_better_place && let Some(wipe) = disks::reschedule(view, newcomer) {
        return Some(wipe);
    }
    let spec = view.spec;
    let accept = spec.kubectl(&format!(
        "annotate --overwrite raftcluster {} {ACCEPT_SPREAD_ANNOTATION}={}",
        spec.name, spec.generation
    ));
    let wait = Decision::wait(format!(
        "waiting to move {}: {} was scheduled on Kubernetes node {}, so too many voters would share a node or a zone",
        voter.member.name,
        spec.pod_name(newcomer),
        place.node
    ));
    Some(wait.because(Obstacle::PodUnschedulable).advise(format!(
        "Add a Kubernetes node that fits, in a zone with fewer voters, or undo the change with {}. To accept that one \
         failure may then stop the cluster, run {accept}.",
        spec.edit_command()
    )))
}

/// Returns the additional voter of a finished replacement, if the learner shares its Kubernetes node or zone. If both
/// voted, even for a moment, the loss of that place could end the quorum.
fn stand_in_beside<'a>(
    view: &ClusterView<'a>,
    learner: PlacedMember<'a>,
) -> Option<PlacedMember<'a>> {
    let (replicas, place) = (view.spec.replicas, view.place(learner.ordinal)?);
    let voter = view.voters().find(|it| it.ordinal == replicas)?;
    let own = view.place(voter.ordinal)?;
    let is_beside = own.node == place.node || (own.zone.is_some() && own.zone == place.zone);
    let is_calm = view
        .voters()
        .all(|it| view.is_well(it) && view.difference(it).is_none());
    let is_last_step =
        replicas >= 3 && view.voter_count() == replicas && replace::started_count(view) == 0;
    (is_beside && is_calm && is_last_step && !moves::worsens_spread(view, voter, place))
        .then_some(voter)
}

/// A learner has no vote and no data of its own, but it keeps other members from joining.
fn why_drop<'a>(view: &ClusterView<'a>, learner: PlacedMember<'a>) -> Option<String> {
    let ordinal = learner.ordinal;
    let hangs = view.time_unreachable(learner) >= view.spec.patience();
    let reasons = [
        (
            ordinal >= size::wanted_ordinals(view),
            "it is no longer needed",
        ),
        (
            view.spec.replace == Some(learner.member.id),
            "a user asked for it",
        ),
        (
            view.is_claim_terminating(ordinal),
            "its PVC is being deleted",
        ),
        (
            view.responds(ordinal) && view.has_lost_its_data(learner),
            "it has lost its data",
        ),
        (
            view.keeps_voter_out(ordinal),
            "a voter needs its Kubernetes node",
        ),
        (
            view.is_stranded(ordinal),
            "its volume is bound to a cordoned Kubernetes node",
        ),
        (
            view.difference(learner).is_some(),
            "its data differs from that of the voters",
        ),
        (hangs, "it does not respond to the leader"),
    ];
    reasons
        .into_iter()
        .find_map(|(holds, why)| holds.then(|| why.to_owned()))
}

fn assign_identity(view: &ClusterView<'_>, learner: PlacedMember<'_>) -> Option<Decision> {
    let leader = view.leader?.identity;
    let step = Step::AssignIdentity {
        id: learner.member.id,
        ordinal: learner.ordinal,
        incarnation: learner.member.incarnation?,
        cluster_id: leader.cluster_id,
        lineage: leader.lineage,
        creates_cluster: false,
        cluster_version: None,
    };
    Some(Decision::step(
        step,
        format!("assign its identity to {learner}"),
    ))
}

/// Waits for the ordinal that should join. During a replacement, also says how to do without it.
fn wait(view: &ClusterView<'_>, ordinal: u32) -> Decision {
    let wait = view.wait_for(ordinal);
    let Some(voter) = replace::outgoing(view) else {
        return wait.in_context("waiting for a new member");
    };
    let wait = wait.in_context(&format!("waiting for a new member to replace {voter}"));
    let has_no_room = wait.obstacle == Obstacle::PodUnschedulable || view.pod(ordinal).is_none();
    if !has_no_room || view.time_without_progress() < view.spec.patience() {
        return wait;
    }
    let wait = advise_uncordon(view, voter, wait);
    // Giving up the old member only helps if its successor would then be admitted.
    if gates::admits_successor(view, voter.ordinal).is_err() {
        return wait;
    }
    let command = if view.is_dead(voter) {
        view.replace_command(voter.ordinal)
    } else if view.voter_count() > 2
        && gates::may_disturb(view, voter).is_ok()
        && frees_room(view, voter, ordinal)
    {
        let claim = view.spec.claim_name(voter.ordinal);
        let delete = view
            .spec
            .kubectl(&format!("delete pvc/{claim} pod/{}", voter.member.name));
        format!("{delete} while all other members are ready")
    } else {
        return wait;
    };
    let advice = format!(
        "{} To discard the disk of {} without an additional member, run {command}.",
        wait.advice.as_deref().unwrap_or_default(),
        voter.member.name
    );
    wait.advise(advice)
}

/// Returns whether only a quota keeps the additional pod from being created, and the successor needs nothing that this
/// voter lacks. The caller knows that a pod in the voter's place would be admitted.
fn frees_room<'a>(view: &ClusterView<'a>, voter: PlacedMember<'a>, additional: u32) -> bool {
    view.pod(additional).is_none()
        && !view.has_other_class(voter)
        && !view.must_leave_pool(voter.ordinal)
        && !view.must_leave_machine(voter.ordinal)
}

fn advise_uncordon(view: &ClusterView<'_>, voter: PlacedMember<'_>, wait: Decision) -> Decision {
    let seen = (view.seen(voter.ordinal)).and_then(|it| Some(&it.machine.as_ref()?.name));
    let node = seen.or_else(|| Some(&view.note(voter)?.place.as_ref()?.node));
    let Some(node) = node.filter(|_| view.must_leave_machine(voter.ordinal)) else {
        return wait;
    };
    let advice = format!(
        "{} To keep {} on its cordoned Kubernetes node, run `kubectl uncordon {node}`.",
        wait.advice.as_deref().unwrap_or_default(),
        voter.member.name
    );
    wait.advise(advice)
}
