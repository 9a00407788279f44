//! What each member does for leases: its leader advances the lease clock and revokes expired leases.
//! Also ends some of the runs with the death of a lease's holder.

use std::time::Duration;

use raftery_raft::{MemberId, ReadId, RoleKind};
use raftery_state::command::{self, Command, NO_CLIENT};
use raftery_state::{ClockDemand, ClusterVersion};

use super::crash::Crash;
use super::{BrokenProperty, World};
use crate::clients::Write;
use crate::invariants::Observation;
use crate::key::Key;
use crate::lease_work::FIRST_QUESTION;
use crate::queue::Event;

/// How often a leader looks for expired leases, as in the server.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// One in this many runs spends its first half at cluster version 1.
const RUNS_PER_LATE_UPGRADE: u64 = 5;
/// How often a member asks for the leader's commit index, as in the server.
const QUESTION_INTERVAL: Duration = Duration::from_millis(333);
/// In one of this many runs the cluster is never calm. In the others it always is, which writes least.
const RUNS_PER_UNREST: u64 = 3;
/// One in this many runs ends with the death of a holder.
const RUNS_PER_DEATH: u8 = 4;
/// The time to live of the last lease. Usually there is a new leader before it has passed.
pub(super) const LAST_TTL: Duration = Duration::from_secs(4);
/// How much longer than its time to live a lease may exist, and how long after the election of a
/// leader: the clock is advanced twice a second, and clocks run apart.
pub(super) const OUTLIVES_MAX: Duration = Duration::from_millis(1_100);
/// A member that has just come back needs this long until a new entry shows it that there was no outage.
const RETURN_TIME: Duration = Duration::from_millis(300);
/// A change of leader that ends this soon after a grant is no outage, even by a fast clock.
const ORDINARY_CHANGE_MAX: Duration = Duration::from_millis(1_950);

