//! Tells a leader whether its cluster is calm: nothing but rewards for a while. Then the leader writes less often.
//!
//! An idle cluster syncs rarely, and the members' reports of one sync arrive in different windows, where they can't
//! be compared. So the last syncs of all members are compared here. An outlier costs no points: it ends the calm, so
//! that every window is written and measured again.
//!
//! Most clusters are idle most of the time, and each lone write costs every member three syncs: the log, its seal and
//! the store.

use std::collections::BTreeMap;

use crate::judge::{is_slower_than_others, median, sync_micros};
use crate::observation::{MemberId, Observation};
use crate::scoring::Scoring;
use crate::verdict::Verdict;

/// A cluster is calm after so many windows with nothing but rewards, if they took as many seconds.
const CALM_WINDOWS_MIN: u64 = 4;

/// Follows the windows of one term.
#[derive(Debug, Clone, Default)]
pub struct Calm {
    /// The time since the last disturbance, of which each window adds at most a second.
    lasted_ms: u64,
    /// The duration of each member's last reported sync, in microseconds.
    syncs: BTreeMap<MemberId, u64>,
}

impl Calm {
    /// Records the measurements and verdicts of a window.
    pub fn on_window(&mut self, seen: &[Observation], verdicts: &[Verdict], scoring: &Scoring) {
        let last_sync = |one: &Observation| {
            let micros = sync_micros(one).or_else(|| self.syncs.get(&one.member).copied());
            Some((one.member, micros?))
        };
        self.syncs = seen.iter().filter_map(last_sync).collect();
        let has_outlier = median(self.syncs.values().copied()).is_some_and(|median| {
            let is_slow = |micros: &u64| is_slower_than_others(*micros, median, scoring);
            self.syncs.values().any(is_slow)
        });
        let is_healthy = |verdict: &Verdict| {
            verdict.reason.is_health() && verdict.points == scoring.points.healthy
        };
        if has_outlier || !verdicts.iter().all(is_healthy) {
            self.disturb();
        } else {
            self.lasted_ms += scoring.window_ms.min(1_000);
        }
    }

    /// Records that something has happened which the members should soon agree on.
    pub fn disturb(&mut self) {
        self.lasted_ms = 0;
    }

    /// Returns true if nothing but rewards has happened for a while.
    #[must_use]
    pub fn is_calm(&self) -> bool {
        self.lasted_ms > CALM_WINDOWS_MIN * 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observation::{Percentiles, Report};
    use crate::verdict::Reason;

    /// Judges a window in which the members report these syncs, and all get `points`.
    fn window(calm: &mut Calm, syncs: [Option<u64>; 3], points: i32) -> bool {
        let seen = (1..).zip(syncs).map(|(id, micros)| Observation {
            report: Some(Report {
                syncs: micros.map(|micros| Percentiles {
                    p50_micros: micros,
                    p95_micros: micros,
                    max_micros: micros,
                }),
                ..Report::default()
            }),
            ..Observation::blank(MemberId(id))
        });
        let verdict = Verdict {
            member: MemberId(1),
            points,
            reason: Reason::Led,
        };
        calm.on_window(&seen.collect::<Vec<_>>(), &[verdict], &Scoring::default());
        calm.is_calm()
    }

    fn calm_with_syncs_of(micros: u64) -> Calm {
        let mut calm = Calm::default();
        let states = [(); 5].map(|()| window(&mut calm, [Some(micros); 3], 1));
        assert_eq!(states, [false, false, false, false, true]);
        calm
    }

    #[test]
    fn a_missing_reward_ends_the_calm() {
        let mut calm = calm_with_syncs_of(500);
        assert!(window(&mut calm, [None; 3], 1));
        assert!(!window(&mut calm, [None; 3], 0));
        assert!(!window(&mut calm, [None; 3], 1));
    }

    #[test]
    fn a_lone_sync_is_compared_with_earlier_ones_of_others() {
        let slow = [Some(50_000), None, None];
        assert!(!window(&mut calm_with_syncs_of(500), slow, 1));
        assert!(window(&mut calm_with_syncs_of(40_000), slow, 1));
    }
}
