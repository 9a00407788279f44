//! What the simulation records about a handshake, whatever its messages contain.

use raftery_raft::Instant;

use super::history::History;

/// What a member really has when it takes part in a handshake.
#[derive(Clone, Copy, Debug)]
pub(super) struct Knowledge {
    pub(super) process: u64,
    pub(super) committed: History,
    /// What it has seen on the disk of the other member.
    pub(super) seen: History,
    /// The process of the other member that has signed for that.
    pub(super) seen_in: u64,
}

/// A peer has completed a handshake with a restored member, and has data that the restore has taken from that one.
#[derive(Debug)]
pub(super) struct Contact {
    pub(super) peer: usize,
    pub(super) peer_process: u64,
    pub(super) since: Instant,
    pub(super) newer: History,
    pub(super) is_witness: bool,
    /// The member's first response without that data.
    pub(super) stale_response: Option<(Instant, History)>,
}
