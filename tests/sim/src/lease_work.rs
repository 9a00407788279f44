//! What a running member knows about leases besides the replicated state.

use raftery_raft::{Instant, LogId, ReadId};
use raftery_state::{LeaseClock, LeaseExpiry};

/// Reads from this ID on are the members' own questions for the commit index.
pub(crate) const FIRST_QUESTION: ReadId = ReadId(1 << 62);

/// Advances the lease clock and revokes expired leases while the member leads.
#[derive(Debug)]
pub(crate) struct LeaseWork {
    pub(crate) clock: LeaseClock,
    pub(crate) expiry: LeaseExpiry,
    /// When the member last looked for expired leases.
    pub(crate) checked_at: Instant,
    /// When the member last asked for the leader's commit index.
    pub(crate) asked_at: Instant,
    /// The last command that revokes expired leases.
    pub(crate) revocation: LogId,
}

impl LeaseWork {
    pub(crate) fn new(clock: LeaseClock) -> Self {
        Self {
            clock,
            expiry: LeaseExpiry::default(),
            checked_at: Instant::default(),
            asked_at: Instant::default(),
            revocation: LogId::default(),
        }
    }
}
