//! The lease clock: the time by which leases expire, the same on every member.
//!
//! The clocks of members differ, and applying an entry may not read any of them. So time reaches the
//! replicated state as entries. The leader calculates the value of the lease clock and appends it
//! ([`Command::AdvanceLeaseClock`]): twice a second while there are leases, and before a command that
//! grants or renews leases if the last value is older than 100 ms. That command sets the deadline to the
//! clock's value, plus 100 ms, plus the time to live. Once the clock has reached the deadline, the leader
//! revokes the lease ([`crate::LeaseExpiry`]).
//!
//! The leader of a calm cluster appends the value alone only if a deadline has
//! passed, or after ten seconds. So the remaining time of a lease is told from [`LeaseClock::estimate`].
//!
//! # How a leader calculates the value
//! It takes the newest value that an earlier leader has appended, and adds the time since the last entry
//! that contains or uses this value arrived at this member. During its term, a leader ignores its own
//! values: it continues as it began. Its clock is therefore a straight line over time.
//!
//! A leader doesn't know the value until it has committed an entry of its term. Until then it refuses to
//! append commands that need the clock, and the members propose them again.
//!
//! # Why no lease expires early
//! The line of a leader never lies above that of an earlier one. It begins at a value on the earlier line,
//! but at a later time, because an entry arrives after it was created. And it begins at the newest such
//! value, since a leader that has committed an entry of its term has all entries of earlier ones.
//!
//! Now a leader appends a renewal while its line is at `v`. The replicated clock is at `v` or up to 100 ms
//! less, so the deadline is at least `v` plus the time to live. No later line reaches that value before
//! this time has passed. This doesn't depend on when the renewal was proposed, how long it was on its way,
//! or how late any member applies it.
//!
//! The last value may be much older if the leader's clock stood still in between, like that of a virtual
//! machine that was paused. So the time counts from the arrival of the renewal, not of the value.
//!
//! After a restart or a snapshot, the value in the state counts from the present moment. The line is then
//! lower than necessary, until the next value arrives. That is soon, because neither leaves the cluster calm.
//!
//! # How long a lease can outlive its deadline
//! - With each change of the leader, the clock loses the time in which an entry travels between two members,
//!   and up to 100 ms if the last such entry used an older value.
//! - While no leader has a majority, nothing expires. A short time counts nevertheless. After an outage, or
//!   if the next leader can't tell whether there was one, each lease has its whole time again
//!   ([`Command::RestartLeases`]; the module `outages` decides).
//! - If the leader's clock stands still, for example because its virtual machine is paused, all leases live
//!   longer by that time. If the others elect a new leader meanwhile, only by the time until then.
//! - Clocks may run apart. A lease is up to that much shorter or longer.

use std::time::Duration;

use bytes::Bytes;
use raftery_raft::{Entry, Instant, LogId, LogIndex, Payload, ProposeError, Raft, Term};

use crate::command::{self, ClockUse, Command, NO_CLIENT};
use crate::leases::CLOCK_LAG_MAX;
use crate::outages::Outages;

/// How often the leader appends the clock's value while there are leases.
const ADVANCE_INTERVAL: Duration = Duration::from_millis(500);
/// The same in an idle cluster, while no lease is due.
const IDLE_ADVANCE_INTERVAL: Duration = Duration::from_secs(10);

/// What the lease clock needs to know about its member in each turn.
#[derive(Clone, Copy, Debug)]
pub struct ClockDemand {
    /// The earliest deadline in the applied state; `None` without leases.
    pub first_deadline_ms: Option<u64>,
    /// Whether this leader has seen nothing but healthy members for a while.
    pub is_calm: bool,
}

/// Calculates the lease clock on one member; see the documentation of this module.
#[derive(Debug)]
pub struct LeaseClock {
    /// The newest committed value that another leader has appended, and when the last entry arrived that
    /// contains or uses it.
    value_ms: u64,
    since: Instant,
    /// The newest entry in the log that contains or uses a value, committed or not, and when it arrived.
    arrived: Option<(LogId, Instant)>,
    /// The last entry that was added to the log.
    written: LogIndex,
    /// The term of the last committed entry.
    committed_in: Term,
    /// The last value that this member has appended, and the term in which it led.
    appended: Option<(Term, u64)>,
    outages: Outages,
    /// What the last call of [`LeaseClock::tick`] has told about the applied state.
    has_leases: bool,
    /// Whether a peer has connected since that call.
    has_new_peer: bool,
    /// The restarts of leases that this member has appended since that call.
    restarts: u64,
}

