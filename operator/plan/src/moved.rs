//! Lets a cluster continue whose volumes were restored into another namespace.
//!
//! The copies name the addresses of the original, and their nodes wait. Copies of volumes are of
//! different moments, so they cannot form a quorum as they are. The best copy continues alone under
//! a new lineage, and the other ordinals join it with empty disks.

use std::cmp::Reverse;

use crate::decision::Decision;
use crate::notes::Recovery;
use crate::observed::Identity;
use crate::step::Step;
use crate::view::ClusterView;
use crate::{quarantine, size};

/// Plans while there is no leader. Returns `None` unless all data comes from elsewhere.
pub(crate) fn plan(view: &ClusterView<'_>) -> Option<Decision> {
    let copies = || {
        view.identities()
            .filter(|(_, own)| own.moved_from.is_some())
    };
    let (ordinal, best) = copies().max_by_key(|(ordinal, own)| {
        let votes = own.own_record().is_some_and(|record| !record.is_learner);
        (own.last_entry, votes, Reverse(*ordinal))
    })?;
    // A member that has received nothing yet knows no addresses.
    let is_local = |own: &Identity| {
        own.lineage != best.lineage || (own.moved_from.is_none() && own.own_record().is_some())
    };
    // The new lineage may have acknowledged writes that no copy has.
    let was_succeeded = view
        .notes
        .recovery
        .is_some_and(|recovery| recovery.ended == best.lineage && recovery.has_successor);
    if was_succeeded || view.identities().any(|(_, own)| is_local(own)) {
        return None;
    }
    let from = best.moved_from.as_ref()?;
    let context = format!("the volumes are copies from {from}");
    if let Some(wait) = wait_for_copies(view, ordinal) {
        return Some(wait.in_context(&context));
    }
    if let Some(wait) = quarantine::wait_before_choosing_a_copy(view) {
        return Some(wait.in_context(&context));
    }
    let step = Step::Recover {
        id: best.member_id,
        ordinal,
        lineage: best.lineage,
        bump_revision: 0,
    };
    let name = view.spec.pod_name(ordinal);
    let summary = format!("{context}: continue with {name}, which has the newest data");
    Some(Decision::step(step, summary))
}

/// Returns whether the disk at this vacant ordinal must stay for now. The old copies go one at a
/// time, each after the previous newcomer votes. So do the old disks after a lost quorum.
pub(crate) fn keeps_copy(view: &ClusterView<'_>, ordinal: u32) -> bool {
    if !may_hold_copy(view, ordinal) || view.voter_count() >= view.spec.replicas {
        return false;
    }
    let mut vacant = (0..view.spec.replicas).filter(|other| view.member_at(*other).is_none());
    let is_next = |other: u32| other >= ordinal && may_hold_copy(view, other);
    view.learner().is_some() || ordinal >= view.spec.replicas || !vacant.all(is_next)
}

impl<'a> ClusterView<'a> {
    /// Returns whether a node has the data of a lineage that this cluster has left.
    pub(crate) fn is_left_behind(&self, own: &Identity) -> bool {
        let recovery = self.notes.recovery;
        self.has_ended(own.lineage)
            || recovery.is_some_and(|it| it.ended == own.lineage && it.has_successor)
    }

    /// Notes that a copy has continued, and forgets it when the last old disk is gone.
    pub(crate) fn refresh_recovery(&mut self) {
        let noted = self.notes.recovery.map(|recovery| recovery.ended);
        let succeeds = |own: &Identity, copy: &Identity| {
            own.moved_from.is_none()
                && own.cluster_id == copy.cluster_id
                && own.lineage != copy.lineage
                && own.removed.contains(&copy.member_id)
        };
        // If the notes were lost, the disks tell.
        let ended = self.identities().find_map(|(_, copy)| {
            let has_ended = self.identities().any(|(_, own)| succeeds(own, copy));
            (copy.is_held() && has_ended).then_some(copy.lineage)
        });
        let has_successor = |ended| {
            self.identities()
                .any(|(_, own)| own.lineage != ended && own.moved_from.is_none())
        };
        if let Some(ended) = ended.or(noted.filter(|ended| has_successor(*ended))) {
            self.notes.recovery = Some(Recovery {
                ended,
                has_successor: true,
            });
        }
        if self.has_only_members() {
            self.notes.recovery = None;
        }
    }

    /// Returns whether the cluster has its size, and each pod and claim belongs to a member.
    pub(crate) fn has_only_members(&self) -> bool {
        let mut ordinals = self.observed.ordinals.keys();
        self.knows_members()
            && self.voter_count() >= self.spec.replicas.max(1)
            && ordinals.all(|ordinal| self.member_at(*ordinal).is_some())
    }
}

fn may_hold_copy(view: &ClusterView<'_>, ordinal: u32) -> bool {
    let Some(claim) = view.claim(ordinal).filter(|claim| !claim.terminating) else {
        return false;
    };
    match view.node(ordinal) {
        Some(node) => node.identity.iter().any(|own| view.is_left_behind(own)),
        None => {
            let is_recovering = view.notes.recovery.is_some() || view.notes.fence.is_some();
            is_recovering && claim.member.is_some()
        }
    }
}

/// Waits for each volume that may have newer data than the one at `best`.
fn wait_for_copies(view: &ClusterView<'_>, best: u32) -> Option<Decision> {
    let copies = || view.identities().map(|(_, own)| own);
    let may_have_data = |ordinal: u32| {
        view.claim(ordinal).is_none_or(|claim| match claim.member {
            Some(id) => copies().all(|own| !own.removed.contains(&id)),
            None => {
                let mut members = copies().flat_map(|own| view.members_known_to(own));
                !claim.is_unused && members.any(|placed| placed.ordinal == ordinal)
            }
        })
    };
    let is_awaited = |ordinal: &u32| match view.node(*ordinal) {
        Some(_) => *ordinal == best && view.is_claim_terminating(best),
        None => may_have_data(*ordinal),
    };
    let ordinal = (0..size::statefulset_replicas(view)).find(is_awaited)?;
    let (claim, pod) = (view.spec.claim_name(ordinal), view.spec.pod_name(ordinal));
    let delete = view.spec.kubectl(&format!("delete pvc/{claim} pod/{pod}"));
    let wait = view.wait_for(ordinal);
    let advice = format!(
        "{} To continue without this copy, which may be the newest, run {delete}.",
        wait.advice.as_deref().unwrap_or_default()
    );
    Some(wait.in_context("waiting for all copies").advise(advice))
}
