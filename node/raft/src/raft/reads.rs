//! Linearizable reads (Ongaro's thesis, §6.4). While the leader has a lease, reads are granted at
//! once. Otherwise one heartbeat round confirms all reads that came before it.

use std::time::Duration;

use super::Raft;
use crate::limits::READS_WAITING_MAX;
use crate::role::{PendingRead, ReadRound, Role};
use crate::{
    Instant, LogIndex, MemberId, MessageBody, ReadError, ReadGrant, ReadId, ReadShortcuts,
};

impl Raft {
    /// Starts a linearizable read. It may be served when a [`crate::Ready`] contains its
    /// [`ReadGrant`] and the index in there is applied. While this leader has a lease, that is the
    /// next `Ready`, otherwise a later one. A follower forwards the read to its leader.
    ///
    /// Each read is granted at most once. If the leader changes or a message is lost, it is never
    /// granted. The caller must then start it again with a new ID.
    ///
    /// # Errors
    /// If no leader is known or too many reads are waiting.
    pub fn read_index(&mut self, now: Instant, id: ReadId) -> Result<(), ReadError> {
        let has_committed = self.has_committed_in_term();
        match &mut self.role {
            Role::Leader(leader) => {
                if leader.reads.len() >= READS_WAITING_MAX {
                    return Err(if has_committed {
                        ReadError::TooManyWaiting {
                            waiting_max: READS_WAITING_MAX,
                        }
                    } else {
                        ReadError::NothingCommittedInTerm
                    });
                }
                leader.reads.waiting.push(PendingRead { id, from: None });
            }
            Role::Follower(follower) => {
                let leader = follower.leader.ok_or(ReadError::NoLeader)?;
                if follower.reads.len() >= READS_WAITING_MAX {
                    // Drop the oldest read: its request or the answer was lost.
                    follower.reads.pop_first();
                }
                self.last_forwarded_read.0 += 1;
                follower.reads.insert(self.last_forwarded_read, id);
                self.outbox.send(
                    leader,
                    self.term,
                    MessageBody::ReadIndex {
                        id: self.last_forwarded_read,
                    },
                );
            }
            Role::PreCandidate(_) | Role::Candidate(_) => return Err(ReadError::NoLeader),
        }
        self.advance_clock(now);
        Ok(())
    }

    /// Sets the shortcuts for the next reads. There are none at first.
    pub fn set_read_shortcuts(&mut self, shortcuts: ReadShortcuts) {
        self.read_shortcuts = shortcuts;
    }

