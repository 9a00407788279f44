//! Waits for a cluster version, which a new cluster reaches only a moment after its start.

use std::time::Duration;

use raftery_state::{ClusterVersion, ImportError};
use tokio::time::{Instant, sleep};

use super::Handle;
use crate::error::RequestError;

/// The leader raises the cluster version within this time, if all members are there.
const VERSION_WAIT_MAX: Duration = Duration::from_secs(3);
const VERSION_CHECK_PERIOD: Duration = Duration::from_millis(20);

impl Handle {
    pub(crate) async fn wait_for_version_with_users(&self) -> Result<(), RequestError> {
        self.wait_for_version(
            ClusterVersion::USERS,
            ImportError::OldMember,
            ImportError::AwaitsMembers,
        )
        .await
    }

    /// Fails at once with `if_old` if a member is known to be too old, and later with `if_late`.
    pub(super) async fn wait_for_version<E: Into<RequestError>>(
        &self,
        version: ClusterVersion,
        if_old: E,
        if_late: E,
    ) -> Result<(), RequestError> {
        let members = self.running()?.shared.members();
        let give_up_at = Instant::now() + VERSION_WAIT_MAX;
        while self.cluster_version() < version {
            let is_old = |id: &_| {
                self.cluster_version_of(*id)
                    .is_some_and(|highest| highest < version)
            };
            if members.borrow().keys().any(is_old) {
                return Err(if_old.into());
            }
            if Instant::now() >= give_up_at {
                return Err(if_late.into());
            }
            sleep(VERSION_CHECK_PERIOD).await;
        }
        Ok(())
    }
}
