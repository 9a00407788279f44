//! Simulates hours of three members: Raft, their behaviour trackers and ledgers, with configurable
//! delays of links and disks. The separate simulator tests safety. Here, no member crashes, and the
//! tests check that members don't cause needless elections, transfers or penalties.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use raftery_behaviour::{self as behaviour, Kind, MaxTimers, Scoring};
use raftery_ledger::{BatchOutcome, Ledger, LedgerBatch};
use raftery_raft::{
    ConfChange, Entry, HardState, Instant, LogId, LogIndex, MemberId, OldEntries, PROMISE_MAX,
    Payload, PeerMessage, PersistBatch, PersistSeq, Raft, RaftConfig, ReadGrant, ReadyHandler,
    RecoveredState, RoleKind, SnapshotMeta, Status, Term, dispatch,
};
use raftery_state::ClusterVersion;
use raftery_state::command::{self, Command};

use super::{BehaviourTracker, FollowerReport, Settings, WindowEnd};

const HOUR: Duration = Duration::from_secs(3600);
const MAX_TIMERS: MaxTimers = MaxTimers {
    heartbeat_interval: Duration::from_millis(100),
    election_timeout: Duration::from_secs(1),
};
/// The interval between a client's writes.
const WRITE_EVERY: Duration = Duration::from_millis(25);
/// The interval between pings.
const PING_EVERY: Duration = Duration::from_millis(250);
/// The number of entries that stay in the logs.
const LOG_ENTRIES_KEPT: u64 = 5_000;

type DelayFn = Box<dyn Fn(&mut Rng, MemberId, MemberId) -> Duration>;

enum Event {
    Deliver(PeerMessage),
    Report {
        from: MemberId,
        to: MemberId,
        report: FollowerReport,
    },
    Ping {
        from: MemberId,
        to: MemberId,
    },
    PingArrived {
        from: MemberId,
        to: MemberId,
        sent: Instant,
    },
    PingAnswered {
        from: MemberId,
        to: MemberId,
        sent: Instant,
    },
    Tick(MemberId),
    Synced {
        id: MemberId,
        seq: PersistSeq,
        began: Instant,
    },
    Write,
}

struct Member {
    raft: Raft,
    behaviour_tracker: BehaviourTracker,
    ledger: Ledger,
    /// The batches that the ledger accepted, in order.
    batches: Vec<LedgerBatch>,
    unsynced: Vec<PersistBatch>,
    is_syncing: bool,
    next_tick: Option<Instant>,
}

/// The simulation.
struct Hour {
    now: Instant,
    rng: Rng,
    members: BTreeMap<MemberId, Member>,
    queue: BinaryHeap<Reverse<(Instant, u64)>>,
    events: BTreeMap<u64, Event>,
    /// The arrival time of the last message on each link. Streams deliver messages in order.
    arrivals: BTreeMap<(MemberId, MemberId), Instant>,
    /// The delay of a message from one member to another.
    delay: DelayFn,
    /// The duration of a sync at a member. Both arguments are that member's ID.
    sync: DelayFn,
    elections: u32,
    transfers: Vec<Instant>,
    step_downs: u32,
    is_idle: bool,
    syncs: u32,
}

#[derive(Default)]
struct Effects(Vec<Effect>);

enum Effect {
    Persist(PersistBatch),
    Send(PeerMessage),
    Apply(Vec<Entry>),
    Status(Status),
}

