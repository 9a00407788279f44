//! Keeps a process from weakening a backup because it lacks an option that an earlier process had.

use std::time::Duration;

use jiff::Timestamp;

use crate::catalog::Catalog;
use crate::history::History;
use crate::label::{Label, StoredSettings};
use crate::name::{HistoryId, Kind};

const DEFAULT_RETENTION: Duration = Duration::from_hours(168);

/// The effect of writing a history without a key after an encrypted one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Downgrade {
    /// The newest history with encrypted objects.
    pub encrypted: HistoryId,
    /// Whether the cluster is backed up without encryption already.
    pub has_begun: bool,
}

impl Catalog {
    /// Returns the retention of a history whose process names none: its own, or else the longest one of the histories
    /// that it follows. If none is stored, it is the time that the backup covers, and at least a week.
    #[must_use]
    pub fn retention_of(&self, history: &History) -> Duration {
        if let Some(stored) = history.settings() {
            return stored.retention;
        }
        let mut line = self.before_gaps(history);
        line.insert(history.id);
        let mut earlier = self.candidates(history.owner());
        earlier.extend(history.parent().and_then(|it| self.directory(it.history)));
        earlier.retain(|it| it.may_belong_to(history.owner()));
        earlier.extend(line.iter().filter_map(|id| self.directory(*id)));
        let covered = |it: &&History| {
            let (first, last) = it.times();
            let end = if line.contains(&it.id) {
                self.now
            } else {
                last
            };
            between(first, end)
        };
        let stored = earlier.iter().filter_map(|it| it.settings());
        stored.map(|it| it.retention).max().unwrap_or_else(|| {
            let longest = earlier.iter().map(covered).max().unwrap_or_default();
            Duration::from_hours(longest.as_secs().div_ceil(3_600)).max(DEFAULT_RETENTION)
        })
    }

    /// Returns `None` if neither this history nor an earlier one is encrypted.
    #[must_use]
    pub fn downgrade_by(&self, id: HistoryId) -> Option<Downgrade> {
        let is_encrypted = |it: &History| it.objects.iter().any(|it| it.name.is_encrypted);
        let encrypted = (self.histories.iter())
            .rfind(|it| it.id <= id && is_encrypted(it))?
            .id;
        let has_begun = self.histories.iter().any(|it| {
            let newest = it.objects.iter().max_by_key(|it| it.name.time);
            it.id >= encrypted
                && it.id.cluster_id == id.cluster_id
                && newest.is_some_and(|it| !it.name.is_encrypted)
        });
        Some(Downgrade {
            encrypted,
            has_begun,
        })
    }
}

impl History {
    /// Returns the label that stores these settings, unless they are stored already.
    #[must_use]
    pub fn settings_label(&self, retention: Duration, interval: Duration) -> Option<Label> {
        let in_millis = |it: StoredSettings| (it.retention.as_millis(), it.interval.as_millis());
        let stored = self.settings();
        let wanted = StoredSettings {
            round: stored.map_or(0, |it| it.round).saturating_add(1),
            retention,
            interval,
        };
        (stored.map(in_millis) != Some(in_millis(wanted))).then_some(Label::Settings(wanted))
    }

    /// Returns the time between two uploads of its writer. Before format 6, only the recovery points show it.
    #[must_use]
    pub fn interval(&self) -> Duration {
        if let Some(stored) = self.settings() {
            return stored.interval;
        }
        let points = (self.objects.iter()).filter(|it| matches!(it.name.kind, Kind::Point { .. }));
        let times = Vec::from_iter(points.map(|it| it.name.time));
        let mut pauses = Vec::from_iter(times.windows(2).map(|it| between(it[0], it[1])));
        pauses.sort_unstable();
        pauses.get(pauses.len() / 2).copied().unwrap_or_default()
    }

    fn settings(&self) -> Option<StoredSettings> {
        let all = self.labels.iter().filter_map(|label| match *label {
            Label::Settings(settings) => Some(settings),
            _ => None,
        });
        all.max()
    }
}

fn between(from: Timestamp, until: Timestamp) -> Duration {
    until.duration_since(from).try_into().unwrap_or_default()
}
