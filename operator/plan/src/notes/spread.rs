//! The stored notes about the placement of the voters.

use std::collections::BTreeSet;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::domains::Domain;

/// The spread that the operator preserves, and its work towards it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spread {
    /// The kinds of domain whose loss the quorum has once been able to survive.
    pub survived: BTreeSet<Domain>,
    /// Set while the pod of a new member is about to be created.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub steering: Option<Steering>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) rebalance: Option<Rebalance>,
}

/// Scheduling preferences that lead a new pod away from the voters that will stay.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Steering {
    /// The ordinals of these voters.
    pub staying: Vec<u32>,
    /// One of them for each Kubernetes node that must not get another voter.
    pub on_full_nodes: Vec<u32>,
    /// The zones that have enough voters, or no Kubernetes node for another one.
    pub avoided_zones: Vec<String>,
}

/// The attempts to get a pod onto a better Kubernetes node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Rebalance {
    /// When the last attempt began. Before the first one, when a better node appeared.
    pub(crate) since: Timestamp,
    pub(crate) attempts: u32,
    pub(crate) is_running: bool,
    /// The better nodes at the last attempt.
    pub(crate) tried: BTreeSet<String>,
    /// UID of the empty PVC that tied the pod to a worse node when the attempt began.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) misplaced_claim: Option<String>,
}

impl Spread {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn running_attempt(&self) -> Option<&Rebalance> {
        self.rebalance.as_ref().filter(|it| it.is_running)
    }
}
