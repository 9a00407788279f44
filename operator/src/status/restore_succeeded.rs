//! `RestoreSucceeded`: the result of the annotation `raftery.dev/restore`, for health checks.
//!
//! It is `Unknown` while a restore runs. The result stays until the annotation is removed. A dry run
//! and a cancellation ask for no other data, so they have no condition.
//!
//! A cluster that has refused a restore still serves clients and heals itself. So the refusal changes neither `Ready`
//! nor `Stalled`, on which alerts and scripts rely.

use raftery_plan::restore::{Note, Phase, Request};

use super::conditions::ConditionValue;
use super::inputs::StatusInputs;

pub(super) fn condition(inputs: &StatusInputs<'_>) -> Option<ConditionValue> {
    if let Some(note) = running(inputs) {
        return Some(ConditionValue::unknown("Running", note.summary()));
    }
    let desired = inputs.desired;
    let failed = |reason, why: &str| {
        let message = format!(
            "{why}. To keep the present data, remove the annotation from the manifest, or run {}.",
            desired.goal.kubectl(&format!(
                "annotate raftcluster {} raftery.dev/restore-",
                desired.name()
            ))
        );
        Some(ConditionValue::no(reason, message))
    };
    let request = match desired.restore_annotation.as_ref()?.parse::<Request>() {
        Ok(request) if request.is_dry_run || request.cancels => return None,
        Ok(request) => request,
        Err(why) => {
            let why = format!("the annotation raftery.dev/restore is invalid: {why}");
            return failed("InvalidRequest", &why);
        }
    };
    let note = inputs.plan.notes.restore.as_ref()?;
    if note.request.key != request.key {
        // A GitOps tool has put an earlier request back. A success would have ended its lineage.
        return failed(
            "Superseded",
            "another restore request has replaced this one",
        )
        .filter(|_| note.request.lineage == request.lineage);
    }
    match note.phase {
        Phase::Done => Some(ConditionValue::yes("Done", note.summary())),
        Phase::Cancelled => failed("Cancelled", &note.summary()),
        _ => failed("Refused", &note.summary()),
    }
}

/// Returns the restore that is going to replace the data, even if its annotation is gone.
pub(super) fn running<'a>(inputs: &StatusInputs<'a>) -> Option<&'a Note> {
    inputs.plan.notes.restore.as_ref().filter(|note| {
        !note.request.is_dry_run
            && !matches!(note.phase, Phase::Done | Phase::Refused | Phase::Cancelled)
    })
}
