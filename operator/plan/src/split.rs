//! Finds members of one lineage that have different histories, as after a volume was restored from an older copy.
//!
//! To each side, the members of the other look like failed ones. But they may hold the only copy of acknowledged
//! writes, so the operator changes nothing until a person has decided.

use std::time::Duration;

use crate::decision::{Decision, Obstacle};
use crate::observed::Identity;
use crate::view::ClusterView;

/// Returns the wait for that decision.
pub(crate) fn report(view: &ClusterView<'_>) -> Option<Decision> {
    let pods = find(view)?.map(|ordinal| view.spec.pod_name(ordinal));
    let [save_one, save_other] = pods.each_ref().map(|pod| {
        let save = format!(
            "raftery snapshot save {} {pod}.db --member {pod}",
            view.spec.name
        );
        view.spec.kubectl(&save)
    });
    let [one, other] = pods;
    let summary = format!(
        "the cluster has split: {one} and {other} have different histories; the operator changes nothing"
    );
    let advice = format!(
        "Each side may have acknowledged writes that the other lacks. Stop the clients, and save both sides with \
         {save_one} and {save_other}. Then follow the runbook \"Split brain\"."
    );
    let wait = Decision::wait(summary).because(Obstacle::ClusterConflict);
    Some(wait.stalls_after(Duration::ZERO).advise(advice))
}

/// Returns the ordinals of a leader, and of a member that cannot belong to its history.
pub(crate) fn find(view: &ClusterView<'_>) -> Option<[u32; 2]> {
    // The notes protect the volume of a quarantined member, and a recovery has chosen its history.
    let nodes = || {
        (view.identities())
            .filter(|(_, own)| own.quarantined.is_none() && view.pending_recovery().is_none())
    };
    let mut leaders = nodes().filter(|(_, own)| view.is_followed_by_majority(own));
    leaders.find_map(|(first, leader)| {
        let (second, _) = nodes().find(|(ordinal, own)| {
            *ordinal != first
                && own.lineage == leader.lineage
                && (view.is_followed_by_majority(own) || has_forgotten(leader, own))
        })?;
        Some([first, second])
    })
}

/// A node gets its ID only after that was committed, and IDs are never used again.
fn has_forgotten(leader: &Identity, other: &Identity) -> bool {
    let is_known = |id| leader.removed.contains(&id) || leader.members.iter().any(|it| it.id == id);
    !leader.members_may_be_stale && !is_known(other.member_id)
}
