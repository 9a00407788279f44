//! The status of a backup or restore process, which it serves at `/status`.

use std::str::FromStr;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::backup::BackupFork;

/// The recovery point of a current backup may be two intervals and this much old.
const LAG_TOLERANCE: Duration = Duration::from_secs(60);

/// The words in `errors` with which a restore reports a wait that is no fault, and that ends by itself.
pub const CHECKING_FOR_WRITER: &str = "checking that no other cluster still writes";

/// The response to `GET /status`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[expect(missing_docs, reason = "docs/reference/backup.md describes the fields")]
pub struct BackupReport<Answer> {
    pub phase: BackupPhase,
    /// Whether a restore now gives `revision`, without errors or lag.
    pub current: Option<bool>,
    pub owner: Option<String>,
    pub history: Option<String>,
    pub revision: Option<i64>,
    pub recoverable_from: Option<Timestamp>,
    pub recoverable_until: Option<Timestamp>,
    pub verified_at: Option<Timestamp>,
    /// The age of the recovery point by the pod's clock, which may differ from the operator's.
    pub lag_seconds: Option<f64>,
    pub errors: Vec<String>,
    pub fork: Option<BackupFork>,
    pub restored: Option<Value>,
    /// The URL that a finished restore has read.
    pub restored_from: Option<String>,
    /// The answer to the order of a restore in place.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub order: Option<Answer>,
}

/// What the process is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "docs/reference/backup.md describes the phases")]
pub enum BackupPhase {
    #[default]
    Starting,
    Restoring,
    Restored,
    Following,
    /// A phase that only another version knows.
    #[serde(other)]
    Other,
}

impl<Answer> BackupReport<Answer> {
    /// Returns whether the backup follows its cluster.
    pub fn is_current(&self) -> bool {
        self.errors.is_empty() && self.current == Some(true)
    }

    /// While a restored cluster is unreachable, the pod describes the history of its predecessor.
    pub fn lag_behind<Id: Copy + FromStr + PartialEq>(&self, cluster: Option<Id>) -> Option<f64> {
        let writer =
            (self.history.as_ref()).and_then(|it| it.split_once('-')?.1.parse::<Id>().ok());
        self.lag_seconds.filter(|_| writer == cluster)
    }

    /// Returns the highest lag of a current backup.
    pub fn lag_seconds_max(interval: Duration) -> f64 {
        (interval * 2 + LAG_TOLERANCE).as_secs_f64()
    }
}
