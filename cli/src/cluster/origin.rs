//! The parts of the status that say where the data comes from: an import, a backup, or a survivor.

use std::fmt;

use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Import {
    pub(super) phase: String,
    pub(super) revision: i64,
    pub(super) done_bytes: i64,
    pub(super) total_bytes: i64,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Backup {
    pub(super) url: String,
    pub(super) history: Option<String>,
    pub(super) revision: Option<i64>,
    pub(super) recoverable_from: Option<String>,
    pub(super) recoverable_until: Option<String>,
    pub(super) verified_at: Option<String>,
    pub(super) fork: Option<Fork>,
    pub(super) stopped_at_revision: Option<i64>,
    pub(super) complete: Option<bool>,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Fork {
    pub(super) history: String,
    pub(super) revision: i64,
    cluster_revision: i64,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Recovery {
    pub(super) lineage: String,
    pub(super) best: String,
    /// The best one comes first.
    pub(super) survivors: Vec<Survivor>,
    pub(super) silent: Vec<String>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Survivor {
    pub(super) id: String,
    pub(super) pod: String,
    pub(super) term: i64,
    pub(super) index: i64,
    pub(super) revision: i64,
}

impl Survivor {
    /// A greater value means newer data.
    pub(super) fn last_entry(&self) -> (i64, i64) {
        (self.term, self.index)
    }
}

impl fmt::Display for Survivor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (member {})", self.pod, self.id)
    }
}
