//! Stores how long this member has run its build, for the trial period after an upgrade. Earlier releases ignore
//! the file. If it cannot be read or written, the trial only takes longer.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use raftery_config::{NodeConfig, UpgradeDelay};
use raftery_fs::{RealFs, small};
use raftery_state::{ClusterVersion, TrialClock, VersionConsent};
use tracing::warn;

const FILE: &str = "upgrade-trial";

#[derive(Clone, Debug)]
pub(crate) struct OwnTrial {
    path: PathBuf,
    period: Option<Duration>,
    at_start: TrialClock,
    /// Unlike the clock of Raft, this one stands still while the host is suspended.
    started: Instant,
}

impl OwnTrial {
    /// Continues the stored clock in the start that follows `boots_before` earlier ones.
    pub(crate) fn open(config: &NodeConfig, highest: ClusterVersion, boots_before: u64) -> Self {
        let path = config.data_dir.join(FILE);
        let stored = small::read(&RealFs, &path).ok().flatten();
        let stored = stored.and_then(|bytes| String::from_utf8(bytes).ok());
        Self {
            path,
            period: config.upgrade_delay.map(UpgradeDelay::period),
            at_start: TrialClock::resume(stored.as_deref(), highest, boots_before),
            started: Instant::now(),
        }
    }

    pub(crate) fn clock(&self) -> TrialClock {
        self.at_start.after(self.started.elapsed())
    }

    pub(crate) fn consent(&self) -> VersionConsent {
        self.clock().consent(self.period)
    }

    pub(crate) fn save_period(&self) -> Duration {
        TrialClock::save_period(self.started.elapsed())
    }

    /// Waits for the disk.
    pub(crate) fn save(&self) {
        if let Err(error) = small::replace(&RealFs, &self.path, self.clock().encode().as_bytes()) {
            warn!(%error, "cannot record the progress of the upgrade trial, so a restart will lengthen the trial");
        }
    }
}
