//! Keeps the members of an ended lineage away from clients, from the decision to recover until their
//! last disk is gone.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::ids::{Lineage, MemberId};

/// While there is a fence, the client Service only leads to pods that the operator has verified.
/// The notes have the fence, and the Service has a copy in case the status is lost.
///
/// Invariant: `ended` is not empty, or `pending` is set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Fence {
    /// The lineages that are known to have a successor, oldest first.
    pub ended: Vec<Lineage>,
    /// A recovery that is decided, but whose new lineage no node has reported yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending: Option<PendingRecovery>,
}

/// The decision that one member continues alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingRecovery {
    /// The member that continues.
    pub member: MemberId,
    /// Its place in the StatefulSet.
    pub ordinal: u32,
    /// The lineage that it leaves.
    pub lineage: Lineage,
    /// Tells this decision from an earlier one that a cache may still show.
    pub decided: Timestamp,
}

impl Fence {
    /// Returns the value of the label that the Service demands: the lineage that ends last. So the
    /// labels of an earlier recovery do not count.
    pub fn label(&self) -> Option<Lineage> {
        let pending = self.pending.map(|pending| pending.lineage);
        pending.or(self.ended.last().copied())
    }

    /// Returns whether this member must get nothing that helps it to serve.
    pub fn excludes(&self, member: MemberId, lineage: Lineage) -> bool {
        let loses =
            |pending: PendingRecovery| pending.lineage == lineage && pending.member != member;
        self.ended.contains(&lineage) || self.pending.is_some_and(loses)
    }
}
