//! Inputs from peers, and from the connections to them.

use std::time::Duration;

use raftery_behaviour::Event;
use raftery_raft::{DiskRollback, Instant, LogId, MemberId, PeerMessage, StepError};

use super::Driver;
use crate::clients::{Clients, WriteError};
use crate::divergence::Proof;
use crate::effect::Effect;
use crate::link::Refusal;
use crate::reports::Note;

/// So many refused connections show that the leader is gone. Its last messages may arrive after the first ones. If
/// it is still heard after all of them, it only can't be called.
const REFUSALS_MAX: u32 = 3;
/// A request to shed clients holds for so many windows. That outlasts a link that flaps, and a change of leader.
const SHED_WINDOWS: u32 = 10;

impl<C: Clients> Driver<C> {
    /// Called when a Raft message has arrived.
    ///
    /// # Errors
    /// If Raft refuses the message.
    pub fn on_message(&mut self, now: Instant, message: PeerMessage) -> Result<(), StepError> {
        self.receive(now, message, Proof::Missing)
    }

    /// Called when `from` has opened a data stream to this member. A later stream has a higher number. Commands
    /// from its earlier streams are refused from now on. Returns the last entry of the log if this member leads.
    pub fn on_stream_opened(&mut self, from: MemberId, stream: u64) -> Option<LogId> {
        self.streams.on_opened(from, stream, &self.raft)
    }

    /// Returns true if `from` hasn't opened a later stream.
    #[must_use]
    pub fn is_newest_stream(&self, from: MemberId, stream: u64) -> bool {
        self.streams.is_newest(from, stream)
    }

    /// Called before the first turn of a member's first start. A founder then listens for a leader, and for evidence
    /// that its disk was rolled back, only until all other voters have answered that they don't lead.
    pub fn on_first_start(&mut self) {
        if self.raft.status().term == raftery_raft::Term(1) {
            let mut voters = self.raft.membership().voters.clone();
            voters.remove(&self.work.me);
            self.awaited_founders = Some(voters);
        }
    }

    /// Called when `peer` has accepted this member's data stream, before anything is sent on it. `start` identifies
    /// the peer's process. `leader_log_end` is its result of [`Driver::on_stream_opened`].
    pub fn on_connected(
        &mut self,
        now: Instant,
        peer: MemberId,
        start: u64,
        leader_log_end: Option<LogId>,
    ) {
        self.claims.on_accepted(peer);
        self.restores.on_connected(peer);
        self.stragglers.on_interrupted(peer);
        if let Some(end) = leader_log_end {
            self.work.entries.on_connected(peer, end);
        } else if let Some(voters) = &mut self.awaited_founders {
            voters.remove(&peer);
        }
        self.work.behaviour.on_peer_connected(now, peer, start);
        self.work.lease_clock.on_peer_connected();
    }

    /// Called when the data stream to `peer` has broken, before the next one is opened.
    pub fn on_disconnected(&mut self, now: Instant, peer: MemberId) {
        self.claims.on_disconnected(peer);
        self.restores.on_disconnected(peer);
        self.work.entries.on_disconnected(peer);
        if self.work.leader == Some(peer) {
            self.work.admission.forget_until(now);
            self.refusing_leader = Some((peer, 0));
        }
    }

    pub(super) fn on_connection_refused(&mut self, now: Instant, peer: MemberId) {
        if let Some((leader, refusals)) = &mut self.refusing_leader
            && *leader == peer
            && *refusals < REFUSALS_MAX
        {
            *refusals += 1;
            self.raft.on_peer_gone(now, peer);
        }
    }

