//! A member's volume and its process.

use std::collections::BTreeMap;

use bytes::Bytes;
use fastrand::Rng;
use raftery_driver::{Clients, Divergence, Input, Stamp};
use raftery_raft::{Instant, LogIndex, MemberId, PROMISE_MAX, RaftConfig, RecoveredState, Term};
use raftery_state::{Leadership, MemberRecord};

use super::contact::Contact;
use super::history::History;
use super::links::Link;
use super::{
    Checked, Cluster, ELECTION_TIMEOUT, Event, HEARTBEAT_INTERVAL, Occurrence, ProcessEvent,
    disk_violation, id,
};
use crate::disk::{Disk, Started, bootstrap_log};
use crate::handshake::{Handshakes, Held};
use crate::inputs::InputCounts;
use crate::key::Key;
use crate::member::Patient;
use crate::node::Node;

/// What the server keeps in the file `volume`.
#[derive(Clone, Debug, Default)]
pub(super) struct Record {
    /// Whether the files are others than those that it names.
    pub(super) shows_copy: bool,
    pub(super) statements: BTreeMap<MemberId, Held>,
    pub(super) evidence: BTreeMap<MemberId, Stamp>,
}

/// The most members that a run creates.
pub(super) const MEMBERS_MAX: usize = 12;

/// A client's read or write.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call {
    pub(super) key: Key,
    pub(super) began: Instant,
    /// The history that the response must reflect, if the cluster has promised to keep one.
    pub(super) must_see: Option<History>,
}

/// A member's response to a write or to a linearizable read.
#[derive(Clone, Copy, Debug)]
pub(super) struct Response {
    pub(super) began: Instant,
    pub(super) ended: Instant,
    pub(super) history: History,
}

impl Clients for Call {
    type Writer = Patient<Self>;
    type Reader = Patient<Self>;
    type Renewer = Patient<()>;
}

/// Everything that a volume snapshot contains.
#[derive(Debug)]
pub(super) struct Volume {
    pub(super) disk: Disk,
    /// The stored proof of a diverged history.
    pub(super) quarantine: Option<Divergence>,
    /// The entries that the member knows to be committed. The disk may have fewer.
    pub(super) committed: History,
    /// The most that it had committed before a start, which forgets the end of that.
    pub(super) once_committed: History,
    /// Whether this volume stems from a restore.
    pub(super) was_restored: bool,
    /// What the volume that the last restore has replaced had committed.
    pub(super) replaced: History,
    /// Whether its files are recognisable as copies, and the member has not yet caught up with a leader.
    pub(super) is_copy: bool,
    /// The histories that the member had held, as peers have proven since the restore.
    pub(super) proven: Vec<History>,
    pub(super) record: Record,
    pub(super) has_rot: bool,
}

impl Volume {
    pub(super) fn copy(&self, rng: &mut Rng) -> Self {
        Self {
            disk: self.disk.copy(rng),
            was_restored: true,
            proven: Vec::new(),
            record: self.record.clone(),
            ..*self
        }
    }
}

pub(super) struct Member {
    pub(super) volume: Volume,
    /// Its snapshots, oldest first.
    pub(super) copies: Vec<Volume>,
    pub(super) process: Option<Box<Process>>,
    /// Whether it never runs again.
    pub(super) is_gone: bool,
}

/// Everything that a crash loses.
pub(super) struct Process {
    pub(super) number: u64,
    pub(super) node: Node<Call>,
    pub(super) handshakes: Handshakes,
    /// Whether a round of reports is under way.
    pub(super) is_asking: bool,
    /// The history in the snapshot that the node has received.
    pub(super) received_history: History,
    pub(super) turn_at: Option<Instant>,
    /// Whether the log's syncs never end.
    pub(super) is_disk_hanging: bool,
    /// The stream to each member.
    pub(super) links: Vec<Link>,
    /// The marks that the log has contained since the start.
    pub(super) marks: Vec<Leadership>,
    /// The end of the log at the start.
    pub(super) started_with: LogIndex,
    /// Whether a turn has ended since the member was quarantined.
    pub(super) is_quarantined: bool,
    pub(super) has_lost_vote: bool,
    pub(super) has_regained_vote: bool,
    /// Whether it knows at its start that its volume was restored, or is told so at once.
    pub(super) is_accused: bool,
    /// Whether the next entry needs a lost value.
    pub(super) is_stalled: bool,
    pub(super) last_response: Option<Response>,
    /// Whether it has learned of its removal, and only waits until its last messages are sent.
    pub(super) is_exiting: bool,
    pub(super) contacts: Vec<Contact>,
    /// The members with recognisable copies that have voted for it, and in which terms.
    pub(super) votes_of_copies: Vec<(Term, usize)>,
    /// The last term in which it has led.
    pub(super) led_in: Term,
}

impl Member {
    pub(super) fn is_process(&self, number: u64) -> bool {
        self.process.as_ref().is_some_and(|it| it.number == number)
    }

    /// Returns the process, unless the member is down or exiting.
    pub(super) fn live(&self) -> Option<&Process> {
        self.process.as_deref().filter(|it| !it.is_exiting)
    }

