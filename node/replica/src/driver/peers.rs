//! The driver's handling of messages, reports and connection events of peers.

use raftery_behaviour::Event;
use raftery_raft::{DiskRollback, MemberId, PeerMessage, StepError};
use tracing::{debug, info, warn};

use super::{Driver, ExitReason};
use crate::transport::{PeerEvent, Refusal};

impl Driver {
    pub(super) fn on_peer_event(&mut self, event: PeerEvent) -> Option<ExitReason> {
        match event {
            PeerEvent::Message(message) => self.on_message(message),
            PeerEvent::UnknownSender { id, answers } => {
                self.effects.transport.on_unknown_sender(id, answers);
            }
            PeerEvent::Connected {
                id,
                start,
                leader_log_end,
                handled,
            } => {
                self.claims.on_accepted(id);
                if let Some(leader_log_end) = leader_log_end {
                    self.effects.entries.on_connected(id, leader_log_end);
                }
                self.effects.behaviour.on_peer_connected(id, start);
                self.effects.lease_clock.on_peer_connected();
                let _ = handled.send(());
            }
            PeerEvent::StreamBroke { id, handled } => {
                self.claims.on_disconnected(id);
                self.effects.entries.on_disconnected(id);
                let _ = handled.send(());
            }
            PeerEvent::PingAnswered { id, took } => {
                self.effects.behaviour.on_ping_answered(id, took);
            }
            PeerEvent::DiskSpace { id, is_full: true } => {
                if self.space.full_peers.insert(id) {
                    self.effects.behaviour.on_event(id, Event::DiskFilled);
                }
            }
            PeerEvent::DiskSpace { id, is_full: false } => {
                self.space.full_peers.remove(&id);
            }
            PeerEvent::Report { id, report } => self.effects.behaviour.on_report(id, *report),
            PeerEvent::Refused { by, refusals } => {
                for (request, refusal) in refusals {
                    if let Some(client) = self.effects.entries.on_refused(by, request) {
                        let _ = client.send(Err(refusal.into()));
                    }
                }
            }
            PeerEvent::Overflowed { from, requests } => {
                for request in requests {
                    let refusal = Refusal::TooManyRequests;
                    self.effects.transport.refuse(from, request, refusal);
                }
            }
            PeerEvent::RollbackClaimed { by, evidence } => match evidence {
                DiskRollback::LogEndsEarly { term, .. } => {
                    self.claims.on_rolled_back(by, term, evidence);
                }
                DiskRollback::BootCounterWentBack | DiskRollback::KnownBeforeStart => {
                    self.record_rollback(evidence);
                }
            },
            // A survivor is alone, so nobody could confirm its claim. The claim isn't stored, so a false
            // one ends when its sender does.
            PeerEvent::LineageEnded { by } => {
                info!(%by, "a peer has left this member's lineage after a lost quorum");
                return Some(ExitReason::LineageEnded);
            }
            PeerEvent::RemovalClaimed { by } => return self.on_removal_claimed(by),
        }
        None
    }

    fn on_removal_claimed(&mut self, by: MemberId) -> Option<ExitReason> {
        let now = self.now();
        let me = self.effects.me;
        let membership = self.raft.status().membership;
        let others = membership.members().filter(|id| *id != me).collect();
        if !self.claims.on_removed(now, by, &others) {
            debug!(%by, "a peer claims that this member was removed; waiting for another peer to confirm it");
            return None;
        }
        info!(%by, "this member was removed from the cluster, as other members confirm");
        Some(ExitReason::Removed)
    }

    /// If the leader claims that this member has lost acknowledged entries, records the rollback in
    /// Raft.
    pub(super) fn check_claims(&mut self) {
        let (term, leader) = (self.effects.term, self.effects.leader);
        if let Some(evidence) = self.claims.rollback(term, leader) {
            self.record_rollback(evidence);
        }
    }

    fn record_rollback(&mut self, evidence: DiskRollback) {
        let now = self.now();
        self.raft.on_rolled_back(now, evidence);
    }

    pub(super) fn on_message(&mut self, message: PeerMessage) {
        let now = self.now();
        self.effects.behaviour.on_receive(now, &message);
        match self.raft.step(now, message) {
            Ok(()) => {}
            Err(
                error @ (StepError::WrongReceiver { .. }
                | StepError::Removed { .. }
                | StepError::NotMember { .. }),
            ) => {
                debug!(%error, "message refused");
            }
            Err(error @ StepError::Malformed { .. }) => {
                self.effects.metrics.malformed_messages.inc();
                warn!(%error, "malformed message refused");
            }
        }
    }
}
