//! Elections that don't wait for the timer, because the leader is known to be lost: its process is gone, or it can't
//! receive.
//!
//! This changes only when members ask for votes. A voter that hasn't lost the leader ignores them as always, and
//! promises hold. So a false alarm deposes nobody.

use std::cmp::Reverse;
use std::time::Duration;

use super::Raft;
use super::timer::FirstAttempts;
use crate::role::Role;
use crate::{Instant, LogId, MemberId};

/// [`Heartbeat::stalled`](crate::Heartbeat::stalled) of a leader that hears no majority. Members of earlier releases
/// take it for a long stall.
pub(super) const UNANSWERED: Duration = Duration::from_hours(1_000);

impl Raft {
    /// The process of member `id` is gone. If that is the leader, this member campaigns.
    pub fn on_peer_gone(&mut self, now: Instant, id: MemberId) {
        self.advance_clock(now);
        if self.leader() == Some(id) {
            self.lose_leader(Duration::ZERO);
        }
    }

    /// Sets for how long this leader's heartbeats may stay without the answers of a majority, before it asks its
    /// followers to elect another. The limit is valid while this member leads.
    pub fn set_silence_limit(&mut self, limit: Duration) {
        if let Role::Leader(leader) = &mut self.role {
            leader.silence.limit = Some(limit);
        }
    }

    /// Campaigns after `wait` and the delay that the leader has asked for, unless the leader is heard again.
    pub(super) fn lose_leader(&mut self, wait: Duration) {
        if let Role::Follower(follower) = &mut self.role
            && follower.leader_heard_at.take().is_some()
        {
            let attempts = FirstAttempts::after_loss(self.now + wait, self.timers);
            self.timer.first_attempts = Some(attempts);
        }
    }

    /// Members that lose their leader together would split the votes. So of two that ask each other, the one with
    /// the longer log goes on, or else the one with the lower ID. Returns true if that is this member.
    pub(super) fn goes_before(&mut self, rival: MemberId, last: LogId) -> bool {
        let Some(attempts) = self.timer.first_attempts.filter(|it| it.follow_a_loss) else {
            return false;
        };
        let own = self.log.last_id();
        let is_asking = matches!(self.role, Role::PreCandidate(_));
        let is_first = (own, Reverse(self.own_id())) > (last, Reverse(rival));
        if self.may_campaign() && (own > last || (is_asking && is_first)) {
            // The rival has ignored any request that came before it lost the leader.
            self.start_pre_vote();
            return true;
        }
        self.become_follower(self.term, None);
        self.timer.first_attempts = attempts.after(self.now);
        false
    }
}
