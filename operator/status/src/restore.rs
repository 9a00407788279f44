//! `status.restore`: a restore in place.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::open_enum::OpenEnum;

/// A restore in place.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
pub struct RestoreStatus {
    /// The annotation raftery.dev/restore, without dry-run, discard and cancel.
    pub request: String,
    /// Clients are locked out from Fencing to Restoring. Held: the last write cannot be verified.
    /// After Refused and Cancelled, the cluster has its old data.
    #[schemars(default = "RestorePhase::default")]
    pub phase: OpenEnum<RestorePhase>,
    /// Describes the phase, with the cause of a failure.
    pub message: String,
    /// The long step that is running. It changes at most every five seconds within a phase.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<RestoreProgress>,
    /// The commands that confirm, cancel or undo the restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
    /// If true, the restore stops after the test restore.
    pub dry_run: bool,
    /// If true, the old data is deleted even if its last write cannot be verified.
    pub discard: bool,
    /// The result of the test restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<RestoreTarget>,
    /// The cluster's revision at the time of the test restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision_before: Option<i64>,
    /// The state in the backup that has the old data. Restore this state to roll back the restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undo: Option<RestoreUndo>,
}

/// Phase of a restore in place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[expect(missing_docs, reason = "the field describes them in the CRD")]
pub enum RestorePhase {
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
pub struct RestoreProgress {
    /// The name of the step.
    pub step: String,
    /// The finished part of the step, if its size is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub percent: Option<i32>,
    /// The estimated time from updatedAt to the end of the step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds_left: Option<i64>,
    /// The finished part at startedAt.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start_percent: Option<i32>,
    /// When the operator first saw the step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
    /// When these values last changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub updated_at: Option<Time>,
}

/// The data that the cluster gets.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RestoreTarget {
    /// The history of the backup that has the data.
    pub history: String,
    /// The newest restored revision.
    pub revision: i64,
    /// No restored write is later.
    pub time: String,
    /// The number of keys.
    pub keys: i64,
    /// The number of users.
    pub users: i64,
    /// The size of the data, counted in the same way as for the quota.
    pub bytes: i64,
    /// Warnings of the test restore.
    pub warnings: Vec<String>,
}

/// The last write before a restore.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RestoreUndo {
    /// The history of the backup that has the write.
    pub history: String,
    /// Its revision.
    pub revision: i64,
}

impl RestoreStatus {
    /// Returns whether the restore is done, or will never be.
    pub fn has_ended(&self) -> bool {
        use RestorePhase::{Cancelled, Done, Refused};
        matches!(self.phase.known(), Some(Done | Refused | Cancelled))
    }

    /// Returns whether the volumes still have the data from before the restore.
    pub fn keeps_old_data(&self) -> bool {
        use RestorePhase::{Done, Replacing, Restoring};
        !matches!(self.phase.known(), Some(Replacing | Restoring | Done))
    }

    /// Returns the message, followed by the advice.
    pub fn describe(&self) -> String {
        match &self.advice {
            Some(advice) => format!("{}. {advice}", self.message),
            None => self.message.clone(),
        }
    }
}
