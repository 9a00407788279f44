//! Notices peers whose answers to pings are overdue. The leader learns that before it counts a heartbeat as missed, so
//! that it can tell a silent member from its own bad link.

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_raft::{Instant, MemberId, Status};

use crate::link::PING_INTERVAL;

/// An answer is overdue after this time since the last one, and again after each further such time.
const OVERDUE_AFTER: Duration = PING_INTERVAL.saturating_add(Duration::from_millis(150));

#[derive(Debug, Default)]
pub(super) struct OverduePings {
    due: BTreeMap<MemberId, Instant>,
    last_turn: Instant,
}

impl OverduePings {
    pub(super) fn on_members_changed(&mut self, now: Instant, status: &Status) {
        self.due.retain(|id, _| status.membership.contains(*id));
        for id in status.membership.members().filter(|id| *id != status.id) {
            self.due.entry(id).or_insert(now + OVERDUE_AFTER);
        }
    }

    pub(super) fn on_answered(&mut self, now: Instant, peer: MemberId) {
        (self.due.entry(peer)).and_modify(|due| *due = now + OVERDUE_AFTER);
    }

    /// Called in each turn. After a pause of this process, the answers may be waiting in its sockets.
    pub(super) fn take_overdue(&mut self, now: Instant) -> Vec<MemberId> {
        let was_paused = now.since(std::mem::replace(&mut self.last_turn, now)) > PING_INTERVAL;
        let overdue = self.due.iter_mut().filter(|(_, due)| **due <= now);
        let told = overdue.filter_map(|(id, due)| {
            *due = now + OVERDUE_AFTER;
            (!was_paused).then_some(*id)
        });
        told.collect()
    }
}