impl ReadyHandler for Effects {
    fn persist(&mut self, batch: PersistBatch) {
        self.0.push(Effect::Persist(batch));
    }
    fn send(&mut self, message: PeerMessage) {
        self.0.push(Effect::Send(message));
    }
    fn apply(&mut self, entries: Vec<Entry>) {
        self.0.push(Effect::Apply(entries));
    }
    fn install(&mut self, _: SnapshotMeta) {
        panic!("no member lags that much");
    }
    fn read_old_entries(&mut self, _: MemberId, _: OldEntries) {
        panic!("no member lags that much");
    }
    fn send_snapshot(&mut self, _: MemberId) {
        panic!("no member lags that much");
    }
    fn serve_read(&mut self, _: ReadGrant) {}
    fn on_raft_status_changed(&mut self, status: Status) {
        self.0.push(Effect::Status(status));
    }
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn micros(rng: &mut Rng, from: u64, to: u64) -> Duration {
    Duration::from_micros(rng.u64(from..to))
}

fn quick_link(rng: &mut Rng, _: MemberId, _: MemberId) -> Duration {
    micros(rng, 100, 600)
}

/// Returns a millisecond or two, and occasionally much more.
fn usual_disk(rng: &mut Rng, _: MemberId, _: MemberId) -> Duration {
    if rng.u8(0..100) == 0 {
        micros(rng, 5_000, 40_000)
    } else {
        micros(rng, 400, 3_000)
    }
}

fn recovered() -> RecoveredState {
    let members = (1..=3).map(|id| (MemberId(id), Bytes::new())).collect();
    let id = LogId {
        term: Term(1),
        index: LogIndex(1),
    };
    let payload = Payload::ConfChange(ConfChange::Bootstrap { members });
    RecoveredState {
        hard_state: HardState {
            term: Term(1),
            vote: None,
            commit: LogIndex(1),
            ..HardState::default()
        },
        entries: vec![Entry { id, payload }],
        ..RecoveredState::default()
    }
}

impl Hour {
    fn new(seed: u64, delay: DelayFn, sync: DelayFn) -> Self {
        let mut hour = Self {
            now: Instant::default(),
            rng: Rng::with_seed(seed),
            members: BTreeMap::new(),
            queue: BinaryHeap::new(),
            events: BTreeMap::new(),
            arrivals: BTreeMap::new(),
            delay,
            sync,
            elections: 0,
            transfers: Vec::new(),
            step_downs: 0,
            is_idle: false,
            syncs: 0,
        };
        for id in (1..=3).map(MemberId) {
            let config = RaftConfig {
                id,
                heartbeat_interval: MAX_TIMERS.heartbeat_interval,
                election_timeout: MAX_TIMERS.election_timeout,
                promise_max: PROMISE_MAX,
                lease_reads: true,
                seed,
            };
            let raft = Raft::new(hour.now, config, recovered());
            let behaviour_tracker = BehaviourTracker::new(&raft.status(), MAX_TIMERS, true);
            let member = Member {
                raft,
                behaviour_tracker,
                ledger: Ledger::new(),
                batches: Vec::new(),
                unsynced: Vec::new(),
                is_syncing: false,
                next_tick: None,
            };
            hour.members.insert(id, member);
        }
        for from in (1..=3).map(MemberId) {
            for to in (1..=3).map(MemberId).filter(|to| *to != from) {
                hour.after(PING_EVERY, Event::Ping { from, to });
            }
            hour.run_driver_turn(from);
        }
        hour.after(WRITE_EVERY, Event::Write);
        hour
    }

    fn run(&mut self, lasts: Duration) {
        let end = self.now + lasts;
        while let Some(Reverse((at, number))) = self.queue.pop() {
            self.now = at;
            let event = self.events.remove(&number).expect("it was queued");
            self.handle(event);
            if at >= end {
                return;
            }
        }
    }

    fn after(&mut self, delay: Duration, event: Event) {
        self.at(self.now + delay, event);
    }

    fn at(&mut self, at: Instant, event: Event) {
        let number = self.events.last_key_value().map_or(0, |(last, _)| last + 1);
        self.events.insert(number, event);
        self.queue.push(Reverse((at, number)));
    }

    /// Returns the arrival time of a message that is sent now.
    fn arrival(&mut self, from: MemberId, to: MemberId) -> Instant {
        let takes = (self.delay)(&mut self.rng, from, to);
        let last = self.arrivals.entry((from, to)).or_default();
        *last = (self.now + takes).max(*last);
        *last
    }

    fn member(&mut self, id: MemberId) -> &mut Member {
        self.members.get_mut(&id).expect("one of three")
    }

    fn leader(&self) -> Option<MemberId> {
        let leading = self.members.iter().filter(|(_, member)| {
            let status = member.raft.status();
            status.role == RoleKind::Leader && status.has_committed_in_term
        });
        leading
            .max_by_key(|(_, member)| member.raft.status().term)
            .map(|(id, _)| *id)
    }

