//! `LedgerExported`: the ledger reaches MongoDB. Absent if no MongoDB is configured.

use super::conditions::ConditionValue;
use super::inputs::StatusInputs;
use crate::resources::managed_mongodb_name;

pub(super) fn condition(inputs: &StatusInputs<'_>) -> Option<ConditionValue> {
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
    if ledger.managed().is_some() && !mongodb.has_secret {
        if !mongodb.has_lost_its_password() {
            return Some(ConditionValue::unknown(
                "Starting",
                "MongoDB is not created yet",
            ));
        }
        let (name, namespace) = (managed_mongodb_name(desired.name()), desired.namespace());
        let message = format!(
            "the password of MongoDB is missing: restore Secret {name}. To start with an empty \
             database instead, run `kubectl delete pvc/{name} pod/{name}-0 -n {namespace}`"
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
    let Some(leader) = view.leader else {
        return Some(ConditionValue::unknown(
            "NoLeader",
            "only the leader exports the ledger, and there is none",
        ));
    };
    let is_starting = ledger.managed().is_some() && mongodb.ready_image().is_none();
    let ledger = &leader.identity.ledger;
    Some(if !ledger.mongodb {
        ConditionValue::no(
            "NotConfigured",
            "the leader does not use this MongoDB yet; its pod will be restarted",
        )
    } else if ledger.error.is_empty() && is_starting {
        // The leader only reports an error once an attempt has timed out.
        ConditionValue::unknown("Starting", "the pod of MongoDB is not ready")
    } else if ledger.error.is_empty() {
        let message = format!(
            "the leader exports the ledger to MongoDB{}",
            lost_windows_note(ledger.lost)
        );
        ConditionValue::yes("Exported", message)
    } else {
        let message = format!("{}{}", ledger.error, lost_windows_note(ledger.lost));
        ConditionValue::no("ExportFailing", message)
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
