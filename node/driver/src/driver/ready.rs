//! Turns what Raft asks for into effects, and follows it with the parts of the driver that depend on the log.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use raftery_behaviour::Event;
use raftery_raft::{
    Entry, Instant, LogId, LogIndex, MemberId, OldEntries, Payload, PeerMessage, PersistBatch,
    ReadGrant, ReadyHandler, RoleKind, SnapshotMeta, Status, Term,
};
use raftery_state::command::{self, ClientRequestId};
use raftery_state::{EntryWaiters, Fate, LeaseClock, LogRetention};
use tracing::{error, info};

use crate::admission::Admission;
use crate::availability::Pace;
use crate::behaviour::BehaviourTracker;
use crate::clients::{Clients, WriteError};
use crate::divergence::Marks;
use crate::effect::{Committed, Effect, Observed};
use crate::link::{Outgoing, Refusal};
use crate::read_waiters::ReadWaiters;
use crate::renewals::Renewals;

/// A command that is neither appended nor forwarded yet.
#[derive(Debug)]
pub(super) struct Pending<W> {
    pub(super) data: Bytes,
    pub(super) id: ClientRequestId,
    pub(super) origin: Origin<W>,
}

/// Where a command comes from.
#[derive(Debug)]
pub(super) enum Origin<W> {
    /// From this member.
    Own {
        may_forward: bool,
        caller: u64,
        awaiting: Awaiting<W>,
    },
    /// From this stream of a peer. It may be appended in `term` only.
    Peer {
        stream: u64,
        term: Term,
        arrived: Instant,
    },
}

/// The party that waits for an entry.
#[derive(Debug)]
pub(super) enum Awaiting<W> {
    Client(W),
    /// The clients of the batch of renewals with this number.
    Renewals(u64),
}

impl<W> Awaiting<W> {
    pub(super) fn into_client(self) -> Option<W> {
        match self {
            Self::Client(client) => Some(client),
            Self::Renewals(_) => None,
        }
    }
}

/// The part of the driver that changes while Raft hands out its work.
#[derive(Debug)]
pub(super) struct Work<C: Clients> {
    pub(super) me: MemberId,
    /// The time at the end of the present turn, or of the last one.
    pub(super) now: Instant,
    pub(super) effects: Vec<Effect<C>>,
    pub(super) entries: EntryWaiters<Awaiting<C::Writer>>,
    pub(super) readers: ReadWaiters<C::Reader>,
    pub(super) renewals: Renewals<C::Renewer>,
    pub(super) admission: Admission<Pending<C::Writer>>,
    pub(super) pace: Pace,
    pub(super) behaviour: BehaviourTracker,
    pub(super) retention: LogRetention,
    pub(super) lease_clock: LeaseClock,
    pub(super) marks: Marks,
    pub(super) term: Term,
    pub(super) leader: Option<MemberId>,
    pub(super) applied: LogIndex,
    /// Whether so many entries wait to be applied that a leader refuses renewals.
    pub(super) has_apply_backlog: bool,
    pub(super) is_learner: bool,
    pub(super) is_removed: bool,
    pub(super) is_rolled_back: bool,
    pub(super) takes_shortcuts: bool,
    /// Whether this member and any other voter are a majority.
    is_one_of_three: bool,
    /// Peers to which a snapshot is being sent.
    pub(super) sending: BTreeSet<MemberId>,
}

impl<C: Clients> Work<C> {
    pub(super) fn new(
        now: Instant,
        me: MemberId,
        applied: LogId,
        election_timeout: Duration,
        behaviour: BehaviourTracker,
        retention: LogRetention,
        lease_clock: LeaseClock,
    ) -> Self {
        Self {
            me,
            now,
            effects: Vec::new(),
            entries: EntryWaiters::new(applied),
            readers: ReadWaiters::new(),
            renewals: Renewals::new(),
            admission: Admission::new(),
            pace: Pace::new(now, election_timeout),
            behaviour,
            retention,
            lease_clock,
            marks: Marks::new(applied, None),
            term: Term(0),
            leader: None,
            applied: applied.index,
            has_apply_backlog: false,
            is_learner: false,
            is_removed: false,
            is_rolled_back: false,
            takes_shortcuts: true,
            is_one_of_three: false,
            sending: BTreeSet::new(),
        }
    }

    pub(super) fn is_leader(&self) -> bool {
        self.leader == Some(self.me)
    }

    pub(super) fn observe(&mut self, observed: Observed) {
        self.effects.push(Effect::Observed(observed));
    }

    pub(super) fn send_to(&mut self, to: MemberId, outgoing: Outgoing) {
        self.effects.push(Effect::Send(to, outgoing));
    }

    pub(super) fn fail(&mut self, now: Instant, awaiting: Awaiting<C::Writer>, error: WriteError) {
        match awaiting {
            Awaiting::Client(client) => self.effects.push(Effect::Fail(client, error)),
            Awaiting::Renewals(request) => self.renewals.on_failed(now, request),
        }
    }

