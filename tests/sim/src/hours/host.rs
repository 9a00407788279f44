//! Passes events to the drivers of a long run, and executes their effects.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use raftery_behaviour::Scoring;
use raftery_driver::availability::Availability;
use raftery_driver::{
    Clients, Committed, DriverConfig, DriverParts, Effect, Facts, Lane, Observed, Outgoing,
    PING_INTERVAL, Proposal, RETRY_AFTER, Response, WriteError,
};
use raftery_ledger::Ledger;
use raftery_raft::{
    ConfChange, Entry, HardState, Instant, LogId, LogIndex, Membership, MessageBody, PROMISE_MAX,
    Payload, PeerMessage, PersistSeq, Raft, RaftConfig, RecoveredState, RoleKind, SnapshotMeta,
    Term,
};
use raftery_state::command::{self, ClientRequestId, Command, NO_CLIENT};
use raftery_state::{LEADERSHIPS_MAX, Leadership, LogRetention, Settings};
use raftery_store::{PutOp, WriteOp};

use super::{Cluster, Rhythm, id, number};
use crate::cloud::{ELECTION_TIMEOUT, HEARTBEAT_INTERVAL};
use crate::handshake::{Handshakes, Pong};
use crate::member::Patient;

const MEMBERS_MAX: usize = 32;
const LOG_ENTRIES_KEPT: u64 = 5_000;
const SNAPSHOT_TIME: Duration = Duration::from_secs(30);
/// Control messages wait behind the data in a network card's buffer, for at most this time.
const BUFFER_TIME: Duration = Duration::from_millis(50);
const TIMER_PERIOD: Duration = Duration::from_millis(1_070);
const RETRANSMISSION: Duration = Duration::from_millis(200);

type Driver = raftery_driver::Driver<Call>;
pub(super) type Input = raftery_driver::Input<Call>;

/// A put. Only those of the quiet client have a time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Call {
    pub(super) since: Option<Instant>,
    pub(super) bytes: usize,
}

impl Clients for Call {
    type Writer = Patient<Self>;
    type Reader = Patient<Instant>;
    type Renewer = Patient<()>;
}

/// Something that happens at a member. A `usize` is its peer.
#[derive(Debug)]
pub(super) enum Event {
    End,
    NextCalls,
    Put(Call),
    Get(Instant),
    Tick(Instant),
    /// For the process with this number.
    Synced(u64, PersistSeq, Duration),
    SendPings(u64),
    /// A timer that was due then.
    Timer(u64, Instant),
    Ping(usize, Instant),
    Pong(usize, Instant, Pong),
    /// On the connection with this number.
    Message(usize, u64, Box<Outgoing>),
    Snapshot(Box<(PeerMessage, SnapshotMeta, Ledger, Vec<Leadership>)>),
    Dial(usize),
}

#[derive(Debug, Default)]
pub(super) struct Node {
    pub(super) driver: Option<Box<Driver>>,
    pub(super) ledger: Ledger,
    pub(super) led_in: Term,
    pub(super) sheds: bool,
    pub(super) defective_seconds: u64,
    availability: Availability,
    process: u64,
    hard_state: HardState,
    applied: LogId,
    unapplied: VecDeque<Entry>,
    membership: Membership,
    leaderships: Vec<Leadership>,
    /// The leaderships in the last snapshot that has arrived.
    received: Vec<Leadership>,
    handshakes: Handshakes,
    unsynced: Option<PersistSeq>,
    is_syncing: bool,
    receives_snapshot_until: Instant,
    tick_at: Option<Instant>,
    effects: Vec<Effect<Call>>,
    /// Until when its network card sends, and receives.
    card: [Instant; 2],
    /// For each peer: the number of the connection to it, or 0; and the last arrival on each lane.
    links: [(u64, [Instant; 2]); MEMBERS_MAX],
}

impl Node {
    pub(super) fn founder(size: usize) -> Self {
        let members = (0..size).map(|at| (id(at), Bytes::new())).collect();
        let (mut node, term, index) = (Self::default(), Term(1), LogIndex(1));
        (node.membership).apply_conf_change(index, &ConfChange::Bootstrap { members });
        (node.applied, node.hard_state.term) = (LogId { term, index }, term);
        node
    }

