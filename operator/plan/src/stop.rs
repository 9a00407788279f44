//! Decides whether `spec.replicas: 0` may end the pods. Until then, the cluster runs and heals at
//! its previous size.

use crate::ids::MemberId;
use crate::spec::{ORDINAL_MAX, Spec};
use crate::view::ClusterView;

/// Why the pods must not end yet.
pub(crate) struct Hold {
    /// The spec to follow meanwhile.
    pub(crate) spec: Spec,
    pub(crate) why: String,
    pub(crate) advice: Option<String>,
}

pub(crate) fn hold(view: &ClusterView<'_>) -> Option<Hold> {
    let spec = view.spec;
    let (why, advice) = match view.volume_kept_by_pod() {
        Some(ordinal) => {
            let (claim, pod) = (spec.claim_name(ordinal), spec.pod_name(ordinal));
            let delete = spec.kubectl(&format!("delete pod {pod}"));
            (
                format!("PVC {claim} is being deleted, so its data would be lost with pod {pod}"),
                Some(format!("To stop without the data of {pod}, run {delete}.")),
            )
        }
        None if spec.stop_awaits_backup => {
            ("the backup is storing the last writes".to_owned(), None)
        }
        None => return None,
    };
    let replicas = view.notes.size.unwrap_or(view.pods_requested());
    let spec = Spec {
        replicas: replicas.clamp(1, ORDINAL_MAX),
        ..spec.clone()
    };
    Some(Hold { spec, why, advice })
}

impl ClusterView<'_> {
    /// Returns an ordinal whose claim has a member's data, and is deleted as soon as its pod ends.
    pub fn volume_kept_by_pod(&self) -> Option<u32> {
        let set = self.observed.statefulset.as_ref();
        let mut ordinals = self.observed.ordinals.iter();
        ordinals.find_map(|(&ordinal, seen)| {
            let claim = seen.claim.as_ref().filter(|claim| claim.terminating)?;
            let own = seen.node.as_ref().and_then(|node| node.identity.as_ref());
            let id = own.map(|own| own.member_id).or(claim.member)?;
            // While the StatefulSet is recreated, its pods run although none is observed.
            let may_stay = seen.pod.as_ref().is_none_or(|pod| !pod.terminating)
                && set.is_none_or(|set| ordinal < set.replicas);
            (may_stay && self.may_be_member(id)).then_some(ordinal)
        })
    }

    fn may_be_member(&self, id: MemberId) -> bool {
        // While one copy is about to continue, the notes already leave out the others.
        let is_unknown = self.notes.members.is_empty() || self.notes.recovery.is_some();
        !self.is_removed(id) && (is_unknown || self.notes.member(id).is_some())
    }
}
