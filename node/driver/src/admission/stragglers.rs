//! Decides when a leader leaves bandwidth to a member that has missed entries.
//!
//! Followers share the leader's link. While writes fill it, a straggler receives only as much as is added, and its
//! lag never shrinks. So the leader admits less until the straggler has caught up.
//!
//! A member that is only slow must not slow the cluster. So a member gets this help once after each interruption,
//! and for a limited time.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use raftery_raft::{Instant, LogIndex, MemberId};

/// A member has caught up once it has what was committed so many looks ago.
const LOOKS: usize = 10;
/// The share of the earlier rate that writes keep.
const RATE_SHARE: f64 = 0.25;
const HELP_TIME_MAX: Duration = Duration::from_secs(20);
/// After a help, none begins for so many times its duration. That limits the cost of a member that flaps.
const PAUSE_FACTOR: u32 = 3;

/// The leader's state. It is taken about ten times a second.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Look {
    pub(crate) commit: LogIndex,
    /// The bytes that are committed in a second, if writes fill the window.
    pub(crate) full_rate: Option<f64>,
}

/// What a leader has seen of its followers' lag.
#[derive(Debug, Default)]
pub(crate) struct Stragglers {
    /// The members that have caught up since their last interruption, or have used up their help.
    settled: BTreeSet<MemberId>,
    looks: VecDeque<Look>,
    /// When the present help began, and its limit on writes.
    help: Option<(Instant, f64)>,
    paused_until: Instant,
}

impl Stragglers {
    /// Called when entries for a member may have been lost.
    pub(crate) fn on_interrupted(&mut self, member: MemberId) {
        self.settled.remove(&member);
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
        let is_over = (self.help).is_some_and(|(began, _)| now.since(began) >= HELP_TIME_MAX);
        let settled = (answering.iter())
            .filter(|(id, matched)| is_over || *matched >= due || self.settled.contains(id));
        self.settled = settled.map(|(id, _)| *id).collect();
        if self.settled.len() == answering.len() {
            let (began, _) = self.help.take()?;
            self.paused_until = now + now.since(began) * PAUSE_FACTOR;
        } else if self.help.is_none() && now >= self.paused_until {
            let rates = || self.looks.iter().filter_map(|it| it.full_rate);
            let rate = rates().fold(0.0, f64::max) * RATE_SHARE;
            self.help = (rates().count() > LOOKS / 2).then_some((now, rate));
        }
        self.help.map(|(_, rate)| rate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FOLLOWER: MemberId = MemberId(2);
    const FULL: Option<f64> = Some(1_000.0);

    /// Commits one entry in each tenth of a second.
    #[derive(Default)]
    struct Leader(Stragglers, u64);

    impl Leader {
        /// Returns for how many seconds writes were limited, while the follower lagged by so many entries.
        fn run(&mut self, seconds: u64, lag: u64, full_rate: Option<f64>) -> usize {
            let limited = (0..seconds * 10).filter_map(|_| {
                self.1 += 1;
                let now = Instant(Duration::from_millis(self.1 * 100));
                let commit = LogIndex(1_000 + self.1);
                let answering = [(FOLLOWER, LogIndex(commit.0 - lag))];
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
    }

    #[test]
    fn a_member_that_never_catches_up_costs_a_limited_time() {
        let mut leader = Leader::default();
        assert_eq!(leader.run(600, 50, FULL), 20);
        let flap = |_| {
            leader.0.on_interrupted(FOLLOWER);
            leader.run(5, 50, FULL)
        };
        assert_eq!((0..160).map(flap).sum::<usize>(), 200);
    }
}
