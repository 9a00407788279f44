//! Publishes whether this member keeps up with its cluster, and whether it sheds its clients.

use raftery_raft::Instant;
use tracing::{info, warn};

use super::Driver;
use crate::availability::{Availability, Shedding, Turn, patience};
use crate::clients::Clients;
use crate::effect::Effect;

impl<C: Clients> Driver<C> {
    pub(super) fn update_shedding(&mut self, now: Instant) {
        let is_leader = self.work.is_leader();
        (self.asked_to_shed).take_if(|(_, until)| is_leader || now >= *until);
        let is_behind = self.availability == Availability::Behind && !is_leader;
        self.behind_since = self.behind_since.or(Some(now)).filter(|_| is_behind);
        // On long links, a member may be behind for a moment only because its connection is replaced.
        let lasts = |since| now.since(since) >= patience(self.config.election_timeout);
        let is_behind = self.behind_since.is_some_and(lasts) || self.trust.divergence.is_some();
        let slow = self.asked_to_shed.map(|(felt, _)| Shedding::Slow(felt));
        let shedding = is_behind.then_some(Shedding::Behind).or(slow);
        if std::mem::replace(&mut self.shedding, shedding) != shedding {
            self.work.effects.push(Effect::Shedding(shedding));
        }
    }

    /// Publishes and logs a change of the member's availability.
    pub(super) fn update_availability(&mut self, now: Instant, is_receiving_snapshot: bool) {
        let applied = self.work.applied;
        let availability = self.work.pace.update(Turn {
            now,
            commit: self.raft.commit(),
            applied,
            has_leader: self.work.leader.is_some(),
            is_receiving_snapshot,
            awaits_promotion: self.is_added_as_voter && self.work.is_learner,
        });
        let availability =
            (self.trust.divergence).map_or(availability, |_| Availability::Quarantined);
        if std::mem::replace(&mut self.availability, availability) == availability {
            return;
        }
        self.work.effects.push(Effect::Availability(availability));
        match availability {
            Availability::Behind => warn!(
                %applied,
                is_disk_full = !self.has_space(),
                "this member cannot keep up with the cluster: it closes its streams and refuses requests until it \
                 has caught up. Check its disk and its connection to the leader"
            ),
            Availability::CatchingUp => {
                info!(%applied, "catching up with the cluster; client requests wait");
            }
            Availability::Leaderless => {
                warn!(%applied, "no leader is known: serializable reads may return old data");
            }
            Availability::Serving => info!(%applied, "caught up with the cluster"),
            // The proof was logged.
            Availability::Quarantined => {}
        }
    }
}
