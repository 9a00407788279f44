//! `DisasterRecoveryReady`: if the cluster is lost with its volumes, its manifest brings the newest
//! data back before clients are served. The condition is absent without a backup.

use super::conditions::ConditionValue;
use crate::api::{AfterDisaster, DesiredCluster};

pub(super) fn condition(desired: &DesiredCluster) -> Option<ConditionValue> {
    let then =
        |outcome| format!("If this cluster is lost with its volumes and created again, {outcome}");
    Some(match desired.after_disaster? {
        AfterDisaster::RestoresBackup => {
            ConditionValue::yes("RestoresBackup", then("it restores its backup."))
        }
        AfterDisaster::WaitsForImport => ConditionValue::yes(
            "WaitsForImport",
            then("it waits until you import its data."),
        ),
        AfterDisaster::StartsEmpty => ConditionValue::no(
            "WouldStartEmpty",
            then(
                "it serves clients without its data. To restore the backup instead, add \
                 `bootstrap: {backup: {}}` to the spec in its manifest, or set the chart's \
                 clusterDefaults.bootstrap. Neither restarts a member.",
            ),
        ),
        AfterDisaster::ReadsOtherLocation => ConditionValue::no(
            "WouldMissBackup",
            then(
                "it does not find its backup, because the chart's clusterDefaults.backup or \
                 installationName has changed. Copy status.defaults.backup to spec.backup in its \
                 manifest.",
            ),
        ),
        AfterDisaster::RestoresOldState => ConditionValue::no(
            "WouldRestoreOldData",
            then(
                "it restores an old state. Once the cluster serves clients, remove time, revision \
                 and history from spec.bootstrap.backup.",
            ),
        ),
    })
}