    pub(super) fn takes_calls(&self) -> bool {
        self.driver.is_some() && self.availability != Availability::CatchingUp && !self.sheds
    }
}

impl Cluster {
    /// Starts a member's process.
    pub fn start(&mut self, member: usize) {
        let (now, node) = (self.now, &mut self.nodes[member]);
        let (heartbeat_interval, election_timeout) = (HEARTBEAT_INTERVAL, ELECTION_TIMEOUT);
        let config = RaftConfig {
            id: id(member),
            heartbeat_interval,
            election_timeout,
            promise_max: PROMISE_MAX,
            lease_reads: false,
            seed: self.rng.u64(..),
        };
        node.hard_state.commit = node.applied.index;
        node.unapplied.retain(|it| it.id.index > node.applied.index);
        let recovered = RecoveredState {
            hard_state: node.hard_state,
            base: node.applied,
            entries: node.unapplied.clone().into(),
            applied: node.applied.index,
            membership: node.membership.clone(),
            repair_until: None,
        };
        let parts = DriverParts {
            raft: Raft::new(now, config, recovered),
            retention: LogRetention::default(),
            applied: node.applied,
            lease_clock_ms: 0,
            first_renewal: u64::MAX / 2 + (id(member).0 << 48) + (node.process << 32),
        };
        let timers = DriverConfig {
            heartbeat_interval,
            election_timeout,
            adaptive_timers: true,
        };
        let driver = (node.driver).insert(Box::new(Driver::new(now, timers, parts)));
        let settings = Input::SettingsChanged(Settings {
            is_open: true,
            cluster_version: self.version,
            ..Settings::default()
        });
        let at_start = Input::at_start(node.leaderships.clone(), None, node.process > 0);
        for input in at_start.chain([settings]) {
            driver.step(now, input);
        }
        if !self.places_leader {
            driver.disable_placement();
        }
        (node.availability, node.sheds) = (Availability::CatchingUp, false);
        (node.unsynced, node.is_syncing, node.tick_at) = (None, false, None);
        node.process += 1;
        node.handshakes = Handshakes::new(id(member), node.process);
        let first = now + PING_INTERVAL.mul_f64(self.rng.f64());
        (self.queue).put(first, (member, Event::SendPings(node.process)));
        (self.queue).put(first, (member, Event::Timer(node.process, first)));
        self.reset_connections(member);
    }

    /// Closes the connections from and to a member. Both sides dial again.
    pub fn reset_connections(&mut self, member: usize) {
        for peer in self.running().into_iter().filter(|peer| *peer != member) {
            for (from, to) in [(member, peer), (peer, member)] {
                self.nodes[from].links[to].0 = 0;
                self.input(from, Input::Disconnected(id(to)));
                let [a, b] = [from, to].map(|at| &self.machines[at]);
                let takes = a.delay_to(b, self.noise, &mut self.rng) * 3;
                self.queue.put(self.now + takes, (from, Event::Dial(to)));
            }
        }
    }

