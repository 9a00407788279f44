//! Replaces voters that need another disk.
//!
//! A voter whose data is gone is removed at once. While its disk might still be useful, another
//! member joins first, so that the number of voters never drops:
//!
//! ```text
//! voters 0 1 2        member 1 is to be replaced
//! voters 0 1 2  (3)   a learner joins at an additional ordinal and catches up
//! voters 0 2 3        one joint change promotes the learner and removes member 1
//! voters 0 2 3  (1)   the old disk is deleted, and ordinal 1 joins under a new ID
//! voters 0 1 2 3      ordinal 1 votes
//! voters 0 1 2        the additional ordinal is removed, as in any scale-down
//! ```

use std::time::Duration;

use crate::decision::{Decision, Obstacle};
use crate::health::Fault;
use crate::observed::MachineState;
use crate::step::Step;
use crate::view::{ClusterView, PlacedMember};
use crate::{fail_slow, gates, leadership, moves, volumes};

const LIMIT_REACHED: &str = "spec.healing.maxReplacementsPerHour allows no replacement now";

/// Why a voter is replaced.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    Requested,
    Fault(Fault),
    Cordoned,
    Slow,
    StorageClass,
    NodePool,
}

/// Starts, cancels or continues replacements. The voters whose data is gone come first.
pub(crate) fn plan(view: &ClusterView<'_>) -> Option<Decision> {
    let mut voters: Vec<_> = view.voters().collect();
    voters.sort_by_key(|voter| {
        let has_data = !view.has_lost_its_data(*voter);
        (has_data, !view.is_dead(*voter), view.is_leader(*voter))
    });
    Decision::choose(
        voters
            .into_iter()
            .filter_map(|voter| plan_voter(view, voter)),
    )
}

/// Returns the voter whose vote the next learner takes over. Dead voters come first.
pub(crate) fn outgoing<'a>(view: &ClusterView<'a>) -> Option<PlacedMember<'a>> {
    view.voters()
        .filter(|voter| is_started(view, *voter) && !may_leave_at_once(view, *voter))
        .filter(|voter| !view.is_quarantined(*voter))
        .min_by_key(|voter| !view.is_dead(*voter))
}

/// Returns the number of voters whose replacement has started.
pub(crate) fn started_count(view: &ClusterView<'_>) -> u32 {
    let started = view.voters().filter(|voter| is_started(view, *voter));
    started.map(|_| 1).sum()
}

/// Lets a learner that has caught up vote in place of `voter`.
pub(crate) fn swap<'a>(
    view: &ClusterView<'a>,
    voter: PlacedMember<'a>,
    learner: PlacedMember<'a>,
) -> Decision {
    if reason(view, voter) == Some(Reason::Slow) && view.is_learner_slow(learner) != Some(false) {
        return Decision::wait(format!(
            "waiting for reliable scores to tell whether {voter} is slower than {learner}"
        ));
    }
    let step = Step::Swap {
        id: voter.member.id,
        ordinal: voter.ordinal,
        promote: learner.member.id,
        config_index: view.config_index(),
    };
    let swap = Decision::step(step, format!("make {learner} a voter in place of {voter}"));
    leadership::prepare_removal(view, voter, swap)
}

/// Returns whether this voter is being replaced for its slowness by a learner that is slow, too.
pub(crate) fn is_in_vain<'a>(view: &ClusterView<'a>, voter: PlacedMember<'a>) -> bool {
    view.learner().and_then(|it| view.is_learner_slow(it)) == Some(true)
        && outgoing(view).is_some_and(|it| it.member.id == voter.member.id)
        && reason(view, voter) == Some(Reason::Slow)
}

/// Returns whether the hourly limit does not apply. The data of a deleted claim ends with its pod,
/// and a drain would wait for the next hour. Both are the acts of people, so they cannot run away.
pub(crate) fn is_exempt<'a>(view: &ClusterView<'a>, voter: PlacedMember<'a>) -> bool {
    view.is_claim_deleted(voter) || view.must_leave_machine(voter.ordinal)
}

/// Removes a member from the Raft configuration, without any checks.
pub(crate) fn remove(view: &ClusterView<'_>, placed: PlacedMember<'_>, why: &str) -> Decision {
    let step = Step::Remove {
        id: placed.member.id,
        ordinal: placed.ordinal,
        config_index: view.config_index(),
    };
    Decision::step(step, format!("remove {placed}: {why}"))
}

/// Describes the slow members that the operator leaves alone.
pub(crate) fn describe_slow_members(view: &ClusterView<'_>) -> Vec<String> {
    let slow = view
        .voters()
        .filter(|voter| view.slow_since(*voter).is_some());
    slow.filter_map(|voter| {
        let why = fail_slow::why_not_replace(view, voter).or(why_slow_member_waits(view, voter))?;
        Some(format!(
            "{} is slow, but the operator only reports it: {why}",
            voter.member.name
        ))
    })
    .collect()
}

