//! Elections: PreVote (Ongaro's thesis, §9.6), votes (§3.4, §3.6.1), leader stickiness (§4.2.3,
//! §6.2).

use super::Raft;
use crate::quorum::PollOutcome;
use crate::role::{Candidate, Poll, Role};
use crate::{Instant, LogId, MemberId, MessageBody, Term};

impl Raft {
    /// Handles the election timeout of a member that doesn't lead.
    pub(super) fn tick_election(&mut self) {
        if self.now < self.election_due() {
            return;
        }
        if self.may_campaign() {
            self.start_pre_vote();
        } else {
            // Members that may not campaign, such as learners, only forget their leader.
            self.become_follower(self.term, None);
        }
    }

    /// Shortens the wait after a start, because all other voters have answered and none leads. A tenth of a heartbeat
    /// interval remains for the rest of their answers. A wait for promises is never shortened.
    pub fn shorten_listening(&mut self, now: Instant) {
        self.advance_clock(now);
        let until = self.now + self.config.heartbeat_interval / 10;
        if !self.has_promised
            && until < self.promises.may_vote_from()
            && let Some(attempts) = &mut self.timer.first_attempts
            && !attempts.follow_a_loss
        {
            attempts.advance(self.promises.may_vote_from().since(until));
            self.promises.end_start_wait(until);
        }
    }

    /// Returns the time at which the election timer fires.
    ///
    /// A follower's timeout is at least as long as its promise to the leader. So a promise delays
    /// an election only after a start, after a change of leaders, or after the timeout was
    /// shortened.
    ///
    /// The delay that the last leader asked for is added, but at most one election timeout. So
    /// every voter campaigns eventually.
    pub(super) fn election_due(&self) -> Instant {
        let election_timeout = self.timers.election_timeout;
        let delay = self.election_delay.min(election_timeout);
        (self.timer.deadline(election_timeout) + delay).max(self.promises.may_vote_from())
    }

    /// Returns true if this member's promises forbid it to campaign or vote in `term`. `transfer`
    /// is the leader of the previous term if it asked for the election. Module `promise` explains
    /// why that is an exception.
    pub(super) fn is_bound_by_promise(&self, term: Term, transfer: Option<MemberId>) -> bool {
        let is_requested_by_leader = transfer.is_some_and(|leader| {
            let asked_in = Term(term.0 - 1);
            self.promises.was_last_promised_to(leader, asked_in)
                || (self.term == asked_in && self.leader() == Some(leader))
        });
        self.promises.is_bound(self.now, is_requested_by_leader)
    }

    /// Asks the voters whether this member could win an election. No member changes its term, so
    /// this disturbs nobody.
    pub(super) fn start_pre_vote(&mut self) {
        self.note_campaign_against_stalled_leader();
        let first_attempts = self.timer.first_attempts;
        self.reset_election_timer();
        self.timer.has_campaigned = true;
        self.timer.first_attempts = first_attempts.and_then(|attempts| attempts.after(self.now));
        let mut poll = Poll::default();
        poll.record_answer(self.own_id(), true);
        self.role = Role::PreCandidate(poll);
        let body = MessageBody::PreVote {
            last: self.log.last_id(),
        };
        self.send_to_voters(Term(self.term.0 + 1), &body);
        self.count_votes();
    }

    /// Starts an election: enters a new term and votes for itself. The other voters are asked once
    /// this vote is durable.
    pub(super) fn start_election(&mut self, transfer: Option<MemberId>) {
        self.enter_term(Term(self.term.0 + 1), Some(self.own_id()));
        self.reset_election_timer();
        self.timer.has_campaigned = true;
        let poll = Poll::default();
        self.role = Role::Candidate(Candidate {
            poll,
            has_asked: false,
            transfer,
        });
    }

    /// This member's own vote is durable. Counts it and asks the other voters.
    pub(super) fn ask_for_votes(&mut self) {
        let own_id = self.own_id();
        let Role::Candidate(candidate) = &mut self.role else {
            return;
        };
        candidate.has_asked = true;
        candidate.poll.record_answer(own_id, true);
        let transfer = candidate.transfer;
        self.send_to_voters(
            self.term,
            &MessageBody::Vote {
                last: self.log.last_id(),
                transfer,
            },
        );
        self.count_votes();
    }

    fn send_to_voters(&mut self, term: Term, body: &MessageBody) {
        let own_id = self.own_id();
        for to in self.membership.all_voters().filter(|id| *id != own_id) {
            self.outbox.send(to, term, body.clone());
        }
    }

