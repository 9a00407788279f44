//! Tracks the volumes that a restore has kept, until each belongs to a member of the restored cluster.
//!
//! A pod erases the old data before it opens a port. So the rest of the planner sees these volumes as empty.

use std::borrow::Cow;

use crate::ids::ClusterId;
use crate::notes::Notes;
use crate::observed::{Claim, NodeReport, Observed};
use crate::restore_state::{Note, Reset};
use crate::view::ClusterView;

/// Returns the order for the volumes that stay. It includes an earlier order that a member has missed.
pub(super) fn order(view: &ClusterView<'_>, note: &Note) -> Option<Reset> {
    let mut reset = view.notes.reset.clone().unwrap_or_default();
    let claims = view.observed.ordinals.values().flat_map(|seen| &seen.claim);
    reset.claims = claims.map(|claim| claim.version.uid.clone()).collect();
    reset.claims.retain(|uid| !note.old_claims.contains(uid));
    reset.cluster_ids.extend(view.notes.cluster_id);
    for node in view.observed.ordinals.values().flat_map(|seen| &seen.node) {
        reset.incarnations.insert(node.incarnation);
        if let Some(own) = &node.identity {
            reset.cluster_ids.insert(own.cluster_id);
            let listed = own.members.iter().filter_map(|it| it.incarnation);
            reset.incarnations.extend(listed);
        }
    }
    (!reset.claims.is_empty()).then_some(reset)
}

/// Updates the order in the notes, and returns the observation without the old data that it will erase.
pub(crate) fn hide_old_data<'a>(observed: &'a Observed, notes: &mut Notes) -> Cow<'a, Observed> {
    // Only a lost status explains a copy without any note.
    let copy = || (observed.restore.reset.clone()).filter(|_| notes.restore.is_none());
    let mut known = notes.reset.take().or_else(copy);
    if let Some(attempt) = &notes.attempt
        && attempt.is_abandoned()
        && observed.blocker.is_none()
    {
        (known.get_or_insert_default()).add_cluster(observed, attempt.cluster_id);
    }
    let Some(mut reset) = known else {
        return Cow::Borrowed(observed);
    };
    // A founder that missed its request is still blank. It must not create the same cluster again.
    for node in observed.ordinals.values().flat_map(|seen| &seen.node) {
        let (derived, _) = node.incarnation.cluster_ids();
        if node.identity.is_none() && reset.cluster_ids.contains(&derived) {
            reset.incarnations.insert(node.incarnation);
        }
    }
    // A blocker may hide claims.
    if observed.blocker.is_none() {
        let claims = observed.ordinals.values().flat_map(|seen| &seen.claim);
        reset.claims = claims
            .filter(|claim| reset.covers(claim) && !reset.has_new_member(observed, claim))
            .map(|claim| claim.version.uid.clone())
            .collect();
    }
    let mut observed = observed.clone();
    for seen in observed.ordinals.values_mut() {
        if let Some(claim) = seen.claim.as_mut().filter(|it| reset.covers(it)) {
            claim.member = None;
            seen.node.take_if(|node| reset.erases(node));
        }
    }
    notes.reset = (!reset.claims.is_empty()).then_some(reset);
    Cow::Owned(observed)
}

impl Reset {
    pub(super) fn covers(&self, claim: &Claim) -> bool {
        self.claims.contains(&claim.version.uid)
    }

    /// At first, each volume may have data of this cluster. A later one only counts if its node says so.
    fn add_cluster(&mut self, observed: &Observed, id: ClusterId) {
        let is_new = self.cluster_ids.insert(id);
        for seen in observed.ordinals.values() {
            if is_new || seen.node.iter().any(|node| self.erases(node)) {
                (self.claims).extend(seen.claim.iter().map(|it| it.version.uid.clone()));
            }
        }
    }

    fn erases(&self, node: &NodeReport) -> bool {
        match &node.identity {
            Some(own) => self.cluster_ids.contains(&own.cluster_id),
            None => self.incarnations.contains(&node.incarnation),
        }
    }

    /// Only a blank disk gets an ID in the restored cluster, so its mark proves the reset.
    fn has_new_member(&self, observed: &Observed, claim: &Claim) -> bool {
        let nodes = observed.ordinals.values().flat_map(|seen| &seen.node);
        let mut restored = (nodes.filter(|it| !self.erases(it))).flat_map(|it| &it.identity);
        claim.member.is_some_and(|id| {
            restored
                .any(|own| own.removed.contains(&id) || own.members.iter().any(|it| it.id == id))
        })
    }
}
