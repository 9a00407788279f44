//! The leader: taking over, heartbeats, quorum check, commits and stepping down.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Raft;
use super::lost_leader::UNANSWERED;
use crate::leader_lease::Lease;
use crate::limits::UNCOMMITTED_BYTES_MAX;
use crate::role::{Leader, PendingReads, Role, Silence};
use crate::tracker::Progress;
use crate::{Heartbeat, Instant, LogId, LogIndex, MemberId, MessageBody, Payload, ProposeError};

impl Raft {
    pub(super) fn become_leader(&mut self) {
        let next = self.log.last_index().next();
        let own_id = self.own_id();
        let others = self.membership.members().filter(|id| *id != own_id);
        let progress: BTreeMap<_, _> = others.map(|id| (id, Progress::new(next))).collect();
        let uncommitted = self.log.range(self.log.commit(), self.log.last_index());
        let first = (self.first_entry.clone()).map_or(Payload::Blank, Payload::Data);
        self.role = Role::Leader(Box::new(Leader {
            elected_at: self.now,
            progress,
            heartbeat_due: self.now + self.timers.heartbeat_interval,
            last_progress_at: self.now,
            delays: BTreeMap::new(),
            heartbeat_round: 0,
            reads: PendingReads::default(),
            lease: Lease::default(),
            pending_conf: self.log.first_uncommitted_conf_change(),
            uncommitted_bytes: uncommitted.map(|entry| entry.payload.len()).sum::<usize>()
                + first.len(),
            transfer: None,
            silence: Silence::default(),
        }));
        // Committing this entry also commits the entries of earlier terms (Ongaro's thesis,
        // §3.6.2).
        self.append_as_leader(first);
    }

    pub(super) fn tick_leader(&mut self) {
        if !self.has_quorum_contact() {
            // CheckQuorum: the other members may have elected another leader. Clients should look
            // for it.
            self.become_follower(self.term, None);
            return;
        }
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        if leader
            .transfer
            .as_ref()
            .is_some_and(|t| self.now >= t.deadline)
        {
            leader.transfer = None;
        }
        let is_due = self.now >= leader.heartbeat_due;
        self.leave_joint();
        if is_due {
            self.send_heartbeats();
            self.repeat_timeout_now();
        }
    }

    /// Returns true if a quorum, including this member, has been heard within an election timeout.
    fn has_quorum_contact(&self) -> bool {
        let heard = self.quorum_heard_at();
        heard.is_some_and(|at| self.now.since(at) < self.config.election_timeout)
    }

    fn quorum_heard_at(&self) -> Option<Instant> {
        let Role::Leader(leader) = &self.role else {
            return None;
        };
        self.reached_by_quorum(self.now, |id| {
            let progress = leader.progress.get(&id);
            progress
                .and_then(|p| p.last_heard)
                .unwrap_or(leader.elected_at)
        })
    }

    /// Returns the highest value that a quorum of the voters has reached. `own` is the value of
    /// this member, and `of` returns that of the others.
    pub(super) fn reached_by_quorum<T: Ord + Copy>(
        &self,
        own: T,
        of: impl Fn(MemberId) -> T,
    ) -> Option<T> {
        let quorum = self.membership.quorum();
        quorum.highest_reached(|id| if id == self.own_id() { own } else { of(id) })
    }

    /// Returns the time until which no other member can lead. Before that time, this leader may
    /// serve reads without asking anyone.
    ///
    /// The time may be in the past. For the only voter it is the maximum. Returns `None` if leases
    /// are disabled, if this member doesn't lead or hasn't committed an entry of its term, or if it
    /// has told another member to campaign in this term.
    #[must_use]
    pub fn lease_until(&self) -> Option<Instant> {
        let Role::Leader(leader) = &self.role else {
            return None;
        };
        let has_lease = self.config.lease_reads
            && self.is_voter()
            && self.has_committed_in_term()
            && !leader.lease.is_given_up();
        if !has_lease {
            return None;
        }
        // This member grants no vote while it leads, so its own promise has no end.
        self.reached_by_quorum(Instant(Duration::MAX), |id| leader.lease.promised_until(id))
    }

