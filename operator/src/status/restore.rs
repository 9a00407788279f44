//! `status.restore`, and why a cluster that is restored in place serves no clients.

use k8s_openapi::jiff::Timestamp;
use raftery_plan::restore::{Note, Phase};

use super::conditions::ConditionValue;
use super::inputs::StatusInputs;
use super::restore_progress::progress;
use crate::api::{RestorePhase, RestoreStatus, RestoreTarget, RestoreUndo};

pub(super) fn status(
    inputs: &StatusInputs<'_>,
    previous: Option<&RestoreStatus>,
    now: Timestamp,
) -> Option<RestoreStatus> {
    let note = inputs.plan.notes.restore.as_ref()?;
    let previous = previous.filter(|it| it.request == note.request.key && it.phase == phase(note));
    Some(RestoreStatus {
        request: note.request.key.clone(),
        phase: phase(note).into(),
        message: note.summary(),
        progress: progress(
            inputs,
            note,
            previous.and_then(|it| it.progress.as_ref()),
            now,
        ),
        advice: note.advice(&inputs.desired.goal),
        dry_run: note.request.is_dry_run,
        discard: note.request.discards,
        target: note.proof.clone().map(|proof| RestoreTarget {
            history: proof.history,
            revision: proof.revision,
            time: proof.time.to_string(),
            keys: proof.keys.into(),
            users: proof.users.into(),
            bytes: proof.bytes,
            warnings: proof.warnings,
        }),
        revision_before: note.revision_before,
        undo: note.undo.clone().map(|last| RestoreUndo {
            history: last.history,
            revision: last.revision,
        }),
    })
}

/// Returns the value of `Ready` and `Writable` while clients are locked out. Fenced pods are ready.
pub(super) fn closed(inputs: &StatusInputs<'_>) -> Option<ConditionValue> {
    let waiting = super::rollout::describe_deferred(inputs).map(|it| format!(". Meanwhile, {it}"));
    let message = format!(
        "a restore in place is locking clients out; see status.restore{}",
        waiting.unwrap_or_default()
    );
    let seen = &inputs.snapshot.observed;
    let mut open = (seen.ordinals.iter()).filter(|(at, _)| !seen.restore.fenced_pods.contains(at));
    // A pod keeps its fence for as long as its successor would be refused. The others serve.
    let serves = inputs.plan.stalled.is_some()
        && !inputs.plan.notes.restore.iter().any(Note::is_under_way)
        && open.any(|(_, it)| it.pod.as_ref().is_some_and(|pod| pod.ready));
    (inputs.view.is_closed_for_restore() && !serves)
        .then(|| ConditionValue::no("Restoring", message))
}

fn phase(note: &Note) -> RestorePhase {
    match note.phase {
        _ if note.is_held() => RestorePhase::Held,
        Phase::Proving => RestorePhase::Proving,
        Phase::Proven => RestorePhase::Proven,
        Phase::Fencing => RestorePhase::Fencing,
        Phase::Storing => RestorePhase::Storing,
        Phase::Replacing => RestorePhase::Replacing,
        Phase::Restoring => RestorePhase::Restoring,
        Phase::Done => RestorePhase::Done,
        Phase::Refused => RestorePhase::Refused,
        Phase::Cancelled => RestorePhase::Cancelled,
    }
}
