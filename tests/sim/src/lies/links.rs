//! The streams between members. As in the server, a member opens one to each peer whose record it has applied. It
//! answers other callers on their own streams, and tells those that were removed.

use raftery_driver::{Input, Lane, Outgoing, Response};
use raftery_raft::{Instant, LogId, MessageBody, Term};

use super::contact::Knowledge;
use super::history::History;
use super::{Checked, Cluster, Occurrence, ProcessEvent, disk_violation, id, number};
use crate::faults::micros;
use crate::handshake::Welcome;
use crate::streams::{Received, Sending, transfer};
use crate::trace::Line;

/// A member's stream to a peer, and what it remembers of the peer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Link {
    /// Whether the member keeps a stream to the peer open.
    pub(super) is_wanted: bool,
    /// The number of the stream, unless it is broken.
    stream: Option<u64>,
    /// When the driver learned that the stream is open, until it learns that it is broken.
    connected_at: Option<Instant>,
    /// When the last message on each lane arrives.
    arrivals: [Instant; 2],
    /// The committed entries that were really on the peer's disk when it answered a ping.
    pub(super) seen: History,
    /// The process that answered that ping.
    pub(super) seen_in: u64,
    /// The peer's own stream, if it has sent messages without being a known member.
    unknown_caller: Option<u64>,
}

/// What happens at one end of a stream. A `usize` is the other end, and a `u64` the stream's number.
pub(super) enum LinkEvent {
    Dial(usize),
    Answer(usize, u64, Box<Answer>),
    Broken(usize),
    Ping,
    /// The history is what the sender had committed.
    Message(usize, u64, Box<Outgoing>, History),
    /// Like `Message`, but on the receiver's own stream.
    Notice(usize, u64, Box<Outgoing>, History),
    /// The peer has answered that the member was removed.
    Removed(usize),
    /// The sender has transferred a snapshot.
    Snapshot(usize, Box<Sending>),
}

/// The answer to a handshake.
pub(super) struct Answer {
    welcome: Welcome,
    knowledge: Option<Knowledge>,
}

fn is_raft(outgoing: &Outgoing) -> bool {
    matches!(outgoing, Outgoing::Raft(..))
}

