//! Returns the vote to a member whose disk was rolled back. The host decides when that is safe, from what the other
//! members report about their logs.

use std::collections::BTreeSet;

use super::Raft;
use crate::{Instant, LogId, MemberId, Payload, TERM_INCREASE_MAX, Term};

impl Raft {
    /// Returns true from the evidence of a rollback until the log has everything that it may have lost.
    #[must_use]
    pub fn is_rolled_back(&self) -> bool {
        self.rolled_back.is_some()
    }

    /// Returns the last entry that this member has, or that it knows to have lost through damage.
    #[must_use]
    pub fn last_written(&self) -> LogId {
        (self.log.last_id()).max(self.repair_until.unwrap_or_default())
    }

    /// Returns the voters of the committed membership, and of each later one in the log.
    #[must_use]
    pub fn possible_voters(&self) -> BTreeSet<MemberId> {
        let mut membership = self.membership.clone();
        let mut voters = BTreeSet::from_iter(membership.all_voters());
        for entry in self.log.range(self.log.commit(), self.log.last_index()) {
            if let Payload::ConfChange(change) = &entry.payload {
                membership.apply_conf_change(entry.id.index, change);
                voters.extend(membership.all_voters());
            }
        }
        voters
    }

    /// Returns true if the membership is joint, or if the log has a change that is not known to be committed.
    #[must_use]
    pub fn is_changing_members(&self) -> bool {
        let mut pending = self.log.range(self.log.commit(), self.log.last_index());
        self.membership.is_joint() || pending.any(|it| matches!(it.payload, Payload::ConfChange(_)))
    }

    /// Returns true if this member asks its followers for promises when it leads.
    #[must_use]
    pub fn uses_lease_reads(&self) -> bool {
        self.config.lease_reads
    }

    /// Leaves the terms up to `last`. Like a message, this raises the term by at most [`TERM_INCREASE_MAX`].
    pub fn end_terms(&mut self, now: Instant, last: Term) {
        self.advance_clock(now);
        if last != Term(0) && self.term <= last {
            let increase = (last.0 - self.term.0).min(TERM_INCREASE_MAX - 1) + 1;
            self.become_follower(Term(self.term.0 + increase), None);
        }
    }

    /// Lets a rolled-back member vote in the terms after `forgotten`, for candidates whose log reaches `floor`. Once
    /// its own log does, it is an ordinary member again. Until then, a restart withdraws this permission.
    ///
    /// The caller must know that the member has cast no vote after the term `forgotten`, and that a log which reaches
    /// `floor` has every entry that its lost acknowledgements can commit.
    pub fn readmit(&mut self, now: Instant, forgotten: Term, floor: LogId) {
        self.advance_clock(now);
        if self.rolled_back.is_none() {
            return;
        }
        if self.term < forgotten {
            self.become_follower(forgotten, None);
        }
        if self.term == forgotten && self.vote.is_none() {
            // This stands for the vote that the member may have forgotten. It needs no sync of its own, because the
            // batch that ends the rollback contains it.
            self.vote = Some(self.own_id());
        }
        // Each floor is sufficient, and one that rose with the leader's log might never be reached.
        self.readmitted_from = Some(self.readmitted_from.map_or(floor, |it| it.min(floor)));
        self.end_rollback_if_durable();
    }

    /// Takes back [`Raft::readmit`], so that further evidence of the rollback counts.
    pub fn revoke_readmission(&mut self) {
        self.readmitted_from = None;
    }

    pub(super) fn end_rollback_if_durable(&mut self) {
        if (self.readmitted_from).is_some_and(|floor| self.log.is_durable(floor))
            && self.rolled_back.take().is_some()
        {
            self.persist_tracker.on_rolled_back();
        }
    }
}
