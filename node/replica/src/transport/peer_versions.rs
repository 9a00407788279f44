//! The highest cluster version that each connected peer supports.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use raftery_raft::{MemberId, Membership};
use raftery_state::{ClusterVersion, Members};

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

    /// Returns the highest version that all members support. This member `me` supports `highest`. Returns
    /// `None` if a member isn't connected. One that has never had a disk has run no build, and doesn't count.
    #[must_use]
    pub(crate) fn highest_common(
        &self,
        me: MemberId,
        highest: ClusterVersion,
        membership: &Membership,
        records: &Members,
    ) -> Option<ClusterVersion> {
        let has_disk = |id: &MemberId| {
            records
                .get(id)
                .is_none_or(|record| record.incarnation.is_some())
        };
        let others = membership.members().filter(|id| *id != me);
        let mut others = others.filter(|id| self.is_connected(*id) || has_disk(id));
        others.try_fold(highest, |common, id| Some(common.min(self.get(id)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: MemberId = MemberId(1);

    fn three_with_a_learner() -> Membership {
        Membership {
            voters: [1, 2, 3].map(MemberId).into(),
            learners: [MemberId(4)].into(),
            ..Membership::default()
        }
    }

    #[test]
    fn the_common_version_needs_every_voter_and_learner_connected() {
        let members = three_with_a_learner();
        let versions = PeerVersions::default();
        let common = || versions.highest_common(ME, ClusterVersion(3), &members, &Members::new());
        versions.on_connected(MemberId(2), ClusterVersion(3));
        versions.on_connected(MemberId(3), ClusterVersion(7));
        assert_eq!(common(), None, "member 4 isn't connected yet");
        versions.on_connected(MemberId(4), ClusterVersion(1));
        assert_eq!(common(), Some(ClusterVersion(1)));
        versions.on_connected(MemberId(4), ClusterVersion(4));
        assert_eq!(common(), Some(ClusterVersion(3)));
        versions.on_disconnected(MemberId(2));
        assert_eq!(common(), None, "member 2 may come back with another build");
    }
}
