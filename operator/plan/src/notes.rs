//! The state that the operator keeps about a cluster between two plans.
//!
//! The notes are stored in the status. If they are lost, the planner rebuilds them from the nodes
//! and the claims, and its timers start again.

mod grown;
mod slowness;
mod spread;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::domains::Place;
use crate::fence::Fence;
use crate::ids::{ClusterId, Lineage, MemberId};
use crate::restore_state::{Attempt, Note, Reset};
pub use grown::Grown;
pub use slowness::Slowness;
pub(crate) use slowness::has_recovered;
pub(crate) use spread::{Eviction, Rebalance};
pub use spread::{Move, Spread, Steering};

/// The operator's notes about one cluster. The serialised form is part of `status.operator`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Notes {
    /// `status.founded`: the cluster may hold data. Only a restore resets it.
    #[serde(skip)]
    pub founded: bool,
    /// `status.clusterID`.
    #[serde(skip)]
    pub cluster_id: Option<ClusterId>,
    /// The members according to the last known leader, by ordinal.
    pub members: Vec<MemberNote>,
    /// The last `spec.replicas` above 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<u32>,
    /// Start times of the replacements that count against the hourly limit.
    pub replacements: Vec<Timestamp>,
    /// The placement of the voters.
    #[serde(skip_serializing_if = "Spread::is_empty")]
    pub spread: Spread,
    /// Hash of the last pod template that worked. Its ConfigMap must be kept.
    pub proven_template: Option<String>,
    /// The template of the spec, if it was tried and taken back.
    pub failed_rollout: Option<FailedRollout>,
    /// Set while the pods are to be changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutSlot>,
    /// The sizes that `spec.storage.maxSize` has led to.
    #[serde(skip_serializing_if = "Grown::is_empty")]
    pub grown: Grown,
    /// Ordinal and size of each expansion for which a restart has become due.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) resize_pending: Vec<Since<(u32, u64)>>,
    /// How the last new image passed the comparison of the data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audition: Option<Audition>,
    /// The members whose volumes stay until a person decides, by ordinal.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub quarantined: Vec<Quarantine>,
    /// The annotations that were handled last.
    pub handled: HandledRequests,
    /// Set from the decision to recover from a lost quorum until the last old disk is gone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fence: Option<Fence>,
    /// When the member of the pending recovery was last asked to continue.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recover_called: Option<Timestamp>,
    /// The last restore in place.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<Note>,
    /// Set while a volume may have data from before a restore in place, or from an abandoned restore.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reset: Option<Reset>,
    /// Set from the bootstrap of a restored cluster until it has opened.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempt: Option<Attempt>,
    /// The ordinals whose old member was lately told to end, and when.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) told_to_end: Vec<Since<u32>>,
    /// The proven template before the current one, if it still worked at that time.
    pub(crate) previous_template: Option<String>,
    /// Since when the operator has seen no leader.
    pub(crate) leaderless_since: Option<Timestamp>,
    /// Whether a pod waits for a cordoned Kubernetes node. `None` if that never happened.
    pub(crate) cordoned: Option<Since<bool>>,
    /// The term of the current leader.
    pub(crate) term: Option<Since<u64>>,
    /// A summary of the cluster that changes with each real progress. `None` if nothing is to do.
    pub(crate) progress: Option<Since<String>>,
    /// Since when the StatefulSet has failed to create a pod from the template of the spec.
    pub(crate) pod_missing: Option<Since<String>>,
    /// The creation time of the StatefulSet, if one of its claims got another class than it asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) class_overridden: Option<Timestamp>,
    /// Set from the decision to continue with one copy until the other copies are gone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) recovery: Option<Recovery>,
}

/// One member continues alone, under a new lineage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Recovery {
    /// The lineage that the member leaves.
    pub(crate) ended: Lineage,
    /// A node has reported the new lineage.
    pub(crate) has_successor: bool,
}

/// A member has reported that its history has diverged from the cluster's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quarantine {
    /// The member.
    pub id: MemberId,
    /// Its place in the StatefulSet.
    pub ordinal: u32,
    pub(crate) lineage: Lineage,
    /// The member's evidence, for users.
    pub proof: String,
}

