//! The election timer.

use std::time::Duration;

use crate::{Instant, MemberId, Timers};

/// A randomized election timer (Ongaro's thesis, §3.4). The random part is stored as a fraction,
/// because the timeout may change while the timer runs.
///
/// The random part is up to half an election timeout at first. Elections are short compared to the
/// timeout, so two members seldom campaign at the same time, and a longer wait would only leave the
/// cluster without a leader for longer. After an election that the member didn't win, the random
/// part is up to a whole timeout, so that the same members don't collide again.
#[derive(Debug)]
pub(super) struct ElectionTimer {
    pub(super) since: Instant,
    /// The random part, in units of 1/2^32 of its maximum.
    jitter: u32,
    /// Whether this member's own campaign started the timer. It then waits for longer.
    pub(super) has_campaigned: bool,
    /// The timer fires immediately.
    pub(super) is_due: bool,
    /// Set while this member looks for a leader after its start, or after it has lost one.
    pub(super) first_attempts: Option<FirstAttempts>,
}

/// The elections that a member attempts after its start.
///
/// If all members start together, there is no leader to wait for. So a member doesn't wait for an
/// election timeout, but asks for PreVotes at short intervals until it hears from a leader, votes
/// for another member, or an election timeout has passed. That disturbs no leader, because members
/// that hear one ignore PreVotes. The voters take turns, so that they don't split the votes.
#[derive(Clone, Copy, Debug)]
pub(super) struct FirstAttempts {
    /// When this member makes its next attempt.
    due: Instant,
    interval: Duration,
    until: Instant,
    /// See module `lost_leader`.
    pub(super) follow_a_loss: bool,
}

impl FirstAttempts {
    /// Returns `None` if the member `id` isn't a voter.
    pub(super) fn new(
        now: Instant,
        id: MemberId,
        voters: &[MemberId],
        timers: Timers,
    ) -> Option<Self> {
        let turn = timers.heartbeat_interval / 2;
        let turns_before = voters.iter().take_while(|voter| **voter != id);
        let wait: Duration = turns_before.map(|_| turn).sum();
        let interval: Duration = voters.iter().map(|_| turn).sum();
        (wait < interval).then(|| Self {
            due: now + wait,
            interval,
            until: now + timers.election_timeout,
            follow_a_loss: false,
        })
    }

    /// Returns the attempts of a member that has lost its leader. The first is `due` then.
    pub(super) fn after_loss(due: Instant, timers: Timers) -> Self {
        Self {
            due,
            interval: timers.election_timeout / 2,
            until: due + timers.election_timeout,
            follow_a_loss: true,
        }
    }

    /// Makes the next attempt due so much earlier.
    pub(super) fn advance(&mut self, by: Duration) {
        self.due = Instant(self.due.0.saturating_sub(by));
    }

    /// Returns the attempts that are left after one at `now`.
    pub(super) fn after(self, now: Instant) -> Option<Self> {
        let due = now + self.interval;
        (due < self.until).then_some(Self { due, ..self })
    }
}

impl ElectionTimer {
    pub(super) fn new(since: Instant, rng: &mut fastrand::Rng) -> Self {
        Self {
            since,
            jitter: rng.u32(..),
            has_campaigned: false,
            is_due: false,
            first_attempts: None,
        }
    }

    /// Called when a leader was heard.
    pub(super) fn restart(&mut self, now: Instant) {
        self.since = now;
        self.first_attempts = None;
    }

    pub(super) fn deadline(&self, election_timeout: Duration) -> Instant {
        if self.is_due {
            return self.since;
        }
        if let Some(attempts) = self.first_attempts {
            return attempts.due;
        }
        let jitter_max = if self.has_campaigned {
            election_timeout
        } else {
            election_timeout / 2
        };
        let nanos = u64::try_from(jitter_max.as_nanos()).unwrap_or(u64::MAX);
        let jitter = (u128::from(nanos) * u128::from(self.jitter)) >> 32;
        let jitter = u64::try_from(jitter).expect("not greater than the maximum");
        self.since + election_timeout + Duration::from_nanos(jitter)
    }
}
