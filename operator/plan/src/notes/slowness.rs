//! Decides whether a member that responds is persistently slow, from its scores over the last half
//! hour. Only a member that keeps being penalised counts: the score of one that was away, or is far
//! away, rises.

use std::time::Duration;

use jiff::Timestamp;
use raftery_behaviour::Score;
use serde::{Deserialize, Serialize};

/// Length of the history in minutes.
const HISTORY_MINUTES: u32 = 30;
/// A member with this many slow minutes in the history counts as slow.
const SLOW_MINUTES_MIN: u32 = 10;
/// A member with this long-term score or less needs only one slow minute.
const SLOW_SCORE: i32 = -500;
/// A slow member has recovered once its long-term score is above this value and its fast score is
/// good. The gap to [`SLOW_SCORE`] prevents repeated events about a member close to the limit.
const RECOVERED_SCORE: i32 = -250;

/// The recent history of a member's slowness.
///
/// Invariant: `newest_minute` is 0 if there are no slow minutes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Slowness {
    pub(crate) minutes: SlowMinutes,
    /// Time of the newest minute in `minutes`, in minutes since 1970.
    newest_minute: i64,
    /// Since when the member counts as slow.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// An earlier long-term score of a member that looks defective.
    #[serde(skip_serializing_if = "Option::is_none")]
    trend: Option<(Timestamp, i32)>,
}

/// A history with one bit per minute. The lowest bit is the newest minute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SlowMinutes(u32);

impl SlowMinutes {
    pub(crate) fn count(self) -> u32 {
        self.0.count_ones()
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Moves the history forward by this many minutes.
    fn shifted(self, minutes: i64) -> Self {
        let minutes = u32::try_from(minutes).unwrap_or(0).min(HISTORY_MINUTES);
        Self((self.0 << minutes) & ((1 << HISTORY_MINUTES) - 1))
    }
}

impl Slowness {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the history as text, with `#` for a slow minute and the newest minute last, and the
    /// time of that minute. Returns `None` if no minute was slow.
    pub fn history(&self) -> Option<(String, Timestamp)> {
        let newest = Timestamp::from_second(self.newest_minute.checked_mul(60)?).ok()?;
        let marks = (0..HISTORY_MINUTES)
            .rev()
            .map(|age| ['.', '#'][usize::from((self.minutes.0 >> age) & 1 == 1)]);
        (!self.minutes.is_empty()).then(|| (marks.collect(), newest))
    }

    pub(crate) fn without_trend(self) -> Self {
        Self {
            trend: None,
            ..self
        }
    }

    /// Returns the history after the member had this score at `now`. It is compared with one that is
    /// at least `trend_time` old.
    pub(crate) fn after_score(self, score: Score, trend_time: Duration, now: Timestamp) -> Self {
        let mut trend = self.trend;
        let earlier = trend.take_if(|(at, _)| now.duration_since(*at).unsigned_abs() >= trend_time);
        let is_penalised =
            score.is_defective() && earlier.is_some_and(|(_, points)| score.slow() <= points);
        let minute = now.as_second().div_euclid(60);
        // If the clock went back, the history stays where it is.
        let mut minutes = self
            .minutes
            .shifted(minute.saturating_sub(self.newest_minute));
        minutes.0 |= u32::from(is_penalised);
        let is_slow =
            is_penalised && (minutes.count() >= SLOW_MINUTES_MIN || score.slow() <= SLOW_SCORE);
        let since = if has_recovered(score) {
            None
        } else if is_slow {
            self.since.or(Some(now))
        } else {
            self.since
        };
        if since.is_none() && self.since.is_some() {
            return Self::default();
        }
        Self {
            minutes,
            newest_minute: if minutes.is_empty() { 0 } else { minute },
            since,
            trend: score
                .is_defective()
                .then(|| trend.unwrap_or((now, score.slow()))),
        }
    }
}

/// Returns whether a slow member with this score has recovered. A distant one keeps its fast score.
pub(crate) fn has_recovered(score: Score) -> bool {
    score.slow() >= 0 || (score.can_take_over() && score.slow() > RECOVERED_SCORE)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TREND: Duration = Duration::from_secs(15);

    fn start() -> Timestamp {
        "2026-01-01T00:00:00Z".parse().unwrap()
    }

    /// Returns the history after two observations per minute, with these fast scores.
    fn after(fast: impl IntoIterator<Item = i64>) -> Slowness {
        let observations = fast.into_iter().zip(0u64..);
        observations.fold(Slowness::default(), |slowness, (fast, minute)| {
            let now = start() + Duration::from_secs(60 * minute);
            let score = Score::from_points(fast, -100);
            slowness
                .after_score(score, TREND, now)
                .after_score(score, TREND, now + TREND)
        })
    }

    #[test]
    fn a_member_is_slow_after_ten_slow_minutes_of_thirty() {
        assert_eq!(after([90; 9]).since, None);
        let since = start() + Duration::from_secs(9 * 60);
        assert_eq!(after([90; 10]).since, Some(since));
        // Slow minutes do not have to be consecutive, but must lie within half an hour.
        let every_third = (0..28).map(|minute| if minute % 3 == 0 { 90 } else { 50 });
        assert!(after(every_third).since.is_some());
        let every_fourth = (0..300).map(|minute| if minute % 4 == 0 { 90 } else { 50 });
        assert_eq!(after(every_fourth).since, None);
    }

    #[test]
    fn many_observations_in_one_minute_count_once() {
        let slow = Score::from_points(100, -100);
        let slowness = (0..59).fold(Slowness::default(), |slowness, second| {
            slowness.after_score(slow, TREND, start() + Duration::from_secs(second))
        });
        assert_eq!((slowness.minutes.count(), slowness.since), (1, None));
    }

    #[test]
    fn a_bad_score_that_does_not_rise_is_enough() {
        for (fast, earlier, slow, is_slow) in [
            (100, -400, -499, false),
            (100, -400, -500, true),
            (100, -1000, -1000, true),
            (100, -1000, -970, false),
            (79, -400, -500, false),
        ] {
            let slowness = Slowness::default()
                .after_score(Score::from_points(100, earlier), TREND, start())
                .after_score(Score::from_points(fast, slow), TREND, start() + TREND);
            assert_eq!(slowness.since.is_some(), is_slow, "{slow}");
        }
    }

    #[test]
    fn a_member_recovers_when_both_scores_are_good_and_its_history_is_cleared() {
        let failing = after([90; 10]);
        for (fast, slow, recovers) in [
            (100, 0, true),
            (79, -1, false),
            (21, -1, false),
            (20, -250, false),
            (20, -249, true),
        ] {
            let now = start() + Duration::from_secs(600);
            let later = failing.after_score(Score::from_points(fast, slow), TREND, now);
            assert_eq!(later.since.is_none(), recovers, "{fast}, {slow}");
            if recovers {
                assert_eq!(
                    later,
                    Slowness::default(),
                    "otherwise the member would count as slow again at once"
                );
            }
        }
    }

    #[test]
    fn a_clock_that_jumps_keeps_the_history_valid() {
        let failing = after([90; 5]);
        let slow = Score::from_points(90, -100);
        let earlier = failing.after_score(slow, TREND, Timestamp::UNIX_EPOCH);
        assert_eq!(earlier.minutes.count(), 5);
        let later = failing.after_score(slow, TREND, start() + Duration::from_secs(1_000_000_000));
        assert_eq!(later.minutes.count(), 1);
    }
}
