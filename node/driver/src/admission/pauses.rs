//! Decides when a leader pauses writes for a follower that gets too little of the leader's link.
//!
//! The window follows the fastest majority. But connections never share a link evenly, and on a full link nothing
//! gives a follower back what it has lost. So its lag grows, and its clients wait for ever longer.
//!
//! In a pause, the writes under way commit, and the lagging followers then have the link to themselves for a moment.
//! Each pause also tests the cause of the lag. Only on a shared link does it speed up the entries that were sent
//! *before* it. A follower with a slow line, disk or CPU gains nothing, and soon has no credit for further pauses.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raftery_raft::{Instant, LogIndex, MemberId};

/// A follower lags if it acknowledges entries later than this and its round trip after their commit.
const LAG_MIN: Duration = Duration::from_millis(30);
/// A lag must last so long before a pause, and again before the next one.
const PATIENCE: Duration = Duration::from_millis(100);
/// A pause ends this time and a round trip after its last commit, at the latest.
const WAIT_MAX: Duration = Duration::from_millis(60);
/// A lag shrinks noticeably if it falls by this share of the time that passes.
const GAIN_MIN: f64 = 0.25;
/// The credit of a follower covers so many seconds of pauses that leave its lag unchanged.
const CREDIT_MAX_S: f64 = 0.8;
/// In the long run, such pauses take at most this share of the time.
const CREDIT_PER_SECOND: f64 = 0.01;
/// The times of commits are kept for so long, and with this precision.
const HISTORY: Duration = Duration::from_secs(10);
const PRECISION: Duration = Duration::from_millis(2);

#[derive(Debug, Default)]
pub(crate) struct Pauses {
    /// When the commit index reached each value, the oldest first.
    commits: VecDeque<(LogIndex, Instant)>,
    followers: BTreeMap<MemberId, Follower>,
    pause: Option<Pause>,
}

#[derive(Debug)]
struct Pause {
    /// The last entry before the pause.
    last: LogIndex,
    committed_at: Option<Instant>,
    /// The round trip to a majority. It passes before the first commit after the pause.
    reach: Duration,
}

#[derive(Debug, Default)]
struct Follower {
    matched: LogIndex,
    /// How long after its commit it has acknowledged that entry.
    lag: Duration,
    stage: Stage,
    /// The used credit, and the time of that value.
    debt_s: f64,
    charged_at: Instant,
}

#[derive(Clone, Copy, Debug, Default)]
enum Stage {
    #[default]
    KeepsUp,
    /// It had this lag at that time.
    Lags(Instant, Duration),
    /// It needs a pause, and had this lag before the last write of that was committed.
    Awaited(Duration),
    /// Its next acknowledgement shows the effect of the pause after `last`.
    Tested {
        lag: Duration,
        last: LogIndex,
        cost: Duration,
    },
}

impl Pauses {
    /// Called when a follower acknowledges entries. `round_trip` is the shortest one to it, or `None` if the links
    /// have room. A silent follower thus causes no pause.
    pub(crate) fn on_accepted(
        &mut self,
        now: Instant,
        id: MemberId,
        matched: LogIndex,
        round_trip: Option<Duration>,
    ) {
        let is_link_free = self.deadline().is_some();
        let follower = self.followers.entry(id).or_default();
        let is_known = (self.commits.front()).is_some_and(|(oldest, _)| *oldest < matched);
        let is_idle = round_trip.is_none() && matches!(follower.stage, Stage::KeepsUp);
        if is_idle || !is_known || matched <= follower.matched {
            return;
        }
        let lag_of = |index| {
            let place = self.commits.partition_point(|(it, _)| *it < index);
            (self.commits.get(place)).map_or(Duration::ZERO, |(_, at)| now.since(*at))
        };
        (follower.matched, follower.lag) = (matched, lag_of(matched));
        follower.stage = match follower.stage {
            Stage::Awaited(_) if is_link_free => return,
            Stage::Awaited(_) => Stage::Awaited(follower.lag),
            Stage::Tested { lag, last, cost } => {
                follower.charge(now, [lag, lag_of(matched.min(last))], cost);
                Stage::KeepsUp
            }
            _ if round_trip.is_none_or(|it| follower.lag <= it + LAG_MIN) => Stage::KeepsUp,
            Stage::Lags(since, _) if now.since(since) < PATIENCE => return,
            // A follower that catches up by itself would make any pause look useful.
            Stage::Lags(since, first)
                if follower.lag + now.since(since).mul_f64(GAIN_MIN) > first
                    && follower.debt_s(now) < CREDIT_MAX_S =>
            {
                Stage::Awaited(follower.lag)
            }
            Stage::KeepsUp | Stage::Lags(..) => Stage::Lags(now, follower.lag),
        };
    }

