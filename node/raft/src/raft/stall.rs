//! Detects leaders that send heartbeats but make no progress.
//!
//! A process whose disk or state machine hangs can send heartbeats forever (etcd issue 13527,
//! hashicorp/raft issue 666). Then no write succeeds, and no other member takes over. Therefore
//! each heartbeat says for how long the leader has applied no entry although some were waiting. If
//! that exceeds a bound, followers still accept the leader, but its heartbeats no longer postpone
//! their elections and get no promise. As always, a new leader needs a majority of members without
//! a recent leader, so one follower alone can't depose a leader.
//!
//! Two rules limit the number of elections:
//! - A follower that is itself stalled ignores the leader's stall, because it couldn't do better.
//! - Each stall that made a follower campaign doubles the bound for later stalls. So a cluster in
//!   which no member makes progress doesn't hold elections all the time. The bound doesn't change
//!   during a stall. Otherwise members would increase their bounds in turns and refuse each other's
//!   elections again and again, as the model in `raftery-model` shows.

use std::time::Duration;

use super::Raft;
use crate::limits::{STALL_BOUND_DOUBLINGS_MAX, STALL_BOUND_MIN, STALL_BOUND_RESET_AFTER};
use crate::role::Role;
use crate::{Instant, LogIndex, MemberId, Term};

/// What this member knows about stalls of its leaders.
///
/// Invariants: `doublings <= STALL_BOUND_DOUBLINGS_MAX`.
#[derive(Debug, Default)]
pub(super) struct StallDetector {
    /// The stalled leader and its term. Its heartbeats and appends don't postpone elections.
    pub(super) stalled_leader: Option<(MemberId, Term)>,
    /// How many times the time limit for stalled leaders was doubled.
    doublings: u32,
    /// When this member last campaigned because of the current stall.
    campaigned_at: Option<Instant>,
    /// When this member campaigned because of the stall that last doubled the bound.
    doubled_at: Instant,
    /// The pending work of this member's disk and state machine at the time when they had last
    /// caught up. Once it is done, they have caught up again.
    backlog: Backlog,
}

#[derive(Debug, Default)]
struct Backlog {
    accepted: LogIndex,
    committed: LogIndex,
    since: Instant,
}

impl Raft {
    /// The state machine works on an entry that takes long. A leader doesn't count as stalled meanwhile.
    pub fn on_apply_progress(&mut self, now: Instant) {
        self.advance_clock(now);
        self.record_apply_progress();
    }

    /// Handles the stall time from a heartbeat of leader `from`. Returns true if the heartbeat
    /// postpones elections and gets a promise.
    pub(super) fn accepts_heartbeat(&mut self, from: MemberId, stalled: Duration) -> bool {
        let bound_min = (self.timers.election_timeout * 2).max(STALL_BOUND_MIN);
        if stalled <= bound_min {
            self.on_leader_progress();
        }
        let bound = bound_min * (1 << self.stall_detector.doublings);
        let has_kept_up = self.has_kept_up();
        let is_accepted = stalled <= bound || !has_kept_up;
        self.stall_detector.stalled_leader = (!is_accepted).then_some((from, self.term));
        is_accepted
    }

    /// The leader made progress. If its stall made this member campaign, the bound is doubled for
    /// the next stall.
    fn on_leader_progress(&mut self) {
        let stall_detector = &mut self.stall_detector;
        if let Some(at) = stall_detector.campaigned_at.take() {
            stall_detector.doublings = STALL_BOUND_DOUBLINGS_MAX.min(stall_detector.doublings + 1);
            stall_detector.doubled_at = at;
        } else if self.now.since(stall_detector.doubled_at) >= STALL_BOUND_RESET_AFTER {
            stall_detector.doublings = 0;
        }
    }

    /// Returns true if this member's own disk and state machine have kept up recently.
    fn has_kept_up(&mut self) -> bool {
        let accepted = match &self.role {
            Role::Follower(follower) => follower.accepted,
            Role::PreCandidate(_) | Role::Candidate(_) | Role::Leader(_) => LogIndex(0),
        };
        let backlog = &mut self.stall_detector.backlog;
        if backlog.accepted <= self.log.durable() && backlog.committed <= self.log.applied() {
            *backlog = Backlog {
                accepted,
                committed: self.log.commit(),
                since: self.now,
            };
        }
        self.now.since(backlog.since) < STALL_BOUND_MIN / 2
    }

    /// Returns true if an append of leader `from` should be processed.
    ///
    /// A member that campaigns because its leader is stalled ignores that leader's appends at
    /// first, since accepting one would end the campaign. After half an election timeout it accepts
    /// them again. By then all reachable members have answered. Perhaps the leader is stalled only
    /// because this member ignores its appends. Example: one of three members is down, and the
    /// leader was suspended for a moment. It now needs this follower to commit anything.
    pub(super) fn accepts_appends_from(&self, from: MemberId) -> bool {
        let is_stalled = self.stall_detector.stalled_leader == Some((from, self.term));
        let campaigning_for = self.now.since(self.timer.since);
        // A leader that can't receive goes on appending. A voter's log would outgrow that of its candidate.
        if is_stalled && self.timer.first_attempts.is_some_and(|it| it.follow_a_loss) {
            return false;
        }
        !is_stalled
            || matches!(self.role, Role::Follower(_))
            || campaigning_for >= self.timers.election_timeout / 2
    }

    /// A campaign begins. Remembers whether a stalled leader is the reason.
    pub(super) fn note_campaign_against_stalled_leader(&mut self) {
        if self
            .stall_detector
            .stalled_leader
            .is_some_and(|(_, term)| term == self.term)
        {
            self.stall_detector.campaigned_at = Some(self.now);
        }
    }

    /// Returns how long this leader has applied no entry although some were waiting. Zero for other
    /// members.
    pub(super) fn stalled_for(&self) -> Duration {
        match &self.role {
            Role::Leader(leader) if self.log.applied() < self.log.last_index() => {
                self.now.since(leader.last_progress_at)
            }
            Role::Leader(_) | Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                Duration::ZERO
            }
        }
    }

    /// The leader's state machine made progress, or an entry is about to be appended while no other
    /// is waiting.
    pub(super) fn record_apply_progress(&mut self) {
        let now = self.now;
        if let Role::Leader(leader) = &mut self.role {
            leader.last_progress_at = now;
        }
    }
}
