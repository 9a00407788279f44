//! Derives a member's quota from its settings.

use raftery_config::{AutoCompaction, NodeConfig};
use raftery_state::Quota;

/// The settings of the quota. Whether it compacts can depend on the replicated state.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QuotaSettings {
    of_mode: Quota,
    compacts: Option<bool>,
    has_retention: bool,
}

impl QuotaSettings {
    pub(crate) fn of(config: &NodeConfig) -> Self {
        Self {
            of_mode: Quota {
                bytes: config.quota_backend_bytes,
                request_bytes_max: config.max_request_bytes as u64,
                compacts: config.auto_compaction == Some(AutoCompaction::Quota),
            },
            compacts: config.auto_compaction_at_quota,
            has_retention: (config.auto_compaction).is_some_and(|it| it != AutoCompaction::Quota),
        }
    }

    /// Returns whether quotas by prefix would shorten a retention although nobody has chosen that.
    pub(crate) fn is_compaction_undecided(self) -> bool {
        self.has_retention && self.compacts.is_none()
    }

    pub(crate) fn quota(self, has_rules: bool) -> Quota {
        self.of_mode.beside_retention(self.compacts, has_rules)
    }
}
