//! Where the data of a new cluster comes from, and how far its import is.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Where the data of a new cluster comes from.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct BootstrapSpec {
    /// If set, the new cluster serves no client until `kubectl raftery import` has loaded a snapshot.
    /// Needs version 0.5 or later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) manual: Option<ManualBootstrap>,
}

/// A person imports the data. There are no settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ManualBootstrap {}

/// The import of a cluster that was created with spec.bootstrap.manual.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ImportStatus {
    /// Waiting: no import has begun. Running: one has begun; if it was interrupted, repeat its
    /// command. Finished: clients are served.
    pub(crate) phase: ImportPhase,
    /// The revision of the snapshot; 0 until the import begins.
    pub(crate) revision: i64,
    /// How much is imported, counted as for the quota.
    pub(crate) done_bytes: i64,
    /// How much the snapshot contains, counted as for the quota.
    pub(crate) total_bytes: i64,
}

/// Phase of an import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum ImportPhase {
    #[default]
    Waiting,
    Running,
    Finished,
}
