//! Decides when old revisions are compacted in etcd's modes of automatic compaction.
//!
//! Only the leader compacts. The other members record the revisions, too, so that the next leader knows the old ones.

use std::collections::VecDeque;
use std::time::Duration;

/// Time between two compactions, unless revisions are kept for a shorter time.
const COMPACTION_PERIOD_MAX: Duration = Duration::from_secs(3_600);
/// In this time, revisions are recorded so often.
const RECORDS_PER_COMPACTION: u32 = 10;
/// Time between two compactions if a number of revisions is kept.
const REVISION_MODE_PERIOD: Duration = Duration::from_secs(300);
/// A shorter period would only cost CPU time.
const TICK_MIN: Duration = Duration::from_millis(1);

/// The history that automatic compaction keeps.
#[derive(Clone, Copy, Debug)]
pub enum HistoryRetention {
    /// The revisions of this period.
    Periodic(Duration),
    /// This number of revisions.
    Revision(i64),
}

/// Decides which revisions are compacted, and when.
#[derive(Debug)]
pub struct Compactor {
    retention: HistoryRetention,
    /// The revisions at the latest ticks, oldest first.
    recorded: VecDeque<i64>,
    last_compacted: i64,
    /// Ticks since the last compaction; `None` before the first.
    ticks_since: Option<u32>,
}

impl Compactor {
    /// Creates a compactor that has recorded no revision.
    #[must_use]
    pub fn new(retention: HistoryRetention) -> Self {
        Self {
            retention,
            recorded: VecDeque::new(),
            last_compacted: 0,
            ticks_since: None,
        }
    }

    /// Returns the time between two calls of [`Compactor::on_tick`].
    #[must_use]
    pub fn tick(&self) -> Duration {
        match self.retention {
            HistoryRetention::Periodic(period) => {
                (period.min(COMPACTION_PERIOD_MAX) / RECORDS_PER_COMPACTION).max(TICK_MIN)
            }
            HistoryRetention::Revision(_) => REVISION_MODE_PERIOD,
        }
    }

    /// Records the present revision. Returns the one that is to be compacted now, if any.
    pub fn on_tick(&mut self, revision: i64) -> Option<i64> {
        self.ticks_since = self.ticks_since.map(|ticks| ticks.saturating_add(1));
        let due = match self.retention {
            HistoryRetention::Revision(kept) => revision - kept,
            HistoryRetention::Periodic(period) => {
                let ticks = period.as_nanos() / self.tick().as_nanos();
                self.recorded.push_back(revision);
                if (self.recorded.len() as u128) <= ticks {
                    return None;
                }
                let oldest = self.recorded.pop_front()?;
                let waits = self.ticks_since.is_some_and(|t| t < RECORDS_PER_COMPACTION);
                if waits { 0 } else { oldest }
            }
        };
        (due > 0 && due != self.last_compacted).then_some(due)
    }

    /// Called when this member has compacted the history at `revision`.
    pub fn on_compacted(&mut self, revision: i64) {
        self.last_compacted = revision;
        self.ticks_since = Some(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    /// Returns the minute and the revision of each compaction. The store has one revision more each minute.
    fn compactions(retention: HistoryRetention, minutes: u64) -> Vec<(u64, i64)> {
        let mut compactor = Compactor::new(retention);
        let tick = compactor.tick().as_secs() / 60;
        let mut compactions = Vec::new();
        for minute in (0..=minutes).step_by(usize::try_from(tick).unwrap()) {
            if let Some(revision) = compactor.on_tick(1 + i64::try_from(minute).unwrap()) {
                compactor.on_compacted(revision);
                compactions.push((minute, revision));
            }
        }
        compactions
    }

    #[test]
    fn revisions_are_compacted_when_they_are_old_enough() {
        let hourly = compactions(HistoryRetention::Periodic(HOUR), 200);
        assert_eq!(hourly, [(60, 1), (120, 61), (180, 121)]);
        let kept_longer = compactions(HistoryRetention::Periodic(5 * HOUR), 430);
        assert_eq!(kept_longer, [(300, 1), (360, 61), (420, 121)]);
    }

    #[test]
    fn a_number_of_revisions_is_kept() {
        let compacted = compactions(HistoryRetention::Revision(100), 110);
        assert_eq!(compacted, [(100, 1), (105, 6), (110, 11)]);
    }

    #[test]
    fn nothing_is_compacted_twice_or_while_another_member_leads() {
        let mut compactor = Compactor::new(HistoryRetention::Periodic(HOUR));
        let due: Vec<_> = (0..13).filter_map(|_| compactor.on_tick(7)).collect();
        assert_eq!(due, [7, 7, 7], "due until this member has compacted it");
        compactor.on_compacted(7);
        assert!((0..30).all(|_| compactor.on_tick(7).is_none()));
        assert_eq!(compactor.on_tick(8), None, "the new revision is too young");
    }
}
