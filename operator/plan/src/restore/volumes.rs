//! Proves that a majority of the restored members can run, and chooses the volumes that they keep.
//!
//! A member that runs now is the proof for its own volume. New volumes are only requested if too few members run.

use crate::decision::Decision;
use crate::gates;
use crate::growth::{largest_quota, volume_for};
use crate::observed::{Container, WaitingFor};
use crate::restore_state::Note;
use crate::shortage::Shortage;
use crate::view::ClusterView;

/// Whether a restored member could run at an ordinal.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Prospect {
    OnItsVolume,
    OnNewVolume,
    Unproven,
}

/// Returns why a restore must not lock clients out.
pub(super) fn check(view: &ClusterView<'_>, note: &Note) -> Result<(), String> {
    choose(view, note, !view.may_have_quorum()).map(drop)
}

/// Refuses a restore before its test restore if no new pod would be admitted.
pub(super) fn check_early(view: &ClusterView<'_>, note: &Note) -> Result<(), String> {
    check_admission(view).or_else(|_| check(view, note))
}

/// Refuses a restore if the other members could not follow the one that has restarted first. That may
/// have taken minutes, or the last room in a quota.
pub(super) fn check_again(view: &ClusterView<'_>, note: &Note) -> Result<(), String> {
    let placed = (0..view.spec.replicas).filter(|at| is_placed(view, *at));
    if placed.count() > view.spec.replicas as usize / 2 {
        check_early(view, note)
    } else {
        check(view, note)
    }
}

fn check_admission(view: &ClusterView<'_>) -> Result<(), String> {
    let ordinal = view.pods().next().map_or(0, |(ordinal, _)| ordinal);
    gates::admits_successor(view, ordinal).map_err(|wait| with_advice(&wait))
}

fn with_advice(wait: &Decision) -> String {
    let advice = wait.advice.as_deref().unwrap_or_default();
    format!("{}. {}", wait.summary, advice.trim_end_matches('.'))
}

/// Returns the ordinals whose volumes stay, or why the old data must not be erased.
pub(super) fn choose(
    view: &ClusterView<'_>,
    note: &Note,
    is_down: bool,
) -> Result<Vec<u32>, String> {
    let (replicas, majority) = (view.spec.replicas, view.spec.replicas as usize / 2 + 1);
    // The StatefulSet's controller gives up at the first pod that it cannot create.
    let created = || (0..replicas).take_while(|at| !view.is_pod_refused(*at));
    let having = |wanted| {
        Vec::from_iter(created().filter(|at| prospect(view, note, *at, is_down) == wanted))
    };
    let (running, curable) = (having(Prospect::OnItsVolume), having(Prospect::OnNewVolume));
    let able = running.len() + curable.len();
    if able < majority {
        let unable =
            (0..replicas).filter(|at| prospect(view, note, *at, is_down) == Prospect::Unproven);
        let causes = Vec::from_iter(unable.map(|at| describe(view, at))).join("; ");
        return Err(format!(
            "only {able} of {replicas} members could run after the restore, which needs {majority}: {causes}"
        ));
    }
    let (kept, new) = if !can_reset(view) {
        (Vec::new(), replicas / 2 + 1)
    } else if running.len() >= majority {
        let kept = (0..replicas).filter(|at| has_lasting_claim(view, *at));
        (kept.collect(), 0)
    } else {
        let others = (0..replicas).filter(|at| !running.contains(at));
        (running.clone(), others.map(|_| 1).sum())
    };
    let all = Vec::from_iter(view.observed.ordinals.keys().copied());
    let deleted = Vec::from_iter(all.iter().copied().filter(|at| !kept.contains(at)));
    let bytes = volume_for(view.observed.restore.room.data_bytes_max.unsigned_abs());
    // The StatefulSet creates the first PVCs at the usual size, before any falls back to a smaller one.
    let usual = view.observed.supply.claim_bytes;
    let bytes = if new > 1 { bytes.max(usual) } else { bytes };
    let pods = running.get(majority - 1).map_or(replicas, |last| last + 1);
    view.room_for_claims(&deleted, new, bytes)
        .and_then(|_| view.room_for_pods(&all, pods))
        .map_err(|Shortage { cause, advice }| {
            format!("the restored members could not be created: {cause}. {advice}")
        })?;
    check_admission(view).map(|()| kept)
}

