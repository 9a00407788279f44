//! Executes the requests of clients.

use raftery_raft::{LogId, MemberId, ReadGrant, ReadId, Status};
use raftery_state::ClusterVersion;
use raftery_state::command::Outcome;
use raftery_store::WriteResult;

use super::scenario::Clients;
use super::{BrokenProperty, World};
use crate::clients::Write;
use crate::faults::micros;
use crate::invariants::Observation;
use crate::key::Key;
use crate::lease_work::FIRST_QUESTION;
use crate::queue::Event;

impl World<'_> {
    /// A client writes to a random member that knows a leader, often to one that considers itself
    /// the leader.
    pub(super) fn write(&mut self) -> Result<(), BrokenProperty> {
        let leaders_only = match self.conditions.clients {
            Clients::Quiet => return Ok(()),
            Clients::Busy => true,
            Clients::Usual => self.rng.bool(),
        };
        let follows = |status: &Status| {
            status.leader.is_some() && status.membership.voters.contains(&status.id)
        };
        let members = self.members.iter().filter(|(_, member)| {
            member.leads() || (!leaders_only && member.status().is_some_and(follows))
        });
        let members: Vec<_> = members.map(|(id, _)| *id).collect();
        let Some(member) = self.rng.choice(members) else {
            return Ok(());
        };
        for _ in 0..self.burst() {
            let write = self.next_write(member);
            self.invariants
                .observe(&Observation::WriteAsked { write })?;
            let process = self.members[&member].process;
            let event = Event::Propose {
                member,
                process,
                write,
            };
            let takes = micros(&mut self.rng, 20, 200);
            self.schedule_in(takes, event);
        }
        Ok(())
    }

    fn next_write(&mut self, member: MemberId) -> Write {
        let running = self.members[&member].running.as_ref();
        let cluster = &running.expect("it has a status").state.cluster;
        let (clients, rng) = (&mut self.clients, &mut self.rng);
        if self.options.has_users && cluster.settings.cluster_version >= ClusterVersion::USERS {
            clients.next_write_of_user(rng, self.now, &cluster.auth)
        } else {
            clients.next_write(rng, self.now)
        }
    }

    /// A client reads from a random member, sometimes several times at once.
    pub(super) fn read(&mut self) -> Result<(), BrokenProperty> {
        let ids: Vec<_> = self.members.keys().copied().collect();
        let leader = self.leader().filter(|_| self.rng.u8(0..3) == 0);
        let ambushed = self.conditions.reads_at;
        let member = ambushed.or(leader).or_else(|| self.rng.choice(ids));
        let member = member.expect("members exist");
        for _ in 0..self.burst() {
            let read = self.clients.next_read();
            self.invariants.observe(&Observation::ReadAsked { read })?;
            let key = Key::random(&mut self.rng);
            let process = self.members[&member].process;
            let event = Event::ReadIndex {
                member,
                process,
                read,
                key,
            };
            let takes = micros(&mut self.rng, 20, 200);
            self.schedule_in(takes, event);
        }
        Ok(())
    }

    fn burst(&mut self) -> u8 {
        if self.rng.u8(0..4) == 0 {
            self.rng.u8(2..6)
        } else {
            1
        }
    }

    /// A client's write arrives. The member appends it, or forwards it to the leader.
    pub(super) fn propose(&mut self, id: MemberId, write: Write) -> Result<(), BrokenProperty> {
        let now = self.local_time(id);
        let data = write.encode(self.now, id);
        let data = data.expect("commands always encode");
        let running = self.running(id);
        let status = running.status.as_ref().expect("the first effect");
        let (leader, term) = (status.leader, status.term);
        let sent_to = match leader {
            Some(leader) if leader != id => {
                let is_sent = self.forward(id, leader, term, data);
                is_sent.then_some((leader, term))
            }
            Some(_) | None => {
                let lease_clock = &mut running.leases.clock;
                let proposed = lease_clock.propose(now, &mut running.raft, data);
                running.raft.check_invariants();
                proposed.ok().map(|entry| (id, entry.term))
            }
        };
        if let Some(leader) = sent_to {
            let (to, term) = leader;
            self.print(format_args!(
                "{id} sends {write} to {to}, leader of term {term}"
            ));
            let request = write.request().0;
            self.running(id)
                .waiters
                .wait_for_command(request, leader, write);
        } else {
            self.not_done(id, write)?;
        }
        self.execute_effects(id)
    }

    /// A client's read arrives. After an error, the client doesn't retry.
    pub(super) fn read_index(
        &mut self,
        id: MemberId,
        read: ReadId,
        key: Key,
    ) -> Result<(), BrokenProperty> {
        let now = self.local_time(id);
        let member = self.members.get_mut(&id).expect("installed");
        let running = member.running.as_mut().expect("it runs");
        if running.raft.read_index(now, read).is_ok() {
            running.requested_reads.insert(read, key);
        }
        running.raft.check_invariants();
        self.execute_effects(id)
    }

    /// Raft allows a read once the granted index is applied.
    pub(super) fn serve_read(
        &mut self,
        id: MemberId,
        grant: ReadGrant,
    ) -> Result<(), BrokenProperty> {
        let now = self.local_time(id);
        let member = self.members.get_mut(&id).expect("installed");
        let running = member.running.as_mut().expect("it runs");
        running.leases.clock.on_confirmed(now, grant.index);
        if grant.id.0 >= FIRST_QUESTION.0 {
            return Ok(());
        }
        running.reads.push(grant);
        // If clocks stand still, promises expire before the lease does. Only the answers count then.
        if grant.valid_until.is_some() && !self.settings.may_clocks_stop {
            let term = running.raft.status().term;
            self.invariants.observe(&Observation::ReadGranted {
                member: id,
                read: grant.id,
                term,
            })?;
        }
        self.serve_reads(id)
    }

    /// Answers the reads whose index is applied.
    pub(super) fn serve_reads(&mut self, id: MemberId) -> Result<(), BrokenProperty> {
        let now = self.local_time(id);
        let member = self.members.get_mut(&id).expect("installed");
        let running = member.running.as_mut().expect("it runs");
        let mut place = 0;
        while let Some(grant) = running.reads.get(place).copied() {
            let at = running.state.applied().index;
            if grant.index > at {
                place += 1;
                continue;
            }
            running.reads.swap_remove(place);
            let read = grant.id;
            let Some(key) = running.requested_reads.remove(&read) else {
                return Err((
                    "reads",
                    format!("{id} answers read {read} twice, or without a request"),
                ));
            };
            // Like the server, answer even if the lease has expired since: see its `serve_read`.
            if grant.valid_until.is_some() {
                self.report.lease_reads += 1;
                let until = running.raft.lease_until();
                if until.is_none_or(|until| until <= now) {
                    self.report.faults.lapsed_leases += 1;
                }
            }
            let value = key.read(&running.state.store);
            let value = value.map_err(|error| ("reads", error.to_string()))?;
            self.clients.read(key, value);
            self.trace.print(
                self.now,
                format_args!("{id} answers read {read} of {}: {value:?} at {at}", key.0),
            );
            self.invariants.observe(&Observation::ReadAnswered {
                member: id,
                read,
                key,
                at,
                value,
            })?;
        }
        Ok(())
    }

    /// Tells the client that its write was applied, as entry `id`.
    pub(super) fn acknowledge(
        &mut self,
        write: Write,
        id: LogId,
        outcome: &Outcome,
    ) -> Result<(), BrokenProperty> {
        let (took_effect, revision) = match outcome {
            Outcome::Write(Ok(WriteResult::Txn(txn))) => (txn.succeeded, txn.revision),
            Outcome::Write(Ok(result)) => (true, result.revision()),
            Outcome::LeaseChanged(revision) => (revision.is_ok(), 0),
            Outcome::Renewed(ttls) => (ttls.iter().all(|ttl| *ttl > 0), 0),
            Outcome::Auth(changed) => (changed.is_ok(), 0),
            _ => (false, 0),
        };
        match outcome {
            Outcome::Denied(_) => self.clients.denied += 1,
            _ => self.clients.written(&write, took_effect, revision),
        }
        self.print(format_args!("{write} is done at {id}: {took_effect}"));
        self.invariants.observe(&Observation::WriteAnswered {
            write: write.id,
            id,
            took_effect,
        })
    }
}
