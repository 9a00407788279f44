//! Refuses writes that add data if the store would exceed its quota, and raises the alarm NOSPACE then.

use std::sync::Arc;

use raftery_state::Quota;
use raftery_state::command::Command;
use tokio::time::{Instant, timeout_at};

use super::Client;
use crate::error::RequestError;
use crate::running::RunningMember;

/// The room that a new lease needs in the quota, as in etcd.
pub(super) const LEASE_BYTES: u64 = 64;

impl Client {
    /// Waits for room in the quota as long as a compaction is due, but no longer than for any request.
    pub(super) async fn wait_for_quota(
        &self,
        running: &Arc<RunningMember>,
        added_bytes: u64,
    ) -> Result<(), RequestError> {
        let quota = running.quota();
        let deadline = Instant::now() + running.request_timeout;
        let (shared, mut applied) = (&running.shared, running.applied.clone());
        loop {
            applied.mark_unchanged();
            // Both decisions need the same size, since a compaction may be applied between them.
            let bytes = shared.logical_bytes();
            if quota.fits(bytes, added_bytes) {
                return Ok(());
            }
            if !quota.is_compaction_due(bytes, shared.live_bytes(), &shared.alarms()) {
                return Err(self.refuse_for_space(running, quota));
            }
            match timeout_at(deadline, applied.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return Err(RequestError::Stopped),
                Err(_) if running.shared.leader().is_none() => return Err(RequestError::NoLeader),
                Err(_) => return Err(self.refuse_for_space(running, quota)),
            }
        }
    }

    /// Returns the refusal, and raises this member's alarm. [`crate::background::report_space`] ends it.
    fn refuse_for_space(&self, running: &Arc<RunningMember>, quota: Quota) -> RequestError {
        let (id, shared) = (running.me.id, &running.shared);
        if quota.is_tight(shared.logical_bytes())
            && !shared.alarms().lacks_space(id)
            && let Ok(reporting) = Arc::clone(&self.shared.reporting_space).try_lock_owned()
        {
            let running = Arc::clone(running);
            tokio::spawn(async move {
                let _reporting = reporting;
                let report = Command::ReportSpace {
                    id: id.0,
                    has_space: false,
                };
                // After an error, the next refusal tries again.
                let _ = running.proposer.replicate(&report).await;
            });
        }
        RequestError::NoSpace
    }
}
