//! The settings by which members are judged. They are replicated and changed only by log entries,
//! so that all members compute the same scores.

use serde::{Deserialize, Serialize};

/// The version of the rules that turn verdicts into scores. Each batch of the ledger names its
/// version, so that scores can be computed again later. A member that doesn't support the version
/// must not guess. So a leader may use new rules only once the cluster version allows them.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display,
)]
#[serde(transparent)]
pub struct Rules(pub u16);

impl Rules {
    /// The rules below cluster version 11. The release e2a9e84 had the number 2 for them, which is part of the hashes
    /// of its batches.
    pub const FIRST: Self = Self(1);
    /// The rules that tell planned stops, links, pauses and other causes apart.
    pub const CAUSES: Self = Self(3);
    /// The highest version that this build supports.
    pub const HIGHEST: Self = Self::CAUSES;

    /// Returns true if this build supports this version of the rules.
    #[must_use]
    pub fn is_supported(self) -> bool {
        (1..=Self::HIGHEST.0).contains(&self.0)
    }
}

/// The settings by which members are judged and scored.
///
/// Invariants: see [`Scoring::validate`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scoring {
    /// Length of a window in milliseconds: 100 to 60,000.
    pub window_ms: u64,
    /// A member is slow if it takes more than this many times as long as the median member: 2 to
    /// 100.
    pub slow_ratio: u32,
    /// A member that takes no longer than this is never slow, in microseconds: 1,000 to 10,000,000.
    pub floor_micros: u64,
    /// Time after which old points count half, in milliseconds: 10,000 to 2,592,000,000 (30 days).
    pub half_life_ms: u64,
    /// Time in which the fast score recovers from the worst to the best value, in milliseconds:
    /// 1,000 to 3,600,000.
    pub recovery_ms: u64,
    /// Points for each kind of verdict.
    pub points: Points,
}

/// How many points each kind of verdict adds or subtracts, 0 to 1,000 each. Penalties are
/// subtracted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Points {
    /// Reward for a window without problems.
    pub healthy: i32,
    /// Reward for catching up.
    pub caught_up: i32,
    /// Reward for taking over leadership when asked to.
    pub took_over: i32,
    /// Penalty for a window in which all heartbeats were missed. If only some were missed, the
    /// corresponding share of this penalty, rounded up.
    pub missed: i32,
    /// Penalty for an unreachable member.
    pub unreachable: i32,
    /// Penalty for a disk or acknowledgements that take at least four times as long as the median
    /// member's.
    pub slow: i32,
    /// Penalty for a disk or acknowledgements that take at least eight times as long as the median
    /// member's.
    pub very_slow: i32,
    /// Penalty for lagging by more than two election timeouts.
    pub far_behind: i32,
    /// Penalty for requesting votes although there is a leader.
    pub campaigned: i32,
    /// Penalty for a restart.
    pub restarted: i32,
    /// Penalty for needing a snapshot.
    pub snapshot: i32,
    /// Penalty for repairing a damaged log.
    pub repaired: i32,
    /// Penalty for a full disk.
    pub full: i32,
    /// Penalty for a former leader that its followers found slow in all windows that they remember.
    /// If it was slow only in some of them, the corresponding share of this penalty, rounded up.
    pub judged: i32,
}

/// The most points that a single verdict may add or subtract.
const POINTS_MAX: i32 = 1_000;

impl Default for Scoring {
    fn default() -> Self {
        Self {
            window_ms: 1_000,
            slow_ratio: 3,
            floor_micros: 5_000,
            half_life_ms: 600_000,
            recovery_ms: 60_000,
            points: Points {
                healthy: 1,
                caught_up: 5,
                took_over: 5,
                missed: 20,
                unreachable: 20,
                slow: 3,
                very_slow: 8,
                far_behind: 4,
                campaigned: 20,
                restarted: 10,
                snapshot: 15,
                repaired: 100,
                full: 50,
                judged: 20,
            },
        }
    }
}

/// The error for a scoring setting that is out of range.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{name} is {value}; it must be between {min} and {max}")]
pub struct ScoringError {
    name: &'static str,
    value: i128,
    min: i128,
    max: i128,
}

impl Scoring {
    /// Returns the shortest delay that clients feel. Penalties begin there, too.
    pub(crate) fn felt_micros(&self) -> u64 {
        self.floor_micros.saturating_mul(4)
    }

    /// Checks that all settings are in their range.
    ///
    /// # Errors
    /// Returns the first setting that is out of range.
    pub fn validate(&self) -> Result<(), ScoringError> {
        let points = &self.points;
        for (name, value, min, max) in [
            ("window_ms", i128::from(self.window_ms), 100, 60_000),
            ("slow_ratio", self.slow_ratio.into(), 2, 100),
            ("floor_micros", self.floor_micros.into(), 1_000, 10_000_000),
            (
                "half_life_ms",
                self.half_life_ms.into(),
                10_000,
                2_592_000_000,
            ),
            ("recovery_ms", self.recovery_ms.into(), 1_000, 3_600_000),
        ] {
            check_range(name, value, min, max)?;
        }
        for (name, value) in [
            ("points.healthy", points.healthy),
            ("points.caught_up", points.caught_up),
            ("points.took_over", points.took_over),
            ("points.missed", points.missed),
            ("points.unreachable", points.unreachable),
            ("points.slow", points.slow),
            ("points.very_slow", points.very_slow),
            ("points.far_behind", points.far_behind),
            ("points.campaigned", points.campaigned),
            ("points.restarted", points.restarted),
            ("points.snapshot", points.snapshot),
            ("points.repaired", points.repaired),
            ("points.full", points.full),
            ("points.judged", points.judged),
        ] {
            check_range(name, value.into(), 0, POINTS_MAX.into())?;
        }
        Ok(())
    }
}

fn check_range(name: &'static str, value: i128, min: i128, max: i128) -> Result<(), ScoringError> {
    if (min..=max).contains(&value) {
        return Ok(());
    }
    Err(ScoringError {
        name,
        value,
        min,
        max,
    })
}

/// Returns the share `part / of` of the points `whole`, rounded up.
pub(crate) fn share_rounded_up(whole: i32, part: u32, of: u32) -> i32 {
    let share = (i64::from(whole) * i64::from(part)).div_euclid(i64::from(of));
    let has_rest = (i64::from(whole) * i64::from(part)) % i64::from(of) != 0;
    i32::try_from(share + i64::from(has_rest)).unwrap_or(whole)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newer_rules_are_not_supported() {
        let known = [0, 1, 2, 3, 4].map(|number| Rules(number).is_supported());
        assert_eq!(known, [false, true, true, true, false]);
    }

    #[test]
    fn errors_name_the_setting_that_is_out_of_range() {
        assert_eq!(Scoring::default().validate(), Ok(()));
        let mut scoring = Scoring {
            window_ms: 99,
            ..Scoring::default()
        };
        let reported = scoring.validate().unwrap_err().to_string();
        assert_eq!(
            reported,
            "window_ms is 99; it must be between 100 and 60000"
        );
        scoring.window_ms = 100;
        scoring.points.full = -1;
        let reported = scoring.validate().unwrap_err().to_string();
        assert_eq!(reported, "points.full is -1; it must be between 0 and 1000");
    }
}
