//! Brings the volume claims to the storage class of the spec.
//!
//! The claim template of a StatefulSet is immutable, so the StatefulSet is recreated first; its pods
//! keep running. Then unused claims of another class are deleted, and members are replaced.

use std::time::Duration;

use jiff::Timestamp;

use crate::decision::{Decision, Obstacle};
use crate::observed::{Claim, ClaimTemplate};
use crate::step::Step;
use crate::view::{ClusterView, PlacedMember};

/// Plans what must happen before a member can move, or before a cluster can be founded.
pub(crate) fn plan(view: &ClusterView<'_>) -> Option<Decision> {
    match &view.observed.statefulset.as_ref()?.claims {
        ClaimTemplate::Outdated(version) => Some(Decision::step(
            Step::RecreateStatefulSet {
                version: version.clone(),
            },
            "recreate the StatefulSet with the volume settings of the spec; its pods keep running",
        )),
        ClaimTemplate::Leaving => {
            let name = &view.spec.name;
            let describe = view.spec.kubectl(&format!("describe statefulset {name}"));
            let wait = Decision::wait("the StatefulSet is being deleted");
            Some(wait.advise(format!("Look for finalizers with {describe}.")))
        }
        ClaimTemplate::Current(_) => delete_unused_claim(view),
    }
}

/// Reports a member that stays on another class than that of the spec.
pub(crate) fn report_other_class(view: &ClusterView<'_>) -> Option<Decision> {
    let wanted = view.spec.storage_class.as_ref()?;
    let voter = view.voters().find(|voter| view.has_other_class(*voter))?;
    let claim = view.claim(voter.ordinal)?;
    let summary = format!(
        "PVC {} has {}, not {wanted}",
        view.spec.claim_name(voter.ordinal),
        describe_class(claim)
    );
    if !is_class_overridden(view) {
        let wait = Decision::wait(summary).in_context("waiting to move a member");
        return (!(view.is_outside_window() && must_move(view, voter))).then_some(wait);
    }
    let advice = format!(
        "New PVCs get a different storage class than their template requests, so the operator \
         migrates no member. Correct spec.storage.storageClassName with {}, or move this member \
         with {}.",
        view.edit_command(),
        view.replace_command(voter.ordinal)
    );
    let wait = Decision::wait(summary).because(Obstacle::WrongStorageClass);
    Some(wait.stalls_after(Duration::ZERO).advise(advice))
}

/// Returns whether a new member would get the class of the spec, and this one lacks it.
pub(crate) fn must_move(view: &ClusterView<'_>, voter: PlacedMember<'_>) -> bool {
    let is_outdated =
        |claim: &Claim| claim.member == Some(voter.member.id) && has_other_class(view, claim);
    template_created(view).is_some()
        && view.claim(voter.ordinal).is_some_and(is_outdated)
        && !is_class_overridden(view)
}

impl ClusterView<'_> {
    /// Returns whether the volume of a member has another storage class than the spec names.
    pub fn has_other_class(&self, placed: PlacedMember<'_>) -> bool {
        let claim = self.claim(placed.ordinal);
        claim.is_some_and(|claim| has_other_class(self, claim))
    }

    /// Notes a claim that did not get the class of its template, until there is another template.
    pub(crate) fn refresh_class(&mut self) {
        let is_overridden = claims(self)
            .any(|(_, claim)| has_other_class(self, claim) && is_newer_than_template(self, claim));
        let noted = self.notes.class_overridden;
        self.notes.class_overridden =
            template_created(self).filter(|since| is_overridden || noted == Some(*since));
    }
}

pub(crate) fn describe_class(claim: &Claim) -> String {
    match &claim.class {
        Some(class) => format!("the storage class {class}"),
        None => "no storage class".to_owned(),
    }
}

/// A claim that never had a volume holds nothing. But while a cluster has lost its quorum, a person
/// may be restoring its claims.
fn delete_unused_claim(view: &ClusterView<'_>) -> Option<Decision> {
    if view.notes.founded && view.leader.is_none() {
        return None;
    }
    let fallback = view.notes.grown.fallback_bytes.unwrap_or(u64::MAX);
    let (ordinal, claim) = claims(view).find(|(_, claim)| {
        claim.is_unused
            && claim.member.is_none()
            && !claim.terminating
            && (has_other_class(view, claim) || claim.size.requested_bytes > fallback)
            && !is_newer_than_template(view, claim)
    })?;
    let flaw = if has_other_class(view, claim) {
        describe_class(claim)
    } else {
        "a size that the storage cannot provide".to_owned()
    };
    let summary = format!(
        "delete PVC {}: it has {flaw}, and never had a volume",
        view.spec.claim_name(ordinal)
    );
    let version = claim.version.clone();
    let step = Step::DeleteClaim { ordinal, version };
    Some(Decision::step(step, summary))
}

/// If new claims do not get the class of their template, replacements would never end.
fn is_class_overridden(view: &ClusterView<'_>) -> bool {
    view.notes.class_overridden.is_some()
}

fn is_newer_than_template(view: &ClusterView<'_>, claim: &Claim) -> bool {
    template_created(view).is_some_and(|since| claim.created > since)
}

/// Returns when the StatefulSet was created, if its claim template is that of the spec.
fn template_created(view: &ClusterView<'_>) -> Option<Timestamp> {
    match view.observed.statefulset.as_ref()?.claims {
        ClaimTemplate::Current(since) => Some(since),
        ClaimTemplate::Outdated(_) | ClaimTemplate::Leaving => None,
    }
}

/// Without a class in the spec, any class is right. So a new default class moves no member.
fn has_other_class(view: &ClusterView<'_>, claim: &Claim) -> bool {
    view.spec.storage_class.is_some() && claim.class != view.spec.storage_class
}

fn claims<'a>(view: &ClusterView<'a>) -> impl Iterator<Item = (u32, &'a Claim)> + use<'a> {
    let ordinals = view.observed.ordinals.iter();
    ordinals.filter_map(|(ordinal, seen)| Some((*ordinal, seen.claim.as_ref()?)))
}
