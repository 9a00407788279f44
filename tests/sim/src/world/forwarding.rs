//! Members forward their clients' writes to the leader. The streams for that keep commands in
//! order, but break while commands are under way, and some of those still arrive late.

use std::time::Duration;

use bytes::Bytes;
use raftery_driver::Outgoing;
use raftery_raft::{MemberId, Term};
use raftery_state::command;

use super::{BrokenProperty, World};
use crate::faults::{happens, micros};
use crate::member::Member;
use crate::queue::Event;
use crate::streams::{CommandStream, Forwarding};

impl World<'_> {
    /// Forwards a command to the leader of `term`. Returns whether it was sent.
    pub(super) fn forward(
        &mut self,
        id: MemberId,
        leader: MemberId,
        term: Term,
        data: Bytes,
    ) -> bool {
        let member = self.members.get_mut(&id).expect("installed");
        let running = member.running.as_mut().expect("it runs");
        match running.streams_to.get(&leader) {
            Some(CommandStream::Open { .. }) => {}
            Some(CommandStream::Connecting) => return false,
            // The member doesn't know yet that the stream is broken, so the command is lost.
            Some(CommandStream::Broken) => return true,
            None => {
                running.streams_to.insert(leader, CommandStream::Connecting);
                self.connect_soon(id, leader);
                return false;
            }
        }
        self.send_command(id, leader, term, data);
        true
    }

    fn send_command(&mut self, id: MemberId, to: MemberId, term: Term, data: Bytes) {
        let receiver = self.members.get(&to);
        let receiver = receiver.filter(|receiver| receiver.running.is_some());
        let receiver = receiver.map(|receiver| receiver.process);
        let is_cut = self.network.is_cut(id, to);
        let breaks = happens(&mut self.rng, self.fault_rates.broken_streams);
        let member = self.members.get_mut(&id).expect("installed");
        let running = member.running.as_mut().expect("it runs");
        let Some(CommandStream::Open {
            number,
            process,
            latest,
        }) = running.streams_to.get_mut(&to)
        else {
            return;
        };
        let (stream, process) = (*number, *process);
        let takes = if breaks {
            micros(&mut self.rng, 300, 400_000)
        } else {
            micros(&mut self.rng, 300, 1_000)
        };
        *latest = (*latest).max(self.now + takes);
        let arrives = *latest;
        let is_lost = is_cut || receiver != Some(process) || (breaks && self.rng.bool());
        if breaks || is_lost {
            self.faults().broken_streams += 1;
            self.break_stream(id, to);
        }
        if !is_lost {
            let step = Forwarding::Command {
                from: id,
                stream,
                term,
                data,
            };
            let event = Event::Forwarding {
                member: to,
                process,
                step,
            };
            self.queue.put(arrives, event);
        }
    }

    /// Breaks a stream. Its sender notices that a little later.
    fn break_stream(&mut self, id: MemberId, to: MemberId) {
        let member = self.members.get_mut(&id).expect("installed");
        let process = member.process;
        let running = member.running.as_mut().expect("it runs");
        running.streams_to.insert(to, CommandStream::Broken);
        let takes = micros(&mut self.rng, 300, 100_000);
        let step = Forwarding::Broken { to };
        self.schedule_forwarding(takes, id, process, step);
    }

    /// Breaks all streams to a member whose process has ended.
    pub(super) fn break_streams_to(&mut self, to: MemberId) {
        let has_stream = |member: &Member| {
            let running = member.running.as_ref();
            let stream = running.and_then(|running| running.streams_to.get(&to));
            matches!(stream, Some(CommandStream::Open { .. }))
        };
        let senders = self.members.iter().filter(|(_, member)| has_stream(member));
        let senders: Vec<_> = senders.map(|(id, _)| *id).collect();
        for id in senders {
            self.break_stream(id, to);
        }
    }

    fn connect_soon(&mut self, id: MemberId, to: MemberId) {
        let process = self.members[&id].process;
        let takes = micros(&mut self.rng, 300, 20_000);
        self.schedule_forwarding(takes, id, process, Forwarding::Connect { to });
    }

    fn schedule_forwarding(
        &mut self,
        takes: Duration,
        member: MemberId,
        process: u64,
        step: Forwarding,
    ) {
        let event = Event::Forwarding {
            member,
            process,
            step,
        };
        self.schedule_in(takes, event);
    }

    /// Something happens to a stream at one of its ends.
    pub(super) fn on_forwarding(
        &mut self,
        id: MemberId,
        step: Forwarding,
    ) -> Result<(), BrokenProperty> {
        match step {
            Forwarding::Connect { to } => {
                self.connect(id, to);
                return Ok(());
            }
            Forwarding::Connected {
                to,
                stream,
                leads_at,
            } => {
                let start = self.members[&to].process;
                let running = self.running(id);
                running.streams_to.insert(to, stream);
                running.driver.on_connected(to, start, leads_at);
            }
            Forwarding::Broken { to } => {
                let now = self.local_time(id);
                let running = self.running(id);
                running.driver.on_disconnected(now, to);
                running.streams_to.insert(to, CommandStream::Connecting);
                self.connect_soon(id, to);
            }
            Forwarding::Command {
                from,
                stream,
                term,
                data,
            } => return self.receive(id, from, stream, Outgoing::Command(data, term)),
            Forwarding::Told { by, message } => return self.receive(id, by, 0, message),
        }
        self.execute_effects(id)
    }

    /// Opens a stream. The receiver learns of it at once, its answer takes a while or gets lost.
    fn connect(&mut self, id: MemberId, to: MemberId) {
        let is_cut = self.network.is_cut(id, to) || self.network.is_cut(to, id);
        let number = self.report.events;
        let receiver = self.members.get_mut(&to).filter(|_| !is_cut);
        let opened = receiver.and_then(|receiver| {
            let process = receiver.process;
            let running = receiver.running.as_mut().filter(|r| !r.is_suspended())?;
            let leads_at = running.driver.on_stream_opened(id, number);
            Some((process, leads_at))
        });
        let is_answered = !happens(&mut self.rng, self.fault_rates.broken_streams);
        let Some((process, leads_at)) = opened.filter(|_| is_answered) else {
            let running = self.running(id);
            if running
                .status
                .as_ref()
                .is_some_and(|it| it.leader == Some(to))
            {
                self.connect_soon(id, to);
            } else {
                running.streams_to.remove(&to);
            }
            return;
        };
        let step = Forwarding::Connected {
            to,
            stream: CommandStream::Open {
                number,
                process,
                latest: self.now,
            },
            leads_at,
        };
        let takes = micros(&mut self.rng, 300, 5_000);
        let process = self.members[&id].process;
        self.schedule_forwarding(takes, id, process, step);
    }

    /// Sends a refusal, a report or the result of renewals. It may get lost. Returns whether it was sent.
    pub(super) fn tell(&mut self, id: MemberId, to: MemberId, message: Outgoing) -> bool {
        let Some(process) = self.members.get(&to).map(|receiver| receiver.process) else {
            return false;
        };
        if !self.network.is_cut(id, to) && !happens(&mut self.rng, self.fault_rates.broken_streams)
        {
            let takes = micros(&mut self.rng, 300, 5_000);
            self.schedule_forwarding(takes, to, process, Forwarding::Told { by: id, message });
        }
        true
    }

    /// A message arrives on this `stream` of `from`.
    pub(super) fn receive(
        &mut self,
        id: MemberId,
        from: MemberId,
        stream: u64,
        message: Outgoing,
    ) -> Result<(), BrokenProperty> {
        let done = match message {
            Outgoing::Raft(message, _) | Outgoing::Stamped(message, ..) => {
                return self.deliver(id, self.members[&id].process, message);
            }
            Outgoing::Command(data, term) => {
                let checked = command::check_forwarded(from, &data);
                checked.map_err(|error| ("valid commands are accepted", error.to_string()))?;
                let is_newest = self.running(id).driver.is_newest_stream(from, stream);
                self.faults().late_commands += u64::from(!is_newest);
                self.report.forwarded += u64::from(is_newest);
                self.input(id, |it, now| it.on_forwarded(now, stream, term, data))
            }
            Outgoing::Refusal(request, refusal) => {
                self.input(id, |it, now| it.on_refused(now, from, request, refusal))
            }
            Outgoing::LateRenewals(data) => {
                self.input(id, |it, now| it.on_late_renewals(now, data))
            }
            Outgoing::Renewed(request, ttls) => {
                self.input(id, |it, now| it.on_renewed_by(now, from, request, &ttls))
            }
            Outgoing::Note(note) => self.input(id, |it, now| it.on_note(now, from, note)),
            Outgoing::Report(report) => self.input(id, |it, _| it.on_report(from, *report)),
        };
        done.map(drop)
    }
}
