//! Finds out whether this member's committed entries differ from those of its leader.
//!
//! Raft takes two entries with the same term and index for equal, and relies on every leader having all committed
//! entries. Neither holds once a disk has gone back to a snapshot. So each leader marks its term with a random number
//! ([`Leadership`]), and stamps its messages with a position in its log and the last mark before it. The driver
//! compares the stamp with its own log before Raft sees the message:
//!
//! | The entries that differ are | Consequence |
//! |---|---|
//! | committed on both members | The histories have diverged. |
//! | committed on this member only | The message is ignored. Its sender may be a deposed leader. |
//! | not committed on this member | This member drops them, as Raft does if the terms differ. |
//!
//! So a member accepts entries, snapshots and the confirmations of reads only on top of its leader's own history.

use std::iter::once;

use raftery_raft::{LogId, LogIndex, MemberId, MessageBody, Raft};
use raftery_state::{LEADERSHIPS_MAX, Leadership};

/// A position in the log of a message's sender: the entry before those of an append, or else the last committed one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Stamp {
    /// The entry.
    pub at: LogId,
    /// The last mark up to that entry, if the sender knows one.
    pub mark: Option<Leadership>,
}

/// The proof that a member has committed other entries than its leader, or than it had before a restore.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Divergence {
    /// The leader, a voter of the other history, or this member itself.
    pub leader: MemberId,
    /// The last entry that this member had committed.
    pub own: LogId,
    /// An entry that `leader` had committed, and that can't belong to the same history.
    pub theirs: LogId,
}

/// What a message tells about the log of its sender, besides its body.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Proof<'a> {
    /// Members of earlier releases send none.
    Missing,
    Stamp(Stamp),
    /// The marks in the state of a snapshot.
    Snapshot(&'a [Leadership]),
}

/// The result of comparing a message with this member's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Comparison {
    /// No difference is known.
    Consistent,
    /// This member's uncommitted entries from this index on differ from the sender's.
    ForeignFrom(LogIndex),
    /// Entries that the sender hasn't committed differ from committed ones.
    Contradicts,
    /// The sender has committed this entry, which doesn't fit this member's committed entries.
    Diverged(LogId),
}

/// Committed entries up to `end`. `marks` has all their marks from the index `from` on.
#[derive(Clone, Copy, Debug)]
struct History<'a> {
    from: LogIndex,
    marks: &'a [Leadership],
    end: LogId,
}

impl<'a> History<'a> {
    fn of_state(marks: &'a [Leadership], end: LogId) -> Self {
        let is_trimmed = marks.len() >= LEADERSHIPS_MAX;
        let first = marks.first().filter(|_| is_trimmed);
        let from = first.map_or(LogIndex(0), |mark| mark.at().index);
        Self { from, marks, end }
    }

    fn of_stamp(stamp: &'a Stamp) -> Self {
        Self {
            from: (stamp.mark).map_or(stamp.at.index.next(), |mark| mark.at().index),
            marks: stamp.mark.as_slice(),
            end: stamp.at,
        }
    }

    fn entries(self) -> impl Iterator<Item = LogId> {
        (self.marks.iter().map(|mark| mark.at())).chain(once(self.end))
    }

    fn lacks_a_mark_of(self, other: Self) -> bool {
        other.marks.iter().any(|mark| {
            (self.from..=self.end.index).contains(&mark.at().index) && !self.marks.contains(mark)
        })
    }

    /// Returns true if neither history can be the beginning of the other.
    fn contradicts(self, other: Self) -> bool {
        let is_out_of_order = |a: LogId, b: LogId| a.index <= b.index && a.term > b.term;
        // A history has only one mark for each term.
        let are_rivals = |a: &Leadership, b: &Leadership| a.at().term == b.at().term && a != b;
        (self.marks.iter()).any(|own| other.marks.iter().any(|it| are_rivals(own, it)))
            || self.lacks_a_mark_of(other)
            || other.lacks_a_mark_of(self)
            || self.entries().any(|own| {
                (other.entries()).any(|it| is_out_of_order(own, it) || is_out_of_order(it, own))
            })
    }
}

