//! Creates a cluster from blank nodes, once, and detects volumes that do not belong together.

use std::time::Duration;

use crate::decision::{Decision, Obstacle};
use crate::ids::ClusterId;
use crate::observed::Identity;
use crate::restore_state::AttemptState;
use crate::step::Step;
use crate::view::{ClusterView, Presence};
use crate::{disks, size};

/// A restored cluster waits this long for its other members once a majority runs.
const STRAGGLER_TIME: Duration = Duration::from_secs(20);

/// Plans while there is no leader and the cluster has never accepted clients. Once there is a
/// leader, the other members join as in any cluster.
pub(crate) fn plan(view: &ClusterView<'_>) -> Option<Decision> {
    if let Some(step) = disks::recreate_pod_without_claim(view) {
        return Some(step);
    }
    let mut ordinals = 0..size::statefulset_replicas(view);
    // A node that does not respond may have the data of an open cluster.
    if let Some(silent) = ordinals.find(|ordinal| view.node(*ordinal).is_none()) {
        let wait = || Some(view.wait_for(silent).in_context("waiting for all nodes"));
        return create_with_majority(view).or_else(wait);
    }
    // With a noted ID, the operator knows that the cluster on these volumes was never opened.
    let is_known = view.notes.cluster_id.is_some();
    let why = "the cluster lost its quorum before it accepted clients";
    let Some((first, _)) = view.identities().next() else {
        return match view.marked_claims().next() {
            Some((ordinal, _)) if !is_known => Some(refuse_emptied_volumes(view, ordinal)),
            Some((ordinal, _)) => disks::wipe(view, ordinal, why),
            None => create_cluster(view),
        };
    };
    let is_hopeless = view.identities().all(|(_, own)| has_lost_a_disk(view, own));
    if is_known && is_hopeless && view.time_without_progress() >= view.spec.patience() {
        return disks::wipe(view, first, why);
    }
    None
}

/// Records that the members have joined. Once that is stored, lets the cluster accept clients, or
/// wait for an import. The users come first, so that no anonymous client is ever served.
pub(crate) fn open(view: &ClusterView<'_>) -> Option<Decision> {
    if view.leader?.identity.is_founded() {
        return None;
    }
    if view.notes.founded && view.awaits_users() {
        let summary = "waiting for the users of spec.auth before clients are accepted";
        return Some(Decision::wait(summary));
    }
    if view.notes.founded && view.spec.awaits_import {
        let summary = "let the cluster wait for an import";
        return Some(Decision::step(Step::AwaitImport, summary));
    }
    if view.notes.founded {
        return Some(Decision::step(Step::Open, "let the cluster accept clients"));
    }
    let summary = if view.voter_count() >= view.spec.replicas {
        "record that all members have joined"
    } else if is_enough_to_restore(view, view.voters().map(|voter| voter.ordinal)) {
        "record that a majority of the members has joined"
    } else {
        return None;
    };
    (disks::mark_voters(view).is_none()).then(|| Decision::step(Step::MarkFounded, summary))
}

/// Tells how to import, until the import is finished. This wait has no deadline.
pub(crate) fn wait_for_import(view: &ClusterView<'_>) -> Option<Decision> {
    let own = view.leader?.identity;
    let import = own.import.filter(|_| own.is_importing())?;
    let name = &view.spec.name;
    if view.spec.restores_backup {
        let logs = view.spec.kubectl(&format!("logs deployment/{name}-backup"));
        let advice = format!("The condition BackupCurrent describes the restore; see also {logs}.");
        return Some(Decision::wait("restoring the backup").advise(advice));
    }
    let command = view.spec.kubectl(&format!("raftery import {name} FILE"));
    Some(if import.revision == 0 {
        Decision::wait("waiting for an import").advise(format!("Load a snapshot with {command}."))
    } else {
        Decision::wait(format!("importing revision {}", import.revision)).advise(format!(
            "If the import was interrupted, continue it with the same file and options: {command}."
        ))
    })
}

/// Reports nodes that do not belong to a single cluster, or that have each other's volumes.
pub(crate) fn find_conflict(view: &ClusterView<'_>) -> Option<Decision> {
    let conflict = find_other_cluster(view).or_else(|| find_misplaced_member(view))?;
    let claims = view.spec.kubectl("describe pvc");
    Some(
        conflict_decision(format!("{conflict}; the operator changes nothing")).advise(format!(
            "Reattach each volume to its own pod, or delete the PVC and the pod of a volume that \
         does not belong to this cluster; see {claims}."
        )),
    )
}

/// Clients wait for a restored cluster, so it does without members that cannot run. They join later.
fn is_enough_to_restore(view: &ClusterView<'_>, ordinals: impl Iterator<Item = u32>) -> bool {
    let present = Vec::from_iter(ordinals.filter(|at| view.node(*at).is_some()));
    let note = view.notes.restore.as_ref().filter(|it| it.refounds());
    let is_absent = |at| view.node(at).is_none() && note.is_some_and(|it| it.absent.contains(&at));
    let expects_more = (0..view.spec.replicas).any(|at| !present.contains(&at) && !is_absent(at));
    let pods = present.iter().filter_map(|at| view.pod(*at));
    let running = pods.filter(|pod| !expects_more || view.uptime(pod) >= STRAGGLER_TIME);
    view.spec.restores_backup && running.count() > view.spec.replicas as usize / 2
}

