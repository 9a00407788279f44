//! Remembers when this member's disk has damaged values, across restarts. A disk that does so again and again should
//! be replaced, although peers repair each value. If the file cannot be read or written, that only takes longer.

use std::path::{Path, PathBuf};

use raftery_fs::{RealFs, small};
use tracing::warn;

const FILE: &str = "damage-history";
/// Damage recurs if there are so many incidents within [`PERIOD_S`].
const INCIDENTS_MAX: usize = 3;
const PERIOD_S: u64 = 24 * 3600;
/// Damage within this time after an incident belongs to it.
const INCIDENT_S: u64 = 600;

#[derive(Clone, Debug)]
pub(crate) struct DamageHistory {
    path: PathBuf,
    /// The Unix times of the last incidents, oldest first.
    incidents: Vec<u64>,
}

impl DamageHistory {
    pub(crate) fn open(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let stored = small::read(&RealFs, &path).ok().flatten();
        let text = String::from_utf8(stored.unwrap_or_default()).unwrap_or_default();
        let incidents = text.lines().filter_map(|it| it.parse().ok()).collect();
        Self { path, incidents }
    }

    pub(crate) fn is_recurring(&self, now_s: u64) -> bool {
        let is_recent = |at: &&u64| at.abs_diff(now_s) < PERIOD_S;
        self.incidents.iter().filter(is_recent).count() >= INCIDENTS_MAX
    }

    /// Called when values were repaired, and a whole scrub has found no more damage.
    pub(crate) fn add(&mut self, now_s: u64) {
        if (self.incidents.last()).is_none_or(|last| last.abs_diff(now_s) >= INCIDENT_S) {
            self.incidents.push(now_s);
            let excess = self.incidents.len().saturating_sub(INCIDENTS_MAX);
            self.incidents.drain(..excess);
        }
    }

    /// Waits for the disk.
    pub(crate) fn save(&self) {
        let lines = Vec::from_iter(self.incidents.iter().map(u64::to_string)).join("\n");
        if let Err(error) = small::replace(&RealFs, &self.path, lines.as_bytes()) {
            warn!(%error, "cannot record the repair, so a restart will forget that this disk has damaged values");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn three_separate_incidents_within_a_day_recur() {
        const HOUR: u64 = 3600;
        for (times, expected) in [
            (&[0, HOUR][..], false),
            (&[0, 1, 2, 599, HOUR], false),
            (&[0, HOUR, 24 * HOUR], false),
            (&[0, HOUR, 23 * HOUR], true),
            (&[0, 30 * HOUR, 31 * HOUR, 32 * HOUR], true),
        ] {
            let dir = tempfile::tempdir().unwrap();
            for time in times {
                let mut history = DamageHistory::open(dir.path());
                history.add(*time);
                history.save();
            }
            let (history, now) = (DamageHistory::open(dir.path()), times[times.len() - 1]);
            assert_eq!(history.is_recurring(now), expected, "{times:?}");
            assert!(!history.is_recurring(now + PERIOD_S));
        }
    }
}
