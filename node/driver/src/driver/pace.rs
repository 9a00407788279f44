//! Publishes whether this member keeps up with its cluster.

use raftery_raft::Instant;
use tracing::{info, warn};

use super::Driver;
use crate::availability::{Availability, Turn};
use crate::clients::Clients;
use crate::effect::Effect;

impl<C: Clients> Driver<C> {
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
        if std::mem::replace(&mut self.availability, availability) == availability {
            return;
        }
        self.work.effects.push(Effect::Availability(availability));
        match availability {
            Availability::Behind => warn!(
                %applied,
                is_disk_full = !self.has_space(),
                "this member cannot keep up with the cluster: it ends its streams and refuses calls \
                 until it has caught up. Check its disk and its connection to the leader"
            ),
            Availability::CatchingUp => {
                info!(%applied, "catching up with the cluster; calls of clients wait");
            }
            Availability::Leaderless => {
                warn!(%applied, "no leader is known: serializable reads may return old data");
            }
            Availability::Serving => info!(%applied, "caught up with the cluster"),
        }
    }
}
