//! Compares the messages of peers with this member's log, by the rules of module `divergence`.

use std::collections::BTreeMap;

use raftery_raft::{Instant, LogId, MemberId, MessageBody, PeerMessage, StepError, Term};
use raftery_state::Leadership;
use raftery_state::command::{self, Command, NO_CLIENT};
use tracing::{debug, error, warn};

use super::Driver;
use crate::clients::Clients;
use crate::divergence::{Comparison, Divergence, Marks, Proof, Stamp};
use crate::effect::Effect;

/// What the driver knows about the trustworthiness of its log.
#[derive(Debug)]
pub(super) struct Trust {
    /// The command with which this process marks the terms that it leads.
    pub(super) mark: bytes::Bytes,
    /// The leaders whose uncommitted entries have contradicted this member's committed ones, with their last such term.
    contradicted_by: BTreeMap<MemberId, Term>,
    pub(super) divergence: Option<Divergence>,
}

impl Trust {
    /// No other process of any member may have the same `id`.
    pub(super) fn new(id: u64) -> Self {
        let mark = command::encode(NO_CLIENT, &Command::MarkLeadership { id });
        Self {
            mark: mark.expect("a number always encodes"),
            contradicted_by: BTreeMap::new(),
            divergence: None,
        }
    }
}

impl<C: Clients> Driver<C> {
    /// Called before the first turn, with the leaderships in the applied state.
    pub(super) fn set_leaderships(&mut self, leaderships: &[Leadership]) {
        let index = self.work.applied;
        let term = self.raft.term_at(index).unwrap_or_default();
        self.work.marks = Marks::new(LogId { term, index }, Some(leaderships));
    }

    /// Like [`Driver::on_message`], for a message that came with a stamp.
    ///
    /// # Errors
    /// If Raft refuses the message.
    pub(super) fn on_stamped(
        &mut self,
        now: Instant,
        message: PeerMessage,
        stamp: Stamp,
    ) -> Result<(), StepError> {
        self.receive(now, message, Proof::Stamp(stamp))
    }

    /// Like [`Driver::on_message`], for a received snapshot whose state has these leaderships.
    ///
    /// # Errors
    /// If Raft refuses the message.
    pub(super) fn on_snapshot(
        &mut self,
        now: Instant,
        message: PeerMessage,
        leaderships: &[Leadership],
    ) -> Result<(), StepError> {
        self.receive(now, message, Proof::Snapshot(leaderships))
    }

    /// Returns why this member is quarantined, if it is.
    #[must_use]
    pub fn divergence(&self) -> Option<Divergence> {
        self.trust.divergence
    }

    /// Ends this member's part in Raft for good. The host calls this after a start if it has stored a proof.
    pub(super) fn quarantine(&mut self, now: Instant, divergence: Divergence) {
        let Divergence {
            leader,
            own,
            theirs,
        } = divergence;
        error!(
            %leader, %own, %theirs,
            "this member is quarantined: its committed entries contradict those of the cluster, and it may hold the only \
             copy of acknowledged writes. Save a snapshot of it, then follow the runbook for RafteryMemberQuarantined"
        );
        self.trust.divergence = Some(divergence);
        self.raft.withdraw(now);
    }

    /// Passes a message to Raft, unless it belongs to another history.
    pub(super) fn receive(
        &mut self,
        now: Instant,
        mut message: PeerMessage,
        proof: Proof<'_>,
    ) -> Result<(), StepError> {
        let is_candidate = matches!(
            message.body,
            MessageBody::PreVote { .. } | MessageBody::Vote { .. }
        );
        // A leader that was heard in this turn ends the wait, too.
        let is_waiting = !self.update_vote_floor(now);
        // A member that has learned of its removal in this turn would ignore entries that it has acknowledged.
        let is_removed = self.raft.membership().removed.contains(&self.work.me);
        if self.trust.divergence.is_some() || (is_candidate && (is_waiting || is_removed)) {
            return Ok(());
        }
        if message.to == self.work.me && !self.fits_history(now, &message, proof, is_candidate) {
            return Ok(());
        }
        if let MessageBody::InstallSnapshot { .. } = message.body
            && !self.raft.is_installing()
        {
            self.work.marks.on_snapshot_accepted(match proof {
                Proof::Snapshot(marks) => Some(marks),
                Proof::Missing | Proof::Stamp(_) => None,
            });
        }
        if !self.withhold_adoption(&mut message) {
            return Ok(());
        }
        self.work.behaviour.on_receive(now, &message);
        if let MessageBody::AppendAccepted { matched, .. } = message.body
            && message.term == self.work.term
            && self.raft.membership().contains(message.from)
        {
            self.on_accepted(now, message.from, matched);
        }
        self.new_reads += usize::from(matches!(message.body, MessageBody::ReadIndex { .. }));
        self.raft.step(now, message)
    }

    /// Returns true if `peer` has led with entries that this member can't accept, and neither has committed anything
    /// since. Its heartbeats and its long log would keep the members that agree from electing one of their own.
    fn shuns(&self, peer: MemberId, proof: Proof<'_>) -> bool {
        let (Some(term), Proof::Stamp(stamp)) = (self.trust.contradicted_by.get(&peer), proof)
        else {
            return false;
        };
        stamp.at.term.max(self.raft.commit_id().term) < *term
    }

    /// Acts on a difference between the logs. Returns true if Raft may see the message.
    fn fits_history(
        &mut self,
        now: Instant,
        message: &PeerMessage,
        proof: Proof<'_>,
        is_candidate: bool,
    ) -> bool {
        self.work.marks.update(&self.raft);
        let comparison = self.work.marks.compare(&self.raft, &message.body, proof);
        if comparison == Comparison::Consistent {
            return !self.shuns(message.from, proof);
        }
        let (from, term) = (message.from, self.raft.term());
        let is_from_own_leader = !is_candidate
            && (message.term > term || self.raft.known_leader().is_none_or(|id| id == from));
        match comparison {
            // Raft tells a deposed leader that its term is over, and elections don't depend on uncommitted marks.
            Comparison::ForeignFrom(_) if is_candidate || message.term < term => return true,
            Comparison::Contradicts if message.term < term => return true,
            Comparison::ForeignFrom(first) if is_from_own_leader => {
                warn!(%first, leader = %from, "dropping uncommitted entries: their term has had two leaders");
                self.raft.discard_from(now, first);
                self.work.marks.update(&self.raft);
                // Other entries may differ, too.
                return self.fits_history(now, message, proof, is_candidate);
            }
            // A quarantine is for good, so only a known member may cause it, or one that a witness has named.
            Comparison::Diverged(theirs)
                if is_from_own_leader
                    && (self.raft.membership().contains(from) || self.restores.asks(from)) =>
            {
                let divergence = Divergence {
                    leader: from,
                    own: self.raft.commit_id(),
                    theirs,
                };
                self.quarantine(now, divergence);
                self.work.effects.push(Effect::Quarantine(divergence));
            }
            Comparison::Contradicts
                if is_from_own_leader
                    && self.trust.contradicted_by.get(&from) < Some(&message.term) =>
            {
                self.trust.contradicted_by.insert(from, message.term);
                warn!(
                    leader = %from,
                    "the leader's new entries contradict this member's committed entries, so this member ignores \
                     them. A volume may have been restored. Start all members, and keep this member's data"
                );
            }
            _ => {
                debug!(%from, ?comparison, "ignoring a message that contradicts this member's log");
            }
        }
        false
    }
}

#[cfg(test)]
mod history_test;