    /// Returns true if this member leads and is a majority together with `from`, for all entries of its log.
    pub(super) fn is_majority_with(&self, from: MemberId) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.pending_conf.is_none())
            && !self.membership.is_joint()
            && self.has_committed_in_term()
            && self.reached_by_quorum(true, |id| id == from) == Some(true)
    }

    /// A follower forwards a read. If too many reads are waiting, there is no answer, as if the
    /// message was lost.
    pub(super) fn on_read_index(&mut self, from: MemberId, id: ReadId) {
        // The sender was still in this term after its read had begun, and so is this leader. If the two are a
        // majority, no later leader existed then.
        let is_confirmed = self.read_shortcuts.counts_questions && self.is_majority_with(from);
        if let Role::Leader(leader) = &mut self.role
            && leader.reads.len() < READS_WAITING_MAX
        {
            let (from, index) = (Some(from), self.log.commit().max(leader.reads.announced));
            if is_confirmed {
                self.shortcut_counts.reads_without_round += 1;
                self.grant_reads(vec![PendingRead { id, from }], index, None);
            } else {
                leader.reads.waiting.push(PendingRead { id, from });
            }
        }
    }

    /// The leader has confirmed a forwarded read.
    pub(super) fn on_read_index_response(&mut self, forwarded: ReadId, index: LogIndex) {
        if let Role::Follower(follower) = &mut self.role
            && let Some(id) = follower.reads.remove(&forwarded)
        {
            self.reads.push(ReadGrant {
                id,
                index,
                valid_until: None,
            });
        }
    }

    /// Grants the waiting reads if the leader has a lease. Otherwise starts a heartbeat round for
    /// them. While too many such rounds are unanswered, they wait for the next one.
    pub(super) fn start_read_round(&mut self) {
        self.grant_reads_by_lease();
        let overlapping = self.read_shortcuts.overlapping_rounds;
        let is_due = matches!(&self.role, Role::Leader(leader)
            if !leader.reads.waiting.is_empty() && leader.reads.rounds.len() <= overlapping);
        if is_due && self.has_committed_in_term() {
            self.send_heartbeat_round(Duration::ZERO);
        }
    }

    /// Grants all waiting reads if the leader has a lease. Then every write that any member has
    /// acknowledged before now is committed or announced here. Reads forwarded by followers need only the index,
    /// since they started before this answer.
    fn grant_reads_by_lease(&mut self) {
        let until = self.valid_lease_until();
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        if until.is_some() {
            let reads = std::mem::take(&mut leader.reads.waiting);
            let index = self.log.commit().max(leader.reads.announced);
            self.grant_reads(reads, index, until);
        }
    }

    pub(super) fn grant_held_reads(&mut self) {
        if let Role::Leader(leader) = &mut self.role {
            let is_due = |(index, _): &mut (LogIndex, _)| *index <= self.log.commit();
            for (index, read) in Vec::from_iter(leader.reads.held.extract_if(.., is_due)) {
                self.grant_reads(vec![read], index, None);
            }
        }
    }

    /// Holds the reads until `index` is committed. Members take a grant as a proof of that, when they judge their lag
    /// and when they tell an outage.
    fn grant_reads(
        &mut self,
        reads: Vec<PendingRead>,
        index: LogIndex,
        valid_until: Option<Instant>,
    ) {
        if let Role::Leader(leader) = &mut self.role
            && index > self.log.commit()
        {
            return (leader.reads.held).extend(reads.into_iter().map(|read| (index, read)));
        }
        for PendingRead { id, from } in reads {
            match from {
                None => self.reads.push(ReadGrant {
                    id,
                    index,
                    valid_until,
                }),
                Some(to) => {
                    let body = MessageBody::ReadIndexResponse { id, index };
                    self.outbox.send(to, self.term, body);
                }
            }
        }
    }

    /// Begins a heartbeat round, which will confirm all waiting reads. They are not included before
    /// an entry of this term is committed, because until then the leader doesn't know the true
    /// commit index.
    pub(super) fn attach_reads_to_next_round(&mut self) {
        self.grant_reads_by_lease();
        let has_committed = self.has_committed_in_term();
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        leader.heartbeat_round += 1;
        if has_committed && !leader.reads.waiting.is_empty() {
            leader.reads.rounds.push_back(ReadRound {
                number: leader.heartbeat_round,
                index: self.log.commit().max(leader.reads.announced),
                reads: std::mem::take(&mut leader.reads.waiting),
            });
        }
    }

    /// Grants the reads of all rounds that a quorum has answered. An answer to a later round
    /// counts, too.
    pub(super) fn confirm_reads(&mut self) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        if leader.reads.rounds.is_empty() {
            return;
        }
        let answered = self.reached_by_quorum(leader.heartbeat_round, |id| {
            leader.progress.get(&id).map_or(0, |p| p.heartbeat_answered)
        });
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let mut confirmed = Vec::new();
        while let Some(round) = leader.reads.rounds.front()
            && answered.is_some_and(|answered| round.number <= answered)
        {
            let round = leader
                .reads
                .rounds
                .pop_front()
                .expect("the round was just looked at");
            confirmed.push(round);
        }
        for round in confirmed {
            self.grant_reads(round.reads, round.index, None);
        }
    }
}
