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
//!
//! Only a new value shows this. Messages from before an outage can still arrive after it: they wait in the
//! sockets of a frozen process. So neither they nor the mere sign of a leader settle anything.
//!
//! If an outage counted, all short leases would end just when the cluster is back. Only stopping the clock would leave
//! clients no time to reconnect. Restarting the leases with every leader, as etcd does, could keep them for ever,
//! because Raftery moves leadership on purpose.

use std::time::Duration;

use raftery_raft::{Instant, LogId, LogIndex, Term};

/// A time without a commit is an outage if it is longer than this,
const OUTAGE_MIN: Duration = Duration::from_secs(2);
/// and longer than this many election timeouts.
const OUTAGE_MIN_ELECTION_TIMEOUTS: u32 = 3;
/// For this long after a silence, entries may come from messages that have waited.
const BACKLOG_TIME: Duration = Duration::from_millis(250);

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

/// There may have been an outage for which no leader has restarted the leases.
#[derive(Clone, Copy, Debug)]
struct Suspicion {
    cause: Cause,
    /// The lowest index of the new entries that were written to the log since.
    written_from: Option<LogIndex>,
}

#[derive(Clone, Copy, Debug)]
enum Cause {
    /// The process has started. `led_in` is the last term whose leader it has known.
    Start { led_in: Option<Term> },
    /// A long silence has ended.
    Silence { ended_at: Instant },
}

impl Suspicion {
    fn new(cause: Cause) -> Self {
        let written_from = None;
        Self {
            cause,
            written_from,
        }
    }

    /// Whether a leader has appended this committed value after the possible outage.
    fn is_settled_by(self, value: LogId) -> bool {
        let is_of_known_leader = match self.cause {
            Cause::Start { led_in } => led_in == Some(value.term),
            Cause::Silence { .. } => true,
        };
        is_of_known_leader && self.written_from.is_some_and(|it| it <= value.index)
    }
}

impl Outages {
    pub(crate) fn new(now: Instant, election_timeout: Duration) -> Self {
        Self {
            silence_max: OUTAGE_MIN.max(election_timeout * OUTAGE_MIN_ELECTION_TIMEOUTS),
            committed_at: now,
            suspicion: Some(Suspicion::new(Cause::Start { led_in: None })),
            restarted_in: None,
        }
    }

    /// Called when this member knows who leads in `term`.
    pub(crate) fn on_leader_known(&mut self, term: Term) {
        if let Some(Cause::Start { led_in }) = self.suspicion.as_mut().map(|it| &mut it.cause) {
            *led_in = Some(term);
        }
    }

    /// Called when entries from index `first` on are added to the log.
    pub(crate) fn on_written(&mut self, now: Instant, first: LogIndex) {
        let Some(suspicion) = &mut self.suspicion else {
            return;
        };
        if let Cause::Silence { ended_at } = suspicion.cause
            && now.since(ended_at) < BACKLOG_TIME
        {
            return;
        }
        suspicion.written_from = Some(suspicion.written_from.map_or(first, |it| it.min(first)));
    }

    /// Called when this member learns that a renewal would have been committed.
    pub(crate) fn on_able_to_commit(&mut self, now: Instant) {
        if self.is_silent(now) {
            // A restart from within the silence doesn't count: nobody could renew after it either.
            self.suspicion = Some(Suspicion::new(Cause::Silence { ended_at: now }));
            self.restarted_in = None;
        }
        self.committed_at = now;
    }

    /// Called when the log is committed up to `id`. `involves_clock` tells whether that entry contains or
    /// uses a value of the lease clock.
    pub(crate) fn on_committed(&mut self, now: Instant, id: LogId, involves_clock: bool) {
        self.on_able_to_commit(now);
        if involves_clock && self.suspicion.is_none_or(|it| it.is_settled_by(id)) {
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
        let cause = self.suspicion.map(|it| it.cause);
        let is_settled = !matches!(cause, Some(Cause::Silence { .. }));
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
        Outages::new(at(0), Duration::from_millis(election_timeout_ms))
    }

    /// Returns a member that has known the leader of term 1 since time 0.
    fn running(election_timeout_ms: u64) -> Outages {
        let mut outages = started(election_timeout_ms);
        outages.on_leader_known(Term(1));
        commit_value(&mut outages, 0, id(1, 4));
        outages
    }

    /// Writes and commits a value of the lease clock.
    fn commit_value(outages: &mut Outages, ms: u64, id: LogId) {
        outages.on_written(at(ms), id.index);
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
        outages.on_written(at(9_000), LogIndex(5));
        outages.on_committed(at(9_000), id(1, 5), true);
        outages.on_committed(at(9_000), id(1, 6), true);
        assert!(outages.needs_restart(at(9_000), Term(2)));
        commit_value(&mut outages, 9_400, id(1, 7));
        assert!(!outages.needs_restart(at(9_500), Term(2)));
    }

    #[test]
    fn a_value_that_waited_in_the_socket_settles_nothing() {
        let mut outages = running(1_000);
        outages.on_able_to_commit(at(9_000));
        outages.on_written(at(9_001), LogIndex(5));
        outages.on_leader_known(Term(2));
        outages.on_committed(at(9_400), id(1, 5), true);
        assert!(outages.needs_restart(at(9_400), Term(2)));
    }

    #[test]
    fn a_sign_of_the_old_leader_settles_nothing_after_a_start() {
        let mut outages = started(1_000);
        outages.on_leader_known(Term(1));
        outages.on_committed(at(10), id(1, 5), true);
        assert!(outages.needs_restart(at(400), Term(2)));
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
        commit_value(&mut outages, 60_500, id(1, 7));
        assert!(!outages.needs_restart(at(60_600), Term(2)));
        assert!(outages.needs_restart(at(64_000), Term(1)), "the next one");
    }
}
