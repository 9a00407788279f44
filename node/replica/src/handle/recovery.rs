//! Moved data, and the operator's request to continue alone.

use raftery_raft::MemberId;
use tracing::warn;

use super::MemberChanges;
use crate::data::last_recovery;
use crate::data::moved::MovedMember;
use crate::data::recovery::{RecoverError, record_request};
use crate::tasks::driver::Input;

impl MemberChanges<'_> {
    /// Records that no member runs, because the data is a copy. Only the first call counts.
    pub fn set_moved(&self, moved: MovedMember) {
        let _ = self.shared.moved.set(moved);
    }

    /// Describes the node's data if it is a copy from other addresses.
    #[must_use]
    pub fn moved(&self) -> Option<&MovedMember> {
        self.shared.moved.get()
    }

    /// Records durably that this member continues alone, and then asks the process to start again.
    /// With a `bump`, the revision rises by it, and the old lineage ends.
    ///
    /// # Errors
    /// See [`RecoverError`].
    pub async fn recover(
        &self,
        member: MemberId,
        lineage: u64,
        bump: u64,
    ) -> Result<(), RecoverError> {
        self.check_recovery(member, lineage)?;
        let handle = self.0.clone();
        // The thread goes on if the caller leaves, so a recorded request never waits for a later start.
        let recorded = tokio::task::spawn_blocking(move || {
            let shared = &handle.shared;
            let _alone = shared.recording_recovery.blocking_lock();
            if !shared.restart.is_cancelled() {
                record_request(&shared.config, lineage, bump)?;
                warn!(
                    "the operator is recovering the cluster from this member: restarting as the only member"
                );
                shared.restart.cancel();
            }
            Ok(())
        });
        recorded.await.map_err(std::io::Error::other)?
    }

    /// Adds this member's last forced recovery to its administrative actions. This blocks.
    pub fn recall_last_recovery(&self) {
        if let Some(action) = last_recovery::action(self.config()) {
            self.actions().record(action);
        }
    }

    /// Ends this member, because another one has continued alone.
    ///
    /// # Errors
    /// If this node isn't that member in that lineage.
    pub fn end_lineage(&self, member: MemberId, lineage: u64) -> Result<(), RecoverError> {
        if !self.is_managed() {
            return Err(RecoverError::NotManaged);
        }
        let running = self.running_cell().get().ok_or(RecoverError::Blank)?;
        if (running.me.id, running.me.lineage) != (member, lineage) {
            let (member, lineage) = (running.me.id, running.me.lineage);
            return Err(RecoverError::OtherIdentity { member, lineage });
        }
        // An error means that the driver has ended already.
        let _ = running.driver.inputs.send(Input::LineageEnded);
        Ok(())
    }

    /// Returns the lineages that this one has replaced after a lost quorum, oldest first.
    #[must_use]
    pub fn ended_lineages(&self) -> Vec<u64> {
        let running = self.running_cell().get();
        running
            .map(|running| running.shared.ended_lineages())
            .unwrap_or_default()
    }

    /// Completes once the process must start again to recover.
    pub async fn recovery_recorded(&self) {
        self.shared.restart.cancelled().await;
    }

    fn check_recovery(&self, member: MemberId, lineage: u64) -> Result<(), RecoverError> {
        if !self.is_managed() {
            return Err(RecoverError::NotManaged);
        }
        let (own, is_member, may_have_quorum) = match (self.moved(), self.running_cell().get()) {
            (Some(moved), _) => {
                let own = (moved.identity.member_id, moved.identity.lineage);
                (own, moved.can_continue_alone, false)
            }
            (None, Some(running)) => {
                let (me, raft) = (&running.me, running.raft_status());
                // After a start and during an election, members of a healthy cluster know no leader either.
                let is_leaderless = raft.leader.is_none() && *running.is_leaderless.borrow();
                let is_member = raft.membership.contains(me.id);
                ((me.id, me.lineage), is_member, !is_leaderless)
            }
            (None, None) => return Err(RecoverError::Blank),
        };
        if own != (member, lineage) {
            let (member, lineage) = own;
            return Err(RecoverError::OtherIdentity { member, lineage });
        }
        if may_have_quorum {
            return Err(RecoverError::HasLeader);
        }
        is_member.then_some(()).ok_or(RecoverError::NotMember)
    }
}