    fn handle(&mut self, event: Event) {
        let now = self.now;
        let id = match event {
            Event::Deliver(message) => {
                let id = message.to;
                let member = self.member(id);
                member.behaviour_tracker.on_receive(now, &message);
                member.raft.step(now, message).expect("an honest message");
                id
            }
            Event::Report { from, to, report } => {
                self.member(to).behaviour_tracker.on_report(from, report);
                to
            }
            Event::Ping { from, to } => {
                self.after(PING_EVERY, Event::Ping { from, to });
                let (at, sent) = (self.arrival(from, to), now);
                self.at(at, Event::PingArrived { from, to, sent });
                return;
            }
            Event::PingArrived { from, to, sent } => {
                let at = self.arrival(to, from);
                self.at(at, Event::PingAnswered { from, to, sent });
                return;
            }
            Event::PingAnswered { from, to, sent } => {
                let took = now.since(sent);
                self.member(from)
                    .behaviour_tracker
                    .on_ping_answered(to, took);
                from
            }
            Event::Tick(id) => {
                let member = self.member(id);
                if member.next_tick != Some(now) {
                    return; // an earlier tick has replaced this one
                }
                member.next_tick = None;
                member.raft.tick(now);
                id
            }
            Event::Synced { id, seq, began } => {
                let member = self.member(id);
                member.is_syncing = false;
                member.behaviour_tracker.on_durable(seq, now.since(began));
                member.raft.on_persisted(now, seq);
                self.begin_sync(id);
                id
            }
            Event::Write => {
                self.after(WRITE_EVERY, Event::Write);
                let Some(id) = self.leader().filter(|_| !self.is_idle) else {
                    return;
                };
                let write = Payload::Data(Bytes::from_static(b"w"));
                // A leader refuses writes during a transfer of leadership.
                let member = self.member(id);
                let _ = (member.behaviour_tracker).write_held_windows(now, &mut member.raft);
                let _ = member.raft.propose(now, write);
                id
            }
        };
        self.run_driver_turn(id);
    }

    fn begin_sync(&mut self, id: MemberId) {
        let now = self.now;
        let member = self.member(id);
        let Some(last) = member.unsynced.last().filter(|_| !member.is_syncing) else {
            return;
        };
        let seq = last.seq;
        member.unsynced.clear();
        member.is_syncing = true;
        let takes = (self.sync)(&mut self.rng, id, id);
        let began = now;
        self.syncs += 1;
        self.after(takes, Event::Synced { id, seq, began });
    }

    /// Does what the driver does after each input.
    fn run_driver_turn(&mut self, id: MemberId) {
        let now = self.now;
        let settings = Settings {
            is_open: true,
            cluster_version: ClusterVersion::HIGHEST,
            ..Settings::default()
        };
        let member = self.member(id);
        let stepped_down = member
            .behaviour_tracker
            .step_down_if_disk_stalled(now, &mut member.raft);
        member
            .behaviour_tracker
            .adjust_timers(now, &mut member.raft);
        let ended = member
            .behaviour_tracker
            .end_window(now, &member.raft, &settings, 0);
        match ended {
            Some(WindowEnd::Report(to, report)) => {
                let at = self.arrival(id, to);
                self.at(
                    at,
                    Event::Report {
                        from: id,
                        to,
                        report,
                    },
                );
            }
            Some(WindowEnd::Propose(batch)) => {
                let tracker = &mut member.behaviour_tracker;
                // A leader refuses it during a transfer of leadership.
                let _ = tracker.record_window(now, &mut member.raft, batch, &settings);
            }
            None => {}
        }
        self.step_downs += u32::from(stepped_down.is_some());
        loop {
            let mut effects = Effects::default();
            dispatch(&mut self.member(id).raft, &mut effects);
            if effects.0.is_empty() {
                break;
            }
            for effect in effects.0 {
                self.carry_out(id, effect);
            }
        }
        // The driver's loop runs at least twice a second. A window may end between two of Raft's
        // deadlines.
        let due = self.members[&id].raft.next_deadline();
        let due = due.min(now + ms(500)).max(now);
        let member = self.member(id);
        if member.next_tick.is_none_or(|at| due < at) {
            member.next_tick = Some(due);
            self.at(due, Event::Tick(id));
        }
    }

    fn carry_out(&mut self, id: MemberId, effect: Effect) {
        let now = self.now;
        match effect {
            Effect::Persist(batch) => {
                let member = self.member(id);
                member.behaviour_tracker.on_write(now, &batch);
                member.unsynced.push(batch);
                self.begin_sync(id);
            }
            Effect::Send(message) => {
                let _ = self.member(id).behaviour_tracker.on_send(now, &message);
                let at = self.arrival(id, message.to);
                self.at(at, Event::Deliver(message));
            }
            Effect::Apply(entries) => self.apply(id, entries),
            Effect::Status(status) => {
                let member = self.member(id);
                member
                    .behaviour_tracker
                    .on_raft_status_changed(now, &status);
                let is_new = status.role == RoleKind::Leader && !status.has_committed_in_term;
                self.elections += u32::from(is_new);
            }
        }
    }

