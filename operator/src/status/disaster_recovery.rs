//! `DisasterRecoveryReady`: if the cluster is lost with its volumes, its manifest brings the newest
//! data back before clients are served.

use raftery_status::names::reasons::NO_BACKUP;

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
        AfterDisaster::NoBackup => ConditionValue::no(
            NO_BACKUP,
            "This cluster has no backup, so its data is lost with its volumes. To add one, set \
             spec.backup, which restarts no member.",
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
                "it waits, because it names an old state. Once the cluster serves clients, remove time, revision \
                 and history from spec.bootstrap.backup.",
            ),
        ),
    })
}
