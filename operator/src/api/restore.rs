//! `status.restore`: a restore in place.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A restore in place.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RestoreStatus {
    /// The annotation raftery.dev/restore, without dry-run, discard and cancel.
    pub(crate) request: String,
    /// Clients are locked out from Fencing to Restoring. Held: the last write cannot be verified.
    /// After Refused and Cancelled, the cluster has its old data.
    pub(crate) phase: RestorePhase,
    /// Describes the phase, with the cause of a failure.
    pub(crate) message: String,
    /// The long step that is running. It changes at most every five seconds within a phase.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) progress: Option<RestoreProgress>,
    /// The commands that confirm, cancel or undo the restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) advice: Option<String>,
    /// If true, the restore stops after the test restore.
    pub(crate) dry_run: bool,
    /// If true, the old data is deleted even if its last write cannot be verified.
    pub(crate) discard: bool,
    /// The result of the test restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) target: Option<RestoreTarget>,
    /// The cluster's revision at the time of the test restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) revision_before: Option<i64>,
    /// The state in the backup that has the old data. Restore this state to roll back the restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) undo: Option<RestoreUndo>,
}

/// Phase of a restore in place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum RestorePhase {
    #[default]
    Proving,
    Proven,
    Fencing,
    Storing,
    Held,
    Replacing,
    Restoring,
    Done,
    Refused,
    Cancelled,
}

/// A long step of a restore in place.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RestoreProgress {
    /// The name of the step.
    pub(crate) step: String,
    /// The finished part of the step, if its size is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) percent: Option<i32>,
    /// The estimated time from updatedAt to the end of the step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) seconds_left: Option<i64>,
    /// The finished part at startedAt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) start_percent: Option<i32>,
    /// When the operator first saw the step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) started_at: Option<Time>,
    /// When these values last changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) updated_at: Option<Time>,
}

/// The data that the cluster gets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct RestoreTarget {
    /// The history of the backup that has the data.
    pub(crate) history: String,
    /// The newest restored revision.
    pub(crate) revision: i64,
    /// No restored write is later.
    pub(crate) time: String,
    /// The number of keys.
    pub(crate) keys: i64,
    /// The number of users.
    pub(crate) users: i64,
    /// The size of the data, counted in the same way as for the quota.
    pub(crate) bytes: i64,
    /// Warnings of the test restore.
    pub(crate) warnings: Vec<String>,
}

/// The last write before a restore.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct RestoreUndo {
    /// The history of the backup that has the write.
    pub(crate) history: String,
    /// Its revision.
    pub(crate) revision: i64,
}

impl RestoreStatus {
    pub(crate) fn describe(&self) -> String {
        match &self.advice {
            Some(advice) => format!("{}. {advice}", self.message),
            None => self.message.clone(),
        }
    }
}
