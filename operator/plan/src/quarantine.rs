//! Keeps the volume of a member whose history has diverged, until a person decides which history continues.
//!
//! Such a member may hold the only copy of acknowledged writes. It counts as a dead voter, but has no fault that the
//! operator would cure. The note outlasts its process, because a pod that is down cannot report anything.

use std::time::Duration;

use crate::decision::{Decision, Obstacle};
use crate::notes::Quarantine;
use crate::view::{ClusterView, PlacedMember};

/// Asks for the decision about the first quarantined member that has none.
pub(crate) fn report(view: &ClusterView<'_>) -> Option<Decision> {
    let mut notes = view.notes.quarantined.iter();
    let note = notes.find(|note| view.spec.replace != Some(note.id))?;
    let wait = view.wait_for(note.ordinal);
    Some(ask_for_decision(view, note, wait.summary))
}

/// Fails while a restore in place would erase a quarantined member, whose writes no backup has.
pub(crate) fn check_restore(view: &ClusterView<'_>) -> Result<(), String> {
    let mut notes = view.present_quarantines().into_iter();
    let Some(note) = notes.find(|note| view.spec.replace != Some(note.id)) else {
        return Ok(());
    };
    let wait = ask_for_decision(view, &note, view.describe_quarantine(&note));
    Err(format!(
        "{}. {} Then repeat the restore. To erase the member's data without a copy, add --discard",
        wait.summary,
        wait.advice.unwrap_or_default()
    ))
}

/// Keeps the operator from choosing among restored copies, if they have different histories.
pub(crate) fn wait_before_choosing_a_copy(view: &ClusterView<'_>) -> Option<Decision> {
    let note = view.notes.quarantined.first()?;
    view.identities()
        .find(|(_, own)| own.member_id != note.id)?;
    let wait = ask_for_decision(view, note, view.describe_quarantine(note));
    Some(wait.advise(format!(
        "To continue with the history of the majority, run {}. To continue with the history of {} instead, delete \
         the PVCs and pods of all other members.",
        delete_command(view, note.ordinal),
        view.spec.pod_name(note.ordinal)
    )))
}

fn ask_for_decision(view: &ClusterView<'_>, note: &Quarantine, summary: String) -> Decision {
    let (cluster, pod) = (&view.spec.name, view.spec.pod_name(note.ordinal));
    let advice = if view.is_removed(note.id) {
        format!(
            "The member was removed at the same moment, so it cannot be queried. Copy its volume if you need the \
             data, and then run {}.",
            delete_command(view, note.ordinal)
        )
    } else {
        format!(
            "{} To continue with the history of the majority, run {}. To continue with the history of {pod} and \
             discard that of the majority, run {}.",
            view.advise_saving(note.ordinal),
            view.replace_command(note.ordinal),
            view.spec
                .kubectl(&format!("raftery recover {cluster} --member {pod}"))
        )
    };
    let wait = Decision::wait(summary).because(Obstacle::Quarantined);
    wait.stalls_after(Duration::ZERO).advise(advice)
}

fn delete_command(view: &ClusterView<'_>, ordinal: u32) -> String {
    let (claim, pod) = (view.spec.claim_name(ordinal), view.spec.pod_name(ordinal));
    view.spec.kubectl(&format!("delete pvc/{claim} pod/{pod}"))
}

impl ClusterView<'_> {
    /// Returns the note about the quarantined member whose data is on the volume at this ordinal.
    pub fn quarantine_at(&self, ordinal: u32) -> Option<&Quarantine> {
        (self.notes.quarantined.iter()).find(|note| note.ordinal == ordinal)
    }

    pub(crate) fn is_quarantined(&self, placed: PlacedMember<'_>) -> bool {
        (self.notes.quarantined.iter()).any(|note| note.id == placed.member.id)
    }

    pub(crate) fn describe_quarantine(&self, note: &Quarantine) -> String {
        let pod = self.spec.pod_name(note.ordinal);
        format!("{pod} is quarantined: {}", note.proof)
    }

    pub(crate) fn advise_saving(&self, ordinal: u32) -> String {
        let (cluster, pod) = (&self.spec.name, self.spec.pod_name(ordinal));
        let save = format!("raftery snapshot save {cluster} {pod}.db --member {pod}");
        format!(
            "{pod} may hold the only copy of acknowledged writes, so its volume stays until you decide. While its \
             pod runs, save its data with {}.",
            self.spec.kubectl(&save)
        )
    }

    /// Notes the members that report a quarantine, and forgets those whose data no longer needs protection.
    pub(crate) fn refresh_quarantines(&mut self) {
        self.notes.quarantined = self.present_quarantines();
    }

    fn present_quarantines(&self) -> Vec<Quarantine> {
        let reported = self.identities().filter_map(|(ordinal, own)| {
            Some(Quarantine {
                id: own.member_id,
                ordinal,
                lineage: own.lineage,
                proof: own.quarantined.clone()?,
            })
        });
        let mut notes = Vec::from_iter(reported);
        for known in &self.notes.quarantined {
            if notes.iter().all(|note| note.ordinal != known.ordinal) {
                notes.push(known.clone());
            }
        }
        notes.retain(|note| !self.is_released(note));
        notes.sort_by_key(|note| note.ordinal);
        notes
    }

    fn is_released(&self, note: &Quarantine) -> bool {
        let claim = self.claim(note.ordinal);
        // A cache may still show the claim of the previous member at this ordinal.
        let is_deleted = claim.is_some_and(|it| it.terminating && it.member == Some(note.id));
        let is_requested = [self.spec.replace, self.notes.handled.replace].contains(&Some(note.id));
        // A process that has just started may have lost the proof, until it hears from the leader.
        let is_over = self.node(note.ordinal).is_some_and(|node| {
            node.identity.as_ref().is_none_or(|own| {
                (own.member_id, own.lineage) != (note.id, note.lineage)
                    || (own.quarantined.is_none() && own.leader.is_some())
            })
        });
        is_deleted
            || is_over
            || self.has_ended(note.lineage)
            || (self.is_removed(note.id) && (is_requested || claim.is_none()))
    }
}