    pub(super) fn on_note(&mut self, now: Instant, from: MemberId, note: Note) {
        match note {
            Note::Service(service) => self.work.behaviour.on_service(now, from, service),
            Note::Stopping => self.work.behaviour.peers().on_stopping(now, from),
            Note::Misses(peer) => self.work.behaviour.on_missed(from, peer),
            Note::Durable(last) => self.raft.on_announced(from, last),
            // The heartbeat that has made the leader known may belong to this turn.
            _ if self.raft.status().leader != Some(from) => {}
            Note::Shed(felt) => {
                self.asked_to_shed = Some((felt, now + self.settings.window() * SHED_WINDOWS));
            }
            Note::TakeOver(mandate) => self.work.behaviour.on_mandate(mandate),
        }
    }

    /// Called when `peer` has answered a ping after the time `took`.
    pub fn on_ping_answered(&mut self, now: Instant, peer: MemberId, took: Duration) {
        self.announcements.on_round_trip(peer, took);
        self.work.behaviour.on_ping_answered(now, peer, took);
    }

    /// Called when a peer tells that data is still arriving. A leader that only waits for that hasn't stalled.
    pub fn on_data_arriving(&mut self, now: Instant) {
        if self.work.applied >= self.raft.commit() {
            self.raft.on_apply_progress(now);
        }
    }

    /// Called while a large message of `from` arrives. A follower that only waits for that isn't stuck.
    pub fn on_receiving(&mut self, from: MemberId) {
        let is_idle = self.work.applied >= self.raft.commit() && self.has_space();
        if is_idle && self.work.leader == Some(from) {
            self.work.pace.on_receiving();
        }
    }

    pub(super) fn on_peer_space(&mut self, peer: MemberId, is_full: bool) {
        if !is_full {
            self.space.full_peers.remove(&peer);
        } else if self.space.full_peers.insert(peer) {
            self.work.behaviour.on_event(peer, Event::DiskFilled);
        }
    }

    /// Called when a command that was meant for `by` was refused by it, or was never sent.
    pub fn on_refused(&mut self, now: Instant, by: MemberId, request: u64, refusal: Refusal) {
        if self.work.leader == Some(by) {
            let id = self.own_id(request);
            self.work.admission.forget(id);
        }
        if let Some(awaiting) = self.work.entries.on_refused(by, request) {
            self.work.fail(now, awaiting, WriteError::Refused(refusal));
        }
    }

    /// Called when `by` tells the result of renewals that this member has forwarded. Only the leader is believed.
    pub fn on_renewed_by(&mut self, now: Instant, by: MemberId, request: u64, ttls: &[u64]) {
        if self.work.leader == Some(by) {
            self.answer_renewals(now, request, ttls);
        }
    }

    pub(super) fn answer_renewals(&mut self, now: Instant, request: u64, ttls: &[u64]) {
        let work = &mut self.work;
        let answer = |client, ttls| work.effects.push(Effect::Renewed(client, ttls));
        work.renewals.on_renewed(now, request, ttls, answer);
    }

    /// Called when `by` claims that this member's disk was rolled back. The proof of a later start must be checked.
    pub fn on_rollback_claimed(&mut self, now: Instant, by: MemberId, evidence: DiskRollback) {
        match evidence {
            DiskRollback::LogEndsEarly { term, .. } => {
                self.claims.on_rolled_back(by, term, evidence);
            }
            _ if !self.restores.heeds(by) => {}
            DiskRollback::BootCounterWentBack
            | DiskRollback::LostCommitted { .. }
            | DiskRollback::KnownBeforeStart => {
                self.raft.on_rolled_back(now, evidence);
            }
        }
    }

    /// Called when `by` claims that this member was removed. Returns true if that is to be believed.
    #[must_use]
    pub fn on_removal_claimed(&mut self, now: Instant, by: MemberId) -> bool {
        let members = self.raft.membership().members();
        let others = members.filter(|id| *id != self.work.me).collect();
        self.claims.on_removed(now, by, &others)
    }

    /// If the leader claims that this member has lost acknowledged entries, records the rollback in
    /// Raft.
    pub(super) fn check_claims(&mut self, now: Instant) {
        if let Some(evidence) = self.claims.rollback(self.work.term, self.work.leader) {
            self.raft.on_rolled_back(now, evidence);
        }
    }
}