    pub(super) fn handle(&mut self, at: usize, event: Event) {
        let (now, node, machine) = (self.now, &mut self.nodes[at], &self.machines[at]);
        let Some(driver) = &mut node.driver else {
            return;
        };
        let as_leader = machine.stops_as_leader;
        let as_leader = as_leader.filter(|_| driver.raft().last_id_if_leader().is_some());
        let runs_at = Rhythm::after(machine.stops.or(as_leader), now);
        if runs_at > now {
            return self.queue.put(runs_at, (at, event));
        }
        match event {
            Event::Ping(..) | Event::Pong(..) | Event::Message(..) if machine.is_deaf => {}
            Event::Put(call) => self.put(at, call),
            Event::Get(since) => _ = self.input(at, Input::Read(Patient(since))),
            Event::Tick(due) if node.tick_at == Some(due) => {
                node.tick_at = None;
                self.turn(at);
            }
            Event::Synced(process, seq, took) if process == node.process => {
                node.is_syncing = false;
                self.input(at, Input::Durable(seq, took));
                self.sync(at);
            }
            Event::SendPings(process) if process == node.process => {
                driver.step(now, Input::ClientLoad(machine.load));
                self.queue.put(now + PING_INTERVAL, (at, event));
                for to in 0..self.nodes.len() {
                    self.transmit(at, to, Lane::Control, 0, Event::Ping(at, now));
                }
            }
            Event::Timer(process, due) if process == node.process => {
                driver.step(now, Input::TimerDelay(now.since(due)));
                let next = now + TIMER_PERIOD;
                self.queue.put(next, (at, Event::Timer(process, next)));
            }
            Event::Ping(to, sent) => {
                let mut pong = node.handshakes.pong(driver);
                pong.is_damaged = self.damaged.contains(&at);
                let pong = Event::Pong(at, sent, pong);
                self.transmit(at, to, Lane::Control, 0, pong);
            }
            Event::Pong(from, sent, pong) => {
                for input in node.handshakes.on_pong(id(from), pong) {
                    driver.step(now, input);
                }
                let offset_ms = self.machines[from].clock_ms - machine.clock_ms;
                driver.step(now, Input::PeerClock(id(from), offset_ms));
                driver.step(now, Input::PingAnswered(id(from), now.since(sent)));
            }
            Event::Message(from, stream, message) => self.receive(at, from, stream, *message),
            Event::Snapshot(snapshot) => {
                let (message, meta, ledger, leaderships) = *snapshot;
                let (from, last) = (number(message.from), Some(meta.last));
                node.ledger = ledger;
                node.received.clone_from(&leaderships);
                self.input(at, Input::Snapshot(message, leaderships));
                self.input(from, Input::SnapshotSent(id(at), last));
            }
            Event::Dial(to) => self.dial(at, to),
            Event::End
            | Event::NextCalls
            | Event::Tick(_)
            | Event::Synced(..)
            | Event::Timer(..)
            | Event::SendPings(_) => {}
        }
    }

    /// Passes an input to a member's driver and ends its turn. Returns `None` if the member is down.
    pub(super) fn input(&mut self, at: usize, input: Input) -> Option<Response> {
        let response = self.nodes[at].driver.as_mut()?.step(self.now, input);
        self.turn(at);
        Some(response)
    }

    /// Runs a turn of a member's driver.
    pub(super) fn turn(&mut self, at: usize) {
        let (now, node) = (self.now, &mut self.nodes[at]);
        let Some(driver) = &mut node.driver else {
            return;
        };
        driver.step(now, Input::Tick);
        let facts = Facts {
            wall_clock_ms: 0,
            first_lease_deadline_ms: None,
            is_receiving_snapshot: now < node.receives_snapshot_until,
            has_hung: false,
        };
        driver.end_turn(now, facts);
        let due = now + driver.sleep_time(now);
        if node.tick_at.is_none_or(|planned| due < planned) {
            node.tick_at = Some(due);
            self.queue.put(due, (at, Event::Tick(due)));
        }
        let (mut effects, applied) = (std::mem::take(&mut node.effects), node.applied);
        driver.take_effects(&mut effects);
        for effect in effects.drain(..) {
            self.execute(at, effect);
        }
        self.nodes[at].effects = effects;
        if self.nodes[at].applied != applied {
            self.turn(at);
        }
    }

