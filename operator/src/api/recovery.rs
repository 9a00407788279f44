//! `status.recovery`: what a person needs to decide about a lost quorum.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The members from which a cluster without a quorum could continue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct RecoveryStatus {
    /// The current lineage, which a recovery replaces with a new one, in hexadecimal.
    pub(crate) lineage: String,
    /// ID of the survivor with the newest data, in hexadecimal.
    pub(crate) best: String,
    /// The members that respond and have data, the best one first. Quarantined members come last.
    pub(crate) survivors: Vec<SurvivorStatus>,
    /// Pods of the voters that are unreachable. Their volumes may have newer data.
    pub(crate) silent: Vec<String>,
}

/// A member that responds and has data.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct SurvivorStatus {
    /// Member ID, in hexadecimal.
    pub(crate) id: String,
    /// Name of its pod.
    pub(crate) pod: String,
    /// Raft term of the last entry in its log.
    pub(crate) term: i64,
    /// Index of the last entry in its log.
    pub(crate) index: i64,
    /// The revision that it has applied. Its log may contain later writes.
    pub(crate) revision: i64,
}
