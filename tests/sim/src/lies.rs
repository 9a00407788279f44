//! Runs in which disks go back to volume snapshots that were taken while the members were running.
//!
//! Raft's own invariants don't hold here: a term can have two leaders, and committed entries can get lost. So these
//! runs record every history that any member commits in a tree (`history`), and check what the driver promises in
//! spite of that (`properties`). Members run the product's driver, Raft, write-ahead log and state, as in the other
//! runs. Their connections begin with the server's handshake, because that carries the evidence of a rollback.
//!
//! A run begins with ordinary faults, during which volumes are copied. In half of the runs, members are also added,
//! removed and replaced (`changes`). Up to three restores follow (`restores`), and no loss may be silent (`losses`).
//! After each one, all faults end, and every member must vote and follow the leader, unless it needs a person
//! (`recovery`), whose printed command must then end the wait (`forced`). Some runs end with bit rot in the stores (`rot`), and others with members that lose values and ask to
//! exit (`exits`).
//!
//! `sim --lies --seed 17` repeats a run and prints each event.

mod changes;
mod contact;
mod effects;
mod exits;
mod forced;
mod history;
mod links;
mod losses;
mod member;
mod properties;
mod protocol;
mod recovery;
mod restores;
mod rot;
mod stories;
mod tally;

use std::collections::BTreeSet;
use std::time::Duration;

use fastrand::Rng;
use raftery_driver::{Input, Proposal};
use raftery_raft::{Entry, Instant, MemberId};
use raftery_state::LogRetentionOptions;
use raftery_state::command::{self, ClientRequestId, Command};
use raftery_store::{PutOp, WriteOp};

use self::exits::Exits;
use self::history::{Histories, History, put_if_present, value_of};
use self::links::LinkEvent;
use self::member::{Call, Member};
use self::properties::Promises;
pub use self::stories::Story;
pub use self::tally::{Occurrence, Tally};
use crate::clients::WriteId;
use crate::disk::DiskError;
use crate::faults::{around, micros};
use crate::key::Key;
use crate::member::Patient;
use crate::queue::Queue;
use crate::report::catch_panic;
use crate::trace::Trace;
use crate::{Listener, Violation};

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(50);
const ELECTION_TIMEOUT: Duration = Duration::from_millis(300);
/// The mean time between the requests of clients.
const REQUEST_EVERY: Duration = Duration::from_millis(30);

