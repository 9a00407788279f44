//! Refuses writes that add data if the store would exceed its quota.

use tokio::time::{Instant, timeout_at};

use super::Client;
use crate::error::RequestError;
use crate::quota::Quota;
use crate::running::RunningMember;

/// The room that a new lease needs in the quota, as in etcd.
pub(super) const LEASE_BYTES: u64 = 64;

impl Client {
    /// Returns true if the quota has room for so many more bytes now.
    pub(super) fn fits_quota(&self, running: &RunningMember, added_bytes: u64) -> bool {
        running.shared.logical_bytes() + added_bytes <= self.handle().quota_bytes()
    }

    /// Waits for room in the quota as long as a compaction is due, but no longer than for any request.
    pub(super) async fn wait_for_quota(
        &self,
        running: &RunningMember,
        added_bytes: u64,
    ) -> Result<(), RequestError> {
        let quota = Quota::new(self.handle().config());
        let deadline = Instant::now() + running.request_timeout;
        let mut applied = running.applied.clone();
        loop {
            applied.mark_unchanged();
            // Both decisions need the same size, since a compaction may be applied between them.
            let bytes = running.shared.logical_bytes();
            if bytes + added_bytes <= self.handle().quota_bytes() {
                return Ok(());
            }
            if !quota.is_compaction_due(&running.shared, bytes) {
                return Err(RequestError::NoSpace);
            }
            match timeout_at(deadline, applied.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(RequestError::Stopped),
                Err(_) if running.shared.leader().is_none() => return Err(RequestError::NoLeader),
                Err(_) => return Err(RequestError::NoSpace),
            }
        }
    }
}