    pub(super) fn process(&mut self) -> &mut Process {
        self.process.as_mut().expect("it runs")
    }
}

pub(super) fn record_of(at: usize) -> Bytes {
    let record = MemberRecord {
        peer_urls: vec![format!("http://member-{at}:2380")],
        ..MemberRecord::default()
    };
    record.encode().expect("records always encode")
}

impl Cluster<'_> {
    /// Starts the first members, and the clients.
    pub(super) fn bootstrap(&mut self, size: usize) -> Checked {
        let first = bootstrap_log((0..size).map(|at| (id(at), record_of(at))));
        for _ in 0..size {
            self.create_member(&first)?;
        }
        self.queue.put(self.now, Event::Request);
        (0..size).try_for_each(|at| self.start(at))
    }

    /// Creates a volume with this log, and returns the number of its member.
    pub(super) fn create_member(&mut self, log: &RecoveredState) -> Checked<usize> {
        let at = self.members.len();
        let volume = Volume {
            disk: Disk::create(self.rng.u64(..), id(at), log).map_err(disk_violation)?,
            quarantine: None,
            committed: History::default(),
            once_committed: History::default(),
            was_restored: false,
            replaced: History::default(),
            is_copy: false,
            proven: Vec::new(),
            record: Record::default(),
            has_rot: false,
        };
        self.members.push(Member {
            volume,
            copies: Vec::new(),
            process: None,
            is_gone: false,
        });
        Ok(at)
    }

    /// Starts a member, unless it is running.
    pub(super) fn start(&mut self, at: usize) -> Checked {
        if self.members[at].process.is_some() {
            return Ok(());
        }
        let (now, number) = (self.now, self.next_number());
        let volume = &mut self.members[at].volume;
        let is_restart = volume.committed != History::default();
        let Started {
            state, recovered, ..
        } = volume.disk.open().map_err(disk_violation)?;
        volume.once_committed = (self.histories).longer(volume.once_committed, volume.committed);
        volume.committed = self.histories.up_to(volume.committed, recovered.applied);
        let (quarantine, hard_state) = (volume.quarantine, recovered.hard_state);
        let marks = Vec::from_iter(recovered.entries.iter().filter_map(Leadership::of));
        let config = RaftConfig {
            id: id(at),
            heartbeat_interval: HEARTBEAT_INTERVAL,
            election_timeout: ELECTION_TIMEOUT,
            promise_max: PROMISE_MAX,
            lease_reads: false,
            seed: self.rng.u64(..),
        };
        let (retention, renewal) = (self.retention, (1 << 60) + (number << 32));
        let mut node = Node::new(now, config, false, recovered, state, retention, renewal);
        let (last, applied) = (node.driver.raft().last_id(), node.state.applied());
        node.start(&mut InputCounts::default(), now, quarantine, is_restart);
        let record = self.members[at].volume.record.clone();
        (node.driver).step(now, Input::StoredEvidence(record.evidence));
        if record.shows_copy {
            node.driver.step(now, Input::Copied);
        }
        let mut handshakes = Handshakes::new(id(at), number);
        handshakes.stored = record.statements;
        self.members[at].process = Some(Box::new(Process {
            number,
            node,
            handshakes,
            is_asking: false,
            received_history: History::default(),
            turn_at: None,
            is_disk_hanging: false,
            links: vec![Link::default(); MEMBERS_MAX],
            marks,
            started_with: last.index,
            is_quarantined: quarantine.is_some(),
            has_lost_vote: false,
            has_regained_vote: false,
            is_accused: hard_state.is_rolled_back,
            is_stalled: false,
            last_response: None,
            is_exiting: false,
            contacts: Vec::new(),
            votes_of_copies: Vec::new(),
            led_in: Term(0),
        }));
        self.print(format_args!(
            "{} starts with a log up to {last}, {applied} applied, and {hard_state:?}",
            id(at)
        ));
        if quarantine.is_some() {
            self.tally.count(Occurrence::QuarantinedStart);
        }
        self.schedule(at, (1_000, 50_000), ProcessEvent::Maintain);
        self.begin_pings(at);
        self.follow_commits(at)?;
        self.end_turn(at)
    }

    /// A member that has learned of its removal takes no more turns.
    pub(super) fn exit_as_removed(&mut self, at: usize) {
        self.members[at].process().is_exiting = true;
        self.print(format_args!("{} exits, because it was removed", id(at)));
        self.schedule(at, (70_000, 100_000), ProcessEvent::Crash);
    }

    /// Cuts the power of a member, unless it is down.
    pub(super) fn crash(&mut self, at: usize) {
        let member = &mut self.members[at];
        if member.process.take().is_some() {
            let loses_all = self.rng.bool();
            member.volume.disk.crash(&mut self.rng, loses_all);
            self.print(format_args!("{} crashes", id(at)));
            self.tally.count(Occurrence::Crash);
            for peer in self.everybody() {
                self.break_link(peer, at);
            }
        }
    }
}
