//! Scores: the sum of a member's verdicts. Computed in integers, so that all members get the same
//! result.

use serde::{Deserialize, Serialize};

use crate::scoring::Scoring;

/// The best fast score, of a member that isn't slow now.
pub const FAST_MIN: i32 = 1;
/// The worst fast score, of a member that was slow in many recent windows.
pub const FAST_MAX: i32 = 100;
/// From this fast score on, a member is currently slow and should not lead.
pub const FAST_SLOW_MIN: i32 = 80;
/// Up to this fast score, a member is fit to take over from a slow leader.
pub const FAST_FIT_MAX: i32 = 20;
/// A member that is slow now is also defective if its slow score is at most this.
pub const DEFECTIVE_SLOW_MAX: i32 = -50;
/// The worst slow score.
pub const SLOW_MIN: i32 = -1_000;
/// The best slow score.
pub const SLOW_MAX: i32 = 1_000;

/// Scores are stored in thousandths, because whole points would lose the slow decay.
const MILLI_PER_POINT: i32 = 1_000;

/// A member's scores.
///
/// Invariants: [`FAST_MIN`] to [`FAST_MAX`], [`SLOW_MIN`] to [`SLOW_MAX`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Score {
    fast_milli: i32,
    slow_milli: i32,
}

impl Default for Score {
    /// The score of a member that wasn't judged yet.
    fn default() -> Self {
        Self {
            fast_milli: FAST_MIN * MILLI_PER_POINT,
            slow_milli: 0,
        }
    }
}

impl Score {
    /// Creates a score from whole points, as they are reported. Limits values that are out of
    /// range.
    #[must_use]
    pub fn from_points(fast: i64, slow: i64) -> Self {
        let milli = i64::from(MILLI_PER_POINT);
        Self {
            fast_milli: limit_score(fast.saturating_mul(milli), FAST_MIN, FAST_MAX),
            slow_milli: limit_score(slow.saturating_mul(milli), SLOW_MIN, SLOW_MAX),
        }
    }

    /// Returns the member's fast score, which says whether it is slow now: 1 (no) to 100. It
    /// doubles with each slow window and falls steadily otherwise (like the additive increase and
    /// multiplicative decrease of TiKV's slow score).
    #[must_use]
    pub fn fast(self) -> i32 {
        self.fast_milli / MILLI_PER_POINT
    }

    /// Returns the member's slow score, which says how well it has behaved in the long run: -1000
    /// to 1000. Old points decay.
    #[must_use]
    pub fn slow(self) -> i32 {
        self.slow_milli / MILLI_PER_POINT
    }

    /// Returns true if the member is currently slow and should not lead.
    #[must_use]
    pub fn is_slow_now(self) -> bool {
        self.fast() >= FAST_SLOW_MIN
    }

    /// Returns true if the member is slow and has been penalised. One that only has slow links keeps its rewards.
    #[must_use]
    pub fn is_defective(self) -> bool {
        self.is_slow_now() && self.slow() <= DEFECTIVE_SLOW_MAX
    }

    /// Returns true if the member is fit to take over from a slow leader.
    #[must_use]
    pub fn can_take_over(self) -> bool {
        self.fast() <= FAST_FIT_MAX
    }

    /// Returns the score after another window. `points` is the sum of the member's verdicts in the
    /// window, and `is_slow` says whether the member was slow.
    #[must_use]
    pub fn after_window(
        self,
        points: i32,
        is_slow: bool,
        window_ms: u64,
        scoring: &Scoring,
    ) -> Self {
        let window = limit_window_ms(window_ms);
        let fast = i64::from(self.fast_milli);
        let fast = if is_slow {
            fast * 2
        } else {
            fast - window * i64::from(FAST_MAX * MILLI_PER_POINT) / to_i64(scoring.recovery_ms)
        };
        let slow = i64::from(self.slow_milli);
        let slow = slow - slow * window / time_constant(scoring)
            + i64::from(points) * i64::from(MILLI_PER_POINT);
        Self {
            fast_milli: limit_score(fast, FAST_MIN, FAST_MAX),
            slow_milli: limit_score(slow, SLOW_MIN, SLOW_MAX),
        }
    }
}

/// Returns the share of earlier points that remains after one window, between 0 and 1. Only for
/// explaining a slow score to people; the score itself is computed in integers.
#[must_use]
pub fn share_kept(window_ms: u64, scoring: &Scoring) -> f64 {
    1.0 - limit_window_ms(window_ms) as f64 / time_constant(scoring) as f64
}

