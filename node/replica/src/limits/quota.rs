//! Derives a member's quota from its settings.

use raftery_config::{AutoCompaction, NodeConfig};
use raftery_state::Quota;

pub(crate) fn quota_of(config: &NodeConfig) -> Quota {
    Quota {
        bytes: config.quota_backend_bytes,
        request_bytes_max: config.max_request_bytes as u64,
        compacts: config.auto_compaction == Some(AutoCompaction::Quota),
    }
}
