//! Executes the effects that members request.

use raftery_driver::{Committed, Effect, Observed, Outgoing, Stamp};
use raftery_raft::{MemberId, MessageBody, PeerMessage, PersistBatch, RoleKind, Status};
use raftery_state::LogCut;

use super::crash::Crash;
use super::{BrokenProperty, World};
use crate::faults::{FaultRates, happens, micros};
use crate::invariants::{Observation, Promise};
use crate::member::{Input, Patient, Renewer, Simulated, Writer};
use crate::network::Envelope;
use crate::queue::Event;

/// Members compare their states after each entry whose index is a multiple of this number.
const COMPARED_EVERY: u64 = 128;
/// No member is quarantined or loses its vote unless a disk has gone back.
const NO_FALSE_ALARM: &str = "no false alarm";

impl World<'_> {
    /// Ends a member's turn, executes its effects, and schedules its next tick.
    pub(super) fn execute_effects(&mut self, id: MemberId) -> Result<(), BrokenProperty> {
        loop {
            let now = self.local_time(id);
            let member = self.members.get_mut(&id).expect("installed");
            let Some(running) = &mut member.running else {
                return Ok(());
            };
            running.needs_turn = false;
            let wall_clock_ms = u64::try_from(self.now.0.as_millis()).unwrap_or(u64::MAX);
            let is_receiving = running.receiving.is_some();
            // The check of the invariants reads the whole log, which is long in a cloud.
            let is_due = self.cloud.is_none() || self.report.events.is_multiple_of(COMPARED_EVERY);
            let node = &mut running.node;
            for effect in node.end_turn(now, wall_clock_ms, is_receiving, is_due) {
                self.execute(id, effect)?;
                if self.members[&id].running.is_none() {
                    return Ok(()); // an error of the disk ended the process
                }
            }
            if !self.running(id).needs_turn {
                break;
            }
        }
        self.schedule_tick(id);
        Ok(())
    }

    fn execute(&mut self, id: MemberId, effect: Effect<Simulated>) -> Result<(), BrokenProperty> {
        match effect {
            Effect::Persist(batch) => return self.persist(id, batch),
            Effect::CutLog(LogCut { evicted, base }) => {
                self.report.cuts += 1;
                let member = self.members.get_mut(&id).expect("installed");
                if let Err(error) = member.disk.cut(evicted, base) {
                    return self.disk_failed(id, error);
                }
            }
            Effect::Send(to, outgoing) => return self.send(id, to, outgoing),
            Effect::Apply(entries) => return self.take_committed(id, entries),
            Effect::Install(meta) => return self.install_snapshot(id, &meta),
            Effect::ReadOldEntries(to, wanted) => return self.read_old_entries(id, to, wanted),
            Effect::SendSnapshot(to, term) => return self.send_snapshot(id, to, term),
            Effect::Fail(Patient(writer), error) => return self.fail(id, &writer, &error),
            Effect::ServeRead(Patient((read, key))) => return self.serve_read(id, read, key),
            Effect::Renewed(Patient(Renewer::Holder(number)), ttls) => {
                return self.on_renewed(number, ttls[0]);
            }
            Effect::Renewed(Patient(Renewer::Client(write)), ttls) => {
                return self.answer_renewal(write, ttls[0]);
            }
            Effect::Status(status) => return self.publish_status(id, *status),
            Effect::Availability(availability) => {
                self.print(format_args!("{id} is {availability:?}"));
                self.running(id).availability = availability;
            }
            Effect::Observed(Observed::Confirmed(grant)) => return self.on_confirmed(id, grant),
            Effect::Observed(Observed::LeasesRestarted) => self.report.lease_restarts += 1,
            Effect::Observed(Observed::Judged(_)) => self.report.windows += 1,
            Effect::Observed(Observed::HandedOver) => self.print(format_args!("{id} is slow")),
            Effect::Observed(Observed::WriteQueued) => self.report.queued += 1,
            Effect::Volume(status) => assert_eq!(status.missing, None, "no disk has gone back"),
            Effect::Quarantine(proof) => {
                return Err((NO_FALSE_ALARM, format!("{id} is quarantined: {proof:?}")));
            }
            Effect::ReleaseReserve
            | Effect::Shedding(_)
            | Effect::Observed(
                Observed::LeaderChanged | Observed::SteppedDown | Observed::Timers(_),
            ) => {}
        }
        Ok(())
    }

    fn persist(&mut self, id: MemberId, batch: PersistBatch) -> Result<(), BrokenProperty> {
        let member = self.members.get_mut(&id).expect("installed");
        let before = member.running.as_mut().expect("it runs").write(&batch);
        self.invariants.observe(&Observation::Written {
            member: id,
            hard_state: &batch.hard_state,
            before,
            entries: &batch.entries,
        })?;
        member.disk.queue(batch);
        self.begin_sync(id).map(drop)
    }

    fn send(
        &mut self,
        id: MemberId,
        to: MemberId,
        outgoing: Outgoing,
    ) -> Result<(), BrokenProperty> {
        if let Outgoing::Raft(message, ..) = &outgoing {
            self.observe_message(id, message)?;
        }
        let if_unsent = outgoing.input_if_unsent(to);
        let is_sent = match outgoing {
            _ if self.cloud.is_some() => self.send_on_link(id, to, outgoing),
            Outgoing::Raft(message, _, stamp) => {
                self.route(id, message, stamp);
                true
            }
            Outgoing::Command(data, term) => self.forward(id, to, term, data),
            Outgoing::Report(_)
            | Outgoing::Note(_)
            | Outgoing::Refusal(..)
            | Outgoing::LateRenewals(_)
            | Outgoing::Renewed(..) => self.tell(id, to, outgoing),
        };
        if let Some(input) = if_unsent.filter(|_| !is_sent) {
            self.step(id, input);
        }
        Ok(())
    }

    fn observe_message(
        &mut self,
        id: MemberId,
        message: &PeerMessage,
    ) -> Result<(), BrokenProperty> {
        let member = &self.members[&id];
        let promise = match &message.body {
            MessageBody::VoteResponse { granted: true } => Some(Promise::Vote {
                term: message.term,
                to: message.to,
            }),
            MessageBody::AppendAccepted { matched } => {
                let running = member.running.as_ref().expect("it runs");
                running.id_at(*matched).map(Promise::Holds)
            }
            _ => None,
        };
        if let Some(promise) = promise {
            self.invariants.observe(&Observation::Promised {
                member: id,
                promise,
                expected: &member.disk.expected,
            })?;
        }
        let is_uncounted = matches!(message.body, MessageBody::HeartbeatResponse { number: 1.., promise }
            if promise.is_zero());
        self.report.faults.uncounted += u64::from(is_uncounted);
        self.report.transfers += u64::from(message.body == MessageBody::TimeoutNow);
        Ok(())
    }

    /// Passes a message to the network that loses, delays and duplicates messages.
    fn route(&mut self, id: MemberId, message: PeerMessage, stamp: Option<Stamp>) {
        let envelope = Envelope { message, stamp };
        let calm = FaultRates::calm();
        let fault_rates = if self.conditions.are_faults_paused {
            &calm
        } else {
            &self.fault_rates
        };
        let arrivals = self.network.route(
            &mut self.rng,
            fault_rates,
            &mut self.report.faults,
            self.now,
            &envelope,
        );
        let message = &envelope.message;
        let mut to = message.to;
        if message.body == MessageBody::TimeoutNow {
            self.conditions.last_transfer_from = Some(id);
        }
        if arrivals[0].is_some() && happens(&mut self.rng, fault_rates.misdelivered) {
            let ids: Vec<_> = self.members.keys().copied().collect();
            to = self.rng.choice(ids).expect("members exist");
            self.report.faults.misdelivered += u64::from(to != message.to);
        }
        let Some(receiver) = self.members.get(&to) else {
            return;
        };
        let (member, process) = (to, receiver.process);
        let deliver = |envelope| Event::Deliver {
            member,
            process,
            envelope,
        };
        match arrivals {
            [None, None] => {}
            [Some(at), None] | [None, Some(at)] => self.queue.put(at, deliver(envelope)),
            [Some(first), Some(second)] => {
                self.queue.put(first, deliver(envelope.clone()));
                self.queue.put(second, deliver(envelope));
            }
        }
    }

    /// Writes the queued batches. If that begins a sync, schedules its end.
    pub(super) fn begin_sync(&mut self, id: MemberId) -> Result<bool, BrokenProperty> {
        let member = self.members.get_mut(&id).expect("installed");
        let begins = match member.disk.begin_sync() {
            Ok(begins) => begins,
            Err(error) => {
                self.disk_failed(id, error)?;
                return Ok(false);
            }
        };
        if begins
            && self.options.interrupts_repairs
            && member.disk.is_repairing
            && self.rng.u8(0..3) > 0
        {
            let how = Crash {
                loses_all: true,
                damages_sector: false,
                away: 20_000..50_000,
            };
            self.crash_with(id, how);
            return Ok(false);
        }
        if begins {
            let takes = if let Some(cloud) = &self.cloud {
                cloud.sync_time(&mut self.rng, member.disk.syncing_bytes)
            } else if self.now < member.disk.slow_until {
                micros(&mut self.rng, 20_000, 200_000)
            } else if happens(&mut self.rng, self.fault_rates.slow_syncs) {
                self.report.faults.slow_syncs += 1;
                micros(&mut self.rng, 50_000, 500_000)
            } else {
                micros(&mut self.rng, 500, 4_000)
            };
            let process = member.process;
            self.schedule_in(
                takes,
                Event::Synced {
                    member: id,
                    process,
                    took: takes,
                },
            );
        }
        Ok(begins)
    }

    /// Passes committed entries to the replicated state, which may lag.
    fn take_committed(
        &mut self,
        id: MemberId,
        committed: Vec<Committed<Patient<Writer>>>,
    ) -> Result<(), BrokenProperty> {
        let entries: Vec<_> = committed.iter().map(|it| it.entry.clone()).collect();
        let member = self.members.get_mut(&id).expect("it runs");
        let process = member.process;
        let running = member.running.as_mut().expect("it runs");
        let status = running.status.as_ref().expect("the first effect");
        if status.role == RoleKind::Leader {
            self.report.count_changes(&entries);
        }
        self.invariants.observe(&Observation::Applied {
            member: id,
            term: status.term,
            entries: &entries,
            at: self.now,
        })?;
        let lags = !running.node.to_apply.is_empty();
        running.node.to_apply.extend(committed);
        if lags {
            return Ok(());
        }
        let is_ambushed = self.conditions.slow_machine == Some(id);
        if is_ambushed || happens(&mut self.rng, self.fault_rates.slow_applies) {
            self.faults().slow_applies += 1;
            self.running(id).applies_large_entry = !is_ambushed && self.rng.u8(0..4) == 0;
            let takes = if is_ambushed {
                micros(&mut self.rng, 60_000, 100_000)
            } else if happens(&mut self.rng, 2) {
                self.faults().hung_machines += 1;
                micros(&mut self.rng, 1_200_000, 4_000_000)
            } else {
                micros(&mut self.rng, 1_000, 100_000)
            };
            self.schedule_in(
                takes,
                Event::Apply {
                    member: id,
                    process,
                },
            );
            return Ok(());
        }
        self.apply(id)
    }

    /// Applies the committed entries that wait for it.
    pub(super) fn apply(&mut self, id: MemberId) -> Result<(), BrokenProperty> {
        let now = self.local_time(id);
        let member = self.members.get_mut(&id).expect("it runs");
        let running = member.running.as_mut().expect("it runs");
        running.applies_large_entry = false;
        let (node, mut done, mut own) = (&mut running.node, Vec::new(), Vec::new());
        // A snapshot may have replaced the entries.
        while let Some(result) = node.apply_next() {
            let (Committed { entry, client }, outcome) = match result {
                Ok(applied) => applied,
                Err(error) if error.is_out_of_space() => {
                    self.report.faults.late_applies += 1;
                    let pause = micros(&mut self.rng, 20_000, 200_000);
                    let process = member.process;
                    let event = Event::Apply {
                        member: id,
                        process,
                    };
                    self.queue.put(self.now + pause, event);
                    break;
                }
                Err(error) => return self.disk_failed(id, error),
            };
            if let Some(input) = (outcome.as_ref()).and_then(|it| Input::of_applied(&entry, it)) {
                self.report.inputs.pass(&mut node.driver, now, input);
            }
            match (client, outcome) {
                (Some(Patient(Writer::Client(write))), Some(outcome)) => {
                    done.push((write, entry.id, outcome));
                }
                (Some(Patient(writer)), _) => own.push(writer),
                _ => {}
            }
            if entry.id.index.0.is_multiple_of(COMPARED_EVERY) {
                let state = &node.state;
                self.invariants
                    .observe(&Observation::State { member: id, state })?;
            }
        }
        match node.state.store.flush() {
            Err(error) if !error.is_out_of_space() => return self.disk_failed(id, error),
            _ => {}
        }
        let (state, applied) = (&node.state, node.state.applied().index);
        (self.invariants).observe(&Observation::Advanced { member: id, state })?;
        node.report_changes(&mut self.report.inputs, now);
        self.step(id, Input::Applied(applied));
        for writer in own {
            self.on_background_done(id, &writer, true);
        }
        for (write, entry, outcome) in done {
            self.acknowledge(write, entry, &outcome)?;
        }
        Ok(())
    }

    fn publish_status(&mut self, id: MemberId, status: Status) -> Result<(), BrokenProperty> {
        let member = self.members.get_mut(&id).expect("it runs");
        let running = member.running.as_mut().expect("it runs");
        self.trace.print(
            self.now,
            format_args!(
                "{id} is {:?} in term {}, leader {:?}, commit {}, voters {:?}, learners {:?}",
                status.role,
                status.term,
                status.leader,
                status.commit,
                status.membership.voters,
                status.membership.learners
            ),
        );
        if let Some(evidence) = status.rolled_back {
            return Err((NO_FALSE_ALARM, format!("{id} loses its vote: {evidence:?}")));
        }
        let led = running
            .status
            .as_ref()
            .is_some_and(|before| before.role == RoleKind::Leader && before.term == status.term);
        let (is_elected, term) = (status.role == RoleKind::Leader && !led, status.term);
        running.status = Some(status);
        if is_elected {
            self.report.elections += 1;
            let (member, log) = (id, &*running);
            self.invariants
                .observe(&Observation::Elected { member, term, log })?;
        }
        Ok(())
    }

    fn schedule_tick(&mut self, id: MemberId) {
        let member = self.members.get_mut(&id).expect("installed");
        let (process, clock) = (member.process, member.clock);
        let Some(running) = &mut member.running else {
            return;
        };
        let now = clock.read(self.now);
        let due = clock
            .when(now + running.node.driver.sleep_time(now))
            .max(self.now);
        if running.tick_at.is_none_or(|at| due < at) {
            running.tick_at = Some(due);
            self.queue.put(
                due,
                Event::Tick {
                    member: id,
                    process,
                },
            );
        }
    }
}
