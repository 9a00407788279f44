//! Decides when a leader leaves bandwidth to a member that has missed entries.
//!
//! Followers share the leader's link. While writes fill it, a straggler receives only as much as is added, and its
//! lag never shrinks. So the leader admits less until the straggler has caught up.
//!
//! A member that is only slow must not slow the cluster. So a member gets this help only after an interruption, for a
//! limited time, and again only if its lag has shrunk.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raftery_raft::{Instant, LogIndex, MemberId};

/// A member has caught up once it has what was committed so many looks ago.
const LOOKS: usize = 10;
/// The share of the earlier rate that writes keep.
const RATE_SHARE: f64 = 0.25;
/// Writes keep at least so many bytes a second: about that share of 1 Mbit/s to four followers.
const RATE_MIN: f64 = 7_000.0;
const HELP_TIME_MAX: Duration = Duration::from_secs(20);
/// A member whose lag grows for so long although the links have room is limited by its own line or disk.
const ROOM_TIME: Duration = Duration::from_secs(5);
/// After a help, a member gets none for so many times its duration. That limits the cost of one that flaps.
const PAUSE_FACTOR: u32 = 3;

/// The leader's state. It is taken about ten times a second.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Look {
    pub(crate) commit: LogIndex,
    /// The bytes that are committed in a second, if writes fill the links.
    pub(crate) full_rate: Option<f64>,
}

/// A leader's record of its followers' lag.
#[derive(Debug, Default)]
pub(crate) struct Stragglers {
    members: BTreeMap<MemberId, Member>,
    looks: VecDeque<Look>,
    /// The limit on writes, while any member is helped.
    rate: Option<f64>,
}

#[derive(Debug, Default)]
struct Member {
    /// The entries that it lacked when its last help began; 0 once it has caught up, `None` after an interruption.
    last_lag: Option<u64>,
    /// For so many more looks, the entries that an interruption has cost may not count as lag yet.
    unsure_looks: usize,
    helped_since: Option<Instant>,
    /// Since when it has lagged although the links have room, and by how much at first.
    has_room_since: Option<(Instant, u64)>,
    paused_until: Instant,
}

impl Stragglers {
    /// Called when entries for a member may have been lost.
    pub(crate) fn on_interrupted(&mut self, id: MemberId) {
        let member = self.members.entry(id).or_default();
        (member.last_lag, member.has_room_since) = (None, None);
        member.unsure_looks = 2 * LOOKS;
    }

    /// Returns true if writes have mostly filled the links of late, and aren't limited.
    pub(crate) fn leaves_links_full(&self) -> bool {
        let full = self.looks.iter().filter(|it| it.full_rate.is_some());
        self.rate.is_none() && full.count() > LOOKS / 2
    }

    /// `answering` has the last index of each member that answers. Returns the limit on writes, in bytes a second.
    pub(crate) fn update(
        &mut self,
        now: Instant,
        look: Look,
        answering: &[(MemberId, LogIndex)],
    ) -> Option<f64> {
        self.looks.push_back(look);
        if self.looks.len() <= LOOKS {
            return None;
        }
        let due = self.looks.pop_front()?.commit;
        let rates = || self.looks.iter().filter_map(|it| it.full_rate);
        let share = || rates().fold(0.0, f64::max) * RATE_SHARE;
        let rate = (self.rate).or_else(|| (rates().count() > LOOKS / 2).then(share));
        // While no majority answers, the links look full at any rate. So later commits correct a limit that is far too
        // low. They must not raise a right one: beside a limit, writes reach a majority faster than everybody.
        let rate = rate.map(|rate| rate.max(share() * RATE_SHARE).max(RATE_MIN));
        self.members.retain(|id, member| {
            let answers = answering.iter().any(|(other, _)| other == id);
            if !answers {
                member.last_lag = None;
                member.end_help(now);
            }
            answers || now < member.paused_until
        });
        for (id, matched) in answering {
            let member = self.members.entry(*id).or_default();
            member.update(now, due.0.saturating_sub(matched.0), rate.is_some());
        }
        self.rate = rate.filter(|_| self.members.values().any(|it| it.helped_since.is_some()));
        self.rate
    }
}

