//! Keeps a move to another node pool or storage class from reducing the spread of the voters.
//!
//! The size of a pool says nothing, because a pool may grow when a pod waits for it. So the move begins, and the
//! place of each successor decides whether it may join.

use crate::domains::Place;
use crate::view::{ClusterView, PlacedMember};
use crate::volumes;

/// Its value is a generation, so that one which is left behind lets no later move pass.
pub const ACCEPT_SPREAD_ANNOTATION: &str = "raftery.dev/accept-reduced-spread";

/// Returns whether the blank node that waits to join would keep the spread in place of another voter, but not of this
/// one. Its pod was scheduled before the operator chose the next voter to move.
pub(crate) fn suits_another<'a>(view: &ClusterView<'a>, voter: PlacedMember<'a>) -> bool {
    let blank = (view.pods().map(|it| it.0)).find(|it| view.may_succeed_voter(*it));
    let place = blank.and_then(|it| view.place(it));
    view.learner().is_none()
        && place.is_some_and(|place| {
            would_reduce_spread(view, voter, place)
                && (view.other_voters(voter))
                    .any(|it| is_due(view, it) && !would_reduce_spread(view, it, place))
        })
}

fn is_due(view: &ClusterView<'_>, voter: PlacedMember<'_>) -> bool {
    volumes::must_move(view, voter) || view.must_leave_pool(voter.ordinal)
}

/// Healing, drains and requested replacements take any place.
pub(crate) fn would_reduce_spread<'a>(
    view: &ClusterView<'a>,
    voter: PlacedMember<'a>,
    place: &Place,
) -> bool {
    let is_optional = is_due(view, voter)
        && !view.spec.accepts_reduced_spread
        && view.spec.replace != Some(voter.member.id)
        && view.voter_count() >= view.spec.replicas
        && !view.must_leave_machine(voter.ordinal)
        && !view.is_dead(voter)
        && view.fault(voter).is_none();
    is_optional && worsens_spread(view, voter, place)
}

pub(crate) fn worsens_spread(
    view: &ClusterView<'_>,
    voter: PlacedMember<'_>,
    place: &Place,
) -> bool {
    let after = view.excess_after(Some((voter.ordinal, place))).into_iter();
    after
        .zip(view.excess_after(None))
        .any(|(after, now)| after > now)
}
