//! The highest cluster version that each connected peer supports.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use raftery_raft::MemberId;
use raftery_state::ClusterVersion;

/// The highest supported cluster version of each connected peer, from its handshake.
#[derive(Debug, Default)]
pub(crate) struct PeerVersions(Mutex<BTreeMap<MemberId, ClusterVersion>>);

impl PeerVersions {
    fn peers(&self) -> MutexGuard<'_, BTreeMap<MemberId, ClusterVersion>> {
        self.0.lock().expect("no holder of the lock panics")
    }

    /// Records the version from a peer's handshake.
    pub(crate) fn on_connected(&self, peer: MemberId, highest: ClusterVersion) {
        self.peers().insert(peer, highest);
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
        self.peers().get(&peer).copied()
    }
}