impl World<'_> {
    /// Advances the lease clock and revokes expired leases, if this member leads.
    pub(super) fn work_on_leases(&mut self, id: MemberId) -> Result<(), BrokenProperty> {
        let now = self.local_time(id);
        let is_upgraded = !self.options.seed.is_multiple_of(RUNS_PER_LATE_UPGRADE)
            || self.report.events > self.options.events / 2;
        let member = self.members.get_mut(&id).expect("installed");
        let Some(running) = &mut member.running else {
            return Ok(());
        };
        let (raft, state, work) = (&mut running.raft, &running.state, &mut running.leases);
        let version = state.cluster.settings.cluster_version;
        let demand = ClockDemand {
            version,
            first_deadline_ms: state.cluster.leases.first_deadline_ms(),
            is_calm: !self.options.seed.is_multiple_of(RUNS_PER_UNREST),
        };
        self.report.lease_restarts += work.clock.tick(now, raft, demand);
        if now.since(work.asked_at) >= QUESTION_INTERVAL {
            work.asked_at = now;
            // Without a leader, the next question follows.
            let _ = raft.read_index(now, ReadId(FIRST_QUESTION.0 + self.report.events));
        }
        let is_pending =
            work.revocation.term == raft.term() && work.revocation.index > state.applied().index;
        if now.since(work.checked_at) < CHECK_INTERVAL || is_pending {
            return self.execute_effects(id);
        }
        work.checked_at = now;
        let status = running.status.as_ref().expect("the first effect");
        let term = (status.role == RoleKind::Leader).then_some(status.term);
        if term.is_some() && is_upgraded && version < ClusterVersion::HIGHEST {
            let version = ClusterVersion::HIGHEST;
            let data = command::encode(NO_CLIENT, &Command::SetClusterVersion { version });
            // If this fails, the next check repeats it.
            let _ = work
                .clock
                .propose(now, raft, data.expect("commands always encode"));
        }
        if let Some(command) = work.expiry.next(now, term, state) {
            let data = command::encode(NO_CLIENT, &command).expect("commands always encode");
            if let Ok(proposed) = work.clock.propose(now, raft, data) {
                work.revocation = proposed;
                self.report.revocations += 1;
                self.trace
                    .print(self.now, format_args!("{id} proposes {command:?}"));
            }
        }
        self.execute_effects(id)
    }

    /// After all members agree, a client is granted a lease and attaches a key. Then the client and the
    /// leader die together, and the key must soon be gone. Returns false if this run ends without that.
    pub(super) fn bury_final_holder(&mut self) -> Result<bool, BrokenProperty> {
        if self.rng.u8(..RUNS_PER_DEATH) > 0 {
            return Ok(false);
        }
        self.run_for(RETURN_TIME)?;
        let Some(leader) = self.leader().filter(|leader| self.can_lose(*leader)) else {
            return Ok(false);
        };
        let granted_at = self.now;
        let Some(lease) = self.grant_final_lease(leader)? else {
            return Ok(false);
        };
        self.print(format_args!("{leader} and the holder of lease {lease} die"));
        let never = Duration::from_secs(3600);
        let away = u64::try_from(never.as_micros()).expect("fits");
        self.crash_with(
            leader,
            Crash {
                loses_all: true,
                damages_sector: false,
                away: away..away + 1,
            },
        );
        let mut led_at = self.now;
        while !self.is_led() || self.leader().is_some_and(|id| self.has_keys(id, lease)) {
            if !self.is_led() {
                led_at = self.now;
            }
            // A start that an earlier crash has planned can bring the leader back. It can't tell whether there
            // was an outage, so it restarts the leases.
            let is_back = self.leads(leader);
            let is_ordinary = !is_back && led_at.since(granted_at) < ORDINARY_CHANGE_MAX;
            let counts_from = if is_ordinary { granted_at } else { led_at };
            let deadline = counts_from + LAST_TTL + OUTLIVES_MAX;
            if self.now > deadline {
                let what = format!("lease {lease} was granted at {granted_at:?} and still exists");
                return Err(("no lease outlives its holder", what));
            }
            self.next_event()?;
        }
        Ok(true)
    }

    /// Grants a lease that nobody renews, with a key. Returns `None` if leadership has moved meanwhile.
    pub(super) fn grant_final_lease(
        &mut self,
        leader: MemberId,
    ) -> Result<Option<i64>, BrokenProperty> {
        let grant = self.clients.grant(self.now, LAST_TTL.as_secs());
        let lease = grant.id.lease();
        self.ask(leader, grant)?;
        let attach = self
            .clients
            .attach(self.now, Key::random(&mut self.rng), lease);
        self.ask(leader, attach)?;
        Ok(self.has_keys(leader, lease).then_some(lease))
    }

    /// Whether the other members can elect a leader after this member's death.
    pub(super) fn can_lose(&self, id: MemberId) -> bool {
        let Some(status) = self.members[&id].status() else {
            return false;
        };
        let voters = &status.membership.voters;
        let runs = |voter: &&MemberId| {
            **voter != id
                && self
                    .members
                    .get(voter)
                    .is_some_and(|it| it.running.is_some())
        };
        !status.membership.is_joint() && voters.iter().filter(runs).count() > voters.len() / 2
    }

    fn has_keys(&self, id: MemberId, lease: i64) -> bool {
        let running = self.members[&id].running.as_ref();
        running.is_some_and(|running| running.state.store.lease_key_count(lease) > 0)
    }

    /// Sends a client's write to a member and waits for a moment.
    fn ask(&mut self, member: MemberId, write: Write) -> Result<(), BrokenProperty> {
        self.invariants
            .observe(&Observation::WriteAsked { write })?;
        let process = self.members[&member].process;
        let event = Event::Propose {
            member,
            process,
            write,
        };
        self.schedule_in(Duration::ZERO, event);
        self.run_for(Duration::from_millis(100))
    }

    pub(super) fn run_for(&mut self, time: Duration) -> Result<(), BrokenProperty> {
        let until = self.now + time;
        while self.now < until {
            self.next_event()?;
        }
        Ok(())
    }
}
