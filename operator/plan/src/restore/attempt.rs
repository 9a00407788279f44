//! Bootstraps a restored cluster again if it loses its quorum before it has opened.
//!
//! ```text
//! Closed ─► Released ─► (open, and forgotten)
//!    │         │ only a person
//!    └─────────┴─► Abandoned ─► Closed, with another cluster ID
//! ```
//!
//! The notes propose each state, and it has no effect until the client Service shows it. A write of
//! the Service names the version that it replaces, so the operator never both releases and abandons
//! a closed attempt, wherever it crashes and however late its writes arrive.

use std::time::Duration;

use super::{phases, volumes};
use crate::admission::{ABANDON_RESTORE_ANNOTATION, Admission};
use crate::decision::Decision;
use crate::gates;
use crate::ids::ClusterId;
use crate::notes::Notes;
use crate::observed::{Observed, Ordinal, Pod};
use crate::restore_state::{Attempt, AttemptState, Phase};
use crate::spec::Spec;
use crate::step::{Grace, Step};
use crate::view::ClusterView;

/// A container restarts in less time. Another attempt costs little more, and clients are waiting.
const ABANDON_AFTER: Duration = Duration::from_secs(20);
const UNRECORDED: &str = "waiting for the client Service to record the state of the restore";

/// Replaces the proposal in the notes with the state that the client Service has.
pub(crate) fn resume_attempt(
    spec: &Spec,
    observed: &Observed,
    admission: &Admission,
    notes: &mut Notes,
) {
    let noted = notes.attempt.take().map(|it| it.state);
    let is_in_place = notes.restore.iter().any(|it| it.phase == Phase::Restoring);
    if notes.founded && noted.is_none() && !is_in_place {
        return;
    }
    let copy = admission.attempt.clone();
    let copy = copy.filter(|it| notes.cluster_id.is_none_or(|id| id == it.cluster_id));
    // The Service may have been deleted, or an older operator has begun this restore.
    let unrecorded = (notes.cluster_id)
        .filter(|_| spec.restores_backup || is_in_place)
        .map(|id| Attempt::new(id, AttemptState::Released));
    let Some(mut attempt) = copy.or(unrecorded) else {
        return;
    };
    let nodes = observed.ordinals.values().flat_map(|seen| &seen.node);
    let mut identities = nodes.flat_map(|node| &node.identity);
    let is_open = identities.any(|own| own.open && own.cluster_id == attempt.cluster_id);
    match attempt.state {
        // While the notes say `founded`, no pod has the order to erase its data, so an open still wins.
        AttemptState::Abandoned if !(is_open && notes.founded) => phases::forget_members(notes),
        _ if is_open => return,
        // The word of the Service alone is not enough to erase anything.
        AttemptState::Closed if matches!(noted, None | Some(AttemptState::Released)) => {
            notes.cluster_id = Some(attempt.cluster_id);
            attempt.state = AttemptState::Released;
        }
        AttemptState::Closed | AttemptState::Released | AttemptState::Abandoned => {}
    }
    notes.attempt = Some(attempt);
}

/// Restarts the pods that lack the order to erase their data. A deleted pod on a lost Kubernetes
/// node gets no clients from the Service, and ends as soon as that node returns.
pub(crate) fn fence_attempt(view: &ClusterView<'_>) -> Option<Decision> {
    let reset = (view.notes.reset.as_ref()).filter(|_| view.spec.replicas > 0)?;
    let abandoned = view.notes.attempt.as_ref().filter(|it| it.is_abandoned());
    let is_listed = |pod: &Pod| abandoned.is_some_and(|it| it.pods.contains(&pod.version.uid));
    // The node responds, but `hide_old_data` has removed its report.
    let is_hidden = |seen: &Ordinal| {
        seen.has_reported && seen.node.is_none() && seen.claim.iter().any(|it| reset.covers(it))
    };
    let (ordinal, pod) = view.pods().find(|(ordinal, pod)| {
        !pod.terminating && (is_listed(pod) || view.seen(*ordinal).is_some_and(is_hidden))
    })?;
    if !view.creates_pods(false) || view.observed.restore.reset.as_ref() != Some(reset) {
        let summary = "waiting until new pods erase the data of the abandoned restore";
        return abandoned.map(|_| Decision::wait(summary));
    }
    let step = Step::DeletePod {
        ordinal,
        version: pod.version.clone(),
        grace: Grace::Short,
    };
    let name = view.spec.pod_name(ordinal);
    let summary = format!("restart pod {name} to erase its data, which the restore has given up");
    Some(Decision::step(step, summary))
}

/// Proposes the next state, and holds back the steps that need the client Service to have it.
pub(crate) fn advance_attempt(view: &mut ClusterView<'_>, decision: Decision) -> Decision {
    if view.spec.paused {
        return decision;
    }
    if (view.notes.founded || decision.step == Some(Step::MarkFounded))
        && let Some(attempt) = &mut view.notes.attempt
        && attempt.state == AttemptState::Closed
    {
        attempt.state = AttemptState::Released;
    }
    match decision.step {
        Some(Step::AssignIdentity {
            cluster_id,
            creates_cluster: true,
            ..
        }) if view.spec.restores_backup => {
            view.notes.attempt = Some(Attempt::new(cluster_id, AttemptState::Closed));
            // The time before the first request does not count against the founder.
            if is_recorded(view) && view.notes.cluster_id != Some(cluster_id) {
                view.notes.leaderless_since = Some(view.now);
            }
        }
        Some(Step::Open | Step::AwaitImport) => {}
        _ => return review(view, decision),
    }
    if is_recorded(view) {
        decision
    } else {
        Decision::wait(UNRECORDED)
    }
}

