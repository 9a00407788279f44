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
    /// Set from the start of an attempt to restore the spread until the cluster is at rest again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moving: Option<Move>,
}

/// A move that counts against the limit across clusters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// When it began.
    pub since: Timestamp,
    /// What the operator is going to do, for users.
    pub summary: String,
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
    /// Set if the last attempt restarts a voter instead of adding a member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) eviction: Option<Eviction>,
}

/// The restart of a voter whose volume can follow it to a better Kubernetes node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Eviction {
    pub(crate) ordinal: u32,
    /// UID of the pod to evict.
    pub(crate) pod: String,
    /// The excess for nodes and for zones before the restart.
    pub(crate) excess: [usize; 2],
}

impl Spread {
    /// Returns whether the operator has seen a better Kubernetes node for a voter.
    pub fn wants_move(&self) -> bool {
        self.rebalance.is_some()
    }

    pub(crate) fn running_eviction(&self) -> Option<&Eviction> {
        self.running_attempt()?.eviction.as_ref()
    }

    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn running_attempt(&self) -> Option<&Rebalance> {
        self.rebalance.as_ref().filter(|it| it.is_running)
    }
}