impl LeaseClock {
    /// Starts with the value in the state, which contains the entries up to `applied`. `election_timeout` is
    /// the configured one.
    #[must_use]
    pub fn new(now: Instant, applied: LogId, value_ms: u64, election_timeout: Duration) -> Self {
        Self {
            value_ms,
            since: now,
            arrived: None,
            written: applied.index,
            committed_in: applied.term,
            appended: None,
            outages: Outages::new(now, election_timeout),
            has_leases: false,
            has_new_peer: false,
            restarts: 0,
        }
    }

    /// Called when this member learns who leads in `term`.
    pub fn on_leader_known(&mut self, term: Term) {
        self.outages.on_leader_known(term);
    }

    /// Called when a peer has connected. After a start, it needs a new value to tell the time.
    pub fn on_peer_connected(&mut self) {
        self.has_new_peer = true;
    }

    /// Called when entries are added to the log.
    pub fn on_written(&mut self, now: Instant, entries: &[Entry]) {
        if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
            self.outages.on_written(now, first.id.index);
            self.written = last.id.index;
        }
        let involves_clock = |entry: &&Entry| clock_use(entry) != ClockUse::None;
        let newest = entries.iter().rev().find(involves_clock);
        if let Some(entry) = newest {
            self.arrived = Some((entry.id, now));
        }
    }

    /// Called for each committed entry, in log order.
    pub fn on_committed(&mut self, now: Instant, entry: &Entry) {
        self.committed_in = entry.id.term;
        let is_own = |(term, _)| term == entry.id.term;
        let involves_clock = clock_use(entry) != ClockUse::None;
        self.outages.on_committed(now, entry.id, involves_clock);
        if !involves_clock || self.appended.is_some_and(is_own) {
            return;
        }
        if let Payload::Data(data) = &entry.payload
            && let Ok(Command::AdvanceLeaseClock { to_ms } | Command::RestartLeases { to_ms }) =
                command::decode(data)
        {
            self.value_ms = to_ms;
        }
        self.since = match self.arrived {
            Some((id, at)) if id == entry.id => at,
            // A newer one has arrived since. It will be committed soon.
            _ => now,
        };
    }

    /// Called when a majority has confirmed that the leader's commit index is `commit`. Each member asks for it
    /// several times within the time of an outage.
    pub fn on_confirmed(&mut self, now: Instant, commit: LogIndex) {
        // An entry that waits may do so because all disks hang.
        if commit >= self.written {
            self.outages.on_able_to_commit(now);
        }
    }

    /// Returns the value at the last moment at which this member knew that leases could be renewed. It stands still
    /// in an outage, and is `None` until the leases have restarted, since no lease may seem to run out meanwhile.
    #[must_use]
    pub fn estimate(&self) -> Option<u64> {
        Some(self.line_at(self.outages.worked_until()?))
    }

    fn line_at(&self, now: Instant) -> u64 {
        let passed_ms = u64::try_from(now.since(self.since).as_millis()).unwrap_or(u64::MAX);
        self.value_ms.saturating_add(passed_ms)
    }

    /// Called when a snapshot up to `last`, which contains this value, has replaced the state.
    pub fn on_installed(&mut self, now: Instant, last: LogId, value_ms: u64) {
        (self.value_ms, self.since) = (value_ms, now);
        (self.arrived, self.appended) = (None, None);
        (self.committed_in, self.written) = (last.term, last.index);
        self.outages.on_committed(now, last, false);
    }

    /// Appends a command to the log of this leader. If the command needs the clock, appends the clock's
    /// value first.
    ///
    /// # Errors
    /// As [`Raft::propose`]; [`ProposeError::NotLeader`] also if this leader doesn't know the value yet.
    pub fn propose(
        &mut self,
        now: Instant,
        raft: &mut Raft,
        data: Bytes,
    ) -> Result<LogId, ProposeError> {
        if command::clock_use(&data) == ClockUse::Reads {
            self.append_value(now, raft, CLOCK_LAG_MAX)?;
        } else if self.has_leases && self.outages.needs_restart(now, raft.term()) {
            // This command may revoke the leases that have expired in the outage.
            let _ = self.append_value(now, raft, CLOCK_LAG_MAX);
        }
        raft.propose(now, Payload::Data(data))
    }

    /// Appends the clock's value if this member leads, there are leases, and the last value is old. Call this
    /// often, with the facts of the applied state. Returns the number of restarts of the leases that this
    /// member has appended since the last call.
    pub fn tick(&mut self, now: Instant, raft: &mut Raft, demand: ClockDemand) -> u64 {
        self.has_leases = demand.first_deadline_ms.is_some();
        let has_new_peer = std::mem::take(&mut self.has_new_peer);
        if let Some(deadline_ms) = demand.first_deadline_ms {
            // Beside other entries, the value costs no sync.
            let is_idle = demand.is_calm
                && self.outages.worked_until().is_some()
                && raft.last_index() == raft.commit()
                && self.line_at(now) < deadline_ms;
            let interval = match (has_new_peer, is_idle) {
                (true, _) => Duration::ZERO,
                (false, true) => IDLE_ADVANCE_INTERVAL,
                (false, false) => ADVANCE_INTERVAL,
            };
            // If this isn't possible at the moment, the next call tries it again.
            let _ = self.append_value(now, raft, interval);
        }
        std::mem::take(&mut self.restarts)
    }

    /// Appends the clock's value, unless the last one is younger than `age_max`. After an outage, the
    /// entry also restarts the leases.
    fn append_value(
        &mut self,
        now: Instant,
        raft: &mut Raft,
        age_max: Duration,
    ) -> Result<(), ProposeError> {
        let term = raft.term();
        let value_ms = raft.last_id_if_leader().and(self.value_at(now, term));
        let to_ms = value_ms.ok_or(ProposeError::NotLeader { leader: None })?;
        let age = |last_ms| Duration::from_millis(to_ms.saturating_sub(last_ms));
        let is_restart = self.outages.needs_restart(now, term);
        if !is_restart
            && let Some((appended_in, last_ms)) = self.appended
            && appended_in == term
            && age(last_ms) < age_max
        {
            return Ok(());
        }
        let command = if is_restart {
            Command::RestartLeases { to_ms }
        } else {
            Command::AdvanceLeaseClock { to_ms }
        };
        let data = command::encode(NO_CLIENT, &command).expect("a number always encodes");
        raft.propose(now, Payload::Data(data))?;
        self.appended = Some((term, to_ms));
        if is_restart {
            self.outages.on_restarted(term);
            self.restarts += u64::from(self.has_leases);
        }
        Ok(())
    }

    /// Returns the value that the leader of `term` calculates. Returns `None` until an entry of that term
    /// is committed.
    fn value_at(&self, now: Instant, term: Term) -> Option<u64> {
        (self.committed_in == term).then(|| self.line_at(now))
    }
}