    /// Returns the time at which this leader's lease ends, or `None` if it has no valid lease now.
    pub(super) fn valid_lease_until(&self) -> Option<Instant> {
        self.lease_until().filter(|until| self.now < *until)
    }

    /// Sends a regular heartbeat round.
    pub(super) fn send_heartbeats(&mut self) {
        let interval = self.timers.heartbeat_interval;
        if let Role::Leader(leader) = &mut self.role {
            leader.heartbeat_due = self.now + interval;
        }
        self.send_heartbeat_round(interval);
    }

    /// Sends one heartbeat round. It confirms the reads that came before it. `interval` is zero if
    /// the round serves no other purpose.
    pub(super) fn send_heartbeat_round(&mut self, interval: Duration) {
        self.attach_reads_to_next_round();
        let (mut stalled, heard_at) = (self.stalled_for(), self.quorum_heard_at());
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        if leader.silence.on_round(heard_at, interval) {
            stalled = UNANSWERED;
        }
        if self.config.lease_reads {
            leader
                .lease
                .record_heartbeat_round(leader.heartbeat_round, self.now);
        }
        for (to, progress) in &leader.progress {
            let heartbeat = Heartbeat {
                number: leader.heartbeat_round,
                commit: self.log.commit().min(progress.matched),
                interval,
                stalled,
                delay: leader.delays.get(to).copied().unwrap_or_default(),
                asks_promise: self.config.lease_reads,
            };
            self.outbox
                .send(*to, self.term, MessageBody::Heartbeat(heartbeat));
        }
        self.confirm_reads();
    }

    pub(super) fn propose_data(
        &mut self,
        now: Instant,
        payload: Payload,
    ) -> Result<LogId, ProposeError> {
        let known = self.leader();
        let Role::Leader(leader) = &mut self.role else {
            return Err(ProposeError::NotLeader { leader: known });
        };
        if let Some(transfer) = &leader.transfer {
            return Err(ProposeError::Transferring { to: transfer.to });
        }
        let bytes = leader.uncommitted_bytes;
        if bytes > 0 && bytes + payload.len() > UNCOMMITTED_BYTES_MAX {
            return Err(ProposeError::TooManyUncommitted {
                bytes,
                bytes_max: UNCOMMITTED_BYTES_MAX,
            });
        }
        leader.uncommitted_bytes += payload.len();
        self.advance_clock(now);
        Ok(self.append_as_leader(payload))
    }

    /// Commits the entries that are durable on a quorum of the voters. The last of them must be of
    /// this leader's term, because an entry of an earlier term can still be overwritten even if a
    /// majority has it (§3.6.2 and figure 3.7 of the thesis, figure 8 of the paper).
    pub(super) fn maybe_commit(&mut self) {
        // Check again after each commit, because a committed membership change can change the
        // majority.
        while let Some(index) = self.committable_index() {
            self.commit_to(index);
            self.grant_held_reads();
        }
        self.leave_joint();
        if matches!(self.role, Role::Leader(_)) && !self.is_voter() {
            // This leader was removed or demoted (Ongaro's thesis, §4.2.2). Tell the others first
            // that the change is committed.
            self.replicate();
            self.become_follower(self.term, None);
        }
    }

    fn committable_index(&self) -> Option<LogIndex> {
        let Role::Leader(leader) = &self.role else {
            return None;
        };
        let matched = |id| leader.progress.get(&id).map_or(LogIndex(0), |p| p.matched);
        let durable = self.reached_by_quorum(self.log.durable(), matched)?;
        let is_own = self.log.term(durable) == Some(self.term);
        (is_own && durable > self.log.commit()).then_some(durable)
    }

    pub(super) fn has_committed_in_term(&self) -> bool {
        matches!(self.role, Role::Leader(_)) && self.log.term(self.log.commit()) == Some(self.term)
    }
}
