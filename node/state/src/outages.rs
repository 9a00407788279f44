//! Notices outages: times in which nobody could renew a lease.
//!
//! A renewal needs a commit. While there are leases, each member learns of one twice a second, or else learns that
//! a majority confirms the leader and no entry waits. So a long time without either is an outage, whatever its
//! cause: no quorum, no leader, frozen processes, or disks that hang. After it the leader gives each lease its whole
//! time again ([`crate::command::Command::RestartLeases`]).
//!
//! Every member watches the commits, since any may lead next. A member that has just started, or that saw
//! no commit for long, can't tell whether the others went on without it. It suspects an outage until a
//! leader shows that the question is settled: a leader that suspects one appends no value of the lease
//! clock before it has restarted the leases. So members that restart one by one restart no lease.

use std::time::Duration;

use raftery_raft::{Instant, LogId, LogIndex, Term};

/// A time without a commit is an outage if it is longer than this,
const OUTAGE_MIN: Duration = Duration::from_secs(2);
/// and longer than this many election timeouts.
const OUTAGE_MIN_ELECTION_TIMEOUTS: u32 = 3;

/// What one member knows about outages.
#[derive(Debug)]
pub(crate) struct Outages {
    silence_max: Duration,
    /// When this member last learned that commits are possible, or else when it started.
    committed_at: Instant,
    suspicion: Option<Suspicion>,
    /// The term in which this member has restarted the leases because of the present suspicion.
    restarted_in: Option<Term>,
}

/// Why there may have been an outage for which no leader has restarted the leases.
#[derive(Clone, Copy, Debug)]
enum Suspicion {
    /// The process has started.
    Start {
        /// The term of the last entry that was applied before the start.
        applied_in: Term,
        /// The last term whose leader this process has known.
        led_in: Option<Term>,
    },
    /// A long silence has ended.
    Silence {
        /// The lowest index that was written to the log afterwards.
        written_from: Option<LogIndex>,
    },
}

impl Outages {
    pub(crate) fn new(now: Instant, applied_in: Term, election_timeout: Duration) -> Self {
        let led_in = None;
        Self {
            silence_max: OUTAGE_MIN.max(election_timeout * OUTAGE_MIN_ELECTION_TIMEOUTS),
            committed_at: now,
            suspicion: Some(Suspicion::Start { applied_in, led_in }),
            restarted_in: None,
        }
    }

    /// Called when this member knows who leads in `term`.
    pub(crate) fn on_leader_known(&mut self, term: Term) {
        if let Some(Suspicion::Start { applied_in, led_in }) = &mut self.suspicion {
            *led_in = Some(term);
            // This leader has led since before the start, so it would have noticed an outage.
            if *applied_in == term {
                self.suspicion = None;
            }
        }
    }

    /// Called when entries from index `first` on are added to the log.
    pub(crate) fn on_written(&mut self, first: LogIndex) {
        if let Some(Suspicion::Silence { written_from }) = &mut self.suspicion {
            *written_from = Some(written_from.map_or(first, |from| from.min(first)));
        }
    }

    /// Called when this member learns that a renewal would have been committed.
    pub(crate) fn on_able_to_commit(&mut self, now: Instant) {
        if self.is_silent(now) {
            // A restart from within the silence doesn't count: nobody could renew after it either.
            self.suspicion = Some(Suspicion::Silence { written_from: None });
            self.restarted_in = None;
        }
        self.committed_at = now;
    }

    /// Called when the log is committed up to `id`. `involves_clock` tells whether that entry contains or
    /// uses a value of the lease clock.
    pub(crate) fn on_committed(&mut self, now: Instant, id: LogId, involves_clock: bool) {
        self.on_able_to_commit(now);
        let is_settled = |suspicion| match suspicion {
            Suspicion::Start { led_in, .. } => led_in == Some(id.term),
            Suspicion::Silence { written_from } => written_from.is_some_and(|it| it <= id.index),
        };
        if involves_clock && self.suspicion.is_none_or(is_settled) {
            self.suspicion = None;
            self.restarted_in = None;
        }
    }

    /// Returns true if this member, as the leader of `term`, must restart the leases before the lease clock
    /// advances.
    pub(crate) fn needs_restart(&self, now: Instant, term: Term) -> bool {
        (self.suspicion.is_some() || self.is_silent(now)) && self.restarted_in != Some(term)
    }

