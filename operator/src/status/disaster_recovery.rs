//! `DisasterRecoveryReady`: if the cluster is lost with its volumes, its manifest brings the newest
//! data back before clients are served.

use raftery_status::names::reasons::{BACKUP_NOT_CURRENT, NO_BACKUP, NO_BACKUP_YET};

use super::conditions::ConditionValue;
use crate::api::{AfterDisaster, DesiredCluster};

/// `is_written` says that the backup has something to restore, and `is_broken` that it does not follow the cluster
/// with the settings of the spec.
pub(super) fn condition(
    desired: &DesiredCluster,
    is_written: bool,
    is_broken: bool,
) -> Option<ConditionValue> {
    let then =
        |outcome| format!("If this cluster is lost with its volumes and created again, {outcome}");
    Some(match desired.after_disaster? {
        AfterDisaster::RestoresBackup if !is_written => ConditionValue::no(
            NO_BACKUP_YET,
            then(
                "its data is gone, because no backup has been written yet. If that lasts, see the condition BackupCurrent.",
            ),
        ),
        AfterDisaster::RestoresBackup if is_broken => ConditionValue::no(
            BACKUP_NOT_CURRENT,
            then(
                "it may lack the latest writes, or not find its backup. See the conditions BackupCurrent and Stalled.",
            ),
        ),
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_written_and_current_backup_can_be_restored() {
        let mut desired = DesiredCluster::example(json!({})).unwrap();
        desired.after_disaster = Some(AfterDisaster::RestoresBackup);
        for (is_written, is_broken) in [(false, false), (true, false), (true, true)] {
            let value = condition(&desired, is_written, is_broken).unwrap();
            assert_eq!(value.is_true, Some(is_written && !is_broken));
        }
    }
}
