//! Refuses writes that add data when the store has reached its quota.

use std::sync::Arc;

use raftery_store::{WriteOp, WriteResult};

use super::{Handle, Header, spawn_write};
use crate::answers::ReservedMemory;
use crate::error::RequestError;
use crate::running::RunningMember;

/// The most writes with `ignore_value` that a member has under way. Further ones wait.
pub(super) const KEEPING_WRITES_MAX: usize = 4;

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

    pub(super) fn is_over_quota(&self, running: &RunningMember) -> bool {
        running.shared.logical_bytes() >= self.quota_bytes()
    }

    /// Returns the quota: the most bytes of keys and values that this member accepts.
    #[must_use]
    pub fn quota_bytes(&self) -> u64 {
        self.shared.config.quota_backend_bytes
    }
}
