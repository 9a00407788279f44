//! Long runs that show how members are judged, and what clients feel.
//!
//! Each member is a real driver with a real ledger. It has no files and no keys, and nothing checks safety. So an hour
//! takes about a second.

mod host;
mod machine;
mod sound;

use std::collections::BTreeMap;
use std::time::Duration;

use fastrand::Rng;
use raftery_behaviour::Score;
use raftery_driver::Response;
use raftery_raft::{ConfChange, Instant, MemberId};
use raftery_state::ClusterVersion;

use self::host::{Call, Event, Input, Node};
pub use self::machine::{Machine, Noise, Rhythm};
pub use self::sound::sound_hour;
use crate::member::Patient;
use crate::queue::Queue;

/// Members and their clients. Members are numbered from 0.
#[derive(Debug)]
pub struct Cluster {
    /// The machine of each member.
    pub machines: Vec<Machine>,
    /// The noise on all links and disks.
    pub noise: Noise,
    /// A client makes a put and a get so often, at each member in turn. It leaves out those that shed.
    pub call_every: Option<Duration>,
    /// The size of its values.
    pub value_bytes: usize,
    /// Whether the members that start from now on place the leader.
    pub places_leader: bool,
    /// The cluster version of the members that start from now on.
    pub version: ClusterVersion,
    /// The members that report a damaged store.
    pub damaged: Vec<usize>,
    /// The events since this value was last taken.
    pub seen: Seen,
    now: Instant,
    rng: Rng,
    queue: Queue<(usize, Event)>,
    nodes: Vec<Node>,
    /// The last number of a request or a connection.
    number: u64,
    turn: usize,
    greedy_until: Instant,
    /// The index of the newest batch in `seen`.
    last_batch: u64,
}

/// The events of a period.
#[derive(Debug, Default)]
pub struct Seen {
    /// New leaders, with those of hand-overs.
    pub elections: u32,
    /// Leaders that have left because they were slow.
    pub hand_overs: u32,
    /// Each member that has begun to shed clients.
    pub shedding: Vec<usize>,
    /// The number of verdicts by member, reason and points.
    pub verdicts: BTreeMap<(usize, &'static str, i32), usize>,
    /// The windows in the ledger,
    pub windows: usize,
    /// and those that it has missed within a term.
    pub skipped_windows: u64,
    /// The syncs of all members.
    pub syncs: usize,
    /// The time that each call has taken.
    pub calls: Vec<Duration>,
    /// The puts among them.
    pub puts: usize,
    /// The calls that have begun.
    pub begun: usize,
}

impl Cluster {
    /// Starts a member on each machine.
    #[must_use]
    pub fn new(seed: u64, machines: Vec<Machine>, noise: Noise) -> Self {
        let size = machines.len();
        let mut cluster = Self {
            machines,
            noise,
            call_every: Some(Duration::from_millis(25)),
            value_bytes: 100,
            places_leader: true,
            version: ClusterVersion::HIGHEST,
            damaged: Vec::new(),
            seen: Seen::default(),
            now: Instant::default(),
            rng: Rng::with_seed(seed),
            queue: Queue::default(),
            nodes: (0..size).map(|_| Node::founder(size)).collect(),
            number: 0,
            turn: 0,
            greedy_until: Instant::default(),
            last_batch: 0,
        };
        (0..size).for_each(|at| cluster.start(at));
        cluster.queue.put(cluster.now, (0, Event::NextCalls));
        cluster
    }

    /// Lets time pass.
    pub fn run(&mut self, lasts: Duration) {
        self.queue.put(self.now + lasts, (0, Event::End));
        while let Some((now, (at, event))) = self.queue.next() {
            self.now = now;
            match event {
                Event::End => return,
                Event::NextCalls => self.call(),
                event => self.handle(at, event),
            }
        }
    }

    /// Lets so many seconds pass, and takes the events.
    pub fn watch(&mut self, seconds: u64) -> Seen {
        self.run(Duration::from_secs(seconds));
        std::mem::take(&mut self.seen)
    }

    /// Returns the members that run.
    #[must_use]
    pub fn running(&self) -> Vec<usize> {
        let all = 0..self.nodes.len();
        all.filter(|at| self.nodes[*at].driver.is_some()).collect()
    }

    /// Returns the member that was elected last.
    #[must_use]
    pub fn leader(&self) -> usize {
        let all = 0..self.nodes.len();
        all.max_by_key(|at| self.nodes[*at].led_in).unwrap_or(0)
    }

