//! The status of a RaftCluster. The operator's own types are not used, so that a renamed field
//! fails a test.

use std::fmt;

use anyhow::{Result, ensure};
use kube::api::DynamicObject;
use serde::Deserialize;

/// The fields of a RaftCluster's status that the tests use.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Status {
    pub observed_generation: i64,
    pub founded: bool,
    pub version: String,
    pub cluster_version: serde_json::Value,
    #[serde(rename = "clusterID")]
    pub cluster_id: String,
    pub lineage: String,
    pub import: serde_json::Value,
    pub backup: serde_json::Value,
    pub recovery: serde_json::Value,
    pub restore: serde_json::Value,
    pub advice: String,
    /// Pod of the leader.
    pub leader: Option<String>,
    pub ready_replicas: usize,
    pub members: Vec<Member>,
    /// The operator's next step, or what it waits for.
    pub plan: Option<String>,
    pub conditions: Vec<Condition>,
    pub handled: Handled,
    /// The operator's private notes.
    pub operator: serde_json::Value,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Member {
    /// Member ID, in hexadecimal.
    pub id: String,
    pub ordinal: u32,
    pub phase: String,
    /// Size of the member's volume.
    pub capacity: String,
    pub problem: String,
    pub shedding: serde_json::Value,
    pub score: i64,
    pub last_verdict: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Condition {
    #[serde(rename = "type")]
    pub kind: String,
    /// True, False or Unknown.
    pub status: String,
    pub reason: String,
    pub message: String,
}

/// The values of the annotations that the operator has handled last.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Handled {
    pub replace: Option<String>,
    pub restart: Option<String>,
    pub transfer: Option<String>,
    #[serde(rename = "rotateCA")]
    pub rotate_ca: Option<String>,
}

impl Status {
    pub(super) fn of(object: &DynamicObject) -> Result<Self> {
        let status = object.data.get("status").map(Self::deserialize);
        Ok(status.transpose()?.unwrap_or_default())
    }

    /// Fails if the status refers to an earlier spec.
    pub fn current(object: &DynamicObject) -> Result<Self> {
        let status = Self::of(object)?;
        ensure!(
            Some(status.observed_generation) == object.metadata.generation,
            "the operator has not seen the current spec: {status}"
        );
        Ok(status)
    }

    #[must_use]
    pub fn is_settled(&self, size: usize) -> bool {
        let is_in_place =
            |member: &Member| member.phase == "Active" && (member.ordinal as usize) < size;
        self.has("Ready", "True")
            && self.has("Stalled", "False")
            && self.has("CertificatesReady", "True")
            && self.ready_replicas == size
            && self.members.len() == size
            && self.members.iter().all(is_in_place)
    }

    #[must_use]
    pub fn condition(&self, kind: &str) -> Option<&Condition> {
        self.conditions
            .iter()
            .find(|condition| condition.kind == kind)
    }

    /// Returns whether a condition has this status.
    #[must_use]
    pub fn has(&self, kind: &str, status: &str) -> bool {
        self.condition(kind)
            .is_some_and(|condition| condition.status == status)
    }

    /// Returns whether a condition has this reason, and a message with all these words.
    #[must_use]
    pub fn reports(&self, kind: &str, reason: &str, words: &[&str]) -> bool {
        self.condition(kind).is_some_and(|condition| {
            condition.reason == reason && words.iter().all(|word| condition.message.contains(word))
        })
    }

    /// Returns whether the cluster is stalled for this reason, with all these words in the message.
    #[must_use]
    pub fn is_stalled(&self, reason: &str, words: &[&str]) -> bool {
        self.has("Stalled", "True") && self.reports("Stalled", reason, words)
    }

    #[must_use]
    pub fn plan_contains(&self, words: &str) -> bool {
        self.plan.as_ref().is_some_and(|plan| plan.contains(words))
    }

    /// Returns the member at this ordinal.
    #[must_use]
    pub fn member(&self, ordinal: u32) -> Option<&Member> {
        let mut members = self.members.iter();
        members.find(|member| member.ordinal == ordinal)
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "leader {:?}, plan {:?}", self.leader, self.plan)?;
        for Condition {
            kind,
            status,
            reason,
            message,
        } in &self.conditions
        {
            write!(f, "\n  {kind}={status} {reason}: {message}")?;
        }
        self.members
            .iter()
            .try_for_each(|member| write!(f, "\n  {member:?}"))
    }
}
