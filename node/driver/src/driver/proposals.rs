//! Commands and membership changes that the driver appends, forwards or refuses.
//!
//! ```text
//! propose, on_forwarded, renewals ──> group commit ──> admission ──> the log, or the leader
//! ```

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use bytes::Bytes;
use raftery_raft::{
    ConfChange, Instant, LogIndex, MemberId, Payload, PeerState, ProposeError, Term,
    UNCOMMITTED_BYTES_MAX,
};
use raftery_state::auth::Login;
use raftery_state::command::{self, ClientRequestId, ClockUse, Command, NO_CLIENT};
use raftery_state::{ClockDemand, ClusterVersion};
use tracing::{debug, info};

use super::ready::{Awaiting, Origin, Pending};
use super::{Driver, Facts};
use crate::admission::{Look, Pauses, Source, Stragglers, UserId};
use crate::clients::{
    CALLER_CONNECTION_BITS, Clients, Proposal, Waiter, WriteError, request_timeout,
};
use crate::effect::Observed;
use crate::link::{Outgoing, Refusal};

/// The most committed entries that may wait to be applied. Beyond that, writes are refused (etcd's
/// limit).
const UNAPPLIED_MAX: u64 = 5_000;
/// The most bytes of forwarded commands that wait for their turn. Further ones are refused.
const QUEUED_FOR_PEERS_BYTES_MAX: usize = UNCOMMITTED_BYTES_MAX;
const ENCODES: &str = "numbers and lists always encode";

impl<C: Clients> Driver<C> {
    /// Appends a command to the log, through the leader if another member leads.
    pub fn propose(&mut self, now: Instant, proposal: Proposal<C::Writer>) {
        let origin = Origin::Own {
            may_forward: proposal.may_forward,
            caller: proposal.caller,
            awaiting: Awaiting::Client(proposal.client),
        };
        let (data, id) = (proposal.data, self.own_id(proposal.request));
        self.group_commit.add(now, Pending { data, id, origin });
    }

    /// Called when a checked command has arrived on this `stream` of the member that it names. It may be appended
    /// in `term` only.
    pub fn on_forwarded(&mut self, now: Instant, stream: u64, term: Term, data: Bytes) {
        let Ok(id) = command::decode_client_request_id(&data) else {
            return; // Can't happen: the command was checked.
        };
        let arrived = now;
        let origin = Origin::Peer {
            stream,
            term,
            arrived,
        };
        self.group_commit.add(now, Pending { data, id, origin });
    }

    /// Called when a checked command has arrived as [`Outgoing::LateRenewals`]. Only renewals may be applied twice.
    pub fn on_late_renewals(&mut self, now: Instant, data: Bytes) {
        if self.work.is_leader()
            && matches!(command::decode(&data), Ok(Command::RenewLeases { .. }))
        {
            // The sender hears of a refusal through the original.
            let _ = self.append(now, data);
        }
    }

    /// Changes the membership, if the present configuration is that of index `expected`. The client waits until the
    /// change is applied.
    ///
    /// # Errors
    /// If Raft refuses the change. The client is dropped then.
    pub fn propose_change(
        &mut self,
        now: Instant,
        change: ConfChange,
        expected: Option<LogIndex>,
        client: C::Writer,
    ) -> Result<(), ProposeError> {
        // Afterwards, a verdict on a member that has left would give it a score again. So even a full disk takes them.
        let _ = self.work.behaviour.write_held_windows(now, &mut self.raft);
        let id = self.raft.propose_conf_change(now, change, expected)?;
        (self.work.entries).wait_for_membership_change(id, Awaiting::Client(client));
        Ok(())
    }

    /// Proposes a higher cluster version that all members of the configuration of index `expected` support. If that
    /// fails, the host requests it again.
    pub fn raise_cluster_version(&mut self, now: Instant, to: ClusterVersion, expected: LogIndex) {
        if to <= self.settings.cluster_version || self.raft.membership().index != expected {
            return;
        }
        let command = Command::SetClusterVersion { version: to };
        let data = command::encode(NO_CLIENT, &command).expect(ENCODES);
        match self.raft.propose(now, Payload::Data(data)) {
            Ok(_) => info!(version = %to, "raising the cluster version: every member supports it"),
            Err(error) => debug!(%error, "cannot raise the cluster version yet; will retry"),
        }
    }

