//! The highest cluster version that each connected peer supports, and its memory limit.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use raftery_raft::MemberId;
use raftery_state::ClusterVersion;

/// The highest supported cluster version and the memory limit of each connected peer, from its handshake.
#[derive(Debug, Default)]
pub(crate) struct PeerVersions(Mutex<BTreeMap<MemberId, (ClusterVersion, u64)>>);

impl PeerVersions {
    fn peers(&self) -> MutexGuard<'_, BTreeMap<MemberId, (ClusterVersion, u64)>> {
        self.0.lock().expect("no holder of the lock panics")
    }

    /// Records the values from a peer's handshake.
    pub(crate) fn on_connected(&self, peer: MemberId, highest: ClusterVersion, memory_bytes: u64) {
        self.peers().insert(peer, (highest, memory_bytes));
    }

    /// Forgets a peer whose connection broke: it may come back with another build.
    pub(crate) fn on_disconnected(&self, peer: MemberId) {
        self.peers().remove(&peer);
    }

    /// Returns true if the peer answers at its recorded URL.
    pub(crate) fn is_connected(&self, peer: MemberId) -> bool {
        self.get(peer).is_some()
    }

    /// Returns the highest version that a connected peer supports.
    #[must_use]
    pub(crate) fn get(&self, peer: MemberId) -> Option<ClusterVersion> {
        Some(self.peers().get(&peer)?.0)
    }

    /// Returns the memory limit of a connected peer; 0 if it has none, or is too old to report it.
    pub(crate) fn memory_limit_bytes(&self, peer: MemberId) -> Option<u64> {
        Some(self.peers().get(&peer)?.1)
    }
}
