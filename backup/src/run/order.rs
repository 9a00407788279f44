//! The operator's order to prepare a restore in place, and the answer in `/status`.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::name::HistoryId;
use crate::restore::Restored;

/// Asks a running backup for a trial restore. A process with an order deletes nothing, so the proven state stays.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Order {
    pub(super) id: Timestamp,
    pub(super) history: Option<String>,
    pub(super) revision: Option<i64>,
    pub(super) time: Option<Timestamp>,
    /// Clients have been locked out before this process began.
    pub(super) stores_last_write: bool,
}

#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Answer {
    pub(super) id: Timestamp,
    pub(super) proof: Option<Proof>,
    pub(super) refusal: Option<String>,
    pub(super) last_write: Option<LastWrite>,
}

#[derive(Clone, Serialize)]
pub(super) struct Proof {
    #[serde(flatten)]
    pub(super) restored: Restored,
    pub(super) bytes: u64,
    pub(super) warnings: Vec<String>,
}

#[derive(Clone, Serialize)]
pub(super) struct LastWrite {
    /// In hexadecimal.
    pub(super) lineage: String,
    pub(super) history: HistoryId,
    pub(super) revision: i64,
}