fn plan_voter<'a>(view: &ClusterView<'a>, voter: PlacedMember<'a>) -> Option<Decision> {
    let (id, ordinal) = (voter.member.id, voter.ordinal);
    let Some(reason) = reason(view, voter) else {
        return is_started(view, voter).then(|| {
            let why = view
                .slow_since(voter)
                .and_then(|_| fail_slow::why_not_replace(view, voter));
            let why = why.unwrap_or("the reason to replace it no longer holds");
            let summary = format!("keep {voter}: {why}");
            Decision::step(Step::CancelReplacement { id, ordinal }, summary)
        });
    };
    let why = match reason {
        Reason::Requested => "a user asked for it".to_owned(),
        Reason::Fault(fault) => fault.to_string(),
        Reason::Cordoned => "its volume is bound to a cordoned Kubernetes node".to_owned(),
        Reason::Slow => format!("it is slow: {}", view.slowness_evidence(voter)),
        Reason::StorageClass => "its volume does not have the storage class of the spec".to_owned(),
        Reason::NodePool => "its volume reaches no node that the new template selects".to_owned(),
    };
    if matches!(reason, Reason::StorageClass | Reason::NodePool)
        && moves::suits_another(view, voter)
    {
        let summary =
            format!("move {voter} later: the new pod is a better successor for another voter");
        let cancel = Decision::step(Step::CancelReplacement { id, ordinal }, summary);
        return is_started(view, voter).then_some(cancel);
    }
    if is_started(view, voter) {
        let removal = || leadership::prepare_removal(view, voter, remove(view, voter, &why));
        return may_leave_at_once(view, voter).then(removal);
    }
    match reason {
        Reason::Slow if why_slow_member_waits(view, voter).is_some() => None,
        Reason::StorageClass if is_busy(view, voter) || !view.is_well(voter) => None,
        // One whose pod already has the template cannot return, and would hold up the other moves.
        Reason::NodePool if is_busy(view, voter) && !view.is_dead(voter) => None,
        Reason::NodePool if view.admission.refusal.is_some() => {
            gates::admits_successor(view, ordinal).err().map(|it| *it)
        }
        Reason::Fault(_) if is_limit_reached(view) && !is_exempt(view, voter) => Some(
            Decision::wait(format!(
                "{voter} must be replaced because {why}, but {LIMIT_REACHED}"
            ))
            .because(Obstacle::ReplacementLimit)
            .stalls_after(Duration::ZERO)
            .advise(format!(
                "To replace it now, run {}.",
                view.replace_command(ordinal)
            )),
        ),
        Reason::Requested
        | Reason::Fault(_)
        | Reason::Cordoned
        | Reason::Slow
        | Reason::StorageClass
        | Reason::NodePool => {
            let summary = format!("start replacing {voter}: {why}");
            Some(Decision::step(
                Step::StartReplacement { id, ordinal },
                summary,
            ))
        }
    }
}

fn reason<'a>(view: &ClusterView<'a>, voter: PlacedMember<'a>) -> Option<Reason> {
    if view.spec.replace == Some(voter.member.id) {
        return Some(Reason::Requested);
    }
    if view.is_quarantined(voter) {
        return None;
    }
    // A drained Kubernetes node is often deleted next, and its cordon with it.
    let is_drained = view.must_leave_machine(voter.ordinal)
        || (view.spec.leaves_cordoned_nodes
            && is_started(view, voter)
            && view.machine_state(voter.ordinal) == Some(MachineState::Lost));
    let is_slow =
        view.slow_since(voter).is_some() && fail_slow::why_not_replace(view, voter).is_none();
    let moves =
        volumes::must_move(view, voter) && (is_started(view, voter) || !view.is_outside_window());
    view.fault(voter)
        .map(Reason::Fault)
        .or(is_drained.then_some(Reason::Cordoned))
        .or(moves.then_some(Reason::StorageClass))
        .or(view
            .must_leave_pool(voter.ordinal)
            .then_some(Reason::NodePool))
        .or(is_slow.then_some(Reason::Slow))
}

/// Returns whether a voter may be removed before another member has joined.
fn may_leave_at_once<'a>(view: &ClusterView<'a>, voter: PlacedMember<'a>) -> bool {
    let is_given_up = view.spec.replace == Some(voter.member.id) || view.is_claim_deleted(voter);
    view.voter_count() > view.spec.replicas
        || view.has_lost_its_data(voter)
        || view.is_outvoted(voter)
        || (is_given_up && view.is_dead(voter))
}

/// A slow member still works, so its replacement waits until nothing else is going on.
fn why_slow_member_waits<'a>(
    view: &ClusterView<'a>,
    slow: PlacedMember<'a>,
) -> Option<&'static str> {
    let reasons = [
        (
            !view.are_scores_reliable(),
            "the leader has no reliable scores yet",
        ),
        (
            view.is_leader(slow),
            "it is the leader and must transfer leadership first",
        ),
        (is_limit_reached(view), LIMIT_REACHED),
        (is_busy(view, slow), "another change is in progress"),
    ];
    reasons
        .into_iter()
        .find_map(|(holds, why)| holds.then_some(why))
}

fn is_busy<'a>(view: &ClusterView<'a>, voter: PlacedMember<'a>) -> bool {
    view.voter_count() != view.spec.replicas
        || view.learner().is_some()
        || view.voters().any(|other| is_started(view, other))
        || gates::may_disturb(view, voter).is_err()
}

fn is_started(view: &ClusterView<'_>, voter: PlacedMember<'_>) -> bool {
    view.note(voter)
        .is_some_and(|note| note.replacing_since.is_some())
}

fn is_limit_reached(view: &ClusterView<'_>) -> bool {
    view.notes.replacements.len() >= view.spec.replacements_per_hour_max
}