impl Member {
    fn update(&mut self, now: Instant, lag: u64, are_links_full: bool) {
        self.unsure_looks = self.unsure_looks.saturating_sub(1);
        let first = self.has_room_since.or(Some((now, lag)));
        self.has_room_since = first.filter(|_| lag > 0 && !are_links_full);
        if (self.has_room_since)
            .is_some_and(|(at, first)| now.since(at) >= ROOM_TIME && lag > first)
        {
            self.last_lag = Some(0);
        }
        let is_gaining = self.last_lag.is_none_or(|last| lag < last);
        match self.helped_since {
            None if lag == 0 && self.unsure_looks > 0 => {}
            _ if lag == 0 => {
                self.last_lag = Some(0);
                self.end_help(now);
            }
            Some(since) if now.since(since) >= HELP_TIME_MAX => self.end_help(now),
            None if are_links_full && is_gaining && now >= self.paused_until => {
                (self.helped_since, self.last_lag) = (Some(now), Some(lag));
            }
            Some(_) | None => {}
        }
    }

    fn end_help(&mut self, now: Instant) {
        if let Some(since) = self.helped_since.take() {
            self.paused_until = now + now.since(since) * PAUSE_FACTOR;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLLOWER: MemberId = MemberId(2);
    const OTHER: MemberId = MemberId(3);
    const FULL: Option<f64> = Some(1_000.0);

    /// Commits one entry in each tenth of a second.
    #[derive(Default)]
    struct Leader(Stragglers, u64);

    impl Leader {
        /// Returns for how many seconds writes were limited, while the follower lagged by so many entries.
        fn run(&mut self, seconds: u64, lag: u64, full_rate: Option<f64>) -> usize {
            self.run_both(seconds, [lag, 0], full_rate)
        }

        fn run_both(&mut self, seconds: u64, lags: [u64; 2], full_rate: Option<f64>) -> usize {
            let limited = (0..seconds * 10).filter_map(|_| {
                self.1 += 1;
                let now = Instant(Duration::from_millis(self.1 * 100));
                let commit = LogIndex(1_000 + self.1);
                let [first, second] = lags.map(|lag| LogIndex(commit.0 - lag));
                let answering = [(FOLLOWER, first), (OTHER, second)];
                self.0.update(now, Look { commit, full_rate }, &answering)
            });
            limited.count().div_ceil(10)
        }
    }

    #[test]
    fn only_an_interrupted_member_on_full_links_limits_writes() {
        let mut leader = Leader::default();
        assert_eq!(leader.run(5, 6, FULL), 0, "it is distant");
        assert_eq!(leader.run(60, 50, FULL), 0, "it is slow");
        leader.run(1, 50, None);
        leader.0.on_interrupted(FOLLOWER);
        assert_eq!(leader.run(5, 50, None), 0, "the links have room");
        assert_eq!(leader.run(5, 50, FULL), 5);
        assert_eq!(leader.run(5, 0, FULL), 0);
        leader.0.on_interrupted(OTHER);
        assert_eq!(leader.run_both(5, [0, 50], FULL), 5, "a rolling restart");
    }

    #[test]
    fn an_interruption_counts_although_its_lag_shows_later() {
        let mut leader = Leader::default();
        leader.run(5, 0, FULL);
        leader.0.on_interrupted(FOLLOWER);
        assert_eq!(leader.run(1, 6, FULL), 0);
        assert_eq!(leader.run(5, 50, FULL), 5);
    }

    #[test]
    fn a_limit_from_a_standstill_starves_no_writes() {
        let mut leader = Leader::default();
        leader.run(2, 50, Some(100.0));
        assert_eq!(leader.0.rate, Some(RATE_MIN));
        leader.run(1, 50, Some(1_600_000.0));
        assert_eq!(leader.0.rate, Some(100_000.0));
    }

    #[test]
    fn a_member_that_falls_behind_on_free_links_gets_no_help() {
        let mut leader = Leader::default();
        leader.run(4, 50, None);
        leader.run(4, 90, None);
        assert_eq!(leader.run(30, 80, FULL), 0);
    }

    #[test]
    fn a_member_that_never_catches_up_costs_a_limited_time() {
        let mut leader = Leader::default();
        assert_eq!(leader.run(600, 50, FULL), 20);
        assert_eq!(leader.run(600, 40, FULL), 20, "it has gained");
        let flap = |_| {
            leader.0.on_interrupted(FOLLOWER);
            leader.run(5, 50, FULL)
        };
        assert_eq!((0..160).map(flap).sum::<usize>(), 200);
    }
}
