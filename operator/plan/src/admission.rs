//! What Kubernetes would do with the successor of a member's pod, and where members can move. These types draw no
//! conclusions.

use std::collections::{BTreeMap, BTreeSet};

use crate::domains::Place;
use crate::ids::ClusterId;
use crate::restore_state::Attempt;
use crate::spec::Spec;

/// With the value `true`, the operator restarts pods without asking for their [`Admission`].
pub const SKIP_ADMISSION_ANNOTATION: &str = "raftery.dev/skip-admission-check";
/// Names the cluster ID of an unfinished restore that should begin again.
pub const ABANDON_RESTORE_ANNOTATION: &str = "raftery.dev/abandon-restore";

pub(crate) static NOT_ASKED: Admission = Admission {
    refusal: None,
    unavailable: None,
    stranded: BTreeSet::new(),
    mobility: Mobility {
        outside_pool: BTreeSet::new(),
        reachable: BTreeMap::new(),
        lacks_slot: false,
    },
    attempt: None,
    abandon: None,
};

/// The result of a dry run of a new pod. The default holds up no restart, so a caller need only ask
/// Kubernetes if a plan without it would stop a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Admission {
    /// Why the API server would refuse the pod, even after its predecessor has ended.
    pub refusal: Option<String>,
    /// Why the dry run was not possible.
    pub unavailable: Option<String>,
    /// The ordinals whose volume reaches no Kubernetes node that would take the admitted pod.
    pub stranded: BTreeSet<u32>,
    /// It needs no dry run, and plans depend on it even if they stop no pod.
    pub mobility: Mobility,
    /// The copy of [`crate::Notes::attempt`] that the client Service has. A restore waits for it.
    pub attempt: Option<Attempt>,
    /// The value of [`ABANDON_RESTORE_ANNOTATION`].
    pub abandon: Option<ClusterId>,
}

/// Where members can move with their volumes. An ordinal about which nothing is known has no entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mobility {
    /// The ordinals whose volume reaches only Kubernetes nodes that the template of the spec does
    /// not select, although other nodes would take its pods. Taints never put an ordinal here.
    pub outside_pool: BTreeSet<u32>,
    /// By ordinal, some Kubernetes nodes that would take its pod and can use its volume. They include
    /// the pod's own node if that qualifies. Only needed while [`crate::Spread::wants_move`].
    pub reachable: BTreeMap<u32, Vec<Place>>,
    /// Too many other clusters are moving a member to restore their spread.
    pub lacks_slot: bool,
}

impl Spec {
    /// Returns a sentence with the command that overrides a wrong [`Admission`].
    pub fn advise_skipping_admission(&self) -> String {
        let name = &self.name;
        let annotate = self.kubectl(&format!(
            "annotate --overwrite raftcluster {name} {SKIP_ADMISSION_ANNOTATION}=true"
        ));
        format!("If the real pod would start nevertheless, run {annotate}.")
    }
}
