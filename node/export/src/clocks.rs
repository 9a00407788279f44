//! Bounds the present time by all clocks that the leader can read. If one of them is right, so are the bounds.

use std::time::Duration;

use mongodb::bson::DateTime;

/// Clocks that differ by no more than this agree.
const TOLERANCE_MS: u64 = 60_000;

/// A clock other than the leader's: its name for messages, and its time in milliseconds since 1970. An offset
/// would not do, because the leader's clock may be set after it was measured.
pub type OtherClock = (String, i64);

/// One reading of all clocks, in milliseconds since 1970.
#[derive(Debug, Clone)]
pub(crate) struct Clocks {
    pub(crate) earliest_ms: i64,
    pub(crate) latest_ms: i64,
    /// The name of the first clock that disagrees with the leader's.
    pub(crate) dissenter: Option<String>,
}

impl Clocks {
    pub(crate) fn new(own_ms: i64, others: &[OtherClock]) -> Self {
        let times = || others.iter().map(|(_, ms)| *ms);
        let mut dissenters = (others.iter()).filter(|(_, ms)| ms.abs_diff(own_ms) > TOLERANCE_MS);
        Self {
            earliest_ms: times().fold(own_ms, i64::min),
            latest_ms: times().fold(own_ms, i64::max),
            dissenter: dissenters.next().map(|(name, _)| name.clone()),
        }
    }

    /// Returns true if every clock shows about this time.
    pub(crate) fn confirm(&self, at: DateTime) -> bool {
        let is_near = |now: i64| now.abs_diff(at.timestamp_millis()) <= TOLERANCE_MS;
        is_near(self.earliest_ms) && is_near(self.latest_ms)
    }

    /// Returns the time that is at least `age` ago by every clock.
    pub(crate) fn before(&self, age: Duration) -> DateTime {
        let age = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        DateTime::from_millis(self.earliest_ms.saturating_sub(age))
    }

    pub(crate) fn latest(&self) -> DateTime {
        DateTime::from_millis(self.latest_ms)
    }
}
