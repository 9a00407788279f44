//! Events about peers, for the driver.

use std::time::Duration;

use raftery_behaviour::Obstacle;
use raftery_driver::{FollowerReport, Note, OwnStatement, Refusal, Stamp};
use raftery_raft::{DiskRollback, LogId, MemberId, PeerMessage};
use tokio::sync::oneshot;

use super::WeakNoticeSender;

/// Messages of peers, and events of the connections to them.
#[derive(Debug)]
pub enum PeerEvent {
    /// A Raft message has arrived.
    Message(PeerMessage, Option<Stamp>),
    /// This peer has answered a handshake with its last committed entry.
    Committed(MemberId, Stamp),
    /// This peer has answered a ping with the last committed entry that it has stored; `None` if it is quarantined.
    Holds(MemberId, Option<Stamp>),
    /// A member, which this one may not know, has returned a statement of an earlier process of this member.
    Witnessed {
        /// The member.
        by: MemberId,
        /// The verified statement.
        statement: OwnStatement,
        /// The peer URL that it has named.
        url: Option<String>,
    },
    /// A member has sent messages, but this member may have no record of it.
    UnknownSender {
        /// The member that has sent messages.
        id: MemberId,
        /// Sends answers on the stream that the member opened.
        answers: WeakNoticeSender,
    },
    /// A peer accepted this member's stream.
    Connected {
        /// The peer that accepted the stream.
        id: MemberId,
        /// The ID of the present start of the peer's node.
        start: u64,
        /// The last entry of the peer's log, if it leads. It appends no commands from earlier streams
        /// after that entry.
        leader_log_end: Option<LogId>,
        /// Nothing is sent on the stream before the driver has answered or dropped this channel.
        handled: oneshot::Sender<()>,
    },
    /// The stream to a peer broke. The last messages on it may or may not have arrived.
    StreamBroke {
        /// The peer at the other end of the stream.
        id: MemberId,
        /// The next stream is opened only after the driver has answered or dropped this channel.
        handled: oneshot::Sender<()>,
    },
    /// Nothing listens at the address of this peer.
    ConnectionRefused(MemberId),
    /// An attempt to connect to this peer has failed, for this cause if it is known.
    Obstacle(MemberId, Option<Obstacle>),
    /// This peer's wall clock is so many milliseconds ahead.
    Clock(MemberId, i64),
    /// A note of this peer has arrived.
    Note(MemberId, Note),
    /// A peer has answered a ping.
    PingAnswered {
        /// The peer that answered the ping.
        id: MemberId,
        /// The round-trip time of the ping.
        took: Duration,
    },
    /// A peer has told that data of this member is still arriving.
    DataArriving,
    /// More bytes of a large frame have arrived from this peer.
    Receiving(MemberId),
    /// A peer has reported whether its disk is full.
    DiskSpace {
        /// The peer whose disk space has been reported.
        id: MemberId,
        /// Whether the peer's disk is full.
        is_full: bool,
    },
    /// A peer has reported whether its store has lost values.
    StoreDamage(MemberId, bool),
    /// A follower has reported its measurements.
    Report {
        /// The follower that sent the report.
        id: MemberId,
        /// The follower's measurements.
        report: Box<FollowerReport>,
    },
    /// Commands that this member had forwarded to a peer were not appended.
    Refused {
        /// The peer that refused the commands.
        by: MemberId,
        /// The numbers of the commands, and the reasons.
        refusals: Vec<(u64, Refusal)>,
    },
    /// A peer has sent a command with renewals again.
    LateRenewals(bytes::Bytes),
    /// A peer has applied renewals that this member had forwarded.
    Renewed {
        /// The peer that has applied them.
        by: MemberId,
        /// The number of the command.
        request: u64,
        /// The time to live of each lease in seconds.
        ttls: Vec<u64>,
    },
    /// Commands that a peer had forwarded to this member didn't fit into the queue of client requests.
    Overflowed {
        /// The peer that had forwarded the commands.
        from: MemberId,
        /// The numbers of the commands that didn't fit.
        requests: Vec<u64>,
    },
    /// A peer claims that this member's disk was rolled back. If the claim is based on a later start of
    /// this member, the proof was checked already.
    RollbackClaimed {
        /// The peer that makes the claim.
        by: MemberId,
        /// The evidence of the rollback.
        evidence: DiskRollback,
    },
    /// The node at a peer's address belongs to a lineage that has replaced this member's.
    LineageEnded {
        /// The peer that was called.
        by: MemberId,
    },
    /// A peer claims that this member was removed from the cluster.
    RemovalClaimed {
        /// The peer that makes the claim.
        by: MemberId,
    },
}
