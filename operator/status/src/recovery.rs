//! `status.recovery`: what a person needs to decide about a lost quorum.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The members from which a cluster without a quorum could continue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RecoveryStatus {
    /// The current lineage, which a recovery replaces with a new one, in hexadecimal.
    pub lineage: String,
    /// ID of the survivor with the newest data, in hexadecimal.
    pub best: String,
    /// The members that respond and have data, the best one first. Quarantined members come last.
    pub survivors: Vec<SurvivorStatus>,
    /// Pods of the voters that are unreachable. Their volumes may have newer data.
    pub silent: Vec<String>,
}

/// A member that responds and has data.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SurvivorStatus {
    /// Member ID, in hexadecimal.
    pub id: String,
    /// Name of its pod.
    pub pod: String,
    /// Raft term of the last entry in its log.
    pub term: i64,
    /// Index of the last entry in its log.
    pub index: i64,
    /// The revision that it has applied. Its log may contain later writes.
    pub revision: i64,
}

impl SurvivorStatus {
    /// Returns the term and the index. A greater value means newer data.
    pub fn last_entry(&self) -> (i64, i64) {
        (self.term, self.index)
    }
}

impl fmt::Display for SurvivorStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (member {})", self.pod, self.id)
    }
}