fn clock_use(entry: &Entry) -> ClockUse {
    match &entry.payload {
        Payload::Data(data) => command::clock_use(data),
        Payload::Blank | Payload::ConfChange(_) => ClockUse::None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ELECTION_TIMEOUT: Duration = Duration::from_secs(1);

    fn id(term: u64, index: u64) -> LogId {
        LogId {
            term: Term(term),
            index: LogIndex(index),
        }
    }

    fn at(ms: u64) -> Instant {
        Instant(Duration::from_millis(ms))
    }

    fn blank(id: LogId) -> Entry {
        let payload = Payload::Blank;
        Entry { id, payload }
    }

    fn advance(id: LogId, to_ms: u64) -> Entry {
        let command = Command::AdvanceLeaseClock { to_ms };
        let payload = Payload::Data(command::encode(NO_CLIENT, &command).unwrap());
        Entry { id, payload }
    }

    #[test]
    fn a_new_leader_counts_from_the_arrival_of_the_last_value() {
        let mut clock = LeaseClock::new(at(0), id(1, 4), 500, ELECTION_TIMEOUT);
        let (first, second) = (advance(id(1, 5), 1_000), advance(id(1, 6), 1_500));
        clock.on_written(at(10), &[first.clone(), blank(id(1, 7))]);
        clock.on_written(at(510), std::slice::from_ref(&second));
        clock.on_committed(at(520), &first);
        assert_eq!(clock.value_at(at(530), Term(1)), Some(1_010));
        // The leader dies. This member is elected and learns that the second value is committed.
        clock.on_written(at(2_000), &[blank(id(2, 8))]);
        clock.on_committed(at(2_010), &second);
        assert_eq!(clock.value_at(at(2_010), Term(2)), None);
        clock.on_committed(at(2_010), &blank(id(2, 8)));
        assert_eq!(clock.value_at(at(2_010), Term(2)), Some(3_000));
    }

    #[test]
    fn a_new_leader_counts_from_the_arrival_of_the_last_renewal() {
        let mut clock = LeaseClock::new(at(0), id(1, 4), 500, ELECTION_TIMEOUT);
        let renewals = Vec::new();
        let renewal = command::encode(NO_CLIENT, &Command::RenewLeases { renewals });
        let renewal = Entry {
            id: id(1, 6),
            payload: Payload::Data(renewal.unwrap()),
        };
        clock.on_written(at(10), &[advance(id(1, 5), 1_000)]);
        clock.on_committed(at(20), &advance(id(1, 5), 1_000));
        // The leader was paused together with its clock, which it takes for up to date.
        clock.on_written(at(700), std::slice::from_ref(&renewal));
        clock.on_committed(at(710), &renewal);
        clock.on_committed(at(900), &blank(id(2, 7)));
        assert_eq!(clock.value_at(at(900), Term(2)), Some(1_200));
    }

    #[test]
    fn a_value_that_was_replaced_or_installed_counts_from_now() {
        let mut clock = LeaseClock::new(at(0), id(1, 4), 500, ELECTION_TIMEOUT);
        clock.on_written(at(10), &[advance(id(1, 5), 1_000)]);
        clock.on_committed(at(900), &advance(id(2, 5), 1_200));
        assert_eq!(clock.value_at(at(1_000), Term(2)), Some(1_300));
        clock.on_installed(at(2_000), id(2, 9), 7_000);
        assert_eq!(clock.value_at(at(2_300), Term(2)), Some(7_300));
    }

    #[test]
    fn confirmations_are_no_outage_unless_an_entry_waits() {
        for (commit, is_outage) in [(5, false), (4, true)] {
            let mut clock = LeaseClock::new(at(0), id(1, 3), 0, ELECTION_TIMEOUT);
            clock.on_leader_known(Term(1));
            clock.on_written(at(0), &[advance(id(1, 4), 0), blank(id(1, 5))]);
            clock.on_committed(at(0), &advance(id(1, 4), 0));
            for ms in (500..10_000).step_by(500) {
                clock.on_confirmed(at(ms), LogIndex(commit));
            }
            assert_eq!(clock.outages.needs_restart(at(10_000), Term(2)), is_outage);
            assert_eq!(clock.estimate(), Some(if is_outage { 0 } else { 9_500 }));
            clock.on_committed(at(13_000), &blank(id(1, 5)));
            assert!(clock.outages.needs_restart(at(13_000), Term(2)));
            assert_eq!(clock.estimate(), None);
        }
    }

    #[test]
    fn a_leader_ignores_the_values_that_it_has_appended() {
        let mut clock = LeaseClock::new(at(0), id(1, 4), 0, ELECTION_TIMEOUT);
        clock.on_committed(at(10), &blank(id(2, 5)));
        clock.appended = Some((Term(2), 100));
        clock.on_committed(at(300), &advance(id(2, 6), 100));
        assert_eq!(clock.value_at(at(400), Term(2)), Some(400));
        clock.on_committed(at(900), &advance(id(3, 7), 880));
        assert_eq!(clock.value_at(at(1_000), Term(3)), Some(980));
    }
}
