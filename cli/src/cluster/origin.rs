//! The parts of the status that say where the data comes from: an import, a backup, a restore, or a survivor.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::progress::format_seconds;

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

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Survivor {
    pub(super) id: String,
    pub(super) pod: String,
    pub(super) term: i64,
    pub(super) index: i64,
    pub(super) revision: i64,
}

/// The last restore in place.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Restore {
    pub(super) request: String,
    pub(super) phase: String,
    pub(super) message: String,
    pub(super) progress: Option<RestoreProgress>,
    pub(super) advice: Option<String>,
    pub(super) dry_run: bool,
    pub(super) discard: bool,
    pub(super) target: Option<Target>,
    pub(super) revision_before: Option<i64>,
    undo: Option<Undo>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct RestoreProgress {
    step: String,
    percent: Option<u64>,
    seconds_left: Option<u64>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Target {
    pub(super) history: String,
    pub(super) revision: i64,
    pub(super) time: String,
    pub(super) keys: u64,
    pub(super) users: u64,
    pub(super) bytes: i64,
    pub(super) warnings: Vec<String>,
}

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct Undo {
    history: String,
    revision: i64,
}

impl Restore {
    pub(super) fn has_ended(&self) -> bool {
        matches!(&*self.phase, "Done" | "Refused" | "Cancelled")
    }

    pub(super) fn keeps_old_data(&self) -> bool {
        !matches!(&*self.phase, "Replacing" | "Restoring" | "Done")
    }

    pub(super) fn describe(&self) -> String {
        match &self.advice {
            Some(advice) => format!("{}. {advice}", self.message),
            None if self.dry_run && self.phase == "Cancelled" => {
                "only a test restore was performed".to_owned()
            }
            None => self.message.clone(),
        }
    }
}

impl fmt::Display for RestoreProgress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.step)?;
        if let Some(percent) = self.percent {
            write!(f, ", {percent}%")?;
        }
        if let Some(seconds) = self.seconds_left {
            write!(f, ", {} left", format_seconds(seconds))?;
        }
        Ok(())
    }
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
