//! The members in the status of a `RaftCluster`.

use std::fmt;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::open_enum::OpenEnum;

/// Status of one member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default, extend("required" = ["id", "ordinal", "phase"]))]
pub struct MemberStatus {
    /// Name of the member and of its pod.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// Member ID, in hexadecimal. IDs are never reused.
    pub id: String,
    /// StatefulSet ordinal. A replacement gets a new ID and keeps the ordinal.
    pub ordinal: i32,
    /// Raft role.
    #[serde(skip_serializing_if = "OpenEnum::is_absent")]
    pub role: OpenEnum<MemberRole>,
    /// Lifecycle phase of the member, as the operator sees it.
    pub phase: OpenEnum<MemberPhase>,
    /// Time since which the member has been in this phase.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase_since: Option<Time>,
    /// Whether the pod is ready.
    pub ready: bool,
    /// Kubernetes node of the pod.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_name: Option<String>,
    /// Name of the PersistentVolumeClaim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claim: Option<String>,
    /// UID of the PersistentVolumeClaim.
    #[serde(rename = "claimUID", skip_serializing_if = "Option::is_none")]
    pub claim_uid: Option<String>,
    /// Identifies the data directory to which the ID belongs, in hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<String>,
    /// Current capacity of the volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capacity: Option<String>,
    /// Free space on the volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_free_bytes: Option<i64>,
    /// Why the member does not work. Absent if it does.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The proof that the member's history has diverged from the cluster's. The member serves no keys,
    /// and its volume stays until you replace it or recover from it. Absent unless it is quarantined.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quarantined: Option<String>,
    /// Score, -1000 (worst) to 1000 (best): the sum of the member's verdicts, in which
    /// old verdicts fade. The scores, the rank and the last verdict are refreshed every 30 seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub score: Option<i64>,
    /// Slowness: whether the member is slow at the moment, 1 (no) to 100 (yes). A member with 80
    /// or more should not lead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fast_score: Option<i64>,
    /// Rank in the preferred order of leadership. 1 is best.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rank: Option<i32>,
    /// The member's last verdict: points and reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_verdict: Option<String>,
    /// Time since which the operator treats the member as slow. Absent if it does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slow_since: Option<Time>,
    /// When the member was slow. Absent if it was not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slow: Option<SlowStatus>,
    /// Why the member directs its clients to other members. Absent if it does not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shedding: Option<SheddingStatus>,
}

impl MemberStatus {
    /// Returns whether a text is the member's ID, in any spelling.
    pub fn has_id(&self, text: &str) -> bool {
        is_same_hex(&self.id, text)
    }

    /// Returns whether the member is the leader or a follower.
    pub fn is_voter(&self) -> bool {
        self.role == MemberRole::Leader || self.role == MemberRole::Follower
    }
}

impl fmt::Display for MemberStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (member {})", self.name, self.id)
    }
}

/// Why a member sends its clients to other members.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct SheddingStatus {
    /// Slow or Behind.
    pub reason: OpenEnum<SheddingReason>,
    /// The evidence. It is refreshed every 30 seconds.
    pub message: String,
}

/// The kind of trouble that a member's clients would feel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum SheddingReason {
    /// They wait far longer than at the other members.
    Slow,
    /// The member cannot keep up with the log.
    Behind,
}

/// Raft role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MemberRole {
    /// Receives the log but does not vote.
    Learner,
    /// Votes, and follows the leader.
    Follower,
    /// The Raft leader.
    Leader,
}

/// Phase of a member's life, as the operator sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MemberPhase {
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
}

/// When a member was slow.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SlowStatus {
    /// The same as slowSince.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Time>,
    /// The last 30 minutes, the newest last: `#` if the member had a Slowness of 80 or more and kept
    /// being penalised, otherwise `.`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 30))]
    pub minutes: String,
    /// The newest of these minutes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Time>,
}

/// A slow member that is being replaced.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct SwapStatus {
    /// ID of the slow member, in hexadecimal.
    pub id: String,
    /// StatefulSet ordinal of the slow member.
    pub ordinal: i32,
    /// Ordinal of the additional member that votes in its place.
    pub extra: i32,
    /// Start time of the replacement.
    pub since: Time,
}

/// Returns whether two texts are the same number in hexadecimal.
pub fn is_same_hex(one: &str, other: &str) -> bool {
    let parse = |text| u64::from_str_radix(text, 16).ok();
    parse(one).is_some_and(|number| parse(other) == Some(number))
}