    /// Called in each turn with the leader's commit index and last index. `reach` returns the round trip to a
    /// majority. Returns true while writes must wait.
    pub(crate) fn update(
        &mut self,
        now: Instant,
        [commit, last]: [LogIndex; 2],
        reach: impl FnOnce() -> Duration,
    ) -> bool {
        self.record_commit(now, commit);
        let awaited = (self.followers.values()).filter(|it| matches!(it.stage, Stage::Awaited(_)));
        let Some(slowest) = awaited.map(|it| it.matched).min() else {
            return false;
        };
        let pause = self.pause.get_or_insert_with(|| Pause {
            last,
            committed_at: None,
            reach: reach(),
        });
        if commit < pause.last {
            return true;
        }
        let waited = now.since(*pause.committed_at.get_or_insert(now));
        if slowest < pause.last && waited < WAIT_MAX + pause.reach {
            return true;
        }
        let (last, cost) = (pause.last, waited + pause.reach);
        self.pause = None;
        for follower in self.followers.values_mut() {
            if let Stage::Awaited(lag) = follower.stage {
                follower.stage = if follower.matched < last {
                    Stage::Tested { lag, last, cost }
                } else {
                    follower.charge(now, [lag, follower.lag], cost);
                    Stage::KeepsUp
                };
            }
        }
        false
    }

    /// Returns when [`Pauses::update`] must be called at the latest.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let pause = self.pause.as_ref()?;
        Some(pause.committed_at? + WAIT_MAX + pause.reach)
    }

    fn record_commit(&mut self, now: Instant, commit: LogIndex) {
        match self.commits.back_mut() {
            Some((index, _)) if *index == commit => {}
            Some((index, at)) if now.since(*at) < PRECISION => *index = commit,
            Some(_) | None => {
                let is_old = |(_, at): &mut (LogIndex, Instant)| now.since(*at) > HISTORY;
                while self.commits.pop_front_if(is_old).is_some() {}
                self.commits.push_back((commit, now));
            }
        }
    }
}

impl Follower {
    fn debt_s(&self, now: Instant) -> f64 {
        (self.debt_s - now.since(self.charged_at).as_secs_f64() * CREDIT_PER_SECOND).max(0.0)
    }

    /// Settles a pause by the lag before and after it. A change beyond the pause's own length has another cause.
    fn charge(&mut self, now: Instant, [before, after]: [Duration; 2], cost: Duration) {
        let cost_s = cost.as_secs_f64();
        let gain_s = (before.as_secs_f64() - after.as_secs_f64()).clamp(-cost_s, cost_s);
        (self.debt_s, self.charged_at) = (self.debt_s(now) + cost_s - gain_s / GAIN_MIN, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLLOWER: MemberId = MemberId(2);
    const NEAR: Option<Duration> = Some(Duration::ZERO);
    const WINDOW: u64 = 7_000;

    /// Runs a leader for two minutes, whose fast follower stores 100 entries in a millisecond. `store` gets the
    /// commit index of each millisecond so far and the other follower's last index, and returns its next one.
    /// Returns the percentage of time without commits, and the most entries that this follower has lacked.
    fn run(round_trip: Option<Duration>, store: impl Fn(&[u64], u64) -> u64) -> (u64, u64) {
        let (mut pauses, mut commits) = (Pauses::default(), vec![0]);
        let (mut commit, mut last, mut matched, mut lacked) = (0, 0, 0, 0);
        for ms in 0..120_000 {
            let now = Instant(Duration::from_millis(ms));
            commit = last.min(commit + 100);
            commits.push(commit);
            matched = commit.min(store(&commits, matched));
            lacked = lacked.max(commit - matched);
            pauses.on_accepted(now, FOLLOWER, LogIndex(matched), round_trip);
            if !pauses.update(now, [commit, last].map(LogIndex), || Duration::ZERO) {
                last = commit + WINDOW;
            }
        }
        ((12_000_000 - commit) / 120_000, lacked)
    }

    fn ago(commits: &[u64], ms: usize) -> u64 {
        commits[commits.len().saturating_sub(ms + 1)]
    }

    #[test]
    fn a_small_share_of_the_link_causes_little_lag() {
        for share in [60, 75, 95] {
            let store = |commits: &[u64], matched| {
                matched + 100 + share - (ago(commits, 0) - ago(commits, 1))
            };
            let (lost, lacked) = run(NEAR, store);
            assert!(lost <= (100 - share) * 100 / (100 + share) + 1, "{lost}");
            assert!(lacked < 2 * WINDOW, "{share}: {lacked}");
            assert_eq!(run(None, store).0, 0, "the links have room");
        }
    }

    #[test]
    fn a_follower_that_is_slow_itself_costs_little() {
        for rate in [0, 10, 60, 90, 99] {
            let (lost, _) = run(NEAR, |_, matched| matched + rate);
            assert!(lost <= 2, "a line for {rate} entries costs {lost} %");
        }
        for ms in [40, 80, 200, 1_000] {
            let delay = |commits: &[u64], _| ago(commits, ms);
            assert!(run(NEAR, delay).0 <= 2, "a delay of {ms} ms");
            assert_eq!(run(Some(Duration::from_millis(ms as u64)), delay).0, 0);
            let (lost, _) = run(NEAR, |commits, _| ago(commits, ms + commits.len() % ms));
            assert!(lost <= 2, "syncs of {ms} ms cost {lost} %");
            let runs = |commits: &[u64]| u64::from(commits.len() % ms < ms / 4);
            let (lost, _) = run(NEAR, |commits, matched| matched + 500 * runs(commits));
            assert!(lost <= 2, "a stop every {ms} ms costs {lost} %");
        }
    }
}
