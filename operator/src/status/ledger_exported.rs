//! `LedgerExported`: the ledger reaches MongoDB. Absent if no MongoDB is configured.

use raftery_plan::LedgerExport;
use raftery_status::names::reasons::EXPORTED;

use super::conditions::ConditionValue;
use super::import;
use super::inputs::StatusInputs;
use crate::api::DesiredCluster;
use crate::observe::ObservedMongodb;
use crate::resources::managed_mongodb_name;
use crate::resources::mongodb::has_other_class;

/// The warning of a leader until MongoDB has taken the first batch.
const NOTHING_EXPORTED: &str = "MongoDB has not taken any documents yet";

pub(super) fn condition(inputs: &StatusInputs<'_>) -> Option<ConditionValue> {
    let mut value = without_warnings(inputs)?;
    for (_, warning) in inputs.mongodb_plan.warnings() {
        value.warn(&warning);
    }
    if let Some(why) = inputs.mongodb_held {
        value.warn(why);
    }
    Some(value)
}

fn without_warnings(inputs: &StatusInputs<'_>) -> Option<ConditionValue> {
    let view = inputs.view;
    let (desired, ledger) = (inputs.desired, &inputs.desired.spec.ledger);
    if let Some(problem) = &inputs.mongodb_problem {
        return Some(ConditionValue::no(problem.reason, &problem.summary));
    }
    let mongodb = inputs.mongodb.filter(|_| ledger.mongodb.is_some())?;
    if let Some(object) = &mongodb.blocking {
        let reason = if object.is_left_over() {
            "WaitingForDeletion"
        } else {
            "NameTaken"
        };
        return Some(ConditionValue::no(reason, object.to_string()));
    }
    if desired.spec.replicas == 0 {
        return Some(ConditionValue::unknown("Stopped", "spec.replicas is 0"));
    }
    if ledger.managed().is_some() && !mongodb.has_secret {
        if !mongodb.has_lost_its_password() {
            return Some(ConditionValue::unknown(
                "Starting",
                "MongoDB is not created yet",
            ));
        }
        let name = managed_mongodb_name(desired.name());
        let message = format!(
            "the password of MongoDB is missing: restore Secret {name}. To start with an empty \
             database instead, run {}",
            desired
                .goal
                .kubectl(&format!("delete pvc/{name} pod/{name}-0"))
        );
        return Some(ConditionValue::no("SecretMissing", message));
    }
    if let Some(what) = &mongodb.missing_ca {
        let message = format!("spec.ledger.mongodb.caSecretRef: {what}");
        return Some(ConditionValue::no("SecretMissing", message));
    }
    if !mongodb.has_uri {
        let message =
            "the Secret with the connection string of MongoDB, or its key, does not exist";
        return Some(ConditionValue::no("SecretMissing", message));
    }
    let name = managed_mongodb_name(desired.name());
    let advice = (mongodb.placement.as_ref()).and_then(|it| it.advice(&name, desired.namespace()));
    if let Some(failure) = advice.or_else(|| mongodb.pod_failure()) {
        let message = format!("pod {name}-0 does not run: {failure}");
        return Some(ConditionValue::no("MongodbFailing", message));
    }
    let Some(leader) = view.leader else {
        return Some(ConditionValue::unknown(
            "NoLeader",
            "only the leader exports the ledger, and there is none",
        ));
    };
    if let Some((reason, _)) = import::unfinished(leader.identity) {
        let message = "members are only scored once the import is finished";
        return Some(ConditionValue::unknown(reason, message));
    }
    let is_starting = ledger.managed().is_some() && mongodb.ready_image().is_none();
    let class_note = class_note(desired, mongodb);
    Some(of_export(&leader.identity.ledger, is_starting, class_note))
}

fn of_export(
    export: &LedgerExport,
    is_starting: bool,
    class_note: Option<String>,
) -> ConditionValue {
    if !export.mongodb {
        return ConditionValue::no(
            "NotConfigured",
            "the leader does not use this MongoDB yet; its pod will be restarted",
        );
    }
    let lost = lost_windows_note(export.lost);
    if !export.error.is_empty() {
        return ConditionValue::no("ExportFailing", format!("{}{lost}", export.error));
    }
    // The leader only reports an error once an attempt has timed out.
    if is_starting {
        return ConditionValue::unknown("Starting", "the pod of MongoDB is not ready");
    }
    if export.warning == NOTHING_EXPORTED {
        return ConditionValue::unknown("Starting", NOTHING_EXPORTED);
    }
    let warning = Some(export.warning.clone()).filter(|warning| !warning.is_empty());
    let warnings: Vec<String> = warning.into_iter().chain(class_note).collect();
    let message = format!("the leader exports the ledger to MongoDB{lost}");
    if warnings.is_empty() {
        return ConditionValue::yes(EXPORTED, message);
    }
    let message = format!("{message}, but {}", warnings.join("; "));
    ConditionValue::yes("NeedsAttention", message)
}

fn class_note(desired: &DesiredCluster, mongodb: &ObservedMongodb) -> Option<String> {
    let (managed, claim) = (desired.spec.ledger.managed()?, mongodb.claim.as_ref()?);
    let class = managed.storage.storage_class_name.as_ref()?;
    let name = managed_mongodb_name(desired.name());
    has_other_class(claim, managed).then(|| {
        format!(
            "its volume cannot move to the storage class {class}. Restore the former \
             spec.ledger.mongodb.managed.storage.storageClassName, or start with an empty \
             database: {}",
            desired
                .goal
                .kubectl(&format!("delete pvc/{name} pod/{name}-0"))
        )
    })
}

/// The message omits the number of lost windows, because it keeps rising while MongoDB is
/// unavailable. `status.ledgerWindowsLost` contains it.
fn lost_windows_note(windows: u64) -> &'static str {
    match windows {
        0 => "",
        _ => {
            "; some ledger windows are missing there (status.ledgerWindowsLost), because MongoDB was \
             unavailable for longer than members keep them"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_mongodb_with_documents_counts_as_exported() {
        for (is_starting, error, warning, is_true, reason) in [
            (true, "", "", None, "Starting"),
            (false, "", NOTHING_EXPORTED, None, "Starting"),
            (false, "full", "nearly full", Some(false), "ExportFailing"),
            (false, "", "nearly full", Some(true), "NeedsAttention"),
            (false, "", "", Some(true), "Exported"),
        ] {
            let export = LedgerExport {
                mongodb: true,
                error: error.to_owned(),
                warning: warning.to_owned(),
                ..LedgerExport::default()
            };
            let value = of_export(&export, is_starting, None);
            assert_eq!((value.is_true, &*value.reason), (is_true, reason));
        }
    }
}