/// The restored members get the template of the spec, and their order must name the old cluster.
fn can_reset(view: &ClusterView<'_>) -> bool {
    let is_known = view.notes.cluster_id.is_some() || view.identities().next().is_some();
    is_known && runs_spec_template(view)
}

/// Returns whether a node with the template of the spec responds, and so could erase its data.
pub(super) fn runs_spec_template(view: &ClusterView<'_>) -> bool {
    view.pods().any(|(ordinal, pod)| {
        pod.template == view.spec.template && view.seen(ordinal).is_some_and(|it| it.has_reported)
    })
}

fn prospect(view: &ClusterView<'_>, note: &Note, ordinal: u32, is_down: bool) -> Prospect {
    let is_placed = is_placed(view, ordinal);
    if is_placed && view.node(ordinal).is_some() {
        let bytes = note.proof.as_ref().map_or(0, |it| it.bytes.unsigned_abs());
        let capacity = view.claim(ordinal).and_then(|it| it.size.capacity_bytes);
        let fits = capacity.is_none_or(|it| largest_quota(it) >= bytes);
        return if fits && has_lasting_claim(view, ordinal) {
            Prospect::OnItsVolume
        } else {
            Prospect::OnNewVolume
        };
    }
    // Nothing proves that a new volume finds a place, so only a cluster that is down anyway tries it.
    if is_down && (!is_placed || may_be_cured(view, note, ordinal)) {
        Prospect::OnNewVolume
    } else {
        Prospect::Unproven
    }
}

/// Returns whether the volume or its data may be why a node does not respond.
fn may_be_cured(view: &ClusterView<'_>, note: &Note, ordinal: u32) -> bool {
    // A pod that is only starting passes the first check, and must have a result by the last one.
    let may_be_starting = !note.is_under_way();
    let Some(pod) = view.pod(ordinal) else {
        return may_be_starting && !view.is_pod_refused(ordinal);
    };
    match (&pod.container, &pod.last_exit) {
        (Container::Waiting(lacks, _), _) => *lacks == WaitingFor::Volume,
        (Container::Started(_), _) => true,
        (Container::Exited | Container::Starting, Some(exit)) => {
            exit.is_out_of_memory() || !exit.is_caused_by_template()
        }
        (Container::Creating | Container::Exited | Container::Starting, _) => may_be_starting,
    }
}

fn has_lasting_claim(view: &ClusterView<'_>, ordinal: u32) -> bool {
    view.claim(ordinal).is_some_and(|claim| !claim.terminating)
}

fn is_cordoned(view: &ClusterView<'_>, ordinal: u32) -> bool {
    view.seen(ordinal).is_some_and(|seen| seen.is_cordoned)
}

/// Returns whether a new pod would find a Kubernetes node for its volume.
pub(super) fn is_placed(view: &ClusterView<'_>, ordinal: u32) -> bool {
    !view.is_machine_away(ordinal)
        && !is_cordoned(view, ordinal)
        && !view.admission.stranded.contains(&ordinal)
}

fn describe(view: &ClusterView<'_>, ordinal: u32) -> String {
    let name = view.spec.pod_name(ordinal);
    if !view.is_machine_away(ordinal)
        && !is_cordoned(view, ordinal)
        && view.admission.stranded.contains(&ordinal)
        && let Err(wait) = gates::may_stop(view, ordinal)
    {
        return with_advice(&wait);
    }
    if !is_cordoned(view, ordinal) {
        return view.wait_for(ordinal).summary;
    }
    format!("{name} cannot restart until the Kubernetes node of its volume is uncordoned")
}

impl ClusterView<'_> {
    /// Returns whether a restore has kept this volume for an absent member that could get no other one.
    pub(crate) fn is_irreplaceable(&self, ordinal: u32) -> bool {
        (self.notes.reset.as_ref().zip(self.claim(ordinal))).is_some_and(|(reset, claim)| {
            let bytes = (claim.size.requested_bytes).min(self.observed.supply.claim_bytes);
            reset.covers(claim) && self.room_for_claims(&[ordinal], 1, bytes).is_err()
        })
    }

    pub(super) fn is_pod_refused(&self, ordinal: u32) -> bool {
        let set = self.observed.statefulset.as_ref();
        self.pod(ordinal).is_none() && set.is_some_and(|set| set.create_error.is_some())
    }
}
