//! The request for an excerpt. It passes between versions of `raftery` as JSON.

use anyhow::{Result, anyhow};
use jiff::Timestamp;
use raftery_client::{Revisions, Selection};
use serde::{Deserialize, Serialize};

use crate::catalog::Cluster;
use crate::name::HistoryId;

/// Names the keys, the part of their past, and the cluster whose past it must be.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Query {
    prefixes: Vec<Vec<u8>>,
    patterns: Vec<String>,
    pub(super) wanted: Wanted,
    history: Option<String>,
    cluster_id: u64,
    lineage: Option<u64>,
    revision: i64,
}

/// The contents of an excerpt.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Wanted {
    /// The keys and values at a revision.
    KeysAtRevision(i64),
    /// The keys and values at a time.
    KeysAtTime(Timestamp),
    /// The changes after a revision, without values.
    ChangesAfter(i64),
    /// The changes from a time on, without values.
    ChangesSince(Timestamp),
}

impl Query {
    /// A named `history` is read even if it is not the cluster's.
    pub fn new(
        selection: &Selection,
        wanted: Wanted,
        cluster: Revisions,
        history: Option<HistoryId>,
    ) -> Self {
        Self {
            prefixes: selection.prefixes().to_vec(),
            patterns: selection.patterns().map(str::to_owned).collect(),
            wanted,
            history: history.map(|it| it.to_string()),
            cluster_id: cluster.cluster_id,
            lineage: cluster.lineage,
            revision: cluster.newest,
        }
    }

    pub(super) fn selection(&self) -> Result<Selection> {
        Selection::new(self.prefixes.clone(), &self.patterns)
    }

    pub(super) fn history(&self) -> Result<Option<HistoryId>> {
        let parsed = self
            .history
            .as_deref()
            .map(str::parse::<HistoryId>)
            .transpose();
        parsed.map_err(|error| anyhow!("{error}"))
    }

    pub(super) fn cluster(&self) -> Cluster {
        Cluster {
            id: self.cluster_id,
            lineage: self.lineage,
            revision: self.revision,
            raise: None,
            owner: None,
        }
    }
}
