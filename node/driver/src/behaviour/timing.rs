//! Adapts this member's heartbeat interval and election timeout to measured delays.

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_behaviour::{AdaptiveTimers, ELECTION_TIMEOUT_MIN, MaxTimers, Observation};
use raftery_raft::{
    Heartbeat, Instant, MemberId, MessageBody, PeerMessage, RoleKind, Status, Term, Timers,
};

use crate::highest::Highest;
use crate::reports::micros;

/// The slowest answer of a majority counts for one to two of these periods.
const ANSWER_PERIOD: Duration = Duration::from_secs(15);

/// Raft gets new timers only if they differ from the present ones by more than 1/32.
const NOTICEABLE_CHANGE_DIVISOR: u32 = 32;

/// The result of [`TimerAdjuster::campaign_delay_step`] if nothing is measured.
const CAMPAIGN_DELAY_STEP_DEFAULT: Duration = Duration::from_millis(10);

/// Measures delays for the timers, or keeps the configured timers.
#[derive(Debug)]
pub(super) struct TimerAdjuster {
    adaptive: Option<AdaptiveTimers>,
    term: Term,
    has_leader: bool,
    election_timeout_max: Duration,
    /// The last two round trips of pings to each peer.
    pings: BTreeMap<MemberId, [Duration; 2]>,
    slowest_answer: Highest<Duration>,
}

impl TimerAdjuster {
    /// Creates the adjuster. If `is_adaptive` is set, the configured timers are upper limits. Otherwise
    /// they are used as they are.
    #[must_use]
    pub(super) fn new(term: Term, ceiling: MaxTimers, is_adaptive: bool) -> Self {
        Self {
            adaptive: is_adaptive.then(|| AdaptiveTimers::new(ceiling)),
            term,
            has_leader: false,
            election_timeout_max: ceiling.election_timeout,
            pings: BTreeMap::new(),
            slowest_answer: Highest::default(),
        }
    }

    /// Called when a message has arrived. Ignores messages of a deposed leader that were delayed on the
    /// way: they say nothing about the present leader.
    pub(super) fn on_receive(&mut self, now: Instant, message: &PeerMessage) {
        if let (Some(timers), MessageBody::Heartbeat(Heartbeat { interval, .. })) =
            (&mut self.adaptive, &message.body)
            && !interval.is_zero()
            && message.term >= self.term
        {
            timers.on_heartbeat(now.0, message.from.0, *interval);
        }
    }

    /// Called when a follower has answered a heartbeat of this leader after the time `took`.
    pub(super) fn on_round_trip(&mut self, took: Duration) {
        if let Some(timers) = &mut self.adaptive {
            timers.on_round_trip(took);
        }
    }

    /// Called when `peer` has answered a ping after the time `took`.
    pub(super) fn on_ping_answered(&mut self, peer: MemberId, took: Duration) {
        let last = self.pings.entry(peer).or_insert([took; 2]);
        *last = [last[1], took];
    }

    pub(super) fn last_ping_micros(&self, peer: MemberId) -> u64 {
        self.pings.get(&peer).map_or(0, |[_, last]| micros(*last))
    }

    /// Returns for how long a leader waits for the answers of a majority: as long as its followers wait for
    /// heartbeats, and the time that answers have taken lately. Returns `None` unless the timers adapt.
    pub(super) fn silence_limit(&mut self, now: Instant, seen: &[Observation]) -> Option<Duration> {
        self.adaptive.as_ref()?;
        let of_majority = |value: fn(&Observation) -> Option<u64>| {
            let mut all = Vec::from_iter(seen.iter().filter(|it| !it.is_leader).filter_map(value));
            all.sort_unstable();
            all.get((seen.len() / 2).checked_sub(1)?).copied()
        };
        let answer = Duration::from_micros(of_majority(|it| Some(it.round_trips?.max_micros))?);
        self.slowest_answer.add(now, ANSWER_PERIOD, answer);
        let timeout_ms = of_majority(|it| Some(it.report.as_ref()?.election_timeout_ms))?;
        let timeout = Duration::from_millis(timeout_ms).max(ELECTION_TIMEOUT_MIN);
        Some(timeout + self.slowest_answer.get()? * 3 / 2)
    }

    /// Called when a sync of this member's log has finished.
    pub(super) fn on_sync(&mut self, took: Duration) {
        if let Some(timers) = &mut self.adaptive {
            timers.on_sync(took);
        }
    }

    /// Called when Raft's role, leader or term has changed.
    pub(super) fn on_raft_status_changed(&mut self, status: &Status) {
        self.term = status.term;
        self.has_leader = status.leader.is_some();
        self.pings.retain(|id, _| status.membership.contains(*id));
        let follows = matches!(status.role, RoleKind::Follower | RoleKind::Learner)
            && status.leader.is_some();
        if let Some(timers) = &mut self.adaptive
            && !follows
        {
            timers.on_no_leader();
        }
    }

