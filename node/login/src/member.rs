//! What tokens need to know about the member that reads them.

use raftery_replica::handle::Handle;
use raftery_replica::identity::is_recovered_lineage;

/// A running member. Times are those of [`Handle::steady_ms`].
pub(crate) trait Member: Send + Sync {
    /// Returns the member's lineage if it has a key of its own.
    fn recovered_lineage(&self) -> Option<u64>;

    /// Returns true if a forced recovery has abandoned this lineage.
    fn has_abandoned(&self, lineage: u64) -> bool;

    /// Returns when a member last answered that knows only the cluster's key.
    fn last_older_peer_ms(&self) -> Option<u64>;

    /// Returns when a simple token with this stamp was issued.
    fn issued_ms(&self, stamp: u64) -> u64;
}

impl Member for Handle {
    fn recovered_lineage(&self) -> Option<u64> {
        let lineage = self.lineage();
        is_recovered_lineage(lineage).then_some(lineage)
    }

    fn has_abandoned(&self, lineage: u64) -> bool {
        self.membership().ended_lineages().contains(&lineage)
    }

    fn last_older_peer_ms(&self) -> Option<u64> {
        self.older_peer_heard_ms()
    }

    fn issued_ms(&self, stamp: u64) -> u64 {
        self.steady_ms_of_stamp(stamp)
    }
}
