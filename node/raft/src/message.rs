//! Raft messages between the members of a cluster.

use std::time::Duration;

use crate::{Entry, LogId, LogIndex, MemberId, Membership, ReadId, Term};

/// A message from one member to another. The transport has already checked that sender and receiver
/// belong to the same cluster and lineage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerMessage {
    /// The member that sends the message.
    pub from: MemberId,
    /// The member that the message is for. Any other member refuses it.
    pub to: MemberId,
    /// The sender's term. In a `PreVote`, the term in which the sender would campaign.
    pub term: Term,
    /// The content.
    pub body: MessageBody,
}

/// The content of a Raft message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum MessageBody {
    /// Asks whether the receiver would vote for the sender. Changes nobody's term (Ongaro's thesis,
    /// §9.6).
    PreVote {
        /// Last entry of the candidate's log.
        last: LogId,
    },
    /// Answer to `PreVote`. If granted, the message carries the proposed term, otherwise the
    /// receiver's own.
    PreVoteResponse {
        /// Whether the receiver would vote for the candidate.
        granted: bool,
    },
    /// Asks for a vote (Ongaro's thesis, §3.4).
    Vote {
        /// Last entry of the candidate's log.
        last: LogId,
        /// Set if the leader of the previous term asked for this election (Ongaro's thesis, §3.10).
        /// Voters then ignore leader stickiness, and members that follow that leader ignore their
        /// promises to it.
        transfer: Option<MemberId>,
    },
    /// Answer to `Vote`, sent once the vote is durable.
    VoteResponse {
        /// Whether the candidate got the vote.
        granted: bool,
    },
    /// The leader sends the log entries that follow `prev` (Ongaro's thesis, §3.5).
    Append {
        /// The entry before the first of `entries`.
        prev: LogId,
        /// Contiguous entries; may be empty.
        entries: Vec<Entry>,
        /// The leader's commit index.
        commit: LogIndex,
    },
    /// The follower's log contained `prev`, and everything up to `matched` is durable there.
    AppendAccepted {
        /// The follower's log is durable and equal to the leader's up to this index.
        matched: LogIndex,
    },
    /// The follower's log doesn't contain `prev`. Tells the leader where to try next.
    AppendRejected {
        /// The refused `prev.index`.
        rejected: LogIndex,
        /// An entry of the follower's log at or before `rejected`. The two logs may match up to
        /// there.
        hint: LogId,
    },
    /// Sent by the leader at regular intervals. Also confirms its leadership for reads.
    Heartbeat(Heartbeat),
    /// Answer to `Heartbeat`. Also tells a leader or candidate of an older term that its term is
    /// over.
    HeartbeatResponse {
        /// Number of the heartbeat round that is answered. 0 if the message only says that the
        /// receiver's term is over.
        number: u64,
        /// The follower neither campaigns nor votes for this long after it received the heartbeat,
        /// unless its own leader asks for an election.
        promise: Duration,
    },
    /// A follower asks the leader for the index that a linearizable read must wait for (Ongaro's
    /// thesis, §6.4).
    ReadIndex {
        /// The follower's ID for the read. A follower never uses an ID twice.
        id: ReadId,
    },
    /// Answer to `ReadIndex`, sent after a quorum has confirmed the leader.
    ReadIndexResponse {
        /// The follower's ID for the read.
        id: ReadId,
        /// The read may be served once this index is applied.
        index: LogIndex,
    },
    /// The leader transfers its leadership: the receiver must campaign at once (Ongaro's thesis,
    /// §3.10).
    TimeoutNow,
    /// A complete snapshot of the leader's state machine has arrived, was verified, and is stored
    /// durably beside the live state (Ongaro's thesis, §5.1).
    ///
    /// This message is never sent over the network. The snapshot comes over a separate stream, and
    /// then the receiver's host creates this message, with the ID and term of the leader that sent
    /// the snapshot. If the snapshot is needed, the next [`crate::Ready`] names it in `install`.
    /// Otherwise the host can delete it.
    InstallSnapshot {
        /// The content of the snapshot.
        meta: SnapshotMeta,
    },
}

/// The content of a heartbeat.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Heartbeat {
    /// Number of this heartbeat round. The answer repeats it.
    pub number: u64,
    /// The leader's commit index, but not beyond the last entry that this follower acknowledged.
    pub commit: LogIndex,
    /// The leader's current heartbeat interval. Zero if this heartbeat only confirms reads. Such
    /// heartbeats come in addition to the regular ones.
    pub interval: Duration,
    /// How long the leader has applied no entry although its log has unapplied ones. Zero if all
    /// are applied. A thousand hours if the leader hears no majority.
    pub stalled: Duration,
    /// Extra election delay for this follower; zero for the leader's preferred successor.
    pub delay: Duration,
    /// Whether the leader needs a promise, because it serves reads by its lease.
    pub asks_promise: bool,
}

/// Describes a snapshot of a state machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotMeta {
    /// The last entry that the snapshot includes.
    pub last: LogId,
    /// The membership as of the snapshot's last entry.
    pub membership: Membership,
}
