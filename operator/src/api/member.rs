//! The members in the status of a `RaftCluster`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Status of one member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
// Release e2a9e84 writes neither `name` nor `ready`, and `role` only once the member has joined.
#[schemars(extend("required" = ["id", "ordinal", "phase"]))]
pub(crate) struct MemberStatus {
    /// Name of the member and of its pod.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) name: String,
    /// Member ID, in hexadecimal. IDs are never reused.
    pub(crate) id: String,
    /// StatefulSet ordinal. A replacement gets a new ID and keeps the ordinal.
    pub(crate) ordinal: i32,
    /// Raft role.
    #[serde(default)]
    #[schemars(!default)]
    pub(crate) role: MemberRole,
    /// Lifecycle phase of the member, as the operator sees it.
    pub(crate) phase: MemberPhase,
    /// Time since which the member has been in this phase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) phase_since: Option<Time>,
    /// Whether the pod is ready.
    #[serde(default)]
    #[schemars(!default)]
    pub(crate) ready: bool,
    /// Kubernetes node of the pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) node_name: Option<String>,
    /// Name of the PersistentVolumeClaim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) claim: Option<String>,
    /// UID of the PersistentVolumeClaim.
    #[serde(default, rename = "claimUID", skip_serializing_if = "Option::is_none")]
    pub(crate) claim_uid: Option<String>,
    /// Identifies the data directory to which the ID belongs, in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) incarnation: Option<String>,
    /// Current capacity of the volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) capacity: Option<String>,
    /// Free space on the volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) disk_free_bytes: Option<i64>,
    /// Why the member does not work. Absent if it does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) problem: Option<String>,
    /// The proof that the member's history has diverged from the cluster's. The member serves no keys,
    /// and its volume stays until you replace it or recover from it. Absent unless it is quarantined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) quarantined: Option<String>,
    /// Score, -1000 (worst) to 1000 (best): the sum of the member's verdicts, in which
    /// old verdicts fade. The scores, the rank and the last verdict are refreshed every 30 seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) score: Option<i64>,
    /// Slowness: whether the member is slow at the moment, 1 (no) to 100 (yes). A member with 80
    /// or more should not lead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) fast_score: Option<i64>,
    /// Rank in the preferred order of leadership. 1 is best.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) rank: Option<i32>,
    /// The member's last verdict: points and reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_verdict: Option<String>,
    /// Time since which the operator treats the member as slow. Absent if it does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) slow_since: Option<Time>,
    /// When the member was slow. Absent if it was not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) slow: Option<SlowStatus>,
    /// Why the member directs its clients to other members. Absent if it does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) shedding: Option<SheddingStatus>,
}

/// Why a member sends its clients to other members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SheddingStatus {
    /// Slow or Behind.
    pub(crate) reason: SheddingReason,
    /// The evidence. It is refreshed every 30 seconds.
    pub(crate) message: String,
}

/// The kind of trouble that a member's clients would feel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum SheddingReason {
    /// They wait far longer than at the other members.
    Slow,
    /// The member cannot keep up with the log.
    Behind,
}

/// Raft role of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum MemberRole {
    /// Receives the log but does not vote.
    #[default]
    Learner,
    /// Votes, and follows the leader.
    Follower,
    /// The Raft leader.
    Leader,
}

/// Phase of a member's life, as the operator sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum MemberPhase {
    /// The member is being added and does not vote yet.
    Joining,
    /// The member votes and responds.
    Active,
    /// The member is part of the Raft configuration but does not respond.
    Unreachable,
    /// The member is being replaced by one with an empty disk.
    Replacing,
    /// spec.replicas is 0.
    Stopped,
    /// The member is being removed. Only release e2a9e84 writes this phase.
    Removing,
    /// The member belongs to a bootstrap that failed. Only release e2a9e84 writes this phase.
    Abandoned,
}

/// When a member was slow.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SlowStatus {
    /// The same as slowSince.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) since: Option<Time>,
    /// The last 30 minutes, the newest last: `#` if the member had a Slowness of 80 or more and kept
    /// being penalised, otherwise `.`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 30))]
    pub(crate) minutes: String,
    /// The newest of these minutes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) until: Option<Time>,
}

/// A slow member that is being replaced.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SwapStatus {
    /// ID of the slow member, in hexadecimal.
    pub(crate) id: String,
    /// StatefulSet ordinal of the slow member.
    pub(crate) ordinal: i32,
    /// Ordinal of the additional member that votes in its place.
    pub(crate) extra: i32,
    /// Start time of the replacement.
    pub(crate) since: Time,
}
