//! Translates the wall clocks of all members into this process's steady clock, which is never set.
//!
//! A *stamp* is a time on one member's wall clock whose lowest bits name that member. So a reader that knows nothing of
//! this takes it for an ordinary time. All times are in milliseconds.

use std::collections::BTreeMap;

use raftery_raft::MemberId;

/// A stamp is early by less than this. Members whose IDs leave the same remainder can't be told apart.
const STAMP_MARKS: u64 = 128;
/// The largest error of a reading. A clock that deviates by more has been set.
pub(super) const READING_ERROR_MAX_MS: u64 = 1_000;
/// The most periods that are remembered of one clock.
const PERIODS_MAX: usize = 4;

/// A clock counts as known for this long after its latest reading.
const READING_AGE_MAX_MS: u64 = 60_000;

/// The periods of each member's wall clock, oldest first.
#[derive(Debug, Default)]
pub(super) struct Clocks(BTreeMap<MemberId, Vec<Period>>);

/// A time during which a wall clock was not set, with its latest reading.
#[derive(Debug)]
struct Period {
    wall_ms: u64,
    steady_ms: u64,
    /// The steady time at which the next period was noticed.
    ended_ms: Option<u64>,
}

/// Returns the latest stamp of `member` that is not after `wall_ms`.
pub(super) fn stamp(member: MemberId, wall_ms: u64) -> u64 {
    wall_ms.saturating_sub(wall_ms.wrapping_sub(member.0) % STAMP_MARKS)
}

impl Clocks {
    /// Records that the wall clock of `member` showed `wall_ms` at the steady time `steady_ms`.
    pub(super) fn record(&mut self, member: MemberId, wall_ms: u64, steady_ms: u64) {
        let periods = self.0.entry(member).or_default();
        periods
            .pop_if(|last| last.steady_time(wall_ms).abs_diff(steady_ms) <= READING_ERROR_MAX_MS);
        if let Some(last) = periods.last_mut() {
            last.ended_ms.get_or_insert(steady_ms);
        }
        if periods.len() == PERIODS_MAX {
            periods.remove(0);
        }
        periods.push(Period {
            wall_ms,
            steady_ms,
            ended_ms: None,
        });
    }

    /// Returns what the wall clock of `member` shows at the steady time `now_ms`, if it is known.
    pub(super) fn wall_time(&self, member: MemberId, now_ms: u64) -> Option<u64> {
        let latest = self.0.get(&member)?.last()?;
        let age_ms = now_ms.saturating_sub(latest.steady_ms);
        (age_ms <= READING_AGE_MAX_MS).then(|| latest.wall_ms.saturating_add(age_ms))
    }

    /// Returns the steady time at which a stamp was made; in doubt the latest that is possible. The clock of `me`
    /// stands in for one that is unknown.
    pub(super) fn steady_time(&self, stamp: u64, me: MemberId, now_ms: u64) -> u64 {
        let has_mark = |member: MemberId| member.0 % STAMP_MARKS == stamp % STAMP_MARKS;
        let is_known = self.0.keys().any(|member| has_mark(*member));
        let may_have_made = |member: MemberId| has_mark(member) || (!is_known && member == me);
        let clocks = self.0.iter().filter(|(member, _)| may_have_made(**member));
        let times = clocks
            .flat_map(|(_, periods)| periods)
            .filter_map(|period| {
                let (time, end) = (period.steady_time(stamp), period.ended_ms.unwrap_or(now_ms));
                (time <= end + 2 * READING_ERROR_MAX_MS).then_some(time)
            });
        // A stamp from the future comes from a clock that has just been set.
        times.max().map_or(now_ms, |time| time.min(now_ms))
    }
}

impl Period {
    fn steady_time(&self, wall_ms: u64) -> u64 {
        (self.steady_ms.saturating_add(wall_ms)).saturating_sub(self.wall_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ME: MemberId = MemberId(1);
    const PEER: MemberId = MemberId(u64::MAX);
    const MINUTE: u64 = 60_000;
    const STEADY: u64 = 1 << 48;
    const WALL: u64 = 1_800_000_000_000;

    /// Returns the age in minutes of a stamp, this many minutes after [`STEADY`].
    fn age(clocks: &Clocks, stamp: u64, minutes: u64) -> u64 {
        let now_ms = STEADY + minutes * MINUTE;
        (now_ms - clocks.steady_time(stamp, ME, now_ms)) / MINUTE
    }

    #[test]
    fn a_stamp_ages_alike_however_the_clocks_differ() {
        for peer_wall in [WALL, WALL + 10 * MINUTE, WALL - 10 * MINUTE, MINUTE] {
            let mut clocks = Clocks::default();
            clocks.record(ME, WALL, STEADY);
            clocks.record(PEER, peer_wall, STEADY);
            for (member, wall_ms) in [(ME, WALL), (PEER, peer_wall)] {
                let stamp = stamp(member, wall_ms);
                assert!(wall_ms - stamp < STAMP_MARKS);
                for minutes in [0, 4, 10, 11, 60] {
                    assert_eq!(age(&clocks, stamp, minutes), minutes, "{peer_wall}");
                }
            }
        }
    }

    #[test]
    fn setting_a_clock_changes_no_age() {
        for member in [ME, PEER] {
            for set_to in [WALL + 60 * MINUTE, WALL - 60 * MINUTE] {
                let mut clocks = Clocks::default();
                clocks.record(member, WALL, STEADY);
                for tick in 0..100 {
                    clocks.record(member, set_to + tick, STEADY + MINUTE + tick);
                }
                assert_eq!(age(&clocks, stamp(member, WALL), 3), 3);
                assert_eq!(age(&clocks, stamp(member, set_to), 3), 2);
            }
        }
    }

    #[test]
    fn the_own_clock_stands_in_for_an_unknown_one() {
        let mut clocks = Clocks::default();
        clocks.record(ME, WALL, STEADY);
        clocks.record(PEER, WALL + 60 * MINUTE, STEADY);
        assert_eq!(age(&clocks, stamp(MemberId(2), WALL - MINUTE), 2), 3);
        assert_eq!(age(&clocks, stamp(MemberId(2), WALL + 9 * MINUTE), 2), 0);
    }

    #[test]
    fn a_clock_that_keeps_jumping_takes_bounded_memory() {
        let mut clocks = Clocks::default();
        for jump in 0..100 {
            clocks.record(PEER, u64::MAX / (jump + 1), STEADY + jump);
        }
        assert_eq!(clocks.0[&PEER].len(), PERIODS_MAX);
    }
}
