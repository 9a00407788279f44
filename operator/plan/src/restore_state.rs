//! The operator's note about a restore in place, and the observations on which it advances.

pub(crate) mod request;

use std::collections::BTreeSet;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use self::request::{Point, Request};
use crate::ids::{ClusterId, Incarnation, Lineage};

/// The last restore that was requested. While it is under way, the client Service has a copy.
///
/// Invariant: `proof` is set in all phases but `Proving`, `Refused` and `Cancelled`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Note {
    /// The annotation as it was last seen. It counts even if a GitOps tool has removed it.
    pub request: Request,
    /// How far the restore has come.
    pub phase: Phase,
    /// When the phase began.
    pub since: Timestamp,
    /// The work of the backup's pod. While there is any, the pod deletes nothing.
    pub order: Option<Order>,
    /// The data that the cluster gets.
    pub proof: Option<Proof>,
    /// The last [`Report::receipt`] for that proof.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) receipt: Option<String>,
    /// The highest revision that a member had at the proof.
    pub revision_before: Option<i64>,
    /// The backup has the old data here.
    pub undo: Option<LastWrite>,
    /// Why the restore was refused, or why the last write is not stored.
    pub cause: Option<String>,
    /// The room that the old members had.
    pub room: Room,
    /// The cluster version of the old members. The new ones keep it, so that an upgrade can still be rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cluster_version: Option<u32>,
    /// Since when something has hindered this phase without a break.
    pub(crate) troubled_since: Option<Timestamp>,
    /// The UIDs of the claims to delete. An outdated note can therefore delete no others.
    pub(crate) old_claims: Vec<String>,
    /// The ordinals that did not respond before clients were locked out, nor since. The new cluster does not wait for them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) absent: Vec<u32>,
    /// The ordinal that restarts first. The others keep serving until it has returned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) spare: Option<u32>,
    /// The keys of earlier requests, to which a GitOps tool may revert the annotation.
    pub(crate) earlier: Vec<String>,
}

/// Orders the members to erase the old data on the volumes that a restore keeps. The order outlasts the restore
/// while a member is absent. The client Service has a copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Reset {
    /// The clusters whose data is erased.
    pub cluster_ids: BTreeSet<ClusterId>,
    /// Their disks, for a node that cannot read its log.
    pub incarnations: BTreeSet<Incarnation>,
    /// The UIDs of the claims that no member of the restored cluster has taken yet.
    pub claims: BTreeSet<String>,
}

/// A cluster that a restore bootstraps, in place or after a disaster. The client Service has a copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Attempt {
    /// The ID of the new cluster.
    pub cluster_id: ClusterId,
    /// Whether it can open.
    pub state: AttemptState,
    /// Once it is abandoned, the UIDs of the pods that may have its data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) pods: Vec<String>,
}

/// Whether the cluster of an [`Attempt`] can open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttemptState {
    /// It has never been allowed to import, so it has no data.
    Closed,
    /// It may import, and then opens without the operator.
    Released,
    /// Its members erase their data, and the client Service selects no pod.
    Abandoned,
}

impl Attempt {
    pub(crate) fn new(cluster_id: ClusterId, state: AttemptState) -> Self {
        Self {
            cluster_id,
            state,
            pods: Vec::new(),
        }
    }

    /// Returns whether the restore begins again without this cluster.
    pub fn is_abandoned(&self) -> bool {
        self.state == AttemptState::Abandoned
    }
}

/// The phases of a restore, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The backup's pod performs a test restore, and compares the backup with the cluster.
    Proving,
    /// A dry run ends here.
    Proven,
    /// The members restart on a port that only the backup's pod uses.
    Fencing,
    /// The pod stores and verifies the last changes. Without a valid receipt, it repeats both proofs.
    Storing,
    /// The old members stop, and volumes that cannot be kept are deleted. From here on, the restore
    /// cannot be cancelled.
    Replacing,
    /// The members erase their data, form a new cluster, and import the backup.
    Restoring,

    /// The cluster has the restored data.
    Done,
    /// The cluster keeps its data, because of [`Note::cause`].
    Refused,
    /// The cluster keeps its data, because a person has asked for that.
    Cancelled,
}

/// The work of the backup's pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Order {
    /// The report repeats it.
    pub id: Timestamp,
    /// The state to prove.
    #[serde(flatten)]
    pub point: Point,
    /// The pod connects to the fenced port, and verifies the last write.
    pub stores_last_write: bool,
}

