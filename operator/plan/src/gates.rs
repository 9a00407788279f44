//! The conditions under which the cluster can spare a voter. An error says what to wait for.

use crate::decision::Decision;
use crate::view::{ClusterView, PlacedMember};

/// Restarting or removing a live voter needs every other voter to be well.
pub(crate) fn may_disturb<'a>(
    view: &ClusterView<'a>,
    voter: PlacedMember<'a>,
) -> Result<(), Box<Decision>> {
    match view.other_voters(voter).find(|other| !view.is_well(*other)) {
        Some(other) => Err(Box::new(view.wait_for(other.ordinal))),
        None => Ok(()),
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