/// Returns true if two applied states, each given by its marks and its last entry, belong to different histories.
#[must_use]
pub fn have_diverged(a: (&[Leadership], LogId), b: (&[Leadership], LogId)) -> bool {
    History::of_state(a.0, a.1).contradicts(History::of_state(b.0, b.1))
}

/// The marks in this member's log and state.
#[derive(Debug)]
pub(crate) struct Marks {
    /// All marks from the index `from` up to `scanned`, committed or not, oldest first.
    marks: Vec<Leadership>,
    from: LogIndex,
    scanned: LogId,
    /// The last committed entry at that time.
    commit: LogId,
    /// The marks of the snapshot that is being installed.
    received: Option<Vec<Leadership>>,
}

impl Marks {
    /// Creates the value for a state that has applied the entries up to `applied`. Its marks may be unknown.
    pub(crate) fn new(applied: LogId, marks: Option<&[Leadership]>) -> Self {
        Self {
            marks: marks.unwrap_or_default().to_vec(),
            from: marks.map_or(applied.index.next(), |marks| {
                History::of_state(marks, applied).from
            }),
            scanned: applied,
            commit: applied,
            received: None,
        }
    }

    /// Follows the log. Call this before the other methods, and before Raft hands out committed entries.
    pub(crate) fn update(&mut self, raft: &Raft) {
        if raft.term_at(self.scanned.index) != Some(self.scanned.term) {
            self.marks.truncate(self.up_to(self.commit.index).len());
            self.scanned = self.commit;
        }
        let entries = raft.entries_after(self.scanned.index);
        self.marks.extend(entries.filter_map(Leadership::of));
        (self.scanned, self.commit) = (raft.last_id(), raft.commit_id());
        if self.marks.len() > LEADERSHIPS_MAX {
            let surplus = (self.up_to(self.commit.index).len()).saturating_sub(LEADERSHIPS_MAX);
            if let Some(dropped) = self.marks.drain(..surplus).next_back() {
                self.from = dropped.at().index.next();
            }
        }
    }

    pub(crate) fn check_invariants(&self, raft: &Raft) {
        let is_before = |a: &Leadership, b: &Leadership| {
            a.at().index < b.at().index && a.at().term < b.at().term
        };
        assert!(
            self.marks.is_sorted_by(is_before),
            "the marks are out of order, or a term has two"
        );
        assert!(
            self.commit.index <= raft.commit(),
            "an uncommitted mark counts as committed"
        );
        let last = self.marks.last().map(|mark| mark.at());
        assert!(
            last.is_none_or(|at| !has_other_term(raft, at)),
            "the last mark is not in the log"
        );
    }

    pub(crate) fn on_snapshot_accepted(&mut self, marks: Option<&[Leadership]>) {
        self.received = marks.map(<[_]>::to_vec);
    }

    pub(crate) fn on_installed(&mut self, last: LogId) {
        *self = Self::new(last, self.received.take().as_deref());
    }

    pub(crate) fn committed(&self) -> Stamp {
        self.stamp_at(self.commit)
    }

    /// Returns the stamp for a message, if its receiver has a use for one.
    pub(crate) fn stamp(&self, body: &MessageBody) -> Option<Stamp> {
        match body {
            MessageBody::Append { prev, .. } => {
                Some(self.stamp_at(*prev)).filter(|stamp| stamp.mark.is_some())
            }
            MessageBody::Heartbeat(_)
            | MessageBody::ReadIndexResponse { .. }
            | MessageBody::PreVote { .. }
            | MessageBody::Vote { .. } => Some(self.committed()),
            MessageBody::PreVoteResponse { .. }
            | MessageBody::VoteResponse { .. }
            | MessageBody::AppendAccepted { .. }
            | MessageBody::AppendRejected { .. }
            | MessageBody::HeartbeatResponse { .. }
            | MessageBody::ReadIndex { .. }
            | MessageBody::TimeoutNow
            | MessageBody::InstallSnapshot { .. } => None,
        }
    }