fn create_with_majority(view: &ClusterView<'_>) -> Option<Decision> {
    let is_blank = view.identities().next().is_none()
        && view.marked_claims().next().is_none()
        && (view.observed.ordinals.keys())
            .all(|at| view.node(*at).is_some() || disks::is_empty(view, *at));
    // A founder that no longer responds may have created the cluster.
    let has_no_rival = requested_cluster(view).is_none() || noted_founder(view).is_some();
    create_cluster(view)
        .filter(|_| is_blank && has_no_rival && is_enough_to_restore(view, 0..view.spec.replicas))
}

/// Returns the cluster that a node was asked to create. The client Service remembers it if the status is lost.
fn requested_cluster(view: &ClusterView<'_>) -> Option<ClusterId> {
    let released = (view.notes.attempt.as_ref()).filter(|it| it.state == AttemptState::Released);
    (view.notes.cluster_id).or(released.map(|it| it.cluster_id))
}

/// An earlier request to create the cluster may still arrive, so the choice must not change.
fn noted_founder(view: &ClusterView<'_>) -> Option<u32> {
    let noted = requested_cluster(view)?;
    let mut ordinals = view.observed.ordinals.keys().copied();
    ordinals.find(|at| (view.node(*at)).is_some_and(|it| it.incarnation.cluster_ids().0 == noted))
}

fn create_cluster(view: &ClusterView<'_>) -> Option<Decision> {
    let first = || (0..view.spec.replicas).find(|ordinal| view.node(*ordinal).is_some());
    let ordinal = noted_founder(view).or_else(first)?;
    let incarnation = view.node(ordinal)?.incarnation;
    let (cluster_id, lineage) = incarnation.cluster_ids();
    let restore = view.notes.restore.as_ref().filter(|it| it.refounds());
    let step = Step::AssignIdentity {
        id: incarnation.member_id(0),
        ordinal,
        incarnation,
        cluster_id,
        lineage,
        creates_cluster: true,
        cluster_version: restore.and_then(|it| it.cluster_version),
    };
    Some(Decision::step(
        step,
        format!(
            "create cluster {cluster_id} on {}",
            view.spec.pod_name(ordinal)
        ),
    ))
}

fn refuse_emptied_volumes(view: &ClusterView<'_>, ordinal: u32) -> Decision {
    let (claim, pod) = (view.spec.claim_name(ordinal), view.spec.pod_name(ordinal));
    let delete = view.spec.kubectl(&format!("delete pvc/{claim} pod/{pod}"));
    let outcome = if view.spec.restores_backup {
        "To restore the backup instead,"
    } else if view.spec.awaits_import {
        "To import a snapshot instead,"
    } else {
        "To start an empty cluster instead,"
    };
    conflict_decision(format!(
        "all disks are empty, but PVC {claim} belonged to a member"
    ))
    .advise(format!("Restore the volumes. {outcome} run {delete}."))
}

fn conflict_decision(summary: String) -> Decision {
    Decision::wait(summary)
        .because(Obstacle::ClusterConflict)
        .stalls_after(Duration::ZERO)
}

/// A learner that has received nothing yet knows no members.
fn has_lost_a_disk<'a>(view: &ClusterView<'a>, own: &'a Identity) -> bool {
    let mut members = view.members_known_to(own);
    own.members.is_empty() || members.any(|placed| view.presence(placed) == Presence::OtherDisk)
}

fn find_other_cluster(view: &ClusterView<'_>) -> Option<String> {
    let current = || {
        view.identities()
            .filter(|(_, own)| !view.is_left_behind(own))
    };
    let (first, known) = view
        .leader
        .map(|leader| (leader.ordinal, leader.identity))
        .or(current().next())?;
    let noted = view.notes.cluster_id.filter(|_| view.notes.founded);
    let expected = noted.unwrap_or(known.cluster_id);
    current().find_map(|(ordinal, own)| {
        let name = || view.spec.pod_name(ordinal);
        if own.cluster_id != expected {
            return Some(format!(
                "{} belongs to cluster {}, not to cluster {expected}",
                name(),
                own.cluster_id
            ));
        }
        (own.lineage != known.lineage).then(|| {
            format!(
                "{} and {} have different histories",
                name(),
                view.spec.pod_name(first)
            )
        })
    })
}

fn find_misplaced_member(view: &ClusterView<'_>) -> Option<String> {
    let listed = view
        .leader
        .iter()
        .flat_map(|leader| &leader.identity.members);
    let own_records = view.identities().filter_map(|(_, own)| own.own_record());
    listed.chain(own_records).find_map(|member| {
        let (id, name) = (member.id, &member.name);
        let Some(expected) = view.spec.ordinal_of(name) else {
            return Some(format!(
                "member {id} is named {name:?}, which is not a pod of this cluster"
            ));
        };
        let (ordinal, _) = view
            .identities()
            .find(|(ordinal, own)| own.member_id == id && *ordinal != expected)?;
        Some(format!(
            "{} has the volume of {name}",
            view.spec.pod_name(ordinal)
        ))
    })
}
