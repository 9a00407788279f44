//! Where the data of a new cluster comes from.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::backup::BackupSettings;
use super::patterns::{BACKUP_HISTORY, TIME};

/// Where the data of a new cluster comes from.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("!has(self.manual) || !has(self.backup)")
        .message("spec.bootstrap must not have both manual and backup")
)]
pub(crate) struct BootstrapSpec {
    /// If set, the new cluster serves no client until `kubectl raftery import` has loaded a snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) manual: Option<ManualBootstrap>,
    /// If set, the new cluster serves no client until a backup is restored into it. A cluster that
    /// has data keeps it. Omitted settings are taken from spec.backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) backup: Option<RestoreSpec>,
}

/// The backup that a new cluster restores.
#[skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("!has(self.time) || !has(self.revision)")
        .message("spec.bootstrap.backup must not have both time and revision")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RestoreSpec {
    #[serde(flatten)]
    pub(super) settings: BackupSettings,
    /// Point-in-time recovery: restores the data as it was at this time, such as
    /// 2027-01-05T10:00:00Z. Default: the newest data.
    #[schemars(length(max = 40), regex(pattern = TIME))]
    pub(super) time: Option<String>,
    /// Restores the data as it was at this revision. Default: the newest data.
    #[schemars(range(min = 1))]
    pub(super) revision: Option<i64>,
    /// The backup history (like a PostgreSQL timeline) to restore from. Only needed if the backup
    /// has several that don't continue each other.
    #[schemars(length(max = 32), regex(pattern = BACKUP_HISTORY))]
    pub(super) history: Option<String>,
    /// What happens if there is no backup, which means that the URL can be listed and contains no
    /// objects. With Fail, the cluster keeps waiting. With StartEmpty, it starts without data,
    /// unless time, revision or history is set.
    #[serde(default)]
    pub(super) if_missing: IfMissing,
}

/// The policy for a restore that finds no backup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(super) enum IfMissing {
    #[default]
    Fail,
    StartEmpty,
    // Other owners' backups count as missing. No spec can name this policy.
    #[serde(skip_deserializing)]
    StartEmptyWithoutOwn,
}

impl RestoreSpec {
    /// Returns the restore of a new cluster that has `spec.backup` and no `spec.bootstrap`. It takes
    /// only this cluster's own backup, and starts empty if there is none.
    pub(super) fn own_backup() -> Self {
        Self {
            if_missing: IfMissing::StartEmptyWithoutOwn,
            ..Self::default()
        }
    }

    /// Returns whether this is the restore of [`Self::own_backup`].
    pub(super) fn is_only_own(&self) -> bool {
        self.if_missing == IfMissing::StartEmptyWithoutOwn
    }

    /// Returns whether it asks for something else than the newest data.
    pub(crate) fn names_a_state(&self) -> bool {
        self.time.is_some() || self.revision.is_some() || self.history.is_some()
    }
}

/// A person imports the data. There are no settings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ManualBootstrap {}
