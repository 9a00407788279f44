//! What a member learns about its peers in any role, and needs once it leads.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use raftery_behaviour::{Lives, Obstacle, Situation};
use raftery_raft::{Instant, MemberId, Status};

use super::behaviour_id;
use crate::highest::Highest;
use crate::reports::micros;

/// A link that stays slow for one to two of these periods counts as a distance.
const DISTANCE_PERIOD: Duration = Duration::from_hours(1);

/// The present process of a peer.
#[derive(Debug, Default)]
pub(crate) struct Acquaintance {
    /// The ID of its start.
    start: Option<u64>,
    /// The shortest round trip to it.
    distance: Highest<Reverse<Duration>>,
    pub(crate) clock_offset_ms: Option<i64>,
    pub(crate) obstacle: Option<Obstacle>,
}

#[derive(Debug, Default)]
pub(crate) struct Acquaintances {
    peers: BTreeMap<MemberId, Acquaintance>,
    pub(super) lives: Lives,
}

impl Acquaintances {
    pub(crate) fn of(&mut self, peer: MemberId) -> &mut Acquaintance {
        self.peers.entry(peer).or_default()
    }

    pub(crate) fn on_stopping(&mut self, now: Instant, member: MemberId) {
        self.lives.on_stopping(now.0, behaviour_id(member));
    }

    pub(super) fn on_members_changed(&mut self, status: &Status) {
        self.peers.retain(|id, _| status.membership.contains(*id));
        self.lives
            .retain(|id| status.membership.contains(MemberId(id.0)));
    }

    /// Returns true if the peer has restarted: it had another start ID before.
    pub(super) fn on_connected(&mut self, now: Instant, peer: MemberId, start: u64) -> bool {
        let known = self.of(peer);
        let has_restarted = known.start.is_some_and(|before| before != start);
        if has_restarted {
            // It may run somewhere else now.
            *known = Acquaintance::default();
        }
        (known.start, known.obstacle) = (Some(start), None);
        if has_restarted {
            self.lives.on_restarted(now.0, behaviour_id(peer));
        }
        has_restarted
    }

    pub(super) fn on_round_trip(&mut self, now: Instant, peer: MemberId, took: Duration) {
        (self.of(peer).distance).add(now, DISTANCE_PERIOD, Reverse(took));
    }

    /// Returns the round trip to a peer, without queues.
    pub(crate) fn distance_to(&self, peer: MemberId) -> Option<Duration> {
        Some(self.peers.get(&peer)?.distance.get()?.0)
    }

    /// Returns the round trip to the nearer half of the peers, without queues.
    pub(crate) fn distance_to_majority(&self) -> Duration {
        let mut longest_first =
            Vec::from_iter(self.peers.values().filter_map(|it| it.distance.get()));
        longest_first.sort_unstable();
        let middle = longest_first.get(longest_first.len() / 2);
        middle.map_or(Duration::ZERO, |it| it.0)
    }

    /// Returns what is known of a member. A planned restart excuses it for `grace` after its return.
    pub(super) fn situation(&self, now: Instant, member: MemberId, grace: Duration) -> Situation {
        let known = self.peers.get(&member);
        Situation {
            distance_micros: self.distance_to(member).map(micros),
            clock_offset_ms: known.and_then(|it| it.clock_offset_ms),
            obstacle: known.and_then(|it| it.obstacle),
            presence: self.lives.presence(now.0, behaviour_id(member), grace),
            last_restart: self.lives.last_restart(behaviour_id(member)),
            ..Situation::default()
        }
    }
}
