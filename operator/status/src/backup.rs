//! `status.backup` and `status.import`: the backup of the data, and the import that brought it.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::open_enum::OpenEnum;

/// The contents of the backup, as its pod reported them last.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct BackupStatus {
    /// The backup that the other fields describe.
    pub url: String,
    /// The backup history to which changes are added. Like a PostgreSQL timeline, a history is an
    /// unbroken sequence of one cluster's revisions.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<String>,
    /// The newest revision in the backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// The start of the recovery window. A point-in-time recovery can target any time from this one
    /// to recoverableUntil.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recoverable_from: Option<Time>,
    /// The recovery point: the backup has all writes before this time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recoverable_until: Option<Time>,
    /// The time of the last test restore whose hash matched the cluster's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verified_at: Option<Time>,
    /// Set while another history has writes that the cluster lacks, until you choose one of the
    /// histories.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fork: Option<BackupFork>,
    /// While the cluster is stopped: the last revision that its members reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stopped_at_revision: Option<i64>,
    /// While the cluster is stopped: whether the backup has all its writes. Absent if that is unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub complete: Option<bool>,
}

/// A history with writes that the cluster lacks, as after a restore of older volumes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct BackupFork {
    /// The other history.
    pub history: String,
    /// Its newest revision.
    pub revision: i64,
    /// The revision at which the cluster's current history began.
    pub cluster_revision: i64,
}

/// The import of a cluster that was created with spec.bootstrap or spec.backup.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct ImportStatus {
    /// Waiting: no import has begun. Running: one has begun; if it was interrupted, repeat its
    /// command. Finished: clients are served.
    #[schemars(default = "ImportPhase::default")]
    pub phase: OpenEnum<ImportPhase>,
    /// The revision of the snapshot; 0 until the import begins.
    pub revision: i64,
    /// The number of bytes imported so far, counted in the same way as for the quota.
    pub done_bytes: i64,
    /// The size of the snapshot's data, counted in the same way as for the quota.
    pub total_bytes: i64,
}

/// Phase of an import.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "the field describes them in the CRD")]
pub enum ImportPhase {
    #[default]
    Waiting,
    Running,
    Finished,
}
