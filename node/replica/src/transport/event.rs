//! Events about peers, for the driver.

use raftery_driver::{OwnStatement, Refusal};
use raftery_raft::MemberId;
use tokio::sync::oneshot;

use super::WeakNoticeSender;
use crate::requests::DriverInput;

/// Messages of peers, and events of the connections to them.
#[derive(Debug, derive_more::From)]
pub(crate) enum PeerEvent {
    /// An input that the driver takes as it is.
    #[from]
    Driver(DriverInput),
    /// A data stream was accepted, or has broken. The peer's task sends nothing, and opens no other stream, before
    /// the driver has handled the input and has answered or dropped the channel.
    Awaited(DriverInput, oneshot::Sender<()>),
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
    /// Commands that this member had forwarded to a peer were not appended.
    Refused {
        /// The peer that refused the commands.
        by: MemberId,
        /// The numbers of the commands, and the reasons.
        refusals: Vec<(u64, Refusal)>,
    },
    /// Commands that a peer had forwarded to this member didn't fit into the queue of client requests.
    Overflowed {
        /// The peer that had forwarded the commands.
        from: MemberId,
        /// The numbers of the commands that didn't fit.
        requests: Vec<u64>,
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
