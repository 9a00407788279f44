//! Decides how many pods exist, how many must stay available, and which voters are surplus.

use std::collections::BTreeSet;

use crate::decision::Decision;
use crate::observed::ClaimTemplate;
use crate::view::ClusterView;
use crate::{leadership, replace};

/// Returns the number of ordinals that should have a member: one more than in the spec while a
/// voter waits for its replacement, or while the operator looks for a better Kubernetes node.
pub(crate) fn wanted_ordinals(view: &ClusterView<'_>) -> u32 {
    let rebalances = (view.notes.spread.running_attempt()).is_some_and(|it| it.eviction.is_none())
        && view.first_vacancy() == view.spec.replicas;
    view.spec.replicas + u32::from(rebalances || replace::outgoing(view).is_some())
}

/// Returns the size of the StatefulSet. Unless the cluster is stopped, it covers every ordinal that
/// may have a member.
pub(crate) fn statefulset_replicas(view: &ClusterView<'_>) -> u32 {
    if view.spec.replicas == 0 {
        return 0;
    }
    let needed = member_ordinals(view)
        .last()
        .map_or(0, |last| last + 1)
        .max(wanted_ordinals(view));
    let is_in_doubt =
        !view.knows_members() && (view.notes.founded || view.pods().any(|(_, pod)| pod.ready));
    if is_in_doubt {
        needed.max(view.pods_requested())
    } else {
        needed
    }
}

/// Returns the size to write now. A StatefulSet that is about to be recreated only grows for
/// healing, because its new claims would be outdated.
pub(crate) fn workload_replicas(view: &ClusterView<'_>) -> u32 {
    let size = statefulset_replicas(view);
    let set = view.observed.statefulset.as_ref();
    let is_outdated = set.is_some_and(|set| matches!(set.claims, ClaimTemplate::Outdated(_)));
    if !is_outdated || replace::outgoing(view).is_some() {
        return size;
    }
    let members = member_ordinals(view).last().map_or(1, |last| last + 1);
    size.min(members.max(view.pods_requested()))
}

/// Returns `minAvailable` of the disruption budget: the quorum. A learner counts, because it may be
/// promoted at any moment. The pod of a removed member may still be ready, and must not stand in
/// for a voter.
pub(crate) fn min_available(view: &ClusterView<'_>) -> u32 {
    let mut members = member_ordinals(view);
    if view.notes.members.is_empty() {
        return statefulset_replicas(view);
    }
    // Members of an ended lineage become ready whenever a majority of them runs.
    let has_recovered = view.notes.fence.iter().any(|it| !it.ended.is_empty());
    let old: BTreeSet<u32> = (view.marked_claims().map(|(ordinal, _)| ordinal))
        .filter(|at| has_recovered && view.notes.members.iter().all(|it| it.ordinal != *at))
        .collect();
    members.retain(|ordinal| !old.contains(ordinal));
    let stray = view.pods().filter(|(ordinal, pod)| {
        (pod.ready || old.contains(ordinal)) && !pod.terminating && !members.contains(ordinal)
    });
    // If a voter is about to leave, the others need a quorum without it.
    let is_joint = view.identities().any(|(_, own)| own.is_joint);
    let leaving = usize::from(is_joint || members.len() > view.spec.replicas as usize);
    u32::try_from((members.len() - leaving) / 2 + 1 + leaving + stray.count()).unwrap_or(u32::MAX)
}

/// Removes a voter beyond the desired size: a dead one first, otherwise the highest ordinal that the
/// spread can do without.
pub(crate) fn shrink(view: &ClusterView<'_>) -> Option<Decision> {
    if view.voter_count() <= view.spec.replicas {
        return None;
    }
    let kept = view.voters_to_keep();
    let surplus = view.voters().filter(|voter| {
        let is_spare = !kept.contains(&voter.ordinal);
        if voter.ordinal < view.spec.replicas {
            return is_spare && view.is_well(*voter) && view.difference(*voter).is_none();
        }
        (is_spare || view.is_dead(*voter)) && !view.is_quarantined(*voter)
    });
    let voter = surplus.max_by_key(|voter| (view.is_dead(*voter), voter.ordinal))?;
    // An additional voter stays until the one that it stands in for has left.
    let is_needed = view.voter_count() <= view.spec.replicas + replace::started_count(view);
    // It may have the only right copy.
    let is_witness =
        view.difference(voter).is_none() && view.voters().any(|it| view.difference(it).is_some());
    if (is_needed || is_witness) && !view.is_dead(voter) {
        return None;
    }
    let why = if voter.ordinal < view.spec.replicas {
        "too many voters share its Kubernetes node or zone"
    } else {
        "fewer members are desired"
    };
    let removal = replace::remove(view, voter, why);
    Some(leadership::prepare_removal(view, voter, removal))
}

/// Returns the ordinals that may have a member. A leader that was just elected may not list its
/// newest members yet, but their claims name them.
fn member_ordinals(view: &ClusterView<'_>) -> BTreeSet<u32> {
    let marked = view
        .marked_claims()
        .filter(|(_, id)| !view.is_removed(*id))
        .map(|(ordinal, _)| ordinal);
    marked
        .chain(view.notes.members.iter().map(|note| note.ordinal))
        .collect()
}
