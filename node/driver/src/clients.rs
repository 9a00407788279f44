//! The driver's view of its member's clients, and their time limits.

use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use raftery_raft::{Instant, ProposeError};

use crate::link::Refusal;

/// How long to wait before a command that was not appended is proposed again.
pub const RETRY_AFTER: Duration = Duration::from_millis(10);

/// The number of low bits of [`Proposal::caller`] that identify the connection. The bits above them are the number of
/// the user at this member, or 0 without a user.
pub const CALLER_CONNECTION_BITS: u32 = 40;

/// The host's ways to answer clients. The driver only keeps these values, and returns them in effects.
pub trait Clients: Debug {
    /// Waits until a command or a change of membership is applied.
    type Writer: Waiter;
    /// Waits until a linearizable read may proceed.
    type Reader: Waiter;
    /// Waits for the times to live of renewed leases.
    type Renewer: Waiter;
}

/// A client that waits for an answer.
pub trait Waiter: Debug {
    /// Returns false once the client has left, or its time is over.
    fn is_waiting(&self) -> bool;

    /// Returns true if the driver must keep this value while its command is in flight, even if the client has left.
    fn awaits_entry(&self) -> bool {
        self.is_waiting()
    }
}

/// A command of this member or of one of its clients.
#[derive(Debug)]
pub struct Proposal<W> {
    /// The encoded command.
    pub data: Bytes,
    /// The number of this attempt, as encoded in `data`.
    pub request: u64,
    /// Whether a follower may forward the command to the leader. Otherwise it refuses the command.
    pub may_forward: bool,
    /// Identifies the client's user and connection ([`CALLER_CONNECTION_BITS`]). When writes have to wait, users take
    /// turns, and then each user's connections.
    pub caller: u64,
    /// The client.
    pub client: W,
}

/// Why a client gets no answer from an applied entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WriteError {
    /// The command isn't in the log and never will be.
    Refused(Refusal),
    /// This member's Raft did not append the command.
    Raft(ProposeError),
    /// The command may or may not be applied.
    FateUnknown,
}

/// Returns how long a request may wait without progress. As in etcd, that is 5 s and time for two elections.
#[must_use]
pub fn request_timeout(election_timeout: Duration) -> Duration {
    Duration::from_secs(5) + election_timeout * 2
}

/// Returns when a write fails that `began` then. The time counts from `last_turn`
/// ([`Driver::last_turn`](crate::Driver::last_turn)) if that is later: a queue that moves is no failure.
#[must_use]
pub fn write_deadline(began: Instant, last_turn: Instant, request_timeout: Duration) -> Instant {
    began.max(last_turn) + request_timeout
}