    pub(super) fn own_id(&self, request: u64) -> ClientRequestId {
        let origin = self.work.me;
        ClientRequestId { origin, request }
    }

    pub(super) fn propose_due_renewals(&mut self, now: Instant) {
        let id = self.own_id(self.next_renewal);
        let Some(renewals) = self.work.renewals.take_due(now, id.request) else {
            return;
        };
        self.next_renewal = self.next_renewal.wrapping_add(1);
        let data = command::encode(id, &Command::RenewLeases { renewals }).expect(ENCODES);
        let origin = Origin::Own {
            may_forward: true,
            caller: 0,
            awaiting: Awaiting::Renewals(id.request),
        };
        self.group_commit.add(now, Pending { data, id, origin });
    }

    pub(super) fn repeat_late_renewals(&mut self, now: Instant) {
        let Some(leader) = self.work.leader.filter(|id| *id != self.work.me) else {
            return;
        };
        for (request, renewals) in self.work.renewals.take_late(now) {
            let data = command::encode(self.own_id(request), &Command::RenewLeases { renewals });
            (self.work).send_to(leader, Outgoing::LateRenewals(data.expect(ENCODES)));
        }
    }

    /// Passes on the commands that have arrived, unless they should wait for the next batch.
    pub(super) fn propose_due_commands(&mut self, now: Instant) {
        let last = self.raft.last_id_if_leader();
        let is_committing = last.is_some_and(|last| last.index > self.raft.commit());
        let pays = self.group_commit.rush.is_on(now) || !self.work.takes_shortcuts;
        for pending in self.group_commit.take_due(now, is_committing && pays) {
            self.admit(now, pending);
        }
    }

    fn admit(&mut self, now: Instant, pending: Pending<C::Writer>) {
        let (bytes, is_follower) = (pending.data.len(), !self.work.is_leader());
        let source = match &pending.origin {
            // Renewals never wait for a turn.
            Origin::Own {
                awaiting: Awaiting::Renewals(_),
                ..
            } => None,
            Origin::Own { caller, .. } => Some(Source::Caller(*caller)),
            Origin::Peer { .. } if command::clock_use(&pending.data) == ClockUse::Reads => None,
            Origin::Peer { .. } if is_follower => None,
            Origin::Peer { .. } => Some(Source::Peer(pending.id.origin)),
        };
        let Some(source) = source
            .filter(|_| self.awaits_apply() || !self.work.admission.is_free(bytes, is_follower))
        else {
            return self.execute(now, pending);
        };
        if let Source::Peer(_) = source {
            if self.queued_for_peers + bytes > QUEUED_FOR_PEERS_BYTES_MAX {
                return self.refuse(pending.id, Refusal::TooManyRequests);
            }
            self.queued_for_peers += bytes;
        }
        self.work.observe(Observed::WriteQueued);
        let user = match is_follower {
            true => user_of_caller(&pending.origin),
            false => user_of_command(&pending.data),
        };
        self.work.admission.wait(user, source, bytes, pending);
    }

    /// Passes on the commands whose turn has come. Returns true if there were any.
    pub(super) fn admit_waiting(&mut self, now: Instant) -> bool {
        let mut has_admitted = false;
        while !self.awaits_apply()
            && let Some(pending) = self.work.admission.next(!self.work.is_leader())
        {
            self.on_dequeued(&pending);
            if !has_left(&pending) {
                has_admitted = true;
                if self.work.leader.is_some() {
                    self.last_turn = now;
                }
                self.execute(now, pending);
            }
        }
        has_admitted
    }

