//! The operator's order to prepare a restore in place, and the answer in `/status`.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::receipt::{Proof, Receipt};
use crate::name::HistoryId;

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
    /// Identifies the URL, the keys, the credentials and the image. Only an operator that passes receipts on sets it.
    pub(super) settings: Option<String>,
    /// [`Answer::receipt`] of the process that ran before clients were locked out.
    receipt: Option<String>,
}

#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Answer {
    pub(super) id: Timestamp,
    pub(super) proof: Option<Proof>,
    pub(super) refusal: Option<String>,
    pub(super) last_write: Option<LastWrite>,
    /// A [`Receipt`] as JSON text, because the operator stores it without reading it.
    pub(super) receipt: Option<String>,
    /// The receipt does not cover the cluster's recent writes yet.
    pub(super) is_preparing: bool,
    /// An error that delays the preparation.
    pub(super) hindrance: Option<String>,
    pub(super) progress: Option<Progress>,
}

#[derive(Clone, Serialize)]
pub(super) struct Progress {
    pub(super) step: String,
    pub(super) done: u64,
    /// 0 is unknown.
    pub(super) total: u64,
}

#[derive(Clone, Serialize)]
pub(super) struct LastWrite {
    /// In hexadecimal.
    pub(super) lineage: String,
    pub(super) history: HistoryId,
    pub(super) revision: i64,
}

impl Order {
    /// Returns whether this process issues a receipt.
    pub(super) fn prepares(&self) -> bool {
        self.settings.is_some() && !self.stores_last_write
    }

    /// Returns the earlier process's receipt, unless that process had other settings.
    pub(super) fn receipt(&self) -> Option<Receipt> {
        let receipt: Receipt = serde_json::from_str(self.receipt.as_ref()?).ok()?;
        (self.settings.as_ref() == Some(&receipt.settings)).then_some(receipt)
    }
}