    fn execute(&mut self, at: usize, effect: Effect<Call>) {
        let (now, node) = (self.now, &mut self.nodes[at]);
        match effect {
            Effect::Persist(batch) => {
                if let Some(first) = batch.entries.first() {
                    let kept = node.applied.index..first.id.index;
                    node.unapplied.retain(|it| kept.contains(&it.id.index));
                }
                node.unapplied.extend(batch.entries);
                (node.hard_state, node.unsynced) = (batch.hard_state, Some(batch.seq));
                self.sync(at);
            }
            Effect::Send(to, message) => {
                let (to, lane, bytes) = (number(to), message.lane(), message.approximate_bytes());
                let event = Event::Message(at, node.links[to].0, Box::new(message));
                self.transmit(at, to, lane, bytes, event);
            }
            Effect::Apply(entries) => entries.into_iter().for_each(|it| self.apply(at, it)),
            Effect::SendSnapshot(to, term) => {
                let (last, membership) = (node.applied, node.membership.clone());
                let (from, meta) = (id(at), SnapshotMeta { last, membership });
                let body = MessageBody::InstallSnapshot { meta: meta.clone() };
                let message = PeerMessage {
                    from,
                    to,
                    term,
                    body,
                };
                let snapshot = (message, meta, node.ledger.clone(), node.leaderships.clone());
                let event = Event::Snapshot(Box::new(snapshot));
                self.nodes[number(to)].receives_snapshot_until = now + SNAPSHOT_TIME;
                self.queue.put(now + SNAPSHOT_TIME, (number(to), event));
            }
            Effect::Install(SnapshotMeta { last, membership }) => {
                (node.applied, node.membership) = (last, membership);
                node.leaderships = std::mem::take(&mut node.received);
                (node.driver.as_mut().expect("it runs")).step(now, Input::Installed(last, 0));
            }
            Effect::Fail(Patient(call), WriteError::Refused(_) | WriteError::Raft(_)) => {
                self.queue.put(now + RETRY_AFTER, (at, Event::Put(call)));
            }
            Effect::ServeRead(Patient(since)) => self.seen.calls.push(now.since(since)),
            Effect::Status(status) if status.rolled_back.is_some() => {
                panic!("no disk has gone back: {:?}", status.rolled_back);
            }
            Effect::Status(status) if status.role == RoleKind::Leader => {
                let before = std::mem::replace(&mut node.led_in, status.term);
                self.seen.elections += u32::from(before != status.term);
            }
            Effect::Availability(availability) => node.availability = availability,
            Effect::Volume(status) => assert_eq!(status.missing, None, "no disk has gone back"),
            Effect::Quarantine(divergence) => panic!("no disk has gone back: {divergence:?}"),
            Effect::Shedding(shedding) => {
                let did = std::mem::replace(&mut node.sheds, shedding.is_some());
                self.seen.shedding.extend((!did).then_some(at));
            }
            Effect::Observed(Observed::HandedOver | Observed::SteppedDown) => {
                self.seen.hand_overs += 1;
            }
            Effect::Fail(_, WriteError::FateUnknown)
            | Effect::CutLog(_)
            | Effect::ReleaseReserve
            | Effect::ReadOldEntries(..)
            | Effect::Renewed(..)
            | Effect::Status(_)
            | Effect::Observed(_) => {}
        }
    }

    fn apply(&mut self, at: usize, Committed { entry, client }: Committed<Patient<Call>>) {
        let (now, node, LogId { term, index }) = (self.now, &mut self.nodes[at], entry.id);
        let driver = node.driver.as_mut().expect("it runs");
        node.applied = entry.id;
        driver.step(now, Input::Applied(index));
        node.leaderships.extend(Leadership::of(&entry));
        if node.leaderships.len() > LEADERSHIPS_MAX {
            node.leaderships.remove(0);
        }
        if let Payload::ConfChange(change) = &entry.payload {
            node.membership.apply_conf_change(index, change);
        } else if let Payload::Data(data) = &entry.payload
            && command::decode_client_request_id(data).is_ok_and(|it| it == NO_CLIENT)
            && let Ok(Command::Ledger(batch)) = command::decode(data)
        {
            let before = node.ledger.last_window().filter(|(of, _)| *of == term.0);
            (node.ledger).apply_batch(index.0, term.0, &batch, &Scoring::default());
            driver.step(now, Input::ScoresChanged(node.ledger.scores().collect()));
            let unneeded = LogIndex(index.0.saturating_sub(LOG_ENTRIES_KEPT));
            driver.raft_mut().compact(now, unneeded);
            if self.last_batch < index.0 {
                self.last_batch = index.0;
                self.seen.windows += 1;
                self.seen.skipped_windows += batch.window.0 - before.map_or(0, |(_, it)| it.0 + 1);
                for it in batch.verdicts {
                    let kind = (it.member.0 as usize - 1, it.reason.name(), it.points);
                    *self.seen.verdicts.entry(kind).or_default() += 1;
                }
            }
        }
        let Some(Patient(call)) = client else {
            return;
        };
        if let Some(since) = call.since {
            self.seen.puts += 1;
            self.seen.calls.push(now.since(since));
        } else if now < self.greedy_until {
            self.queue.put(now, (at, Event::Put(call)));
        }
    }

