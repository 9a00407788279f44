//! The cluster version: waits for one, describes it, and ends the trial period after an upgrade.

use std::time::Duration;

use raftery_config::oldest_release;
use raftery_proto::upgrade as pb;
use raftery_state::{ClusterVersion, Trial};
use tokio::time::{Instant, sleep};
use tonic::Code;
use tracing::info;

use super::Handle;
use crate::background::cluster_version;
use crate::error::RequestError;
use crate::transport::peer_versions::millis_rounded_up;

/// The leader raises the cluster version within this time, if all members are there.
const VERSION_WAIT_MAX: Duration = Duration::from_secs(3);
const VERSION_CHECK_PERIOD: Duration = Duration::from_millis(20);

impl Handle {
    /// Returns the cluster version and its trial, as this member sees them.
    #[must_use]
    pub fn versions(&self) -> pb::Versions {
        let version = self.view().cluster_version().0;
        pb::Versions {
            cluster_version: version,
            oldest_release: oldest_release(version).to_owned(),
            trial_seconds: self.time_in_trial().as_secs(),
            trial: self.trial().map(|trial| pb::Trial {
                next_version: trial.next.0,
                next_oldest_release: oldest_release(trial.next.0).to_owned(),
                remaining_ms: trial.remaining.map(millis_rounded_up),
                awaits_member: trial.awaits_member,
            }),
        }
    }

    /// Returns how long this member has run with support for a higher cluster version than the present one.
    #[must_use]
    pub fn time_in_trial(&self) -> Duration {
        match self.running() {
            Ok(running) if self.view().cluster_version() < running.me.cluster_version_max => {
                running.me.trial.clock().has_run()
            }
            Ok(_) | Err(_) => Duration::ZERO,
        }
    }

    /// Ends the trial, and waits until this member has applied `version`.
    ///
    /// # Errors
    /// If this member does not lead, or if a member is not connected or does not support the version.
    pub async fn finalize_upgrade(&self, version: ClusterVersion) -> Result<(), RequestError> {
        self.linearizable_barrier().await?;
        let running = self.running()?;
        let give_up_at = Instant::now() + running.request_timeout;
        let (plan, membership) = cluster_version::plan(running);
        if self.view().cluster_version() >= version {
            return Ok(());
        }
        if !running.is_leader() {
            let leader = running.shared.leader();
            return Err(RequestError::NotLeader { leader });
        }
        if plan.trial.is_some_and(|trial| trial.awaits_member) {
            return Err(failed_precondition(
                "a member is not connected to the leader, and may run an earlier release. Start it, or remove it \
                 from the cluster"
                    .to_owned(),
            ));
        }
        if plan.trial.map(|trial| trial.next).max(plan.raise_to) < Some(version) {
            return Err(failed_precondition(format!(
                "a member does not support cluster version {version}. Upgrade all members first"
            )));
        }
        info!(%version, "ending the upgrade trial on request");
        cluster_version::propose(running, version, membership);
        while self.view().cluster_version() < version {
            if Instant::now() >= give_up_at {
                return Err(RequestError::TimedOut);
            }
            sleep(VERSION_CHECK_PERIOD).await;
        }
        Ok(())
    }

    fn trial(&self) -> Option<Trial> {
        cluster_version::plan(self.running().ok()?).0.trial
    }

    /// Waits for a version that a new cluster reaches just after its bootstrap. Returns false if it does not come.
    pub(super) async fn reaches_version(&self, version: ClusterVersion) -> bool {
        let give_up_at = Instant::now() + VERSION_WAIT_MAX;
        while self.view().cluster_version() < version && Instant::now() < give_up_at {
            sleep(VERSION_CHECK_PERIOD).await;
        }
        self.view().cluster_version() >= version
    }
}

fn failed_precondition(message: String) -> RequestError {
    let code = Code::FailedPrecondition.into();
    RequestError::FromLeader { code, message }
}
