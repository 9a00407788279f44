//! Requests of clients to the driver, and the channels for their answers.

pub(crate) mod proposer;

use std::sync::Arc;

use bytes::Bytes;
use raftery_driver::{Clients, Waiter};
use raftery_raft::{LogId, LogIndex, MemberId, Term};
use raftery_state::command::Outcome;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::error::RequestError;
use crate::prefix_gate::ReservedRoom;

/// The answer to a proposal: the index of its entry, and the result of applying it on this member.
pub(crate) type ProposalResult = Result<(LogIndex, Outcome), RequestError>;
pub(crate) type ProposalReply = Reply<ProposalResult>;

/// The server answers its clients through channels.
#[derive(Debug)]
pub(crate) struct Replies;

impl Clients for Replies {
    type Writer = ProposalReply;
    type Reader = Reply<()>;
    type Renewer = Reply<Vec<u64>>;
}

pub(crate) type DriverInput = raftery_driver::Input<Replies>;

/// Sends one answer to a request.
#[derive(Debug)]
pub(crate) struct Reply<T> {
    sender: oneshot::Sender<T>,
    room: Option<Arc<ReservedRoom>>,
}

impl<T> Reply<T> {
    pub(crate) fn channel() -> (Self, oneshot::Receiver<T>) {
        let (sender, receiver) = oneshot::channel();
        (Self { sender, room: None }, receiver)
    }

    /// Keeps the room of a write reserved until the write is applied or has failed.
    pub(crate) fn holding(self, room: Option<Arc<ReservedRoom>>) -> Self {
        Self { room, ..self }
    }

    /// Does nothing if the client has left.
    pub(crate) fn send(self, answer: T) {
        let _ = self.sender.send(answer);
    }
}

impl<T: std::fmt::Debug> Waiter for Reply<T> {
    fn is_waiting(&self) -> bool {
        !self.sender.is_closed()
    }

    fn awaits_entry(&self) -> bool {
        self.is_waiting() || self.room.as_ref().is_some_and(|room| !room.is_overdue())
    }
}

/// Identifies a stream that a peer has opened.
#[derive(Clone, Debug)]
pub(crate) struct StreamId {
    /// The number of the stream. A later stream has a higher number.
    pub(crate) number: u64,
    /// Cancelled when commands arrive on this stream after the peer has opened a later one.
    pub(crate) superseded: CancellationToken,
}

/// Requests from clients of this member, and those that other members forward.
#[derive(Debug)]
pub(crate) enum ClientRequest {
    /// A write, a linearizable read or a renewal of leases.
    Driver(DriverInput),
    /// Append commands that another member forwarded for its clients.
    Forwarded {
        from: MemberId,
        stream: StreamId,
        /// The encoded commands. Each may only be appended in the given term.
        commands: Vec<(Term, Bytes)>,
    },
    /// A member opened a new stream. Commands from its earlier streams are refused from now on.
    StreamOpened {
        from: MemberId,
        stream: u64,
        /// Receives the ID of the last log entry if this member leads.
        reply: oneshot::Sender<(Option<LogId>, Option<raftery_driver::Stamp>)>,
    },
}
