//! Tells planned restarts from crashes and from crash loops.
//!
//! A member announces its stop to all others, and each of them remembers that. So any later leader knows it.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::circumstances::{Presence, Restart};
use crate::observation::MemberId;
use crate::recent::Recent;
use crate::samples::whole_millis;

/// An announced stop excuses an absence of this length.
pub const PLANNED_ABSENCE_MAX: Duration = Duration::from_secs(60);
/// So many crashes within this time are a loop.
const CRASH_LOOP: (usize, Duration) = (3, Duration::from_mins(10));
/// So are these numbers of restarts of any kind. A failing liveness probe stops a process gracefully.
const RESTART_LOOPS: [(usize, Duration); 2] =
    [(3, Duration::from_mins(1)), (5, Duration::from_mins(10))];
const REMEMBERED_STARTS: usize = 16;

#[derive(Debug, Clone, Copy)]
struct Start {
    at: Duration,
    is_planned: bool,
}

#[derive(Debug, Clone, Default)]
struct Life {
    announced_at: Option<Duration>,
    starts: Recent<Start, REMEMBERED_STARTS>,
}

/// The recent stops and starts of the members. `now` is the time since boot.
#[derive(Debug, Clone, Default)]
pub struct Lives(BTreeMap<MemberId, Life>);

impl Lives {
    /// Records that a member has announced its stop.
    pub fn on_stopping(&mut self, now: Duration, member: MemberId) {
        self.0
            .entry(member)
            .or_default()
            .announced_at
            .get_or_insert(now);
    }

    /// Records that another process of a member has taken the place of a known one.
    pub fn on_restarted(&mut self, now: Duration, member: MemberId) {
        let life = self.0.entry(member).or_default();
        let is_planned = life.announced_at.take().is_some();
        life.starts.add(Start {
            at: now,
            is_planned,
        });
    }

    /// Records a member's own statement that it has restarted. It counts if its earlier process was unknown.
    pub fn on_restart_reported(&mut self, now: Duration, member: MemberId, is_planned: bool) {
        let life = self.0.entry(member).or_default();
        if life.starts.iter().len() == 0 {
            life.starts.add(Start {
                at: now,
                is_planned,
            });
        }
    }

    /// Forgets the members that have left the cluster.
    pub fn retain(&mut self, is_member: impl Fn(MemberId) -> bool) {
        self.0.retain(|id, _| is_member(*id));
    }

    /// Returns the kind of the member's last restart.
    #[must_use]
    pub fn last_restart(&self, member: MemberId) -> Restart {
        (self.0.get(&member)).map_or(Restart::Crash, |life| {
            classify(&Vec::from_iter(life.starts.iter()))
        })
    }

    /// Returns whether the member may be missed. After its return, that lasts for `grace`.
    #[must_use]
    pub fn presence(&self, now: Duration, member: MemberId, grace: Duration) -> Presence {
        let Some(life) = self.0.get(&member) else {
            return Presence::Usual;
        };
        let next = life.announced_at.map(|at| Start {
            at,
            is_planned: true,
        });
        let starts = Vec::from_iter(next.into_iter().chain(life.starts.iter()));
        let since = starts.first().map(|it| now.saturating_sub(it.at));
        match (
            next,
            since.filter(|_| classify(&starts) == Restart::Planned),
        ) {
            (Some(_), Some(absent)) if absent <= PLANNED_ABSENCE_MAX => Presence::Stopped {
                absent_ms: whole_millis(absent),
            },
            (None, Some(since)) if since <= grace => Presence::Returned,
            _ => Presence::Usual,
        }
    }
}

/// Returns the kind of the first of these starts, which is the newest.
fn classify(starts: &[Start]) -> Restart {
    let Some(last) = starts.first() else {
        return Restart::Crash;
    };
    let find_loop = |(count, period): (usize, Duration), counts_planned: bool| {
        let counted = starts.iter().filter(|it| counts_planned || !it.is_planned);
        let ages = Vec::from_iter(
            counted
                .map(|it| last.at.saturating_sub(it.at))
                .filter(|age| *age <= period),
        );
        (ages.len() >= count).then(|| Restart::Loop {
            restarts: ages.len() as u32,
            within_ms: whole_millis(ages[ages.len() - 1]),
        })
    };
    let crashes = find_loop(CRASH_LOOP, false).filter(|_| !last.is_planned);
    let found = crashes.or_else(|| RESTART_LOOPS.into_iter().find_map(|it| find_loop(it, true)));
    found.unwrap_or(match last.is_planned {
        true => Restart::Planned,
        false => Restart::Crash,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: MemberId = MemberId(1);

    /// Returns a letter for each restart: planned, crash or loop.
    fn kinds(restarts: &[(u64, bool)]) -> String {
        let mut lives = Lives::default();
        let kinds = restarts.iter().map(|&(second, is_announced)| {
            let now = Duration::from_secs(second);
            if is_announced {
                lives.on_stopping(now, A);
            }
            lives.on_restarted(now, A);
            match lives.last_restart(A) {
                Restart::Planned => 'p',
                Restart::Crash => 'c',
                Restart::Loop { .. } => 'L',
            }
        });
        kinds.collect()
    }

    #[test]
    fn frequent_restarts_are_a_loop_even_if_announced() {
        let every = |seconds: u64, is_announced| {
            kinds(&[0, 1, 2, 3, 4].map(|it| (it * seconds, is_announced)))
        };
        assert_eq!(every(200, false), "ccLLL");
        assert_eq!(every(301, false), "ccccc");
        assert_eq!(every(20, true), "ppLLL");
        assert_eq!(every(100, true), "ppppL");
        assert_eq!(every(151, true), "ppppp");
    }

    #[test]
    fn the_rollout_that_ends_a_crash_loop_is_planned() {
        assert_eq!(
            kinds(&[(0, false), (10, false), (30, false), (200, true)]),
            "ccLp"
        );
    }

    #[test]
    fn an_announcement_excuses_one_minute() {
        let (mut lives, at) = (Lives::default(), Duration::from_secs);
        lives.on_stopping(at(5), A);
        lives.on_stopping(at(50), A);
        let absent_ms = 60_000;
        assert_eq!(
            lives.presence(at(65), A, at(2)),
            Presence::Stopped { absent_ms }
        );
        assert_eq!(lives.presence(at(66), A, at(2)), Presence::Usual);
        lives.on_restarted(at(90), A);
        assert_eq!(lives.presence(at(92), A, at(2)), Presence::Returned);
        assert_eq!(lives.presence(at(93), A, at(2)), Presence::Usual);
    }
}