    fn count_votes(&mut self) {
        let quorum = self.membership.quorum();
        match &self.role {
            Role::PreCandidate(poll) => match poll.poll_outcome(quorum) {
                PollOutcome::Won => self.start_election(None),
                PollOutcome::Lost => self.lose_election(),
                PollOutcome::Open => {}
            },
            Role::Candidate(candidate) => match candidate.poll.poll_outcome(quorum) {
                PollOutcome::Won => self.become_leader(),
                PollOutcome::Lost => self.lose_election(),
                PollOutcome::Open => {}
            },
            Role::Follower(_) | Role::Leader(_) => {}
        }
    }

    fn lose_election(&mut self) {
        self.become_follower(self.term, None);
        self.timer.has_campaigned = true;
    }

    /// Returns true if this member leads or has heard from a leader recently. It then ignores
    /// candidates, so that a member that was removed or can't reach the leader can't depose it.
    pub(super) fn has_recent_leader(&self) -> bool {
        match &self.role {
            Role::Leader(_) => true,
            Role::Follower(follower) => {
                follower.leader.is_some()
                    && follower
                        .leader_heard_at
                        .is_some_and(|at| self.now.since(at) < self.timers.election_timeout)
            }
            Role::PreCandidate(_) | Role::Candidate(_) => false,
        }
    }

    /// Answers whether this member would vote for `from` in `term`, which is at least its own term.
    pub(super) fn on_pre_vote(&mut self, from: MemberId, term: Term, last: LogId) {
        if self.has_recent_leader() || self.is_bound_by_promise(term, None) {
            return;
        }
        // This member's leader has restarted or stepped down. Members that kept running go first, since they
        // can tell how long there was no leader. This delays an election by the random part of a timer.
        let is_from_leader =
            self.leader() == Some(from) && term.0.checked_sub(1) == Some(self.term.0);
        if is_from_leader && self.now < self.election_due() {
            return;
        }
        if term.0 == self.term.0 + 1 && self.goes_before(from, last) {
            return;
        }
        let granted =
            (term > self.term || self.is_vote_available_to(from)) && self.is_up_to_date(last);
        // A granted answer carries the proposed term, so that the candidate can't take it for an
        // answer to another attempt.
        let answer_term = if granted { term } else { self.term };
        self.outbox
            .send(from, answer_term, MessageBody::PreVoteResponse { granted });
    }

    /// Handles the request of candidate `from` for this member's vote in the current term.
    ///
    /// Every member votes, even learners and removed members. A member may have been promoted
    /// without knowing it yet, and if it refused its vote, two voters could be unable to elect a
    /// leader. The candidate asks and counts only members that are voters in its own configuration.
    pub(super) fn on_vote(&mut self, from: MemberId, last: LogId) {
        if !(self.is_vote_available_to(from) && self.is_up_to_date(last)) {
            self.outbox.send(
                from,
                self.term,
                MessageBody::VoteResponse { granted: false },
            );
            return;
        }
        if self.vote != Some(from) {
            self.vote = Some(from);
            self.persist_tracker.on_term_or_vote_changed();
        }
        self.unanswered_vote = Some(from);
        self.reset_election_timer();
    }

    /// Returns true if this member can still vote for `from` in the current term.
    fn is_vote_available_to(&self, from: MemberId) -> bool {
        self.vote == Some(from) || (self.vote.is_none() && self.leader().is_none())
    }

    /// Returns true if this member was removed. A removed member compares candidates only with its
    /// committed entries.
    ///
    /// Its vote may still be needed: the other members may not know yet that the joint
    /// configuration has ended. If uncommitted entries that only the removed member has made it
    /// refuse every candidate, no leader could ever be elected.
    ///
    /// That is safe after a joint configuration, in which every commit needs a majority of the
    /// remaining members. After a direct removal, a leader that does not know of it can still count
    /// this member's acknowledgements. So the host must stop a removed member before it sends
    /// another vote, as the node does. The model `writes::membership` loses a write otherwise.
    fn is_removed(&self) -> bool {
        self.membership.removed.contains(&self.own_id())
    }

    /// Returns true if the candidate's log is at least as up to date as this member's (Ongaro's
    /// thesis, §3.6.1). `LogId`s are compared by term first.
    fn is_up_to_date(&self, last: LogId) -> bool {
        let own = if self.is_removed() {
            self.log.commit_id()
        } else {
            self.log.last_id()
        };
        last >= own.max(self.vote_floor) && self.may_vote_for(last)
    }

    pub(super) fn on_pre_vote_response(&mut self, from: MemberId, term: Term, granted: bool) {
        let Role::PreCandidate(poll) = &mut self.role else {
            return;
        };
        if granted && term.0 != self.term.0 + 1 {
            return; // an answer to an earlier attempt
        }
        poll.record_answer(from, granted);
        self.count_votes();
    }

    pub(super) fn on_vote_response(&mut self, from: MemberId, granted: bool) {
        let Role::Candidate(candidate) = &mut self.role else {
            return;
        };
        candidate.poll.record_answer(from, granted);
        self.count_votes();
    }
}
