//! Replaces the data of a cluster with that of its backup, when a person asks for it.
//!
//! ```text
//! Proving ─► (Proven) ─► Fencing ─► Storing ─► Replacing ─► Restoring ─► Done
//!    └──────────┴───────────┴──────────┴─► Refused, Cancelled
//! ```
//!
//! `phases` advances the note. This file chooses the steps, and leaves `Restoring` to the founding.
//! `attempt` lets that founding begin again, also in a restore after a disaster.

mod attempt;
mod phases;
mod reset;
mod spare;
mod texts;
mod volumes;

use std::borrow::Cow;
use std::time::Duration;

use crate::decision::{Decision, Obstacle};
use crate::notes::Notes;
use crate::spec::Spec;
use crate::step::{Grace, Step};
use crate::view::ClusterView;
use crate::{disks, gates};

pub use crate::admission::ABANDON_RESTORE_ANNOTATION;
pub use crate::restore_state::request::{Point, Request};
pub use crate::restore_state::{
    Attempt, AttemptState, LastWrite, Note, Order, Phase, Progress, Proof, Report, Reset, Room,
    Seen,
};
pub(crate) use attempt::{advance_attempt, fence_attempt, resume_attempt};
pub(crate) use phases::refresh;
pub(crate) use reset::hide_old_data;

/// Returns the spec to follow. The new cluster is founded like one with `spec.bootstrap.backup`.
pub(crate) fn spec_for<'a>(spec: &'a Spec, notes: &Notes) -> Cow<'a, Spec> {
    if !notes.restore.as_ref().is_some_and(Note::refounds) {
        return Cow::Borrowed(spec);
    }
    Cow::Owned(Spec {
        awaits_import: true,
        restores_backup: true,
        ..spec.clone()
    })
}

impl Notes {
    /// Returns the order that new pods must have. It takes effect only after the client Service has the decision.
    pub fn reset_for_pods(&self) -> Option<&Reset> {
        self.reset.as_ref().filter(|_| !self.replaces_members())
    }

    /// Returns whether a restore deletes the old members. The StatefulSet must have no pods then.
    pub(crate) fn replaces_members(&self) -> bool {
        (self.restore.as_ref()).is_some_and(|note| note.phase == Phase::Replacing)
    }
}

/// While this part decides, no other one may change the cluster or its notes.
pub(crate) fn plan(view: &ClusterView<'_>) -> Option<Decision> {
    let Some(note) = view.notes.restore.as_ref().filter(|it| it.is_under_way()) else {
        return restart_pod(view, false).filter(|_| view.is_restore_copied());
    };
    let decision = match note.phase {
        _ if !view.is_restore_copied() => {
            Decision::wait("waiting for the client Service to record the phase")
        }
        Phase::Fencing | Phase::Storing => {
            restart_pod(view, true).unwrap_or_else(|| wait_for_last_write(view, note))
        }
        Phase::Replacing => delete_old_volumes(view, note),
        _ => report_old_member(view, note).or_else(|| restart_pod(view, false))?,
    };
    Some(decision.in_context("restoring in place"))
}

/// Restarts a pod that listens on the wrong port. That also ends the connections of its clients.
fn restart_pod(view: &ClusterView<'_>, is_fenced: bool) -> Option<Decision> {
    let spare = (view.notes.restore.as_ref()).and_then(|note| note.spare);
    let (ordinal, pod) = view.pods().find(|(ordinal, pod)| {
        view.is_fenced(*ordinal) != is_fenced
            && spare.is_none_or(|it| it == *ordinal)
            && view.creates_pods(is_fenced)
            && !pod.terminating
            // A stop ends it anyway.
            && view.spec.replicas > 0
            // Such a volume would end with its pod.
            && !view.is_claim_terminating(*ordinal)
            && keep_fenced_pod(view, *ordinal).is_none()
    })?;
    let step = Step::DeletePod {
        ordinal,
        version: pod.version.clone(),
        grace: Grace::Normal,
    };
    let name = view.spec.pod_name(ordinal);
    let aim = if is_fenced {
        "lock clients out"
    } else {
        "admit clients again"
    };
    Some(Decision::step(step, format!("restart pod {name} to {aim}")))
}

/// Returns why a pod that a cancelled or refused restore has fenced keeps running. It still votes,
/// which a missing pod would not. A change of the spec may be the remedy, so it ends the wait.
fn keep_fenced_pod(view: &ClusterView<'_>, ordinal: u32) -> Option<Decision> {
    let note = view.notes.restore.as_ref()?;
    if note.is_under_way()
        || !view.is_fenced(ordinal)
        || !view.responds(ordinal)
        || view.is_on_trial()
    {
        return None;
    }
    let (wait, name) = (
        gates::may_stop(view, ordinal).err()?,
        view.spec.pod_name(ordinal),
    );
    Some(wait.in_context(&format!("waiting to restart {name} to admit clients again")))
}

/// Reports such a pod. Healing goes on meanwhile.
pub(crate) fn report_fenced_pod(view: &ClusterView<'_>) -> Option<Decision> {
    (view.pods()).find_map(|(ordinal, _)| keep_fenced_pod(view, ordinal))
}

fn wait_for_last_write(view: &ClusterView<'_>, note: &Note) -> Decision {
    let wait = Decision::wait(note.summary()).advise(note.advice(view.spec).unwrap_or_default());
    if !note.is_held() {
        // The phase has deadlines of its own.
        return wait.stalls_after(Duration::MAX);
    }
    let wait = wait.because(Obstacle::RestoreHeld);
    if note.request.discards {
        return wait;
    }
    wait.stalls_after(Duration::ZERO)
}

fn delete_old_volumes(view: &ClusterView<'_>, note: &Note) -> Decision {
    let why = match &note.undo {
        Some(undo) => format!("history {} of the backup has its data", undo.history),
        None => "a user has discarded its data".to_owned(),
    };
    let old = view.ordinals_to_replace(note);
    Decision::choose(old.filter_map(|ordinal| disks::wipe(view, ordinal, &why)))
        .or_else(|| Some(view.wait_for(view.old_pod_on_kept_volume()?)))
        .unwrap_or_else(|| Decision::wait("waiting for the old members to exit"))
}

/// A new claim may be bound to an old disk. Somebody may have put it there, so it stays.
fn report_old_member(view: &ClusterView<'_>, note: &Note) -> Option<Decision> {
    let (ordinal, _) =
        (view.all_identities()).find(|(_, own)| own.lineage == note.request.lineage)?;
    let (claim, pod) = (view.spec.claim_name(ordinal), view.spec.pod_name(ordinal));
    let delete = view.spec.kubectl(&format!("delete pvc/{claim} pod/{pod}"));
    let wait = Decision::wait(format!(
        "the volume of {pod} has the data from before the restore"
    ));
    Some(
        wait.because(Obstacle::ClusterConflict)
            .stalls_after(Duration::ZERO)
            .advise(format!("To give it an empty volume, run {delete}.")),
    )
}