/// The violated property, and a description of the violation.
type Checked<T = ()> = Result<T, (&'static str, String)>;

/// Only bit rot may make the log or the state fail.
const STORAGE_WORKS: &str = "the log and the state work";

fn disk_violation(error: impl Into<DiskError>) -> (&'static str, String) {
    (STORAGE_WORKS, error.into().to_string())
}

/// Runs one seed, and passes a description of each event to `listener`.
///
/// # Errors
/// Returns the first violated property. A panic of the code under test counts as a violation.
pub fn run(seed: u64, listener: Option<Listener<'_>>) -> Result<Tally, Violation> {
    run_with(seed, listener, |cluster| cluster.run_phases())
}

/// Like [`run`], for a scripted run. The seed decides only the timing.
///
/// # Errors
/// As [`run`].
pub fn tell(story: Story, seed: u64, listener: Option<Listener<'_>>) -> Result<Tally, Violation> {
    run_with(seed, listener, |cluster| cluster.tell(story))
}

fn run_with(
    seed: u64,
    listener: Option<Listener<'_>>,
    script: impl FnOnce(&mut Cluster<'_>) -> Checked,
) -> Result<Tally, Violation> {
    let mut cluster = Cluster::new(seed, Trace(listener));
    match catch_panic(|| script(&mut cluster)) {
        Ok(()) => Ok(cluster.tally),
        Err((property, what)) => Err(Violation {
            seed,
            event: cluster.events,
            elapsed: cluster.now.0,
            property,
            what,
        }),
    }
}

enum Event {
    /// A client sends a request to a random member.
    Request,
    /// Ends a call of [`Cluster::run_until`].
    Deadline,
    /// Something happens in the process with this number, unless it has ended.
    At(usize, u64, ProcessEvent),
}

enum ProcessEvent {
    Turn,
    Synced(Duration),
    Seal,
    Apply,
    Maintain,
    Install,
    OldEntries(MemberId, Vec<Entry>),
    StoreQuarantine,
    StoreRecord,
    Crash,
    CheckRollbackNoticed,
    /// A peer has proven to the member that it had held this history.
    Proven(History),
    Ask(Box<protocol::Round>),
    Link(LinkEvent),
}

/// Members are numbered from 0.
struct Cluster<'a> {
    rng: Rng,
    trace: Trace<'a>,
    now: Instant,
    queue: Queue<Event>,
    events: u64,
    members: Vec<Member>,
    /// The pairs of members that can't reach each other, the lower number first.
    cuts: BTreeSet<(usize, usize)>,
    retention: LogRetentionOptions,
    /// The last number that was given to a process, a stream or a write.
    number: u64,
    /// Whether the membership changes in this run.
    has_changes: bool,
    /// Whether members may crash by themselves, at the moment at which it does the most harm.
    has_ambushes: bool,
    /// Whether members may fail because of bit rot.
    may_fail: bool,
    exits: Exits,
    histories: Histories,
    promises: Promises,
    tally: Tally,
}

fn id(member: usize) -> MemberId {
    MemberId(member as u64 + 1)
}

fn number(id: MemberId) -> usize {
    id.0 as usize - 1
}

impl<'a> Cluster<'a> {
    fn new(seed: u64, trace: Trace<'a>) -> Self {
        let mut rng = Rng::with_seed(seed);
        // With the small limits, a member that has missed a second needs a snapshot.
        let on_disk_max = if rng.bool() { 2 << 10 } else { 64 << 10 };
        let retention = LogRetentionOptions {
            spare_in_memory_bytes: rng.u64(0..2 << 10),
            lagging_bytes_max: rng.u64(0..4 << 10),
            spare_on_disk_bytes: rng.u64(0..on_disk_max),
            free_bytes_min: 0,
            block_bytes: rng.u64(0..1 << 10),
            lagging_member_timeout: ELECTION_TIMEOUT,
        };
        Self {
            rng,
            trace,
            now: Instant::default(),
            queue: Queue::default(),
            events: 0,
            members: Vec::new(),
            cuts: BTreeSet::new(),
            retention,
            number: 0,
            has_changes: false,
            has_ambushes: false,
            may_fail: false,
            exits: Exits::default(),
            histories: Histories::default(),
            promises: Promises::default(),
            tally: Tally::default(),
        }
    }

    /// Handles events until `is_done` returns true, but for at most `limit`. Returns its last result.
    fn run_until(&mut self, limit: Duration, is_done: impl Fn(&Self) -> bool) -> Checked<bool> {
        let end = self.now + limit;
        self.queue.put(end, Event::Deadline);
        while !is_done(self) {
            if self.now >= end {
                return Ok(false);
            }
            let (at, event) = self.queue.next().expect("the deadline is queued");
            (self.now, self.events) = (at, self.events + 1);
            match event {
                Event::Request => self.send_request()?,
                Event::At(at, process, event) if self.members[at].is_process(process) => {
                    let result = self.handle(at, event);
                    self.tolerate_rot(at, result)?;
                }
                Event::At(..) | Event::Deadline => {}
            }
        }
        Ok(true)
    }

    /// Handles events for a random time between these numbers of milliseconds.
    fn run_for(&mut self, from_ms: u64, to_ms: u64) -> Checked {
        let time = micros(&mut self.rng, from_ms * 1_000, to_ms * 1_000);
        self.run_until(time, |_| false).map(drop)
    }

    fn send_request(&mut self) -> Checked {
        let pause = around(&mut self.rng, REQUEST_EVERY);
        self.queue.put(self.now + pause, Event::Request);
        let running = self.running();
        let Some(at) = self.rng.choice(running) else {
            return Ok(());
        };
        if self.rng.u8(0..3) > 0 {
            return self.write(at);
        }
        let call = self.new_call();
        self.input(at, Input::Read(Patient(call))).map(drop)
    }

    fn new_call(&mut self) -> Call {
        Call {
            key: Key::random(&mut self.rng),
            began: self.now,
            must_see: self.promises.must_keep,
        }
    }

    fn write(&mut self, at: usize) -> Checked {
        let (call, request) = (self.new_call(), self.next_number());
        let put = PutOp {
            key: call.key.name(),
            value: value_of(WriteId(request)),
            ..PutOp::default()
        };
        let op = match self.rng.u8(0..30) {
            0..10 if self.exits.needs_values => put_if_present(put),
            0 => WriteOp::Compact {
                revision: self.members[at].process().node.state.store.revision(),
            },
            _ => WriteOp::Put(put),
        };
        let write = Command::Write {
            op,
            answer_bytes_max: None,
        };
        self.propose(at, request, &write, call)
    }

    fn propose(&mut self, at: usize, request: u64, command: &Command, call: Call) -> Checked {
        let origin = id(at);
        let proposal = Proposal {
            data: command::encode(ClientRequestId { origin, request }, command)
                .expect("it is valid"),
            request,
            may_forward: true,
            caller: 1,
            client: Patient(call),
        };
        self.input(at, Input::Propose(proposal)).map(drop)
    }

    fn next_number(&mut self) -> u64 {
        self.number += 1;
        self.number
    }

    /// Schedules an event for a member's process, after a random time between these numbers of microseconds.
    fn schedule(&mut self, at: usize, (from, to): (u64, u64), event: ProcessEvent) {
        let due = self.now + micros(&mut self.rng, from, to);
        self.schedule_at(at, due, event);
    }

    fn schedule_at(&mut self, at: usize, due: Instant, event: ProcessEvent) {
        if let Some(process) = &self.members[at].process {
            self.queue.put(due, Event::At(at, process.number, event));
        }
    }

    /// Returns the members that can be started, also those that were removed.
    fn everybody(&self) -> Vec<usize> {
        Vec::from_iter((0..self.members.len()).filter(|at| !self.members[*at].is_gone))
    }

    fn running(&self) -> Vec<usize> {
        let mut running = self.everybody();
        running.retain(|at| self.members[*at].live().is_some());
        running
    }

    /// Returns the leader with the highest term.
    fn leader(&self) -> Option<usize> {
        let led = |at: usize| {
            let raft = self.members[at].live()?.node.driver.raft();
            Some((raft.last_id_if_leader()?.term, at))
        };
        Some((0..self.members.len()).filter_map(led).max()?.1)
    }

    fn print(&mut self, what: std::fmt::Arguments<'_>) {
        self.trace.print(self.now, what);
    }
}