    /// Returns the score of a member in the ledger of `reader`.
    #[must_use]
    pub fn score_at(&self, reader: usize, member: usize) -> Score {
        let mut scores = self.nodes[reader].ledger.scores();
        let found = scores.find(|(it, _)| it.0 == id(member).0);
        found.unwrap_or_default().1
    }

    /// Returns the score of a member.
    #[must_use]
    pub fn score(&self, member: usize) -> Score {
        self.score_at(self.leader(), member)
    }

    /// Returns true while a member sends its clients away.
    #[must_use]
    pub fn sheds(&self, member: usize) -> bool {
        self.nodes[member].sheds
    }

    /// Returns the present election timeout of a member that runs.
    #[must_use]
    pub fn election_timeout(&self, member: usize) -> Option<Duration> {
        let driver = self.nodes[member].driver.as_ref()?;
        Some(driver.raft().timers().election_timeout)
    }

    /// Moves leadership as a person does.
    pub fn move_leader(&mut self, to: usize) {
        self.input(self.leader(), Input::ChooseLeader(id(to)));
    }

    /// Stops a member, which first announces that and passes leadership on.
    pub fn stop(&mut self, member: usize) {
        self.input(member, Input::Stopping);
        let driver = self.nodes[member].driver.as_ref();
        if let Some(to) = driver.and_then(|it| it.successors().first().copied()) {
            self.input(member, Input::TransferLeader(to));
        }
        self.run(Duration::from_secs(3));
        self.kill(member);
    }

    /// Ends a member's process.
    pub fn kill(&mut self, member: usize) {
        self.nodes[member].driver = None;
        self.reset_connections(member);
    }

    /// Lets a member believe that the leader's process is gone.
    pub fn raise_false_alarm(&mut self, member: usize) {
        let leader = id(self.leader());
        if let Some(driver) = &mut self.nodes[member].driver {
            driver.raft_mut().on_peer_gone(self.now, leader);
        }
        self.turn(member);
    }

    /// Adds a learner, whose process has yet to start. Returns its number.
    pub fn add_learner(&mut self, machine: Machine) -> usize {
        let member = self.nodes.len();
        self.machines.push(machine);
        self.nodes.push(Node::default());
        let (id, context) = (id(member), bytes::Bytes::new());
        self.change(ConfChange::AddLearner { id, context });
        member
    }

    /// Lets so many callers write values of this size at one member, each without a pause.
    pub fn write_greedily(&mut self, member: usize, callers: usize, bytes: usize, lasts: Duration) {
        self.greedy_until = self.now + lasts;
        for _ in 0..callers {
            let call = Call { since: None, bytes };
            self.queue.put(self.now, (member, Event::Put(call)));
        }
    }

    fn change(&mut self, change: ConfChange) {
        let input = Input::ChangeMembers(change, None, Patient(Call::default()));
        assert_eq!(self.input(self.leader(), input), Some(Response::Done));
        self.run(Duration::from_secs(3));
    }

    fn call(&mut self) {
        let pause = self.call_every.unwrap_or(Duration::from_secs(1));
        let next = self.now + pause.mul_f64(0.9 + self.rng.f64() / 5.0);
        self.queue.put(next, (0, Event::NextCalls));
        let size = self.nodes.len();
        let mut turns = (1..=size).map(|step| (self.turn + step) % size);
        if self.call_every.is_some()
            && let Some(at) = turns.find(|at| self.nodes[*at].takes_calls())
        {
            let (since, bytes) = (Some(self.now), self.value_bytes);
            self.turn = at;
            self.seen.begun += 2;
            self.handle(at, Event::Put(Call { since, bytes }));
            self.handle(at, Event::Get(self.now));
        }
    }
}

impl Seen {
    /// Returns the number of penalties of the members that `counts` accepts.
    pub fn penalties(&self, counts: impl Fn(usize) -> bool) -> usize {
        let all = self.verdicts.iter();
        let penalties = all.filter(|((member, _, points), _)| *points < 0 && counts(*member));
        penalties.map(|(_, count)| count).sum()
    }

    /// Returns the 99th percentile of the calls. Those without an answer count as the longest.
    pub fn p99(&mut self) -> Duration {
        self.calls.sort_unstable();
        let found = self.calls.get(self.begun * 99 / 100);
        found.copied().unwrap_or(Duration::MAX)
    }
}

fn id(member: usize) -> MemberId {
    MemberId(member as u64 + 1)
}

fn number(id: MemberId) -> usize {
    id.0 as usize - 1
}
