//! Leadership transfer (Ongaro's thesis, §3.10).

use std::cmp::Reverse;

use super::Raft;
use crate::role::{LeadershipTransfer, Role};
use crate::{Instant, MemberId, MessageBody, Term, TransferError};

impl Raft {
    /// Transfers leadership to member `to`. The leader refuses proposals until `to` has the whole
    /// log and is told to campaign, or until an election timeout has passed. Does nothing if `to`
    /// is the leader itself. A later call replaces an earlier one.
    ///
    /// # Errors
    /// If this member doesn't lead, or if `to` is not a voter. In a joint configuration, `to` must
    /// be one of the new voters.
    pub fn transfer_leader(&mut self, now: Instant, to: MemberId) -> Result<(), TransferError> {
        let known = self.leader();
        let is_voter = self.membership.voters.contains(&to);
        let own_id = self.own_id();
        let Role::Leader(leader) = &mut self.role else {
            return Err(TransferError::NotLeader { leader: known });
        };
        if !is_voter {
            return Err(TransferError::NotVoter(to));
        }
        if to == own_id
            || leader
                .transfer
                .as_ref()
                .is_some_and(|transfer| transfer.to == to)
        {
            return Ok(());
        }
        let deadline = self.now.max(now) + self.config.election_timeout;
        leader.transfer = Some(LeadershipTransfer {
            to,
            deadline,
            is_sent: false,
        });
        self.advance_clock(now);
        self.maybe_send_timeout_now();
        Ok(())
    }

    /// Steps down immediately, because this member can't do a leader's work. The voter with the
    /// longest log is told to campaign, and this member doesn't campaign for an additional election
    /// timeout. Returns the ID of the chosen voter, or `None` if this member doesn't lead or is the
    /// only voter. Unfinished proposals and reads are lost, as with any change of leaders.
    pub fn resign(&mut self, now: Instant) -> Option<MemberId> {
        self.advance_clock(now);
        let own_id = self.own_id();
        let Role::Leader(leader) = &self.role else {
            return None;
        };
        let delay = |id: &MemberId| leader.delays.get(id).copied().unwrap_or_default();
        let others = self.membership.voters.iter().filter(|id| **id != own_id);
        let rank = |id: &&MemberId| {
            let matched = leader.progress.get(*id).map(|peer| peer.matched);
            (matched, Reverse(delay(id)))
        };
        let to = *others.max_by_key(rank)?;
        self.outbox.send(to, self.term, MessageBody::TimeoutNow);
        // This also ends the lease and drops all waiting reads.
        self.become_follower(self.term, None);
        self.timer.since = self.now + self.config.election_timeout;
        Some(to)
    }

    /// Tells the target of a transfer to campaign, once it has the whole log.
    pub(super) fn maybe_send_timeout_now(&mut self) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let Some(transfer) = &mut leader.transfer else {
            return;
        };
        let has_all = leader
            .progress
            .get(&transfer.to)
            .is_some_and(|progress| progress.matched == self.log.last_index());
        if has_all && !transfer.is_sent {
            transfer.is_sent = true;
            leader.lease.give_up();
            self.outbox
                .send(transfer.to, self.term, MessageBody::TimeoutNow);
        }
    }

    /// Tells the target of a transfer again. The message may have been lost, and a member that has just started
    /// ignores it. Otherwise the leader would refuse proposals until it gives up.
    pub(super) fn repeat_timeout_now(&mut self) {
        if let Role::Leader(leader) = &self.role
            && let Some(transfer) = leader.transfer.as_ref().filter(|it| it.is_sent)
        {
            self.outbox
                .send(transfer.to, self.term, MessageBody::TimeoutNow);
        }
    }

    /// The leader has asked this member to take over. Campaign at once, without a PreVote.
    pub(super) fn on_timeout_now(&mut self, from: MemberId) {
        let Role::Follower(follower) = &self.role else {
            return;
        };
        let is_from_leader = follower.leader.is_none_or(|leader| leader == from);
        let is_bound = self.is_bound_by_promise(Term(self.term.0 + 1), Some(from));
        if is_from_leader && self.may_campaign() && !is_bound {
            self.start_election(Some(from));
        }
    }
}