fn is_recorded(view: &ClusterView<'_>) -> bool {
    view.notes.attempt == view.admission.attempt
}

/// Abandons an attempt that has lost its quorum, or tells a person how to go on.
fn review(view: &mut ClusterView<'_>, decision: Decision) -> Decision {
    let waited = view.notes.leaderless_since.map(|at| view.time_since(at));
    let is_stuck = view.spec.restores_backup && waited >= Some(ABANDON_AFTER);
    let Some(attempt) = view.notes.attempt.clone().filter(|_| is_stuck) else {
        return decision;
    };
    let (id, replicas) = (attempt.cluster_id, view.spec.replicas);
    let silent = Vec::from_iter((0..replicas).filter(|at| view.node(*at).is_none()));
    let has_majority = replicas as usize - silent.len() > replicas as usize / 2;
    let is_possible = !attempt.is_abandoned()
        && has_majority
        && volumes::runs_spec_template(view)
        && view.identities().all(|(_, own)| own.cluster_id == id);
    let is_due = view.admission.abandon == Some(id) || is_harmless(view, &attempt, &silent);
    if is_possible && is_due {
        return abandon(view, id, silent);
    }
    if decision.step.is_some() || decision.renews_pod {
        return decision;
    }
    let Some(remedy) = find_remedy(view, id, &silent, is_possible) else {
        return decision;
    };
    let first = silent.first().and_then(|at| view.wait_for(*at).advice);
    let risk = if attempt.state == AttemptState::Released {
        " If the restored cluster has opened unnoticed, that loses the writes of its clients."
    } else {
        ""
    };
    let advice = format!("{} {remedy}{risk}", first.unwrap_or_default());
    decision.advise(advice.trim_start())
}

/// Returns whether no client can have written, and a majority would run after the restarts.
fn is_harmless(view: &ClusterView<'_>, attempt: &Attempt, silent: &[u32]) -> bool {
    let returns = |at| volumes::is_placed(view, at) && gates::admits_successor(view, at).is_ok();
    let able = (0..view.spec.replicas)
        .filter(|at| !silent.contains(at) && (is_blank(view, *at) || returns(*at)));
    attempt.state == AttemptState::Closed
        && view.notes.cluster_id == Some(attempt.cluster_id)
        && has_lost_a_member(view, silent)
        && able.count() > view.spec.replicas as usize / 2
}

/// A silent pod that never joined does not cost the quorum, so another attempt would end in the same way.
fn has_lost_a_member(view: &ClusterView<'_>, silent: &[u32]) -> bool {
    let identities = view.identities();
    let members = Vec::from_iter(identities.flat_map(|(_, own)| view.members_known_to(own)));
    // Only the founder knows the members until a learner has received its log.
    (members.is_empty() && !silent.is_empty())
        || members.iter().any(|it| silent.contains(&it.ordinal))
}

fn is_blank(view: &ClusterView<'_>, ordinal: u32) -> bool {
    view.node(ordinal).is_some_and(|it| it.identity.is_none())
}

fn abandon(view: &mut ClusterView<'_>, id: ClusterId, silent: Vec<u32>) -> Decision {
    let pods = view.pods().filter(|(at, _)| !is_blank(view, *at));
    let pods = pods.map(|(_, pod)| pod.version.uid.clone()).collect();
    view.notes.attempt = Some(Attempt {
        pods,
        ..Attempt::new(id, AttemptState::Abandoned)
    });
    if let Some(note) = view.notes.restore.as_mut().filter(|it| it.refounds()) {
        note.absent = silent;
    }
    Decision::wait(UNRECORDED).in_context(&format!("abandoning cluster {id}, which has no quorum"))
}

/// Returns a sentence with the command that lets the restore go on.
fn find_remedy(
    view: &ClusterView<'_>,
    id: ClusterId,
    silent: &[u32],
    is_possible: bool,
) -> Option<String> {
    let spec = view.spec;
    if is_possible {
        let annotate = spec.kubectl(&format!(
            "annotate --overwrite raftcluster {} {ABANDON_RESTORE_ANNOTATION}={id}",
            spec.name
        ));
        return Some(format!(
            "To begin the restore again on the members that run, run {annotate}."
        ));
    }
    let lost = (silent.iter().copied()).find(|at| view.is_machine_away(*at))?;
    let (claim, pod) = (spec.claim_name(lost), spec.pod_name(lost));
    let delete = spec.kubectl(&format!("delete pvc/{claim} pod/{pod} --force"));
    Some(format!(
        "To continue the restore with a new volume for {pod} on another node, run {delete}."
    ))
}