    /// Answers the clients whose commands are lost or have an unknown outcome.
    pub(super) fn fail_unanswered(&mut self) {
        for (awaiting, fate) in self.entries.take_unanswered() {
            let error = match fate {
                Fate::Lost => WriteError::Refused(Refusal::NotLeader),
                Fate::Unknown => WriteError::FateUnknown,
            };
            self.fail(self.now, awaiting, error);
        }
    }

    /// Lets the clients read whose index is applied.
    pub(super) fn serve_reads(&mut self) {
        let serve = |client| self.effects.push(Effect::ServeRead(client));
        self.readers.on_applied(self.applied, serve);
    }

    fn on_committed(&mut self, entry: Entry) -> Committed<C::Writer> {
        self.lease_clock.on_committed(self.now, &entry);
        if self.admission.has_flights()
            && let Payload::Data(data) = &entry.payload
            && let Ok(id) = command::decode_client_request_id(data)
            && (id.origin == self.me || self.is_leader())
        {
            self.admission.on_committed(self.now, id);
        }
        let awaiting = self.entries.on_committed(self.me, &entry);
        let client = awaiting.and_then(Awaiting::into_client);
        Committed { entry, client }
    }
}

impl<C: Clients> ReadyHandler for Work<C> {
    fn persist(&mut self, batch: PersistBatch) {
        self.retention.on_written(&batch);
        self.behaviour.on_write(self.now, &batch);
        self.lease_clock.on_written(self.now, &batch.entries);
        self.effects.push(Effect::Persist(batch));
    }

    fn send(&mut self, message: PeerMessage) {
        let notice = self.behaviour.on_send(self.now, &message);
        let to = message.to;
        let stamp = self.marks.stamp(&message.body);
        let outgoing = Outgoing::Raft(message, notice, stamp);
        self.send_to(to, outgoing);
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        let committed = entries.into_iter().map(|entry| self.on_committed(entry));
        let committed = committed.collect();
        self.effects.push(Effect::Apply(committed));
    }

    fn install(&mut self, meta: SnapshotMeta) {
        self.entries.on_snapshot_installed(meta.last);
        self.admission.forget_until(self.now);
        self.effects.push(Effect::Install(meta));
    }

    fn read_old_entries(&mut self, to: MemberId, entries: OldEntries) {
        self.effects.push(Effect::ReadOldEntries(to, entries));
    }

    fn send_snapshot(&mut self, to: MemberId) {
        if self.sending.insert(to) {
            self.behaviour.on_event(to, Event::NeedsSnapshot);
            self.effects.push(Effect::SendSnapshot(to, self.term));
        }
    }

    fn serve_read(&mut self, grant: ReadGrant) {
        // The lease's end (`valid_until`) needs no second check. The lease was valid at a time that was
        // sampled after each of these requests had been taken from its queue
        // (`Driver::start_read_round`). At that time no other member led, so every write that had been
        // acknowledged to any client is at or before the index. This member may answer once it has
        // applied that index, however late that is and whoever leads by then: its state contains every
        // write that ended before the request began, and only committed ones.
        self.observe(Observed::Confirmed(grant));
        if let Some(took) = self.readers.on_confirmed(self.now, grant.id, grant.index) {
            // A write also travels between the leader and its nearest follower, which this read has not.
            let has_shortcut = self.takes_shortcuts && self.is_one_of_three && !self.is_leader();
            self.admission
                .on_round_trip(self.now, if has_shortcut { took * 2 } else { took });
        }
        self.pace.on_confirmed(grant.index);
        if grant.index > self.applied {
            self.behaviour.service.on_awaited(self.now, grant.index);
        }
        if !self.has_apply_backlog {
            self.lease_clock.on_confirmed(self.now, grant.index);
        }
        self.serve_reads();
    }

    fn on_raft_status_changed(&mut self, status: Status) {
        // If the same leader leads in a later term, entries may have been lost, too.
        let is_other_term = status.term != self.term && self.leader.is_some();
        self.term = status.term;
        if status.leader != self.leader || is_other_term {
            info!(role = ?status.role, term = %status.term, leader = ?status.leader, "leader changed");
            self.readers.on_leader_lost();
            self.admission.forget_until(self.now);
            if status.leader.is_some() {
                self.observe(Observed::LeaderChanged);
                self.lease_clock.on_leader_known(status.term);
            }
            self.leader = status.leader;
        }
        let was_rolled_back = self.is_rolled_back;
        self.is_rolled_back = status.rolled_back.is_some();
        match (status.rolled_back, was_rolled_back) {
            (Some(evidence), false) => error!(
                ?evidence,
                "the data directory was rolled back to an earlier state: this member does not vote \
                 until all other voters have responded"
            ),
            (None, true) => info!("this member has caught up after the rollback, and votes again"),
            (Some(_), true) | (None, false) => {}
        }
        self.is_learner = status.role == RoleKind::Learner;
        self.is_one_of_three = !self.is_learner && status.membership.voters.len() <= 3;
        self.is_removed |=
            status.membership.removed.contains(&self.me) && status.role != RoleKind::Leader;
        self.behaviour.on_raft_status_changed(self.now, &status);
        self.effects.push(Effect::Status(Box::new(status)));
    }
}