    /// Returns how much longer each successor of the leader waits before it starts an election than the
    /// successor before it. This time is long enough for an election.
    #[must_use]
    pub(super) fn campaign_delay_step(&self) -> Duration {
        self.adaptive
            .as_ref()
            .map_or(CAMPAIGN_DELAY_STEP_DEFAULT, AdaptiveTimers::step)
    }

    /// Returns the measured timers if they differ noticeably from the present ones.
    #[must_use]
    pub(super) fn changed_timers(&self, present: Timers) -> Option<Timers> {
        let adaptive = self.adaptive.as_ref()?;
        let measured = Timers {
            heartbeat_interval: adaptive.heartbeat_interval(),
            election_timeout: adaptive.election_timeout().max(self.election_time()),
        };
        let differs = |a: Duration, b: Duration| a.abs_diff(b) > b / NOTICEABLE_CHANGE_DIVISOR;
        let is_noticeable = differs(measured.heartbeat_interval, present.heartbeat_interval)
            || differs(measured.election_timeout, present.election_timeout);
        is_noticeable.then_some(measured)
    }

    /// Returns how long a running election needs; zero while there is a leader. Heartbeats arrive as often from a
    /// distant leader as from a near one. But a timer that is shorter than a round trip would end each election
    /// before its votes arrive.
    fn election_time(&self) -> Duration {
        if self.has_leader {
            return Duration::ZERO;
        }
        let round_trips = self.pings.values().map(|[one, other]| *one.min(other));
        (round_trips.max().unwrap_or_default() * 2).min(self.election_timeout_max)
    }
}

#[cfg(test)]
mod tests {
    use raftery_raft::LogIndex;

    use super::*;

    const MAX_TIMERS: MaxTimers = MaxTimers {
        heartbeat_interval: Duration::from_millis(100),
        election_timeout: Duration::from_secs(1),
    };

    fn heartbeat(from: u64, term: u64) -> PeerMessage {
        PeerMessage {
            from: MemberId(from),
            to: MemberId(9),
            term: Term(term),
            body: MessageBody::Heartbeat(Heartbeat {
                commit: LogIndex(0),
                number: 0,
                interval: MAX_TIMERS.heartbeat_interval,
                stalled: Duration::ZERO,
                delay: Duration::ZERO,
                asks_promise: false,
            }),
        }
    }

    /// Simulates a minute of heartbeats of term 5, with the messages `extra` after each. Returns the
    /// election timeout.
    fn timeout_after_a_minute(extra: &[PeerMessage]) -> Duration {
        let mut timing = TimerAdjuster::new(Term(5), MAX_TIMERS, true);
        for beat in 0..600 {
            let now = Instant(MAX_TIMERS.heartbeat_interval * beat);
            timing.on_receive(now, &heartbeat(1, 5));
            for message in extra {
                timing.on_receive(now, message);
            }
        }
        let present = Timers {
            heartbeat_interval: Duration::MAX,
            election_timeout: Duration::MAX,
        };
        timing.changed_timers(present).unwrap().election_timeout
    }

    #[test]
    fn an_election_gets_the_time_for_its_round_trips() {
        let mut timing = TimerAdjuster::new(Term(5), MAX_TIMERS, true);
        for beat in 0..600 {
            let now = Instant(MAX_TIMERS.heartbeat_interval * beat);
            timing.on_receive(now, &heartbeat(1, 5));
        }
        let present = Timers {
            heartbeat_interval: Duration::MAX,
            election_timeout: Duration::MAX,
        };
        // One slow ping counts for nothing, and the configured timeout is the limit.
        for (took_ms, timeout_ms) in [(400, 800), (900, 800), (900, 1_000)] {
            timing.on_ping_answered(MemberId(2), Duration::from_millis(took_ms));
            let timers = timing.changed_timers(present).unwrap();
            assert_eq!(timers.election_timeout.as_millis(), timeout_ms);
        }
        timing.has_leader = true;
        let timers = timing.changed_timers(present).unwrap();
        assert_eq!(timers.election_timeout.as_millis(), 300);
    }

    #[test]
    fn heartbeats_of_a_deposed_leader_that_arrive_late_change_nothing() {
        let usual = timeout_after_a_minute(&[]);
        assert_eq!(usual, Duration::from_millis(300));
        assert_eq!(timeout_after_a_minute(&[heartbeat(2, 4)]), usual);
        assert!(timeout_after_a_minute(&[heartbeat(2, 6)]) > usual);
    }
}