    /// Drops waiting commands whose clients have left, and refuses those of peers after `timeout`.
    pub(super) fn sweep_admission(&mut self, now: Instant, timeout: Duration) {
        let is_over = |pending: &Pending<C::Writer>| match pending.origin {
            Origin::Own { .. } => has_left(pending),
            Origin::Peer { arrived, .. } => now.since(arrived) >= timeout,
        };
        for pending in self.work.admission.take_waiting(is_over) {
            self.on_dequeued(&pending);
            if let Origin::Peer { .. } = pending.origin {
                self.refuse(pending.id, Refusal::TooManyRequests);
            }
        }
        self.work.admission.age(now);
        // The refusal of a forwarded command can get lost.
        if !self.work.is_leader()
            && let Some(until) = now.0.checked_sub(timeout)
        {
            self.work.admission.forget_until(Instant(until));
        }
    }

    pub(super) fn make_room_for_stragglers(&mut self, now: Instant, elapsed: Duration) {
        // No write may time out for it. A forwarded one can wait for two turns within its time limit.
        let share = if self.queued_for_peers > 0 { 0.3 } else { 0.7 };
        let hold = request_timeout(self.config.election_timeout).mul_f64(share);
        let rate = self.rate_beside_stragglers(now);
        self.work.admission.limit_rate(rate, elapsed, hold);
    }

    /// Returns the bytes of writes a second that leave room for members to catch up, if any needs that.
    fn rate_beside_stragglers(&mut self, now: Instant) -> Option<f64> {
        if !self.work.is_leader() {
            self.stragglers = Stragglers::default();
            return None;
        }
        let is_recent = |at| now.since(at) < self.config.election_timeout;
        let peers = self.raft.status().progress.into_iter();
        let answering = peers.filter(|(_, peer)| {
            // A snapshot takes longer than any help.
            peer.last_heard.is_some_and(is_recent)
                && !matches!(peer.state, PeerState::Snapshot { .. })
        });
        let answering = Vec::from_iter(answering.map(|(id, peer)| (id, peer.matched)));
        let reach = self.work.behaviour.distance_to_majority();
        let look = Look {
            commit: self.raft.commit(),
            full_rate: self.work.admission.full_rate(reach),
        };
        self.stragglers.update(now, look, &answering)
    }

    /// Called when a follower acknowledges entries of the present term.
    pub(super) fn on_accepted(&mut self, now: Instant, from: MemberId, matched: LogIndex) {
        let may_pause = self.work.takes_shortcuts && self.stragglers.leaves_links_full();
        let round_trip = may_pause.then(|| self.work.behaviour.distance_to(from));
        self.pauses.on_accepted(now, from, matched, round_trip);
    }

    pub(super) fn update_pauses(&mut self, now: Instant) {
        if !self.work.is_leader() {
            self.pauses = Pauses::default();
            return self.work.admission.set_paused(false);
        }
        let indexes = [self.raft.commit(), self.raft.last_index()];
        let reach = || self.work.behaviour.distance_to_majority();
        let is_paused = self.pauses.update(now, indexes, reach);
        self.work.admission.set_paused(is_paused);
    }

    fn on_dequeued(&mut self, pending: &Pending<C::Writer>) {
        if let Origin::Peer { .. } = pending.origin {
            self.queued_for_peers -= pending.data.len();
        }
    }

    fn execute(&mut self, now: Instant, pending: Pending<C::Writer>) {
        let Pending { data, id, origin } = pending;
        let bytes = data.len();
        let user = match self.work.is_leader() {
            true => UserId::NONE,
            false => user_of_caller(&origin),
        };
        match origin {
            Origin::Own {
                may_forward,
                awaiting,
                ..
            } => match self.append_or_forward(now, data, may_forward) {
                Ok(leader) => (self.work.entries).wait_for_command(id.request, leader, awaiting),
                Err(error) => return self.work.fail(now, awaiting, error),
            },
            Origin::Peer { stream, term, .. } => {
                // Otherwise it is too late: the peer may have proposed the command again.
                if !self.streams.may_append(id.origin, stream, term, &self.raft) {
                    return self.refuse(id, Refusal::NotLeader);
                }
                if let Err(error) = self.append(now, data) {
                    return self.refuse(id, refusal_for(&error));
                }
                self.plan_announcement(now, id.origin);
            }
        }
        self.work.admission.on_admitted(now, id, user, bytes);
    }