    fn put(&mut self, at: usize, call: Call) {
        self.number += 1;
        let (origin, request) = (id(at), self.number);
        let put = Command::Write {
            op: WriteOp::Put(PutOp {
                key: Bytes::from_static(b"key"),
                value: vec![0; call.bytes].into(),
                ..PutOp::default()
            }),
            answer_bytes_max: None,
        };
        let proposal = Proposal {
            data: command::encode(ClientRequestId { origin, request }, &put).expect("it is valid"),
            request,
            may_forward: true,
            caller: call.since.is_some().into(),
            client: Patient(call),
        };
        self.input(at, Input::Propose(proposal));
    }

    fn sync(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        if let Some(seq) = node.unsynced.take_if(|_| !node.is_syncing) {
            node.is_syncing = true;
            self.seen.syncs += 1;
            let takes = self.machines[at].sync_time(self.now, self.noise, &mut self.rng);
            let event = Event::Synced(node.process, seq, takes);
            self.queue.put(self.now + takes, (at, event));
        }
    }

    fn dial(&mut self, from: usize, to: usize) {
        if self.nodes[to].driver.is_none() {
            self.input(from, Input::ConnectionRefused(id(to)));
            return;
        }
        self.number += 1;
        let Ok([sender, receiver]) = self.nodes.get_disjoint_mut([from, to]) else {
            return;
        };
        let (Some(driver), Some(peer)) = (&mut sender.driver, &mut receiver.driver) else {
            return;
        };
        let hello = sender.handshakes.hello(driver);
        let response = peer.step(self.now, Input::StreamOpened(id(from), self.number));
        let welcome = receiver.handshakes.welcome(peer, hello, &response);
        sender.links[to].0 = self.number;
        for input in sender.handshakes.on_welcome(&welcome) {
            driver.step(self.now, input);
        }
        self.turn(from);
    }

    fn transmit(&mut self, from: usize, to: usize, lane: Lane, bytes: usize, event: Event) {
        let ends = [(from, to), (to, from)].map(|(at, peer)| (self.machines[at], peer));
        if self.nodes[from].links[to].0 == 0
            || ends.iter().any(|(it, peer)| it.cut_from == Some(*peer))
        {
            return;
        }
        let (now, mut leaves) = (self.now, self.now);
        // One retransmission repairs all that is lost behind it.
        let is_held = self.nodes[from].links[to].1[lane as usize] > now + RETRANSMISSION / 100;
        for (end, peer) in ends
            .into_iter()
            .filter(|(it, _)| it.loss_percent > 0 && !is_held)
        {
            if end.lossy_to.is_none_or(|it| it == peer) && self.rng.u8(..100) < end.loss_percent {
                leaves = now + RETRANSMISSION;
            }
        }
        for (direction, at) in [from, to].into_iter().enumerate() {
            let (machine, busy) = (&self.machines[at], &mut self.nodes[at].card[direction]);
            leaves = leaves.max(Rhythm::after(machine.cuts, now));
            match (machine.bytes_per_second, lane) {
                (None, _) => {}
                (Some(_), Lane::Control) => leaves = leaves.max((*busy).min(now + BUFFER_TIME)),
                (Some(rate), Lane::Data) => {
                    *busy = now.max(*busy) + Duration::from_secs_f64(bytes as f64 / rate);
                    leaves = leaves.max(*busy);
                }
            }
        }
        let takes = self.machines[from].delay_to(&self.machines[to], self.noise, &mut self.rng);
        let arrives = &mut self.nodes[from].links[to].1[lane as usize];
        *arrives = (*arrives).max(leaves + takes);
        self.queue.put(*arrives, (to, event));
    }

    fn receive(&mut self, at: usize, from: usize, stream: u64, message: Outgoing) {
        if self.nodes[from].links[at].0 != stream {
            return;
        }
        self.input(at, message.into_input(id(from), stream));
    }
}
