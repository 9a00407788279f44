//! The purposes for which clients hold memory, and the rules of each.

use crate::limits::pool::Ceiling;

/// The memory charged for an open stream or a waiting lock, without its events.
pub const STREAM_BYTES: u64 = 12 << 10;
/// The memory charged for a connection, without its calls. This includes the kernel's socket.
pub(super) const CONNECTION_BYTES: u64 = 32 << 10;
pub(super) const TLS_BYTES: u64 = 10 << 10;
/// The memory charged for a call in flight, without a large request or response.
pub(super) const CALL_BYTES: u64 = 16 << 10;
/// Reserves are measured in this fraction of the clients' memory.
pub(super) const RESERVE_PARTS: u64 = 256;

/// A purpose for which clients hold memory. Each has a pool.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MemoryUse {
    /// Answers that are reserved before they are read.
    Answers,
    /// Answers that can't wait for memory, such as those of small writes.
    UnreadAnswers,
    /// Events that watchers haven't read.
    WatchEvents,
    /// The watchers themselves.
    Watchers,
    /// Requests of clients, from their first byte until they are answered.
    Requests,
    /// The number of calls in flight.
    Calls,
    /// The number of open streams and waiting locks.
    Streams,
    /// Connections to the client ports.
    Connections,
    /// Incomplete requests on the peer port.
    PeerRequests,
    /// Incomplete requests on the admin port.
    AdminRequests,
    /// Unread pages of the ledger.
    LedgerPages,
    /// The unsent data of connections that send much.
    SendBuffers,
}

pub(super) struct Rules {
    pub(super) name: &'static str,
    /// The bytes for which an amount of one counts.
    pub(super) unit: u64,
    pub(super) ceiling: Ceiling,
    pub(super) reserve_parts: u64,
}

impl MemoryUse {
    /// In the order of their declaration.
    pub(super) const ALL: [Self; 12] = [
        Self::Answers,
        Self::UnreadAnswers,
        Self::WatchEvents,
        Self::Watchers,
        Self::Requests,
        Self::Calls,
        Self::Streams,
        Self::Connections,
        Self::PeerRequests,
        Self::AdminRequests,
        Self::LedgerPages,
        Self::SendBuffers,
    ];

    /// Answers and events can wait, so together they leave room for the uses that would be refused.
    pub(super) fn rules(self) -> Rules {
        use Ceiling::{Lasting, Sixteenths};
        let (name, unit, ceiling, reserve_parts) = match self {
            Self::Answers => ("answers", 1, Sixteenths(8), 8),
            Self::UnreadAnswers => ("unread_answers", 1, Sixteenths(2), 2),
            Self::WatchEvents => ("watch_events", 1, Sixteenths(6), 4),
            Self::Watchers => ("watchers", 1, Lasting, 1),
            Self::Requests => ("requests", 1, Sixteenths(5), 4),
            Self::Calls => ("calls", CALL_BYTES, Sixteenths(10), 1),
            Self::Streams => ("streams", STREAM_BYTES, Lasting, 3),
            Self::Connections => ("connections", 1, Lasting, 3),
            Self::PeerRequests => ("peer_requests", 1, Sixteenths(1), 1),
            Self::AdminRequests => ("admin_requests", 1, Sixteenths(1), 1),
            Self::LedgerPages => ("ledger_pages", 1, Sixteenths(1), 1),
            // A connection that gets nothing sends in smaller pieces, so it needs no reserve.
            Self::SendBuffers => ("send_buffers", 1, Sixteenths(2), 0),
        };
        Rules {
            name,
            unit,
            ceiling,
            reserve_parts,
        }
    }
}
