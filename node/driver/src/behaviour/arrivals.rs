//! Follows the members that lag because they have just joined or restarted. They aren't judged while they catch up.

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_behaviour::Excuse;
use raftery_raft::{Instant, LogIndex, MemberId, PeerState, Status};

/// An excuse holds for so long after the last progress.
const PROGRESS_PAUSE_MAX: Duration = Duration::from_secs(15);

#[derive(Debug)]
struct Arrival {
    excuse: Excuse,
    matched: LogIndex,
    lag_min: u64,
    progressed_at: Option<Instant>,
    /// The commit index of the last window. A member that has it has caught up.
    goal: Option<LogIndex>,
}

/// The followers of one term; `None` for those that have caught up.
#[derive(Debug, Default)]
pub(super) struct Arrivals(BTreeMap<MemberId, Option<Arrival>>);

impl Arrivals {
    pub(super) fn on_members_changed(&mut self, status: &Status) {
        self.0.retain(|id, _| status.membership.contains(*id));
        for id in &status.membership.learners {
            (self.0.entry(*id)).or_insert_with(|| Some(Arrival::new(Excuse::Joins)));
        }
    }

    pub(super) fn on_restarted(&mut self, id: MemberId) {
        let arrival = self.0.entry(id).or_default();
        let excuse = arrival.as_ref().map_or(Excuse::CatchesUp, |it| it.excuse);
        *arrival = Some(Arrival::new(excuse));
    }

    /// Returns a member's excuse for the window that ends now. `silence_max` makes a member unreachable.
    pub(super) fn end_window(
        &mut self,
        now: Instant,
        id: MemberId,
        status: &Status,
        silence_max: Duration,
    ) -> Option<Excuse> {
        let (place, peer) = (self.0.get_mut(&id)?, status.progress.get(&id)?);
        let arrival = place.as_mut()?;
        let (excuse, joins) = (arrival.excuse, arrival.excuse == Excuse::Joins);
        // A learner is added before its process starts.
        let Some(heard) = peer.last_heard else {
            return joins.then_some(excuse);
        };
        let lag = status.commit.0.saturating_sub(peer.matched.0);
        // A voter must also gain on the leader. Otherwise a restart would hide a link that is too narrow.
        if lag < arrival.lag_min
            || (joins && peer.matched > arrival.matched)
            || matches!(peer.state, PeerState::Snapshot { .. })
        {
            arrival.progressed_at = Some(now);
        }
        (arrival.matched, arrival.lag_min) = (peer.matched, arrival.lag_min.min(lag));
        let progresses =
            (arrival.progressed_at).is_some_and(|at| now.since(at) < PROGRESS_PAUSE_MAX);
        if peer.matched >= arrival.goal.replace(status.commit).unwrap_or(status.commit) {
            *place = None;
        }
        (progresses && (joins || now.since(heard) < silence_max)).then_some(excuse)
    }
}

impl Arrival {
    fn new(excuse: Excuse) -> Self {
        Self {
            excuse,
            matched: LogIndex(0),
            lag_min: u64::MAX,
            progressed_at: None,
            goal: None,
        }
    }
}