    /// Returns true if the committed entries up to a peer's stamp contradict this member's.
    pub(crate) fn contradicts(&self, raft: &Raft, stamp: &Stamp) -> bool {
        let own = self.committed();
        // Nearly always, both members are in the same leadership.
        (own.mark, own.at.term) != (stamp.mark, stamp.at.term)
            && self.contradicts_history(raft, History::of_stamp(stamp))
    }

    /// Compares a message with this member's log.
    pub(crate) fn compare(&self, raft: &Raft, body: &MessageBody, proof: Proof<'_>) -> Comparison {
        match (body, proof) {
            (
                MessageBody::Append {
                    prev,
                    entries,
                    commit,
                },
                _,
            ) => {
                let ids = once(*prev).chain(entries.iter().map(|entry| entry.id));
                let mut shared = ids.take_while(|id| id.index <= self.commit.index.min(*commit));
                if let Some(id) = shared.find(|id| has_other_term(raft, *id)) {
                    return Comparison::Diverged(id);
                }
                let before = match proof {
                    Proof::Stamp(stamp) => stamp.mark,
                    Proof::Missing | Proof::Snapshot(_) => None,
                };
                let marks = (before.into_iter()).chain(entries.iter().filter_map(Leadership::of));
                self.compare_marks(raft, marks, *commit)
            }
            (MessageBody::InstallSnapshot { meta }, Proof::Snapshot(marks)) => {
                if self.contradicts_history(raft, History::of_state(marks, meta.last)) {
                    return Comparison::Diverged(meta.last);
                }
                self.compare_marks(raft, marks.iter().copied(), meta.last.index)
            }
            (_, Proof::Stamp(stamp)) if self.contradicts(raft, &stamp) => {
                Comparison::Diverged(stamp.at)
            }
            (_, Proof::Stamp(stamp)) => {
                self.compare_marks(raft, stamp.mark.into_iter(), stamp.at.index)
            }
            (_, Proof::Missing | Proof::Snapshot(_)) => Comparison::Consistent,
        }
    }

    fn contradicts_history(&self, raft: &Raft, theirs: History<'_>) -> bool {
        let own = History {
            from: self.from,
            marks: self.up_to(self.commit.index),
            end: self.commit,
        };
        own.contradicts(theirs)
            || (theirs.end.index <= own.end.index && has_other_term(raft, theirs.end))
    }

    /// Looks for places at which this log has other entries than `marks`, although Raft would keep them.
    fn compare_marks(
        &self,
        raft: &Raft,
        mut marks: impl Iterator<Item = Leadership>,
        their_commit: LogIndex,
    ) -> Comparison {
        let conflict = marks.find_map(|theirs| {
            let at = theirs.at();
            let own = self.marks.iter().rfind(|own| own.at().term == at.term);
            if own == Some(&theirs) {
                return None;
            }
            // Raft trusts every entry in the place of a compacted one.
            let is_committed = at.index <= self.commit.index;
            let is_taken =
                at.index >= self.from && (is_committed || raft.term_at(at.index) == Some(at.term));
            let foreign = [own.map(|own| own.at().index), is_taken.then_some(at.index)];
            Some((foreign.into_iter().flatten().min()?, at))
        });
        match conflict {
            None => Comparison::Consistent,
            Some((first, _)) if first > self.commit.index => Comparison::ForeignFrom(first),
            Some((_, theirs)) if theirs.index <= their_commit => Comparison::Diverged(theirs),
            Some(_) => Comparison::Contradicts,
        }
    }

    pub(crate) fn stamp_at(&self, at: LogId) -> Stamp {
        let mark = self.up_to(at.index).last().copied();
        Stamp { at, mark }
    }

    fn up_to(&self, index: LogIndex) -> &[Leadership] {
        let later = (self.marks.iter().rev()).take_while(|mark| mark.at().index > index);
        &self.marks[..self.marks.len() - later.count()]
    }
}

fn has_other_term(raft: &Raft, id: LogId) -> bool {
    raft.term_at(id.index).is_some_and(|term| term != id.term)
}

#[cfg(test)]
mod divergence_test;