/// The pod's answer to an [`Order`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Report {
    /// [`Order::id`].
    pub id: Timestamp,
    /// Set once the trial restore has succeeded.
    pub proof: Option<Proof>,
    /// Set once it has failed.
    pub refusal: Option<String>,
    /// Set once the pod has verified that the cluster's last revision restores.
    pub last_write: Option<LastWrite>,
    /// Lets the next pod skip the work that this one has done. That pod checks whether it still holds.
    pub receipt: Option<String>,
    /// The pod is still comparing the backup with the cluster.
    pub is_preparing: bool,
    /// An error that delays this comparison.
    pub hindrance: Option<String>,
    /// Set during long work.
    pub progress: Option<Progress>,
}

/// How far a long step has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// Its name, for users.
    pub step: String,
    /// The finished part of `total`.
    pub done: u64,
    /// In any unit. 0 is unknown.
    pub total: u64,
}

/// The result of a trial restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Proof {
    /// The history that has the data.
    pub history: String,
    /// The newest restored revision.
    pub revision: i64,
    /// No restored write is later.
    pub time: Timestamp,
    /// The restored cluster begins at this revision or above.
    pub new_revision: i64,
    /// The number of keys.
    pub keys: u32,
    /// The number of users.
    pub users: u32,
    /// The size of the data, as the quota counts it.
    pub bytes: i64,
    /// For example, that the backup was not following the cluster at the requested time.
    pub warnings: Vec<String>,
}

/// The place of a cluster's last write in the backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastWrite {
    /// The lineage of the cluster that was compared.
    pub lineage: Lineage,
    /// The history that has the write.
    pub history: String,
    /// Its revision.
    pub revision: i64,
}

/// How much data the members can take. New members get as much.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Room {
    /// Set if the volumes are larger than the spec says.
    pub grown_bytes: Option<i64>,
    /// The quota of the spec's template.
    pub quota_bytes: i64,
    /// The quota, or less if the volumes cannot hold it.
    pub data_bytes_max: i64,
}

/// The observations that only a restore needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    /// The note that the client Service has.
    pub copy: Option<Note>,
    /// The order that the client Service has.
    pub reset: Option<Reset>,
    /// The StatefulSet creates fenced pods.
    pub is_set_fenced: bool,
    /// The ordinals of the pods that do not listen on the client port.
    pub fenced_pods: BTreeSet<u32>,
    /// `status.lineage`, for a cluster of which no member responds.
    pub lineage: Option<Lineage>,
    /// The cluster version according to the members, or else to the status.
    pub cluster_version: Option<u32>,
    /// The present room.
    pub room: Room,
    /// Why this cluster cannot restore at all, with advice.
    pub unfit: Option<String>,
    /// Why the backup's pod does not work.
    pub trouble: Option<String>,
    /// The answer of a pod that has the present settings.
    pub report: Option<Report>,
}

impl Note {
    /// Returns whether the restore keeps clients from the cluster.
    pub fn is_under_way(&self) -> bool {
        matches!(self.phase, Phase::Fencing | Phase::Storing) || self.refounds()
    }

    /// Returns whether the old data is given up, and the new data is not complete.
    pub fn refounds(&self) -> bool {
        matches!(self.phase, Phase::Replacing | Phase::Restoring)
    }

    /// Returns whether the members must listen on the fenced port.
    pub fn is_fenced(&self) -> bool {
        matches!(
            self.phase,
            Phase::Fencing | Phase::Storing | Phase::Replacing
        )
    }

    /// Returns whether the old data stays until its last write is stored or a person gives it up.
    pub fn is_held(&self) -> bool {
        matches!(self.phase, Phase::Fencing | Phase::Storing) && self.cause.is_some()
    }

    /// Returns whether the operator works on the restore or waits for the backup's pod.
    pub fn is_busy(&self) -> bool {
        self.phase == Phase::Proving || self.is_under_way()
    }

    /// Returns the receipt that goes with the order. A change of it restarts the pod.
    pub fn receipt_for_pod(&self) -> Option<&str> {
        let order = self.order.as_ref()?;
        self.receipt.as_deref().filter(|_| order.stores_last_write)
    }

    /// Returns the state to restore, which the proof pins. A time stays, because users have no
    /// revisions.
    pub fn point(&self) -> Point {
        let asked = &self.request.point;
        let pinned = self.proof.as_ref().map(|proof| Point {
            history: Some(proof.history.clone()),
            revision: asked.time.is_none().then_some(proof.revision),
            time: asked.time,
        });
        pinned.unwrap_or_else(|| asked.clone())
    }
}
