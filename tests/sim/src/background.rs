//! The state of a member's background work, which consists of the values that the server uses.

use std::time::Duration;

use fastrand::Rng;
use raftery_raft::{Instant, MemberId};
use raftery_state::{Compactor, HistoryRetention, Quota, SpaceAlarm};

/// No store reaches this quota.
const UNLIMITED: Quota = Quota {
    bytes: 1 << 40,
    request_bytes_max: 3 << 10,
    compacts: false,
};
/// How long a member expects a due compaction. It is short, like all timers outside of a cloud.
const COMPACTION_TIMEOUT: Duration = Duration::from_millis(500);

/// The quota and the automatic compaction of all members. The quota raises alarms, but clients ignore it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SpaceSettings {
    pub(crate) quota: Quota,
    retention: Option<HistoryRetention>,
}

impl SpaceSettings {
    pub(crate) const USUAL: Self = Self {
        quota: UNLIMITED,
        retention: None,
    };

    pub(crate) fn random(rng: &mut Rng) -> Self {
        let mut settings = Self::USUAL;
        match rng.u8(0..8) {
            0 => settings.quota.bytes = rng.u64(8 << 10..24 << 10),
            1 => {
                (settings.quota.bytes, settings.quota.compacts) =
                    (rng.u64(8 << 10..24 << 10), true);
            }
            2 => settings.retention = Some(HistoryRetention::Periodic(Duration::from_millis(300))),
            _ => {}
        }
        settings
    }

    /// Returns true if only full disks raise alarms.
    pub(crate) fn is_unlimited(self) -> bool {
        self.quota.bytes == UNLIMITED.bytes
    }
}

#[derive(Debug)]
pub(crate) struct Background {
    pub(crate) alarm: SpaceAlarm,
    pub(crate) compactor: Option<Compactor>,
    /// Whether a report of space is under way.
    pub(crate) is_reporting: bool,
    /// Whether a compaction is under way.
    pub(crate) is_compacting: bool,
}

impl Background {
    pub(crate) fn new(now: Instant, member: MemberId, settings: SpaceSettings) -> Self {
        Self {
            alarm: SpaceAlarm::new(now, member, settings.quota, COMPACTION_TIMEOUT),
            compactor: settings.retention.map(Compactor::new),
            is_reporting: false,
            is_compacting: false,
        }
    }
}