    fn apply(&mut self, id: MemberId, entries: Vec<Entry>) {
        let now = self.now;
        let member = self.member(id);
        let (before, mut last) = (member.ledger.last_index(), LogIndex(0));
        for entry in entries {
            last = entry.id.index;
            if let Payload::Data(data) = &entry.payload
                && let Ok(Command::Ledger(batch)) = command::decode(data)
            {
                let scoring = Scoring::default();
                let term = entry.id.term.0;
                let applied = member.ledger.apply_batch(last.0, term, &batch, &scoring);
                if applied == BatchOutcome::Applied {
                    member.batches.push(batch);
                }
            }
        }
        member.raft.on_applied(now, last);
        member
            .raft
            .compact(now, LogIndex(last.0.saturating_sub(LOG_ENTRIES_KEPT)));
        if member.ledger.last_index() == before {
            return;
        }
        let scores = member.ledger.scores().collect();
        let (behaviour_tracker, raft) = (&mut member.behaviour_tracker, &mut member.raft);
        if let Some((_, Ok(()))) = behaviour_tracker.act_on_scores(now, raft, &scores, |_| true) {
            self.transfers.push(now);
        }
    }

    /// Returns the number of penalties, and the number of windows of all members.
    fn penalties(&self) -> (usize, usize) {
        let batches = &self.members[&MemberId(1)].batches;
        let verdicts = batches.iter().flat_map(|batch| &batch.verdicts);
        let penalties = verdicts.filter(|verdict| verdict.kind() == Kind::Penalty);
        (penalties.count(), batches.len() * 3)
    }

    /// Counts the verdicts by reason and points.
    fn reasons(&self) -> BTreeMap<(&'static str, i32), usize> {
        let batches = &self.members[&MemberId(1)].batches;
        let mut all = BTreeMap::new();
        for batch in batches {
            for verdict in &batch.verdicts {
                *all.entry((verdict.reason.name(), verdict.points))
                    .or_insert(0) += 1;
            }
        }
        all
    }

    fn slow_scores(&self, id: u64) -> Vec<(behaviour::MemberId, i32)> {
        let scores = self.members[&MemberId(id)].ledger.scores();
        scores.map(|(id, score)| (id, score.slow())).collect()
    }

