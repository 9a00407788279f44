//! Writing to disk, and everything that has to wait until a write is durable.
//!
//! Votes and acknowledgements promise that something is durable. They are never stored as messages
//! that wait for a sync. Instead, [`Raft::act_on_durable_state`] derives them from the current
//! state when that is durable. So if the state changes before the sync (a later term, another
//! leader, a replaced entry), an outdated promise can't be sent.
//!
//! - Once term and vote are durable, a voter answers the candidate. A candidate counts its own vote
//!   and asks the others.
//! - A follower acknowledges entries as far as they are durable, and only in a durable term.
//! - A follower acknowledges a snapshot once the batch that records it is durable, as for an entry.
//! - A leader counts its own log only as far as it is durable, but sends entries to the followers
//!   immediately (Ongaro's thesis, §10.2.1).
//!
//! **The commit index is written lazily.** It is part of every batch, but normally causes no batch
//! of its own. If it is lost, the next leader finds it again. The exception is a committed
//! membership change. If all members forgot that it was committed, the old configuration would be
//! active again, and an election could need the vote of a removed member whose disk is deleted.
//! With two members, one of them removed, there would never be a leader again.
//!
//! That exception is needed for liveness. For safety, the lazily written commit index is enough,
//! for the following reason. After a restart, the active configuration is that of the state
//! machine, which has its own durable files, plus the changes up to the commit index. A member must
//! not skip a configuration. Majorities overlap between configurations that are one change apart.
//! (A joint configuration needs a majority of both its neighbours.) They need not overlap if there
//! are two changes in between.
//!
//! Let C1, C2 and C3 be consecutive membership changes.
//! - *A member with C2 in its log has at least C1 active after a restart.* C2 is proposed only
//!   after C1 is committed. So the leader's batch with C2 contains a commit index of at least C1,
//!   and so does each append with C2. By induction this is true for later leaders, which have C2 in
//!   their logs. A follower updates its commit index before it creates the batch with C2. Recovery
//!   reads complete batches, in order.
//! - *A member with C1 active and without C3 can't be elected by a majority of C1 after C3 was
//!   committed.* C3 was committed by a majority of C2. Each majority of C1 overlaps it, and the
//!   common member refuses the vote.

use super::Raft;
use crate::limits::{PERSIST_BATCH_BYTES_MAX, PERSIST_BATCHES_IN_FLIGHT_MAX};
use crate::role::Role;
use crate::{HardState, MessageBody, PersistBatch, PersistSeq};

/// Tracks which batches were passed to the disk, and which parts of the hard state are durable.
///
/// Invariants: `persisted <= handed_out`.
#[derive(Debug, Default)]
pub(super) struct PersistTracker {
    handed_out: PersistSeq,
    persisted: PersistSeq,
    term_and_vote: WriteState,
    /// Whether the flag [`HardState::is_rolled_back`] is durable.
    rolled_back_flag: WriteState,
    /// Whether the flag [`HardState::has_promised`] is durable.
    promise_flag: WriteState,
    /// A membership change was committed, so the commit index needs a batch even if nothing else
    /// changes.
    needs_batch_for_commit: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum WriteState {
    Pending,
    InFlight(PersistSeq),
    #[default]
    Durable,
}

impl WriteState {
    fn on_handed_out(&mut self, seq: PersistSeq) {
        if *self == Self::Pending {
            *self = Self::InFlight(seq);
        }
    }

    fn on_persisted(&mut self, seq: PersistSeq) {
        if let Self::InFlight(written) = self
            && *written <= seq
        {
            *self = Self::Durable;
        }
    }
}

impl PersistTracker {
    pub(super) fn on_term_or_vote_changed(&mut self) {
        self.term_and_vote = WriteState::Pending;
    }

    pub(super) fn on_rolled_back(&mut self) {
        self.rolled_back_flag = WriteState::Pending;
    }

