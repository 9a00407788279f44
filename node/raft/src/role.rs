//! The role of a member. Each role has only the data that it needs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::leader_lease::Lease;
use crate::quorum::{PollOutcome, Quorum};
use crate::tracker::Progress;
use crate::{Instant, LogIndex, MemberId, ReadId};

#[derive(Debug)]
pub(crate) enum Role {
    /// Learners and removed members are followers, too. They never campaign.
    Follower(Follower),
    PreCandidate(Poll),
    Candidate(Candidate),
    Leader(Box<Leader>),
}

/// A member that receives entries from a leader.
///
/// Invariants: `reported <= accepted`.
#[derive(Debug, Default)]
pub(crate) struct Follower {
    /// The leader of this term, if known.
    pub(crate) leader: Option<MemberId>,
    /// When this member last heard from its leader.
    pub(crate) leader_heard_at: Option<Instant>,
    /// The log is equal to the leader's up to this index. It may not be durable yet.
    pub(crate) accepted: LogIndex,
    /// The highest index that this member has acknowledged to the leader.
    pub(crate) reported: LogIndex,
    /// Entries up to this one are committed once this member has acknowledged them.
    pub(crate) announced: LogIndex,
    /// An append arrived and is not answered yet, because its entries are not durable.
    pub(crate) needs_response: bool,
    /// The highest commit index that an append of this leader has brought.
    pub(crate) appended_commit: LogIndex,
    /// Reads forwarded to the leader: the ID in the message, and the ID that the caller gave to the
    /// read.
    pub(crate) reads: BTreeMap<ReadId, ReadId>,
}

/// The answers of the members in one (pre-)election.
#[derive(Debug, Default)]
pub(crate) struct Poll {
    granted: BTreeSet<MemberId>,
    refused: BTreeSet<MemberId>,
}

impl Poll {
    /// Records the answer of member `from`. Only the first answer of a member counts.
    pub(crate) fn record_answer(&mut self, from: MemberId, granted: bool) {
        if granted && !self.refused.contains(&from) {
            self.granted.insert(from);
        } else if !granted && !self.granted.contains(&from) {
            self.refused.insert(from);
        }
    }

    /// Returns the result of the election so far. Answers of non-voters are ignored.
    pub(crate) fn poll_outcome(&self, quorum: Quorum<'_>) -> PollOutcome {
        quorum.poll_outcome(|id| {
            let granted = self.granted.contains(&id);
            (granted || self.refused.contains(&id)).then_some(granted)
        })
    }
}

/// A member that asks for votes.
#[derive(Debug)]
pub(crate) struct Candidate {
    pub(crate) poll: Poll,
    /// Whether this member's own vote is durable. Only then it is counted and the others are asked.
    pub(crate) has_asked: bool,
    /// The previous leader, if it asked for this election in order to transfer its leadership.
    pub(crate) transfer: Option<MemberId>,
}

/// A member that leads.
///
/// Invariants:
/// - `progress` has an entry for every other member
/// - `reads` has at most [`crate::READS_WAITING_MAX`] reads
#[derive(Debug)]
pub(crate) struct Leader {
    pub(crate) elected_at: Instant,
    pub(crate) progress: BTreeMap<MemberId, Progress>,
    pub(crate) heartbeat_due: Instant,
    /// When this leader last applied an entry. If it had applied all entries, when it appended the
    /// next one.
    pub(crate) last_progress_at: Instant,
    /// Extra election delay of each member, see [`crate::Raft::set_election_delays`].
    pub(crate) delays: BTreeMap<MemberId, Duration>,
    /// Number of the last heartbeat round.
    pub(crate) heartbeat_round: u64,
    pub(crate) reads: PendingReads,
    pub(crate) lease: Lease,
    /// Index of the uncommitted membership change, if there is one.
    pub(crate) pending_conf: Option<LogIndex>,
    /// Payload bytes of the entries after the commit index.
    pub(crate) uncommitted_bytes: usize,
    pub(crate) transfer: Option<LeadershipTransfer>,
    pub(crate) silence: Silence,
}

/// For how long no majority has answered a leader. It adds up the intervals of heartbeats, so that a pause of the
/// leader's own process doesn't count.
#[derive(Debug, Default)]
pub(crate) struct Silence {
    pub(crate) limit: Option<Duration>,
    heard_at: Option<Instant>,
    lasted: Duration,
}

impl Silence {
    /// Called for each round of heartbeats, with the time when a majority was last heard. Returns true if the limit
    /// is reached.
    pub(crate) fn on_round(&mut self, heard_at: Option<Instant>, interval: Duration) -> bool {
        if std::mem::replace(&mut self.heard_at, heard_at) != heard_at {
            self.lasted = Duration::ZERO;
        }
        self.lasted += interval;
        self.limit.is_some_and(|limit| self.lasted >= limit)
    }
}

#[derive(Debug)]
pub(crate) struct LeadershipTransfer {
    pub(crate) to: MemberId,
    /// The leader gives up the transfer at this time.
    pub(crate) deadline: Instant,
    /// Whether the target of the transfer has been told to campaign.
    pub(crate) is_sent: bool,
}

/// Reads that wait until a quorum has confirmed the leader (Ongaro's thesis, §6.4).
#[derive(Debug, Default)]
pub(crate) struct PendingReads {
    /// Reads that came after the last heartbeat round was sent.
    pub(crate) waiting: Vec<PendingRead>,
    /// Heartbeat rounds with reads that are not confirmed yet, oldest first.
    pub(crate) rounds: VecDeque<ReadRound>,
    /// Followers may have committed entries up to this one, see [`crate::Raft::announce`].
    pub(crate) announced: LogIndex,
    /// Confirmed reads whose index this leader has yet to commit.
    pub(crate) held: Vec<(LogIndex, PendingRead)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct PendingRead {
    pub(crate) id: ReadId,
    /// The follower that forwarded the read. `None` if the leader's own host asked.
    pub(crate) from: Option<MemberId>,
}

/// A heartbeat round and the reads that it confirms.
#[derive(Debug)]
pub(crate) struct ReadRound {
    pub(crate) number: u64,
    /// The last entry that any member may have committed when the round was sent.
    pub(crate) index: LogIndex,
    pub(crate) reads: Vec<PendingRead>,
}

impl PendingReads {
    /// Returns the number of reads that wait for a heartbeat round, for its answers or for a commit.
    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
            + self.held.len()
            + self
                .rounds
                .iter()
                .map(|round| round.reads.len())
                .sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_poll_is_won_or_lost_by_a_majority_of_voters_only() {
        let voters: BTreeSet<_> = [1, 2, 3].map(MemberId).into();
        let quorum = Quorum {
            incoming: &voters,
            outgoing: &BTreeSet::new(),
        };
        let mut poll = Poll::default();
        poll.record_answer(MemberId(1), true);
        poll.record_answer(MemberId(9), true);
        assert_eq!(
            poll.poll_outcome(quorum),
            PollOutcome::Open,
            "member 9 is not a voter"
        );
        poll.record_answer(MemberId(2), false);
        poll.record_answer(MemberId(2), true);
        assert_eq!(
            poll.poll_outcome(quorum),
            PollOutcome::Open,
            "only the first answer of member 2 counts"
        );
        poll.record_answer(MemberId(3), false);
        assert_eq!(poll.poll_outcome(quorum), PollOutcome::Lost);
    }
}
