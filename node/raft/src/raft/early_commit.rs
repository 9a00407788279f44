//! A follower learns of a commit a round trip before its leader could tell it.
//!
//! If the two are a majority, an entry of the present term is committed once both have persisted it. So the leader
//! *announces* how far its own log is durable. A client may then have its answer before the leader knows of the
//! commit, and therefore no later read is granted until the leader has committed all that it has announced.

use super::Raft;
use crate::role::Role;
use crate::{LogId, LogIndex, MemberId, ShortcutCounts};

/// Reads wait for announced entries, so those must not take long to send.
const ANNOUNCED_BYTES_MAX: usize = 64 << 10;

impl Raft {
    /// Returns the last entry that is durable on this member's disk.
    #[must_use]
    pub fn durable_index(&self) -> LogIndex {
        self.log.durable()
    }

    /// Returns how often this member has taken the shortcuts for followers.
    #[must_use]
    pub fn shortcut_counts(&self) -> ShortcutCounts {
        self.shortcut_counts
    }

    /// Returns the entry that this leader may pass to [`Raft::on_announced`] of the member `to`, if there is one.
    pub fn announce(&mut self, to: MemberId) -> Option<LogId> {
        let (term, index) = (self.term, self.log.durable());
        // Reads by a lease are meant to wait for nobody.
        let may_announce = index > self.log.commit()
            && self.is_majority_with(to)
            && self.valid_lease_until().is_none();
        match &mut self.role {
            Role::Leader(leader)
                if may_announce && leader.uncommitted_bytes <= ANNOUNCED_BYTES_MAX =>
            {
                leader.reads.announced = index;
                Some(LogId { term, index })
            }
            _ => None,
        }
    }

    /// Takes the result of [`Raft::announce`], which may be lost, late or ahead of the entries.
    pub fn on_announced(&mut self, from: MemberId, last: LogId) {
        if let Role::Follower(follower) = &mut self.role
            && (follower.leader, self.term) == (Some(from), last.term)
        {
            follower.announced = follower.announced.max(last.index);
            self.commit_announced();
        }
    }

    pub(super) fn commit_announced(&mut self) {
        let before = self.log.commit();
        if let Role::Follower(follower) = &self.role
            && self.pending_install.is_none()
        {
            self.commit_to(follower.announced.min(follower.reported));
        }
        self.shortcut_counts.early_commits += self.log.commit().0 - before.0;
    }
}
