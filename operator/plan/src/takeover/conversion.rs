//! Protects the volumes of a cluster that was taken over, until their nodes have converted them.
//!
//! The main plan takes a claim without a member's mark for empty, and the old operator marked none.
//! So the notes list the old claims. Each keeps its pod, and a node that fails to convert it does
//! not count as silent.

use std::collections::BTreeMap;

use crate::decision::Decision;
use crate::disks;
use crate::health::EXIT_DATA_DAMAGED;
use crate::notes::Notes;
use crate::observed::Exit;
use crate::view::{ClusterView, Presence};

const EXIT_REMOVED: i32 = 10;

impl Notes {
    /// Returns the notes with which the main plan begins after a takeover. `claims` are the UIDs of
    /// the volume claims by ordinal.
    #[must_use]
    pub fn after_takeover(&self, claims: BTreeMap<u32, String>) -> Self {
        Self {
            founded: self.founded,
            // The ID of a cluster that was never opened would allow to wipe its volumes.
            cluster_id: self.cluster_id.filter(|_| self.founded),
            old_claims: claims.into_iter().collect(),
            ..Self::default()
        }
    }
}

/// Marks the old claims of all members, even silent ones, so that a user can have them replaced.
pub(crate) fn mark_old_claims(view: &ClusterView<'_>) -> Option<Decision> {
    let members = view.members.iter().copied();
    members
        .filter(|placed| view.has_old_claim(placed.ordinal))
        .filter(|placed| view.presence(*placed) != Presence::OtherDisk)
        .filter_map(|placed| disks::mark(view, placed))
        .find(|mark| mark.step.is_some())
}

impl ClusterView<'_> {
    /// Forgets the old claims that are gone, and those whose content is known. The cache may lack a
    /// claim that has just got its labels, so a missing one stays.
    pub(crate) fn refresh_old_claims(&mut self) {
        let mut claims = std::mem::take(&mut self.notes.old_claims);
        claims.retain(|(ordinal, uid)| {
            self.claim(*ordinal).is_none_or(|claim| {
                let node = self.node(*ordinal);
                let is_known =
                    node.is_some_and(|node| node.identity.is_none() || claim.member.is_some());
                claim.version.uid == *uid && !claim.terminating && !is_known
            })
        });
        self.notes.old_claims = claims;
    }

    /// Returns the number of pods that gives each old claim a node.
    pub(crate) fn pods_for_old_claims(&self) -> u32 {
        let claims = self.notes.old_claims.iter();
        claims.map(|(ordinal, _)| ordinal + 1).max().unwrap_or(0)
    }

    /// Returns whether the volume at this ordinal may still have the old format.
    pub(crate) fn may_be_converting(&self, ordinal: u32) -> bool {
        self.has_old_claim(ordinal) && self.node(ordinal).is_none()
    }

    /// Returns whether an exit may only mean that the conversion lacked time, space or memory. The
    /// old data is intact then.
    pub(crate) fn is_failed_conversion(&self, ordinal: u32, exit: &Exit) -> bool {
        self.may_be_converting(ordinal) && !matches!(exit.code, EXIT_REMOVED | EXIT_DATA_DAMAGED)
    }

    fn has_old_claim(&self, ordinal: u32) -> bool {
        self.notes.old_claims.iter().any(|(old, _)| *old == ordinal)
    }
}