impl Cluster<'_> {
    pub(super) fn begin_pings(&mut self, at: usize) {
        self.schedule_link(at, (1, 250_000), LinkEvent::Ping);
    }

    /// Dials the members whose records are new.
    pub(super) fn update_links(&mut self, at: usize) {
        let process = self.members[at].process();
        let removed = &process.node.driver.raft().membership().removed;
        let records = process.node.state.cluster.members.keys();
        let peers = records.filter(|it| **it != id(at) && !removed.contains(it));
        let new = peers
            .map(|it| number(*it))
            .filter(|it| !process.links[*it].is_wanted);
        for peer in Vec::from_iter(new) {
            let link = self.link(at, peer);
            (link.is_wanted, link.unknown_caller) = (true, None);
            self.schedule_link(at, (100, 100_000), LinkEvent::Dial(peer));
        }
    }

    /// The messages that are under way still arrive.
    pub(super) fn close_links_to_removed(&mut self, at: usize) {
        let process = self.members[at].process();
        for peer in &process.node.driver.raft().membership().removed {
            let link = &mut process.links[number(*peer)];
            (link.is_wanted, link.connected_at, link.unknown_caller) = (false, None, None);
        }
    }

    pub(super) fn is_cut(&self, one: usize, other: usize) -> bool {
        self.cuts.contains(&(one.min(other), one.max(other)))
    }

    pub(super) fn cut(&mut self, one: usize, other: usize) {
        if one != other && self.cuts.insert((one.min(other), one.max(other))) {
            self.print(format_args!("{} can't reach {}", id(one), id(other)));
            for (from, to) in [(one, other), (other, one)] {
                self.break_link(from, to);
                self.end_contact(from, to);
            }
        }
    }

    pub(super) fn isolate(&mut self, at: usize) {
        self.tally.count(Occurrence::Partition);
        for peer in self.everybody() {
            self.cut(at, peer);
        }
    }

    pub(super) fn end_partitions(&mut self) {
        self.print(format_args!("all partitions end"));
        self.cuts.clear();
    }

    /// Loses the messages that are under way. The sender notices that a little later.
    pub(super) fn break_link(&mut self, from: usize, to: usize) {
        if let Some(process) = &mut self.members[from].process
            && process.links[to].stream.take().is_some()
        {
            self.schedule_link(from, (100, 60_000), LinkEvent::Broken(to));
        }
    }

    /// Returns since when the streams between two members have been open in both directions.
    pub(super) fn in_contact_since(&self, one: usize, other: usize) -> Option<Instant> {
        let since = |from: usize, to: usize| {
            let link = self.members[from].process.as_ref()?.links[to];
            link.stream.and(link.connected_at)
        };
        Some(since(one, other)?.max(since(other, one)?))
    }

    fn schedule_link(&mut self, at: usize, wait: (u64, u64), event: LinkEvent) {
        self.schedule(at, wait, ProcessEvent::Link(event));
    }

    fn link(&mut self, from: usize, to: usize) -> &mut Link {
        &mut self.members[from].process().links[to]
    }

    fn is_open(&self, from: usize, to: usize, stream: u64) -> bool {
        let process = self.members[from].process.as_ref();
        process.is_some_and(|it| it.links[to].stream == Some(stream))
    }

    pub(super) fn on_link_event(&mut self, at: usize, event: LinkEvent) -> Checked {
        match event {
            LinkEvent::Dial(to) | LinkEvent::Answer(to, ..) if !self.link(at, to).is_wanted => {}
            LinkEvent::Dial(to) => self.dial(at, to)?,
            LinkEvent::Answer(to, stream, answer) if self.is_open(at, to, stream) => {
                self.on_answer(at, to, &answer)?;
            }
            LinkEvent::Broken(to) => {
                if self.link(at, to).connected_at.take().is_some() {
                    self.input(at, Input::Disconnected(id(to)))?;
                }
                self.schedule_link(at, (1_000, 3_000), LinkEvent::Dial(to));
            }
            LinkEvent::Ping => self.ping(at)?,
            LinkEvent::Message(from, stream, outgoing, theirs)
                if self.is_open(from, at, stream) =>
            {
                self.on_frame(at, from, stream, *outgoing, theirs)?;
            }
            LinkEvent::Notice(from, stream, outgoing, theirs) if self.is_open(at, from, stream) => {
                self.receive(at, outgoing.into_input(id(from), stream), theirs)?;
            }
            LinkEvent::Removed(by) => {
                if self.members[by].live().is_some() {
                    self.return_statements(by, at)?;
                }
                if self.input(at, Input::RemovalClaimed(id(by)))? == Response::Removed {
                    self.tally.count(Occurrence::ToldOfRemoval);
                    self.exit_as_removed(at);
                }
            }
            LinkEvent::Snapshot(to, sending) => {
                let last = self.deliver_snapshot(at, to, &sending)?;
                // A snapshot keeps the store from deleting its files.
                drop(sending);
                self.input(at, Input::SnapshotSent(id(to), last))?;
            }
            LinkEvent::Answer(..) | LinkEvent::Message(..) | LinkEvent::Notice(..) => {}
        }
        Ok(())
    }

    fn dial(&mut self, from: usize, to: usize) -> Checked {
        let is_cut = self.is_cut(from, to);
        if !is_cut && self.members[to].live().is_some() {
            self.return_statements(from, to)?;
        }
        let is_down = self.members[to].live().is_none();
        if is_cut || is_down || self.refuses_as_removed(to, from) {
            self.schedule_link(from, (90_000, 110_000), LinkEvent::Dial(to));
            if is_down && !is_cut {
                self.input(from, Input::ConnectionRefused(id(to)))?;
            }
            return Ok(());
        }
        let stream = self.next_number();
        if let Some(knowledge) = self.knowledge(from, to) {
            self.on_reached(to, from, knowledge);
        }
        let answer = Box::new(Answer {
            welcome: self.accept(from, to, stream)?,
            knowledge: self.knowledge(to, from),
        });
        self.link(from, to).stream = Some(stream);
        self.schedule_link(from, (300, 20_000), LinkEvent::Answer(to, stream, answer));
        Ok(())
    }

    /// If a member knows that a caller was removed, it says so and ends the caller's stream.
    fn refuses_as_removed(&mut self, at: usize, caller: usize) -> bool {
        let raft = self.members[at].process().node.driver.raft();
        let is_removed = raft.membership().removed.contains(&id(caller));
        if is_removed {
            self.schedule_link(caller, (300, 20_000), LinkEvent::Removed(at));
            self.break_link(caller, at);
        }
        is_removed
    }

    fn on_answer(&mut self, at: usize, peer: usize, answer: &Answer) -> Checked {
        if let Some(knowledge) = answer.knowledge {
            self.on_reached(at, peer, knowledge);
            self.expect_rollback_noticed(at, knowledge);
        }
        self.on_welcome(at, peer, &answer.welcome)
    }

    pub(super) fn on_connected(&mut self, at: usize, peer: usize) {
        self.link(at, peer).connected_at = Some(self.now);
    }

    /// Schedules a check if the peer has seen more entries than the member had at its start.
    fn expect_rollback_noticed(&mut self, at: usize, theirs: Knowledge) {
        // Between two histories, the quarantine takes the place of this rule.
        let differ = (self.histories).differ(self.members[at].volume.committed, theirs.committed);
        let process = self.members[at].process();
        if self.histories.end(theirs.seen).index > process.started_with
            && theirs.seen_in != process.number
            && !differ
        {
            self.tally.count(Occurrence::RollbackWitnessed);
            self.schedule(at, (300_000, 300_001), ProcessEvent::CheckRollbackNoticed);
        }
    }

    fn ping(&mut self, at: usize) -> Checked {
        self.schedule_link(at, (249_000, 251_000), LinkEvent::Ping);
        for to in self.running() {
            let link = *self.link(at, to);
            if link.stream.and(link.connected_at).is_none() || self.refuses_as_removed(to, at) {
                continue;
            }
            self.answer_ping(at, to)?;
            let (held, peer) = (self.held_by(to), self.members[to].process());
            // A higher statement replaces the earlier one.
            let (signed, process) = (peer.node.driver.held().at.index, peer.number);
            if signed >= self.histories.end(link.seen).index {
                // The statement is that of the peer's last turn.
                let held = self.histories.up_to(held, signed);
                let link = self.link(at, to);
                (link.seen, link.seen_in) = (held, process);
            }
        }
        Ok(())
    }

    pub(super) fn send(&mut self, from: usize, to: usize, outgoing: Outgoing) -> Checked {
        if let Outgoing::Raft(message, ..) = &outgoing {
            self.check_sent(from, message)?;
        }
        let (link, committed) = (*self.link(from, to), self.members[from].volume.committed);
        let lane = outgoing.lane();
        let (lane, event) = if link.connected_at.is_some() {
            let Some(stream) = link.stream else {
                return Ok(());
            };
            (
                lane,
                LinkEvent::Message(from, stream, Box::new(outgoing), committed),
            )
        } else if let Some(stream) = link.unknown_caller.filter(|_| is_raft(&outgoing)) {
            (
                Lane::Data,
                LinkEvent::Notice(from, stream, Box::new(outgoing), committed),
            )
        } else {
            let refusal = outgoing.input_if_unsent(id(to));
            return refusal.map_or(Ok(()), |input| self.step(from, input).map(drop));
        };
        let (min, max) = self.usually((300, 1_000), (5_000, 60_000));
        let due = self.now + micros(&mut self.rng, min, max);
        let arrival = &mut self.link(from, to).arrivals[lane as usize];
        *arrival = due.max(*arrival);
        let due = *arrival;
        self.schedule_at(to, due, ProcessEvent::Link(event));
        Ok(())
    }

    /// Of a caller that is no known member, only Raft's messages, commands and refusals count.
    fn on_frame(
        &mut self,
        at: usize,
        from: usize,
        stream: u64,
        outgoing: Outgoing,
        theirs: History,
    ) -> Checked {
        if self.refuses_as_removed(at, from) {
            return Ok(());
        }
        let raft = self.members[at].process().node.driver.raft();
        if !raft.membership().contains(id(from)) {
            if is_raft(&outgoing) {
                self.link(at, from).unknown_caller = Some(stream);
            } else if !matches!(outgoing, Outgoing::Command(..) | Outgoing::Refusal(..)) {
                return Ok(());
            }
        }
        self.receive(at, outgoing.into_input(id(from), stream), theirs)
    }

    /// Passes a message to a driver. Its sender has committed the history `theirs`.
    fn receive(&mut self, at: usize, input: Input<super::Call>, theirs: History) -> Checked {
        let (Input::Message(message) | Input::Stamped(message, _) | Input::Snapshot(message, _)) =
            &input
        else {
            return self.input(at, input).map(drop);
        };
        self.print(format_args!("{}", Line(message)));
        let cause = match message.body {
            MessageBody::Append { .. } => Occurrence::QuarantineByAppend,
            MessageBody::InstallSnapshot { .. } => Occurrence::QuarantineBySnapshot,
            _ => Occurrence::QuarantineByHeartbeat,
        };
        let before = self.members[at].process().node.driver.divergence();
        if let Response::MessageRefused(error) = self.input(at, input)? {
            self.print(format_args!("{} refuses it: {error}", id(at)));
        }
        let after = self.members[at].process().node.driver.divergence();
        if after != before && after.is_some_and(|it| it.leader != id(at)) {
            self.tally.count(cause);
            self.check_quarantine(at, theirs)?;
        }
        Ok(())
    }

    pub(super) fn send_snapshot(&mut self, from: usize, to: usize, term: Term) -> Checked {
        let state = &mut self.members[from].process().node.state;
        let sending = match Sending::new(state, term) {
            Ok(sending) => Box::new(sending),
            Err(_) if self.members[from].volume.has_rot => {
                return self.step(from, Input::SnapshotSent(id(to), None)).map(drop);
            }
            Err(error) => return Err(disk_violation(error)),
        };
        self.schedule_link(from, (2_000, 100_000), LinkEvent::Snapshot(to, sending));
        Ok(())
    }

    /// Returns the last entry of the snapshot if the receiver has got it.
    fn deliver_snapshot(
        &mut self,
        from: usize,
        to: usize,
        sending: &Sending,
    ) -> Checked<Option<LogId>> {
        let link = *self.link(from, to);
        let is_broken = link.stream.is_none() || !link.is_wanted;
        if is_broken || self.members[to].process().node.received.is_some() {
            return Ok(None);
        }
        let (last, committed) = (sending.meta.last, self.members[from].volume.committed);
        let history = self.histories.up_to(committed, last.index);
        let state = &self.members[to].process().node.state;
        let received = match transfer(&sending.snapshot, state, 64 << 10) {
            Ok(snapshot) => Received { last, snapshot },
            Err(_) if self.members[from].volume.has_rot => return Ok(None),
            Err(error) => return Err(("snapshots arrive", error.to_string())),
        };
        // A snapshot may carry damage that its receiver finds later.
        self.members[to].volume.has_rot |= self.members[from].volume.has_rot;
        self.receive(to, sending.offer(id(from), id(to), &received), history)?;
        let process = self.members[to].process();
        if process.node.driver.raft().is_installing() {
            process.node.received = Some(received);
            process.received_history = history;
        }
        Ok(Some(last))
    }
}