    /// Returns the leader and its term.
    fn append_or_forward(
        &mut self,
        now: Instant,
        data: Bytes,
        may_forward: bool,
    ) -> Result<(MemberId, Term), WriteError> {
        let (me, term) = (self.work.me, self.work.term);
        match self.work.leader {
            Some(leader) if leader != me && may_forward => {
                self.work.send_to(leader, Outgoing::Command(data, term));
                Ok((leader, term))
            }
            Some(leader) if leader != me => Err(WriteError::Refused(Refusal::NotLeader)),
            Some(_) | None => Ok((me, self.append(now, data)?)),
        }
    }

    fn refuse(&mut self, id: ClientRequestId, refusal: Refusal) {
        (self.work).send_to(id.origin, Outgoing::Refusal(id.request, refusal));
    }

    fn append(&mut self, now: Instant, data: Bytes) -> Result<Term, WriteError> {
        // Writes that free space are always accepted. The reserve provides space for them.
        if !self.accepts_new_data() && command::adds_data(&data) {
            return Err(WriteError::Refused(Refusal::NoSpace));
        }
        if self.has_apply_backlog() {
            return Err(WriteError::Refused(Refusal::TooManyRequests));
        }
        self.write_held_windows(now);
        let proposed = self.work.lease_clock.propose(now, &mut self.raft, data);
        proposed.map(|id| id.term).map_err(WriteError::Raft)
    }

    /// Returns true if so many entries wait to be applied that commands are refused.
    fn has_apply_backlog(&self) -> bool {
        let unapplied = self.raft.commit().0.saturating_sub(self.work.applied.0);
        unapplied > UNAPPLIED_MAX || self.raft.is_apply_behind()
    }

    /// Appends the value of the lease clock now and then while there are leases, if this member leads.
    pub(super) fn advance_lease_clock(&mut self, now: Instant, facts: Facts) {
        // Renewals are refused, too. Without commits, a long backlog counts as an outage.
        self.work.has_apply_backlog = self.has_apply_backlog();
        if self.work.has_apply_backlog {
            self.work.behaviour.disturb();
            return;
        }
        let before = self.raft.last_index();
        let demand = ClockDemand {
            first_deadline_ms: facts.first_lease_deadline_ms,
            is_calm: self.work.behaviour.is_calm(),
        };
        if self.work.lease_clock.tick(now, &mut self.raft, demand) > 0 {
            self.work.observe(Observed::LeasesRestarted);
        }
        if self.raft.last_index() > before {
            self.write_held_windows(now);
        }
    }
}

fn user_of_caller<W>(origin: &Origin<W>) -> UserId {
    match origin {
        Origin::Own { caller, .. } => UserId(caller >> CALLER_CONNECTION_BITS),
        Origin::Peer { .. } => UserId::NONE,
    }
}

/// A leader identifies users by name, because a forwarded command has no caller. Otherwise a user would gain turns
/// by connecting to every member.
fn user_of_command(data: &[u8]) -> UserId {
    let Some(Login::User { name, .. }) = command::decode_login(data) else {
        return UserId::NONE;
    };
    UserId(BuildHasherDefault::<DefaultHasher>::new().hash_one(name))
}

fn has_left<W: Waiter>(pending: &Pending<W>) -> bool {
    matches!(&pending.origin, Origin::Own { awaiting: Awaiting::Client(client), .. } if !client.is_waiting())
}

fn refusal_for(error: &WriteError) -> Refusal {
    match error {
        WriteError::Refused(refusal) => *refusal,
        WriteError::Raft(ProposeError::TooManyUncommitted { .. }) => Refusal::TooManyRequests,
        WriteError::Raft(_) | WriteError::FateUnknown => Refusal::NotLeader,
    }
}
