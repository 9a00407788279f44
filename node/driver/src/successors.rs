//! Selects the members that can take over leadership.

use std::cmp::Reverse;
use std::time::Duration;

use raftery_raft::{MemberId, Status};

/// A follower that lacks at most this many entries can take over leadership at once. Under full load,
/// about as many entries are in flight.
const TAKE_OVER_LAG_MAX: u64 = 1_000;
/// A follower that was last heard so much earlier than another may be gone.
const HEARD_EARLIER_MAX: Duration = Duration::from_millis(150);

/// Returns the other voters, the best successor first. Those that answer and have caught up are in the order of
/// `preferred`.
pub(crate) fn successors(status: &Status, preferred: &[MemberId]) -> Vec<MemberId> {
    let heard = |id: &MemberId| status.progress[id].last_heard;
    let mut all = followers(status);
    let latest = all.iter().filter_map(heard).max().unwrap_or_default();
    all.sort_by_key(|id| {
        let answers = heard(id).is_some_and(|at| latest.since(at) <= HEARD_EARLIER_MAX);
        let place = preferred.iter().position(|it| it == id);
        (place.filter(|_| answers && is_caught_up(status, *id))).unwrap_or(usize::MAX)
    });
    all
}

pub(crate) fn is_caught_up(status: &Status, id: MemberId) -> bool {
    (status.progress.get(&id))
        .is_some_and(|peer| status.last_index.0.saturating_sub(peer.matched.0) <= TAKE_OVER_LAG_MAX)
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