    fn election_timeout(&self, id: MemberId) -> Duration {
        self.members[&id].raft.timers().election_timeout
    }
}

#[test]
fn an_hour_without_faults_rewards_all_and_keeps_the_leader() {
    let mut hour = Hour::new(1, Box::new(quick_link), Box::new(usual_disk));
    hour.run(HOUR / 6);
    let early = hour.slow_scores(1);
    hour.run(HOUR - HOUR / 6);
    assert_eq!((hour.elections, hour.transfers.len()), (1, 0));
    assert_eq!(hour.step_downs, 0);
    let (penalties, windows) = hour.penalties();
    assert!(windows > 3 * 3_500, "{windows} windows");
    assert!(
        penalties * 100 <= windows,
        "{penalties} penalties in {windows} windows: {:?}",
        hour.reasons()
    );
    let late = hour.slow_scores(1);
    for ((id, early), (_, late)) in early.iter().zip(&late) {
        assert!(early < late && *late > 700, "{id}: {early}, then {late}");
    }
    // The last batch may not have reached the followers yet.
    for id in [2, 3] {
        let theirs = hour.slow_scores(id);
        let agree = |(a, b): (&(_, i32), &(_, i32))| (a.1 - b.1).abs() <= 1;
        assert!(late.iter().zip(&theirs).all(agree), "{late:?}, {theirs:?}");
    }
    let leader = hour.leader().expect("there is a leader");
    for id in (1..=3).map(MemberId).filter(|id| *id != leader) {
        assert!(hour.election_timeout(id) < ms(250));
    }
}

#[test]
fn an_hour_of_jitter_costs_no_election() {
    for seed in 1..=3 {
        let jitter: DelayFn = Box::new(|rng, _, _| micros(rng, 20_000, 200_000));
        let mut hour = Hour::new(seed, jitter, Box::new(usual_disk));
        // The first election is necessary, and before it no member has measured anything.
        hour.run(Duration::from_secs(10));
        let before = hour.elections;
        hour.run(HOUR);
        assert_eq!(hour.elections, before, "seed {seed}");
        assert_eq!(hour.transfers, [], "{:?}", hour.reasons());
    }
}

#[test]
fn an_hour_of_stalling_links_costs_no_election() {
    for seed in 1..=3 {
        let stalls: DelayFn = Box::new(|rng, _, _| {
            if rng.u8(0..20) == 0 {
                ms(200)
            } else {
                micros(rng, 300, 1_000)
            }
        });
        let mut hour = Hour::new(seed, stalls, Box::new(usual_disk));
        hour.run(Duration::from_secs(10));
        let before = hour.elections;
        hour.run(HOUR);
        assert_eq!(hour.elections, before, "seed {seed}");
        assert_eq!(hour.transfers, [], "{:?}", hour.reasons());
    }
}

#[test]
fn equally_slow_disks_cost_no_points_and_keep_the_leader() {
    let slow: DelayFn = Box::new(|rng, _, _| ms(50) + usual_disk(rng, MemberId(1), MemberId(1)));
    let mut hour = Hour::new(4, Box::new(quick_link), slow);
    hour.run(HOUR / 2);
    assert_eq!((hour.elections, hour.transfers.len()), (1, 0));
    let (penalties, windows) = hour.penalties();
    assert!(
        penalties * 100 <= windows,
        "{penalties} penalties in {windows} windows: {:?}",
        hour.reasons()
    );
}

#[test]
fn a_leader_whose_disk_alone_is_slow_transfers_leadership_once() {
    for extra in [50, 200, 1_000] {
        let mut hour = Hour::new(5, Box::new(quick_link), Box::new(usual_disk));
        hour.run(Duration::from_secs(60));
        let slow = hour.leader().expect("there is a leader");
        hour.sync = Box::new(move |rng, id, _| {
            let usual = usual_disk(rng, id, id);
            if id == slow { usual + ms(extra) } else { usual }
        });
        let began = hour.now;
        hour.run(HOUR / 2);
        assert_ne!(hour.leader(), Some(slow), "{extra} ms");
        // A leader whose disk is stalled may also step down, which is faster than a transfer.
        let left = hour.transfers.len() + hour.step_downs as usize;
        assert_eq!((hour.elections, left), (2, 1), "{extra} ms");
        for at in &hour.transfers {
            assert!(
                at.since(began) <= Duration::from_secs(15),
                "{extra} ms: {at:?}"
            );
        }
    }
}

#[test]
fn a_follower_whose_disk_is_slow_loses_points_and_costs_no_election() {
    let mut hour = Hour::new(6, Box::new(quick_link), Box::new(usual_disk));
    hour.run(Duration::from_secs(60));
    let leader = hour.leader().expect("there is a leader");
    let slow = (1..=3)
        .map(MemberId)
        .find(|id| *id != leader)
        .expect("there are two followers");
    hour.sync = Box::new(move |rng, id, _| {
        let usual = usual_disk(rng, id, id);
        if id == slow { usual * 50 } else { usual }
    });
    hour.run(HOUR / 2);
    assert_eq!((hour.elections, hour.transfers.len()), (1, 0));
    let scores: BTreeMap<_, _> = hour.slow_scores(leader.0).into_iter().collect();
    for (id, score) in &scores {
        assert_eq!(*score < 0, id.0 == slow.0, "{scores:?}");
    }
}

fn steady_disk(rng: &mut Rng, _: MemberId, _: MemberId) -> Duration {
    micros(rng, 400, 3_000)
}

#[test]
fn an_idle_hour_records_every_window_with_few_syncs() {
    let mut hour = Hour::new(7, Box::new(quick_link), Box::new(steady_disk));
    hour.is_idle = true;
    hour.run(HOUR);
    let batches = &hour.members[&MemberId(1)].batches;
    assert!(batches.len() > 3_500, "{} windows", batches.len());
    assert!((0..).zip(batches).all(|(at, batch)| batch.window.0 == at));
    assert!(hour.syncs < 3 * 400, "{} syncs", hour.syncs);
}

#[test]
fn an_idle_cluster_finds_a_slow_disk() {
    for seed in 0..20 {
        let mut hour = Hour::new(seed, Box::new(quick_link), Box::new(steady_disk));
        hour.is_idle = true;
        hour.run(Duration::from_secs(60) + ms(seed * 530));
        let (leader, slow) = (hour.leader(), MemberId(1 + seed % 3));
        hour.sync = Box::new(move |rng, id, _| {
            steady_disk(rng, id, id) + ms(if id == slow { 50 } else { 0 })
        });
        hour.run(Duration::from_secs(25));
        let mut scores = hour.members[&MemberId(1)].ledger.scores();
        let is_known = scores.all(|(id, score)| score.is_slow_now() == (id.0 == slow.0));
        assert!(is_known, "seed {seed}: {:?}", hour.reasons());
        assert_eq!(hour.leader() == leader, leader != Some(slow), "seed {seed}");
    }
}
