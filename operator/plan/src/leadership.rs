//! Moves leadership: before the leader is restarted or removed, and when a user asks for it.

use crate::decision::Decision;
use crate::gates;
use crate::spec::TransferRequest;
use crate::step::Step;
use crate::view::{ClusterView, PlacedMember};

/// Carries out the annotation `raftery.dev/transfer`, once. A request that cannot be carried out
/// now is declined, so that it does not take effect at an unexpected time.
pub(crate) fn requested_transfer(view: &ClusterView<'_>) -> Option<Decision> {
    let request = open_request(view)?;
    let why_not = match view.voters().find(|placed| placed.member.id == request.to) {
        None => "it is not a voter".to_owned(),
        Some(to) if view.is_leader(to) => "it is already the leader".to_owned(),
        Some(to) if view.difference(to).is_some() => {
            "its data differs from that of the others".to_owned()
        }
        Some(to) if view.is_well(to) => return Some(transfer(view, to, "a user asked for it")),
        Some(to) => view.wait_for(to.ordinal).summary,
    };
    let summary = format!(
        "do not transfer leadership to member {}: {why_not}",
        request.to
    );
    Some(Decision::step(Step::DeclineTransfer, summary))
}

/// New members copy the leader, so a member with other data must not lead.
pub(crate) fn transfer_from_differing_leader(view: &ClusterView<'_>) -> Option<Decision> {
    let leader = view.member_at(view.leader?.ordinal)?;
    view.difference(leader)?;
    view.voters()
        .any(|other| view.is_well(other) && view.difference(other).is_none())
        .then(|| {
            hand_over(
                view,
                leader,
                "the leader's data differs from that of the others",
            )
        })
}

/// Returns `removal` if the cluster can spare this voter and it does not lead. Otherwise returns
/// what has to happen first.
pub(crate) fn prepare_removal<'a>(
    view: &ClusterView<'a>,
    voter: PlacedMember<'a>,
    removal: Decision,
) -> Decision {
    match gates::may_remove(view, voter) {
        Err(wait) => wait.in_context(&format!("waiting to remove {voter}")),
        Ok(()) if view.is_leader(voter) => hand_over(view, voter, "the leader will be removed"),
        Ok(()) => removal,
    }
}

/// Moves leadership away from `leader`. Prefers voters that are fit to lead, and then those that will be
/// neither removed nor restarted.
pub(crate) fn hand_over<'a>(
    view: &ClusterView<'a>,
    leader: PlacedMember<'a>,
    why: &str,
) -> Decision {
    let ranks = view.leadership_ranks();
    let candidates = view
        .other_voters(leader)
        .filter(|other| view.is_well(*other));
    let best = candidates.min_by_key(|other| {
        let is_replaced = view
            .note(*other)
            .is_some_and(|note| note.replacing_since.is_some());
        let is_outdated = view
            .pod(other.ordinal)
            .is_some_and(|pod| pod.template != view.spec.template);
        (
            view.difference(*other).is_some(),
            view.voters().any(|it| view.is_cut(*other, it)),
            is_replaced,
            other.member.scores().is_slow_now() || view.slow_since(*other).is_some(),
            view.awaits_audition(*other),
            other.ordinal >= view.spec.replicas,
            is_outdated,
            ranks.get(&other.member.id),
        )
    });
    match best {
        Some(to) => transfer(view, to, why),
        None => Decision::wait("waiting for a voter that can take over leadership"),
    }
}

pub(crate) fn transfer(view: &ClusterView<'_>, to: PlacedMember<'_>, why: &str) -> Decision {
    let (id, ordinal) = (to.member.id, to.ordinal);
    let is_requested = open_request(view).is_some_and(|request| request.to == id);
    Decision::step(
        Step::Transfer {
            id,
            ordinal,
            is_requested,
        },
        format!("transfer leadership to {to}: {why}"),
    )
}

fn open_request<'a>(view: &ClusterView<'a>) -> Option<&'a TransferRequest> {
    let request = view.spec.transfer.as_ref();
    request.filter(|request| view.notes.handled.transfer.as_ref() != Some(&request.value))
}
