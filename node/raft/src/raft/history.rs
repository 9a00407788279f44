//! What a host needs to compare this member's log with those of members whose disks may have gone back.

use bytes::Bytes;

use super::Raft;
use super::timer::FirstAttempts;
use crate::role::Role;
use crate::{Entry, Instant, LogId, LogIndex, MemberId, Term};

impl Raft {
    /// Sets the data of the first entry that this member appends in each term that it leads. Otherwise that entry is
    /// blank.
    pub fn set_first_entry(&mut self, data: Bytes) {
        self.first_entry = Some(data);
    }

    /// Returns the leader of the present term, if it is known.
    #[must_use]
    pub fn known_leader(&self) -> Option<MemberId> {
        self.leader()
    }

    /// Returns the last committed entry.
    #[must_use]
    pub fn commit_id(&self) -> LogId {
        self.log.commit_id()
    }

    /// Returns the last entry of the log.
    #[must_use]
    pub fn last_id(&self) -> LogId {
        self.log.last_id()
    }

    /// Returns the term of an entry, or `None` if it is compacted or doesn't exist.
    #[must_use]
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.log.term(index)
    }

    /// Returns the entries after `index` that are in memory. Those are at least all that aren't applied.
    pub fn entries_after(&self, index: LogIndex) -> impl Iterator<Item = &Entry> {
        let last = self.log.last_index();
        let after = index.clamp(self.log.evicted().index, last);
        self.log.range(after, last)
    }

    /// Drops the entries from `first` on, because they stem from another leader of their term than the present
    /// leader's entries do. The disk keeps them until others replace them.
    ///
    /// # Panics
    /// If the entry at `first` is committed.
    pub fn discard_from(&mut self, now: Instant, first: LogIndex) {
        assert!(first > self.log.commit(), "entry {first} is committed");
        self.advance_clock(now);
        self.become_follower(self.term, None);
        self.log.truncate_from(first);
    }

    /// From now on, this member campaigns only if its log reaches `floor`, and votes only for such candidates. If
    /// `floor` is committed, that excludes only candidates that could win by the votes of disks that went back.
    pub fn set_vote_floor(&mut self, now: Instant, floor: LogId) {
        self.advance_clock(now);
        let was_eligible = self.may_campaign();
        self.vote_floor = floor;
        if !self.may_campaign() && !matches!(self.role, Role::Follower(_)) {
            self.become_follower(self.term, None);
        } else if !was_eligible && self.may_campaign() && self.leader().is_none() {
            let voters = Vec::from_iter(self.membership.all_voters());
            let from = self.now.max(self.promises.may_vote_from());
            self.timer.first_attempts =
                FirstAttempts::new(from, self.own_id(), &voters, self.timers);
        }
    }

    /// Forgets the leader, and never votes or campaigns again.
    pub fn withdraw(&mut self, now: Instant) {
        self.set_vote_floor(now, LogId::UNREACHABLE);
        self.unanswered_vote = None;
        self.become_follower(self.term, None);
    }
}
