//! The defaults that an installation gives to new clusters.
//!
//! A cluster records them in its status and on its PVCs, and the operator merges them with the spec in memory. It never
//! writes a spec, because GitOps tools would undo the change. A field with a default in the schema, such as
//! `storage.size`, can therefore have none here.

use k8s_openapi::api::core::v1::ResourceRequirements;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::backup::BackupSpec;
use super::bootstrap::IfMissing;
use super::ledger::LedgerSpec;
use super::monitoring::MonitoringSpec;
use super::patterns::OBJECT_NAME;
use super::size::Size;
use super::storage::VOLUME_BYTES_MIN;

pub(super) const NAMESPACE: &str = "{namespace}";
pub(super) const NAME: &str = "{name}";

/// A part of a spec. The URL of the backup keeps [`NAMESPACE`] and [`NAME`] until it is applied, so
/// that a copy of a cluster in another namespace gets a URL of its own.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ClusterDefaults {
    pub(super) backup: Option<Box<BackupSpec>>,
    pub(super) bootstrap: Option<BootstrapDefaults>,
    pub(super) ledger: Option<Box<LedgerSpec>>,
    pub(super) storage: Option<StorageDefaults>,
    pub(super) resources: Option<ResourceRequirements>,
    pub(super) monitoring: Option<MonitoringSpec>,
}

/// It names no location and no point in time, so each cluster restores its own newest data.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(super) struct BootstrapDefaults {
    pub(super) backup: RestoreDefaults,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct RestoreDefaults {
    pub(super) if_missing: IfMissing,
}

/// It lacks `size` and `whenDeleted`. The API server fills those in, so they always look chosen.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct StorageDefaults {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = OBJECT_NAME))]
    pub(super) storage_class_name: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) max_size: Option<Size<VOLUME_BYTES_MIN>>,
}

/// A section of the defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) enum DefaultSection {
    Backup,
    Bootstrap,
    Ledger,
    Storage,
    Resources,
    Monitoring,
}

impl ClusterDefaults {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