/// The operator's note about one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberNote {
    /// The member that this note describes.
    pub id: MemberId,
    /// Its place in the StatefulSet.
    pub ordinal: u32,
    /// The member does not vote yet.
    #[serde(default)]
    pub is_learner: bool,
    /// Where its pod last ran.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub place: Option<Place>,
    /// Since when the leader has not heard from the member, for whatever reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unreachable_since: Option<Timestamp>,
    /// Since when the member has been unreachable although its container could run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) silent_since: Option<Timestamp>,
    /// Since when this voter with a restored disk has been able to regain its vote.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) readmissible_since: Option<Timestamp>,
    /// When the operator started to replace the member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replacing_since: Option<Timestamp>,
    /// How often its container had been restarted when the member last ran steadily.
    #[serde(default)]
    pub(crate) old_restarts: u32,
    /// When the member was slow.
    #[serde(default, skip_serializing_if = "Slowness::is_empty")]
    pub slowness: Slowness,
    /// When this learner had first caught up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) caught_up_at: Option<Timestamp>,
    /// When this slow member was kept, because its successor was slow, too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) spared_at: Option<Timestamp>,
    /// The process that was asked to compare its data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) compared: Option<Since<String>>,
    /// It outlasts the process that found it: another template does not repair a disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) difference: Option<Difference>,
}

/// A member has other data than those that it was compared with.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Difference {
    /// Hash of the template that it ran.
    pub(crate) template: String,
    pub(crate) evidence: String,
    /// Members that agree with each other.
    pub(crate) witnesses: Vec<MemberId>,
}

/// A new image may reach the other pods.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Audition {
    /// Hash of the template.
    pub template: String,
    /// False if the data could not be compared.
    pub is_equal: bool,
    /// The canary and the evidence, for users.
    pub summary: String,
}

/// The place of a cluster under the limit on concurrent rollouts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state")]
pub enum RolloutSlot {
    /// The template of the spec has not reached the cluster yet.
    Wanted,
    /// The rollout has begun, and is neither complete nor undone.
    Held {
        /// Hash of the template that the cluster had before.
        from: String,
    },
}

/// A pod template that does not work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedRollout {
    /// Hash of the template.
    pub template: String,
    /// Which pod failed, and its own reason.
    pub reason: String,
    /// UID of the volume claim of that pod. If this disk is replaced, it may have been the cause, and
    /// the template gets another try.
    pub(crate) claim: Option<String>,
}

/// The last values of annotations that the operator has handled.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandledRequests {
    /// `raftery.dev/replace`, once this member is removed.
    pub replace: Option<MemberId>,
    /// `raftery.dev/transfer`, once the transfer was tried or declined.
    pub transfer: Option<String>,
    /// `raftery.dev/recover`, once the member has continued or the request was declined. It is
    /// forgotten with the annotation, so that a person can ask again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recover: Option<String>,
}

/// A value, and the time at which the operator first saw it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Since<T> {
    pub(crate) value: T,
    pub(crate) since: Timestamp,
}

impl<T: PartialEq> Since<T> {
    /// Records `value`. Its time stays if the value is the same as before.
    pub(crate) fn update(known: &mut Option<Self>, value: Option<T>, now: Timestamp) {
        if known.as_ref().map(|known| &known.value) != value.as_ref() {
            *known = value.map(|value| Self { value, since: now });
        }
    }
}

impl Notes {
    /// Returns whether the cluster has a rollout to begin.
    pub fn wants_slot(&self) -> bool {
        self.rollout == Some(RolloutSlot::Wanted)
    }

    /// Returns whether the cluster counts against the limit on concurrent rollouts.
    pub fn holds_slot(&self) -> bool {
        matches!(self.rollout, Some(RolloutSlot::Held { .. }))
    }

    /// Returns the note about this member.
    pub fn member(&self, id: MemberId) -> Option<&MemberNote> {
        self.members.iter().find(|note| note.id == id)
    }

    pub(crate) fn member_mut(&mut self, id: MemberId) -> Option<&mut MemberNote> {
        self.members.iter_mut().find(|note| note.id == id)
    }
}
