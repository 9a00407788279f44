//! Selects the members that can take over leadership.

use std::cmp::Reverse;

use raftery_raft::{MemberId, Status};

/// Returns the most caught-up other voter for which `can_lead` returns true.
pub(crate) fn best_follower(
    status: &Status,
    can_lead: impl Fn(MemberId) -> bool,
) -> Option<MemberId> {
    followers(status).into_iter().find(|id| can_lead(*id))
}

/// Returns the other voters, the most caught-up first. Among equals, the one that answered last comes
/// first.
#[must_use]
pub fn followers(status: &Status) -> Vec<MemberId> {
    let voters = &status.membership.voters;
    let others = status.progress.iter();
    let mut others: Vec<_> = others.filter(|(id, _)| voters.contains(id)).collect();
    others.sort_by_key(|(_, progress)| Reverse((progress.matched, progress.last_heard)));
    others.into_iter().map(|(id, _)| *id).collect()
}