    /// Called when this member, as the leader of `term`, has appended the restart of the leases.
    pub(crate) fn on_restarted(&mut self, term: Term) {
        self.restarted_in = Some(term);
    }

    /// Returns when commits were last possible; `None` after a silence, until a leader has settled it.
    pub(crate) fn worked_until(&self) -> Option<Instant> {
        let is_settled = !matches!(self.suspicion, Some(Suspicion::Silence { .. }));
        is_settled.then_some(self.committed_at)
    }

    fn is_silent(&self, now: Instant) -> bool {
        now.since(self.committed_at) > self.silence_max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Instant {
        Instant(Duration::from_millis(ms))
    }

    fn id(term: u64, index: u64) -> LogId {
        LogId {
            term: Term(term),
            index: LogIndex(index),
        }
    }

    fn started(election_timeout_ms: u64) -> Outages {
        Outages::new(at(0), Term(1), Duration::from_millis(election_timeout_ms))
    }

    /// Returns a member that has known the leader of term 1 since time 0.
    fn running(election_timeout_ms: u64) -> Outages {
        let mut outages = started(election_timeout_ms);
        outages.on_leader_known(Term(1));
        outages
    }

    /// Writes and commits a value of the lease clock.
    fn commit_value(outages: &mut Outages, ms: u64, id: LogId) {
        outages.on_written(id.index);
        outages.on_committed(at(ms), id, true);
    }

    #[test]
    fn an_outage_exceeds_two_seconds_and_three_election_timeouts() {
        for (election_timeout_ms, longest_ms) in [(100, 2_000), (1_000, 3_000)] {
            for (elected_ms, is_outage) in [(longest_ms, false), (longest_ms + 1, true)] {
                let mut outages = running(election_timeout_ms);
                outages.on_leader_known(Term(2));
                outages.on_committed(at(elected_ms), id(2, 5), false);
                assert_eq!(outages.needs_restart(at(elected_ms), Term(2)), is_outage);
            }
        }
    }

    #[test]
    fn the_first_leader_after_a_start_cannot_tell() {
        let mut outages = started(1_000);
        outages.on_leader_known(Term(2));
        // An old value says nothing about the time since.
        commit_value(&mut outages, 600, id(1, 5));
        outages.on_committed(at(600), id(2, 6), false);
        assert!(outages.needs_restart(at(600), Term(2)));
        outages.on_restarted(Term(2));
        assert!(!outages.needs_restart(at(600), Term(2)));
        assert!(outages.needs_restart(at(900), Term(3)), "it may be lost");
        commit_value(&mut outages, 610, id(2, 7));
        assert!(!outages.needs_restart(at(900), Term(3)));
    }

    #[test]
    fn a_restarted_member_relies_on_the_leader_that_it_finds() {
        assert!(!running(1_000).needs_restart(at(100), Term(2)));
        let mut outages = started(1_000);
        outages.on_leader_known(Term(2));
        commit_value(&mut outages, 50, id(2, 6));
        assert!(!outages.needs_restart(at(100), Term(3)));
    }

    #[test]
    fn a_member_that_was_away_alone_relies_on_the_next_value() {
        let mut outages = running(1_000);
        outages.on_written(LogIndex(5));
        outages.on_committed(at(9_000), id(1, 5), true);
        outages.on_committed(at(9_000), id(1, 6), true);
        assert!(outages.needs_restart(at(9_000), Term(2)));
        commit_value(&mut outages, 9_400, id(1, 7));
        assert!(!outages.needs_restart(at(9_500), Term(2)));
    }

    #[test]
    fn a_leader_that_cannot_commit_restarts_twice_however_long() {
        let mut outages = running(1_000);
        assert!(outages.needs_restart(at(3_001), Term(1)));
        outages.on_restarted(Term(1));
        assert!(!outages.needs_restart(at(60_000), Term(1)));
        commit_value(&mut outages, 60_000, id(1, 5));
        assert!(outages.needs_restart(at(60_000), Term(1)));
        outages.on_restarted(Term(1));
        commit_value(&mut outages, 60_010, id(1, 6));
        assert!(!outages.needs_restart(at(60_500), Term(1)));
        assert!(outages.needs_restart(at(64_000), Term(1)), "the next one");
    }
}
