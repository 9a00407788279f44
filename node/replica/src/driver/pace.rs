//! Publishes whether this member keeps up with its cluster.

use tracing::{info, warn};

use super::Driver;
use crate::availability::{Availability, Turn};

impl Driver {
    /// Asks the leader for the commit index when that is due. The answer reaches the member's pace like
    /// that to any read.
    pub(super) fn ask_for_commit_index(&mut self) {
        let effects = &mut self.effects;
        if effects.pace.take_question(effects.leader.is_some()) {
            // After an error the question is asked again soon.
            let _ = self
                .raft
                .read_index(effects.now, effects.readers.next_round());
        }
    }

    /// Publishes the member's availability, and logs a change.
    pub(super) fn update_availability(&mut self) {
        let effects = &mut self.effects;
        let shared = &effects.shared;
        let turn = Turn {
            now: effects.now,
            commit: self.raft.commit(),
            applied: effects.applied,
            has_leader: effects.leader.is_some(),
            is_receiving_snapshot: shared.is_receiving_snapshot(),
            awaits_promotion: self.is_added_as_voter && shared.is_learner(),
        };
        let availability = effects.pace.update(turn);
        let applied = turn.applied;
        if !shared.set_availability(availability) {
            return;
        }
        match availability {
            Availability::Behind => warn!(
                %applied,
                is_disk_full = shared.is_full(),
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
