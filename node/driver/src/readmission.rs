//! Decides when a member whose volume was restored may vote again. It asks the others about their logs in
//! [rounds](crate::survey), each of which begins after the previous one has ended.
//!
//! A member with a *proof* of the restore has forgotten votes and acknowledgements, which may still be in flight.
//!
//! 1. *Votes.* A candidate stores its term before it asks for votes. So after a complete round, no forgotten vote is in
//!    a term above the highest reported one. The member votes only in later terms.
//! 2. *Acknowledgements.* A leader of that term or a later one has every entry that they can commit. The member votes
//!    only for candidates whose log reaches that leader's.
//! 3. Without such a leader, the member ends those terms on all voters, so that nothing more can be committed in them.
//!    Each committed entry is then on another voter's disk, and candidates must reach the newest log that is reported.
//!    If several disks were rolled back, the newest copy therefore wins.
//!
//! A member that only knows that its volume is a *copy* may have forgotten nothing, because the volume may just have been
//! moved. So it needs fewer reports; see [`floor_of_copy`].

use raftery_raft::{Instant, LogId, PROMISE_MAX, Term};

use crate::survey::Survey;

/// The result of one round.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision {
    /// Another round is needed.
    Wait,
    /// The next round must ask each member to leave this term and all earlier ones.
    EndTerms(Term),
    /// See [`Raft::readmit`](raftery_raft::Raft::readmit).
    Readmit {
        /// The highest term in which the member may have voted.
        forgotten: Term,
        /// The entry that the log of a candidate must reach.
        floor: LogId,
    },
}

/// The progress of a member that has a proof of its restore.
#[derive(Debug, Default)]
pub struct Readmission {
    /// When the first round ended. The previous process had exited by then.
    began: Option<Instant>,
    /// The highest term of the first complete round.
    forgotten: Option<Term>,
}

impl Readmission {
    /// Returns what follows from a round.
    pub fn decide(&mut self, now: Instant, survey: &Survey) -> Decision {
        let began = *self.began.get_or_insert(now);
        let is_first = self.forgotten.is_none();
        if is_first && survey.is_complete() {
            self.forgotten = survey.trusted().map(|it| it.term).max();
        }
        let Some(forgotten) = self.forgotten else {
            return Decision::Wait;
        };
        match (survey.trusted()).find(|it| it.is_leader && it.term >= forgotten) {
            // The member may also have forgotten a promise.
            Some(leader) if leader.uses_lease_reads && now.since(began) < PROMISE_MAX => {
                Decision::Wait
            }
            Some(leader) => Decision::Readmit {
                forgotten,
                floor: leader.last,
            },
            // An election that is under way gets the time of one round.
            None if is_first => Decision::Wait,
            None => decide_without_leader(forgotten, survey),
        }
    }
}

fn decide_without_leader(forgotten: Term, survey: &Survey) -> Decision {
    if !survey.is_complete() {
        Decision::Wait
    } else if survey.other_voters().any(|it| it.term <= forgotten) {
        Decision::EndTerms(forgotten)
    } else {
        let floor = survey.floor();
        Decision::Readmit { forgotten, floor }
    }
}

/// Returns the entry that a candidate's log must reach for the vote of a copy, or `None` while newer data may exist.
///
/// If the voters that were not restored meet every quorum, they have all acknowledged writes. Otherwise all voters must
/// report. Even then the cluster may have gained members since the copies, so those must have had time to call.
#[must_use]
pub fn floor_of_copy(survey: &Survey, has_listened: bool) -> Option<LogId> {
    let is_safe = survey.meets_every_quorum() || (has_listened && survey.is_complete());
    is_safe.then(|| survey.floor())
}

#[cfg(test)]
mod readmission_test;
