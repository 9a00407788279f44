//! Refuses writes that add data if the store would exceed its quota.

use std::sync::Arc;

use raftery_config::NodeConfig;
use raftery_store::{WriteOp, WriteResult};

use super::{Handle, Header, spawn_write};
use crate::answers::ReservedMemory;
use crate::error::RequestError;
use crate::running::RunningMember;

/// The most writes with `ignore_value` that a member has under way. Further ones wait.
pub(super) const KEEPING_WRITES_MAX: usize = 4;

/// The room that a new lease needs in the quota, as in etcd.
const LEASE_BYTES: u64 = 64;
/// The alarm is raised at most this fraction (1/16) below the quota, even if requests may be larger.
const ALARM_FRACTION: u64 = 16;

/// Returns the size of the store from which on a member reports NOSPACE: the largest writes no longer
/// fit then. A store whose writes are refused never reaches the quota itself.
pub(crate) fn alarm_bytes(config: &NodeConfig) -> u64 {
    let quota = config.quota_backend_bytes;
    quota - (config.max_request_bytes as u64).min(quota / ALARM_FRACTION)
}

impl Handle {
    /// Replicates a write with `ignore_value`. A request of a few bytes can write megabytes, so the limit on
    /// proposed bytes doesn't hold it back. Thousands would pass the check of the quota before the first one
    /// is applied, and then fill the disks of all members.
    pub(super) async fn write_keeping_values(
        &self,
        op: WriteOp,
    ) -> Result<(Header, WriteResult, Option<ReservedMemory>), RequestError> {
        let timeout = self.running_and_serving()?.request_timeout;
        let permit = Arc::clone(&self.shared.keeping_values).acquire_owned();
        let Ok(Ok(permit)) = tokio::time::timeout(timeout, permit).await else {
            return Err(RequestError::TooManyRequests);
        };
        let handle = self.clone();
        spawn_write(permit, async move { handle.check_and_write(op).await }).await
    }

    /// Returns true if the quota has no room for another lease.
    pub(super) fn is_over_quota(&self, running: &RunningMember) -> bool {
        self.exceeds_quota(running, LEASE_BYTES)
    }

    pub(super) fn exceeds_quota(&self, running: &RunningMember, added_bytes: u64) -> bool {
        running.shared.logical_bytes() + added_bytes > self.quota_bytes()
    }

    /// Returns the quota: the most bytes of keys and values that this member accepts.
    #[must_use]
    pub fn quota_bytes(&self) -> u64 {
        self.shared.config.quota_backend_bytes
    }
}