    pub(super) fn is_rolled_back_durable(&self) -> bool {
        self.rolled_back_flag == WriteState::Durable
    }

    pub(super) fn on_first_promise(&mut self) {
        self.promise_flag = WriteState::Pending;
    }

    pub(super) fn is_promise_flag_durable(&self) -> bool {
        self.promise_flag == WriteState::Durable
    }

    pub(super) fn on_membership_committed(&mut self) {
        self.needs_batch_for_commit = true;
    }

    pub(super) fn is_term_durable(&self) -> bool {
        self.term_and_vote == WriteState::Durable
    }

    pub(super) fn on_persisted(&mut self, seq: PersistSeq) {
        assert!(
            seq <= self.handed_out,
            "batch {seq} was reported as durable, but the last one is {}",
            self.handed_out
        );
        self.persisted = self.persisted.max(seq);
        self.term_and_vote.on_persisted(seq);
        self.rolled_back_flag.on_persisted(seq);
        self.promise_flag.on_persisted(seq);
    }

    pub(super) fn check_invariants(&self) {
        assert!(self.persisted <= self.handed_out);
        assert!(self.handed_out.0 - self.persisted.0 <= PERSIST_BATCHES_IN_FLIGHT_MAX);
        for written in [self.term_and_vote, self.rolled_back_flag, self.promise_flag] {
            if let WriteState::InFlight(seq) = written {
                assert!(self.persisted < seq && seq <= self.handed_out);
            }
        }
    }
}

impl Raft {
    /// Returns the next batch for the write-ahead log, or `None` if there is nothing to write or
    /// too many batches are being written.
    pub(super) fn next_persist_batch(&mut self) -> Option<PersistBatch> {
        let PersistTracker {
            handed_out,
            persisted,
            term_and_vote,
            rolled_back_flag,
            promise_flag,
            needs_batch_for_commit,
        } = self.persist_tracker;
        let is_pending =
            [term_and_vote, rolled_back_flag, promise_flag].contains(&WriteState::Pending);
        if !self.log.has_unwritten() && !is_pending && !needs_batch_for_commit {
            return None;
        }
        if handed_out.0 - persisted.0 >= PERSIST_BATCHES_IN_FLIGHT_MAX {
            return None;
        }
        let seq = PersistSeq(handed_out.0 + 1);
        self.persist_tracker.handed_out = seq;
        self.persist_tracker.needs_batch_for_commit = false;
        self.persist_tracker.term_and_vote.on_handed_out(seq);
        self.persist_tracker.rolled_back_flag.on_handed_out(seq);
        self.persist_tracker.promise_flag.on_handed_out(seq);
        let (base, entries) = self.log.take_unwritten(seq, PERSIST_BATCH_BYTES_MAX);
        // Recovery requires that the stored commit index isn't beyond the last stored entry.
        let commit = self.log.commit().min(self.log.writing());
        let hard_state = HardState {
            term: self.term,
            vote: self.vote,
            commit,
            is_rolled_back: self.rolled_back.is_some(),
            has_promised: self.has_promised,
        };
        Some(PersistBatch {
            seq,
            hard_state,
            base,
            entries,
        })
    }

    /// Sends the votes and acknowledgements that had to wait for an fsync, and takes the steps that
    /// depend on it. `has_synced`: new entries have become durable.
    pub(super) fn act_on_durable_state(&mut self, has_synced: bool) {
        if !self.persist_tracker.is_term_durable() {
            return;
        }
        if let Some(to) = self.unanswered_vote.take() {
            self.outbox
                .send(to, self.term, MessageBody::VoteResponse { granted: true });
        }
        match &self.role {
            Role::Follower(_) => self.acknowledge_durable_entries(has_synced),
            Role::PreCandidate(_) => {}
            Role::Candidate(candidate) => {
                if !candidate.has_asked {
                    self.ask_for_votes();
                }
            }
            Role::Leader(_) => self.maybe_commit(),
        }
    }
}
