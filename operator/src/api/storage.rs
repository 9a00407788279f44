//! The volumes of the members, and the quota that they can hold.

use kube::KubeSchema;
use raftery_plan::Growth;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::invalid::{InvalidSpec, require};
use super::metadata::Annotations;
use super::patterns::OBJECT_NAME;
use super::size::{GIB, MIB, Size, cel_quantity};

/// The quota of a node that is given none.
pub(crate) const QUOTA_BYTES_DEFAULT: i64 = 2 * GIB;
pub(super) const SEGMENTS_PER_VOLUME: i64 = raftery_plan::SEGMENTS_PER_VOLUME.cast_signed();
/// Twice what the smallest segments need, because a small file system loses much to its journal.
pub(super) const VOLUME_BYTES_MIN: i64 = 2 * SEGMENTS_PER_VOLUME * MIB;

/// The volume of each member.
#[skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new(format!("!has(self.quota) || !{}.isGreaterThan(has(self.maxSize) ? {} : {})", cel_quantity("self.quota"), cel_quantity("self.maxSize"), cel_quantity("self.size")))
        .message("spec.storage.quota must be at most spec.storage.size, or maxSize if that is set"),
    validation = Rule::new(format!("!has(self.maxSize) || !{}.isLessThan({})", cel_quantity("self.maxSize"), cel_quantity("self.size")))
        .message("spec.storage.maxSize must be at least spec.storage.size")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct StorageSpec {
    /// Size of each member's volume, for example 8Gi; at least 64Mi. Volumes can grow if their
    /// storage class allows it, and never shrink.
    #[serde(default = "default_volume_size")]
    pub(crate) size: Size<VOLUME_BYTES_MIN>,
    /// If set, the operator expands the volumes up to this size before they are full, and a default
    /// quota grows with them, which restarts the pods one at a time. Their storage class must allow
    /// expansion.
    pub(crate) max_size: Option<Size<VOLUME_BYTES_MIN>>,
    /// Storage class of the volumes. Default: the default storage class of the Kubernetes cluster.
    /// After a change, the members migrate to new volumes one at a time.
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub(crate) storage_class_name: Option<String>,
    /// What happens to the volumes when the RaftCluster is deleted. Retain keeps them, and a new
    /// RaftCluster with the same name reuses them. Delete deletes them. A change to Retain also
    /// takes effect while the cluster is paused.
    #[serde(default)]
    pub(crate) when_deleted: WhenDeleted,
    /// The cluster refuses writes once its database, including old revisions, has reached this
    /// size. From 1Mi to size or maxSize; the files can take twice as much. Default: 2Gi, or for a
    /// new cluster as much of that as its volumes hold. A change restarts the pods one at a time.
    pub(crate) quota: Option<Size>,
    /// Additional annotations for the PVCs, including that of a managed MongoDB.
    pub(crate) annotations: Option<Annotations>,
}

/// What happens to the volumes when the RaftCluster is deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum WhenDeleted {
    /// Keep the volumes.
    #[default]
    Retain,
    /// Delete the volumes.
    Delete,
}

impl StorageSpec {
    pub(crate) fn max_bytes(&self) -> Option<i64> {
        self.max_size.as_ref()?.bytes()
    }

    pub(super) fn growth(&self) -> Option<Growth> {
        Some(Growth {
            size_bytes: self.size.bytes()?.unsigned_abs(),
            max_bytes: self.max_bytes()?.unsigned_abs(),
            raises_quota: self.quota.is_none(),
        })
    }

    /// Returns the default quota of a new cluster with volumes of this size.
    pub(crate) fn fitting_quota(&self) -> i64 {
        fitting_quota(self.size.bytes().unwrap_or_default())
    }

    /// Returns whether the volumes have, or may get, room for the files of this much data.
    pub(crate) fn quota_fits(&self, quota_bytes: i64) -> bool {
        quota_bytes <= largest_quota(self.max_bytes().or(self.size.bytes()).unwrap_or_default())
    }

    /// Leaves the lower bounds to the API server, so that a stored value stops no cluster.
    pub(super) fn validate(&self) -> Result<(), InvalidSpec> {
        let size = self.size.parse_field("spec.storage.size")?;
        if let Some(max) = &self.max_size {
            let field = "spec.storage.maxSize";
            require(
                max.parse_field(field)? >= size,
                field,
                "must be at least spec.storage.size",
            )?;
        }
        let Some(quota) = &self.quota else {
            return Ok(());
        };
        let field = "spec.storage.quota";
        require(
            quota.parse_field(field)? <= self.max_bytes().unwrap_or(size),
            field,
            "must be at most spec.storage.size, or maxSize if that is set",
        )
    }
}

impl Default for StorageSpec {
    fn default() -> Self {
        Self {
            size: default_volume_size(),
            max_size: None,
            storage_class_name: None,
            when_deleted: WhenDeleted::Retain,
            quota: None,
            annotations: None,
        }
    }
}

fn default_volume_size() -> Size<VOLUME_BYTES_MIN> {
    "8Gi".into()
}

/// Returns the default quota for a volume. It is part of the template's hash, so a change of this
/// formula would restart the pods of existing clusters.
pub(crate) fn fitting_quota(volume_bytes: i64) -> i64 {
    (largest_quota(volume_bytes) / MIB * MIB).clamp(MIB, QUOTA_BYTES_DEFAULT)
}

pub(crate) fn largest_quota(volume_bytes: i64) -> i64 {
    raftery_plan::largest_quota(volume_bytes.unsigned_abs()).cast_signed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_quota_fits_its_volume() {
        for (size, mebibytes) in [
            ("64Mi", 20),
            ("1Gi", 320),
            ("2Gi", 640),
            ("4Gi", 1600),
            ("5Gi", 2048),
            ("1Ei", 2048),
        ] {
            let storage = StorageSpec {
                size: size.into(),
                ..StorageSpec::default()
            };
            assert_eq!(storage.fitting_quota(), mebibytes * MIB, "{size}");
            assert!(storage.quota_fits(mebibytes * MIB), "{size}");
            assert_eq!(storage.quota_fits(2 * GIB), mebibytes == 2048, "{size}");
        }
    }
}
