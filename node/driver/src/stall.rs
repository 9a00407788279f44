//! Keeps a member from starting an election only because it didn't run for a while.
//!
//! After a stall of the process or of its machine, the election timer has expired although the leader's
//! heartbeats may be waiting in the socket. If two followers stall together, they would depose a healthy
//! leader.

use std::time::Duration;

use raftery_raft::Instant;

/// The driver has stalled if it wakes up this much later than it has planned.
const LATE_MIN: Duration = Duration::from_millis(20);
/// How long the election timer waits for the leader's messages after a stall.
const GRACE_PERIOD: Duration = Duration::from_millis(100);

/// Postpones the election timer after a stall. It never does so twice in a row, so that an overloaded
/// member still replaces a dead leader.
#[derive(Debug, Default)]
pub(crate) struct StallGuard {
    /// When the driver last looked at the timers.
    checked: Option<Instant>,
    planned: Option<Instant>,
    postponed_until: Option<Instant>,
}

impl StallGuard {
    /// Returns how long the driver may sleep if Raft's next timer expires at `deadline`.
    pub(crate) fn plan_sleep(&mut self, now: Instant, deadline: Instant) -> Duration {
        let planned = self.postponed_until.unwrap_or(deadline);
        // The stall may have happened during the last turn.
        self.planned = Some(planned.max(self.checked.unwrap_or(now)));
        planned.since(now)
    }

    /// Returns true if Raft's timers may expire now. A leader's always may: it must send heartbeats.
    pub(crate) fn may_tick(&mut self, now: Instant, is_leader: bool) -> bool {
        self.checked = Some(now);
        let is_late = self
            .planned
            .take()
            .is_some_and(|at| now.since(at) >= LATE_MIN);
        self.postponed_until = match self.postponed_until {
            _ if is_leader => None,
            Some(until) => (now < until).then_some(until),
            None => is_late.then(|| now + GRACE_PERIOD),
        };
        self.postponed_until.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant(Duration::from_millis(ms))
    }

    #[test]
    fn only_a_late_follower_waits() {
        for (now, is_leader, may_tick) in
            [(205, false, true), (500, true, true), (500, false, false)]
        {
            let mut guard = StallGuard::default();
            guard.plan_sleep(at(0), at(200));
            assert_eq!(guard.may_tick(at(now), is_leader), may_tick);
        }
    }

    #[test]
    fn a_stall_during_a_turn_counts() {
        let mut guard = StallGuard::default();
        assert!(guard.may_tick(at(10), false));
        assert_eq!(guard.plan_sleep(at(500), at(200)), Duration::ZERO);
        assert!(!guard.may_tick(at(500), false));
    }

    #[test]
    fn a_second_stall_does_not_postpone_the_election_again() {
        let mut guard = StallGuard::default();
        guard.plan_sleep(at(0), at(200));
        assert!(!guard.may_tick(at(500), false));
        assert!(!guard.may_tick(at(500), false));
        assert_eq!(guard.plan_sleep(at(500), at(200)), GRACE_PERIOD);
        assert!(guard.may_tick(at(900), false));
    }
}
