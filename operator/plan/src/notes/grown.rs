//! The notes about volumes that grow.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// How far the volumes and the quota have grown beyond the spec.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Grown {
    /// The size that existing claims should ask for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requested_bytes: Option<u64>,
    /// The size of new claims. A member's volume has reached it, so the storage can provide it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reached_bytes: Option<u64>,
    /// The default quota. It stays without `spec.storage.maxSize`, because the data may need it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota_bytes: Option<u64>,
    /// Since when a member's volume has been smaller than requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) expanding_since: Option<Timestamp>,
    /// A ResourceQuota leaves no room for `requested_bytes` and a replacement.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_held: bool,
    /// The size of new claims while the usual one cannot be had.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fallback_bytes: Option<u64>,
    /// Since when a pod has waited for a new volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) lacking_since: Option<Timestamp>,
}

impl Grown {
    /// Returns the size to which existing claims are expanded now.
    pub fn expansion_bytes(&self) -> Option<u64> {
        self.requested_bytes.filter(|_| !self.is_held)
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