/// Limits the window length that a leader wrote to the log, equally on all members.
fn limit_window_ms(window_ms: u64) -> i64 {
    i64::try_from(window_ms.clamp(1, 60_000)).unwrap_or(60_000)
}

/// Returns the time constant with which old points decay: the half-life divided by ln 2.
fn time_constant(scoring: &Scoring) -> i64 {
    to_i64(scoring.half_life_ms).saturating_mul(1_443) / 1_000
}

fn limit_score(milli: i64, min: i32, max: i32) -> i32 {
    let milli = milli.clamp(
        i64::from(min * MILLI_PER_POINT),
        i64::from(max * MILLI_PER_POINT),
    );
    i32::try_from(milli).expect("between two small numbers")
}

fn to_i64(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: u64 = 1_000;

    fn after(score: Score, windows: u32, points: i32, is_slow: bool) -> Score {
        let scoring = Scoring::default();
        (0..windows).fold(score, |score, _| {
            score.after_window(points, is_slow, WINDOW, &scoring)
        })
    }

    #[test]
    fn a_member_is_slow_after_seven_windows_and_recovers() {
        let six = after(Score::default(), 6, 0, true);
        assert_eq!((six.fast(), six.is_slow_now()), (64, false));
        let seven = after(six, 1, 0, true);
        assert_eq!((seven.fast(), seven.is_slow_now()), (FAST_MAX, true));
        let calm = after(seven, 13, 1, false);
        assert!(!calm.is_slow_now() && !calm.can_take_over(), "{calm:?}");
        assert!(after(seven, 48, 1, false).can_take_over());
        assert_eq!(after(seven, 60, 1, false).fast(), FAST_MIN);
    }

    #[test]
    fn points_count_half_after_ten_minutes() {
        let settled = after(Score::default(), 20_000, 1, false);
        assert!((865..=867).contains(&settled.slow()), "{settled:?}");
        let repaired = after(Score::default(), 1, -100, false);
        let later = after(repaired, 600, 0, false);
        assert!((-51..=-49).contains(&later.slow()), "{later:?}");
        assert_eq!(after(Score::default(), 5_000, -20, true).slow(), SLOW_MIN);
    }

    #[test]
    fn a_score_from_points_is_within_bounds() {
        let reported = Score::from_points(97, -310);
        assert_eq!((reported.fast(), reported.slow()), (97, -310));
        let wild = Score::from_points(i64::MIN, i64::MAX);
        assert_eq!((wild.fast(), wild.slow()), (FAST_MIN, SLOW_MAX));
    }

    #[test]
    fn two_short_windows_decay_like_a_long_one() {
        let scoring = Scoring::default();
        let start = after(Score::default(), 100, 5, true);
        let long = start.after_window(0, false, 2_000, &scoring);
        let short = start
            .after_window(0, false, 1_000, &scoring)
            .after_window(0, false, 1_000, &scoring);
        assert!((long.slow() - short.slow()).abs() <= 1);
        assert!((long.fast() - short.fast()).abs() <= 1);
    }

    #[test]
    fn the_kept_share_explains_the_remaining_points() {
        let repaired = after(Score::default(), 1, -100, false);
        let later = after(repaired, 300, 0, false);
        let explained = -100.0 * share_kept(WINDOW, &Scoring::default()).powi(300);
        assert!(
            (f64::from(later.slow()) - explained).abs() < 1.5,
            "{later:?}, {explained}"
        );
    }

    #[test]
    fn no_half_life_overflows() {
        for half_life_ms in [0, u64::MAX] {
            let scoring = Scoring {
                half_life_ms,
                ..Scoring::default()
            };
            let score = Score::default().after_window(5, true, WINDOW, &scoring);
            assert!((SLOW_MIN..=SLOW_MAX).contains(&score.slow()), "{score:?}");
        }
    }

    #[test]
    fn scores_always_stay_within_bounds() {
        let scoring = Scoring::default();
        for points in [i32::MIN / 1_000, i32::MAX / 1_000] {
            for window in [0, u64::MAX] {
                let score = after(Score::default(), 50, points, true);
                let score = score.after_window(points, true, window, &scoring);
                assert!((FAST_MIN..=FAST_MAX).contains(&score.fast()), "{score:?}");
                assert!((SLOW_MIN..=SLOW_MAX).contains(&score.slow()), "{score:?}");
            }
        }
    }
}
