//! Executes the decisions of [`BehaviourTracker`](crate::behaviour::BehaviourTracker).

use std::collections::BTreeMap;

use raftery_behaviour::{self as behaviour, Mandate, Score};
use raftery_ledger::LedgerBatch;
use raftery_raft::{Instant, MemberId, TransferError};
use tracing::{debug, info, warn};

use super::Driver;
use crate::behaviour::WindowEnd;
use crate::clients::Clients;
use crate::effect::Observed;
use crate::link::Outgoing;
use crate::reports::Note;
use crate::successors::successors;

impl<C: Clients> Driver<C> {
    /// Begins to transfer leadership.
    ///
    /// # Errors
    /// If this member doesn't lead, or `to` is no voter.
    pub fn transfer_leader(&mut self, now: Instant, to: MemberId) -> Result<(), TransferError> {
        self.write_held_windows(now);
        self.raft.transfer_leader(now, to)
    }

    /// Like [`Driver::transfer_leader`], for a person's choice: `to` keeps leadership although others are nearer.
    ///
    /// # Errors
    /// As [`Driver::transfer_leader`].
    pub fn choose_leader(&mut self, now: Instant, to: MemberId) -> Result<(), TransferError> {
        self.transfer_leader(now, to)?;
        if to != self.work.me {
            let mandate = Mandate::Chosen(self.work.behaviour.reach_micros(to));
            (self.work).send_to(to, Outgoing::Note(Note::TakeOver(mandate)));
        }
        Ok(())
    }

    /// Returns the other voters if this member leads, the best successor first.
    #[must_use]
    pub fn successors(&self) -> Vec<MemberId> {
        let mut preferred = self.work.behaviour.preferred().to_vec();
        preferred.sort_by_key(|id| self.damaged_peers.contains(id));
        successors(&self.raft.status(), &preferred)
    }

    /// Makes this member keep leadership despite slow links or a lack of CPU time.
    pub fn disable_placement(&mut self) {
        self.work.behaviour.disable_placement();
    }

    /// Called after a start that isn't the member's first.
    pub fn on_restarted(&mut self) {
        self.work.behaviour.service.on_restarted();
        self.begin_inquiry();
    }

    /// Called before the first turn if the earlier process has stopped as it was asked to.
    pub fn on_planned_restart(&mut self) {
        self.work.behaviour.service.on_planned_restart();
    }

    /// Tells all members that this one is about to stop, so that its absence counts as planned.
    pub(super) fn announce_stop(&mut self, now: Instant) {
        let me = self.work.me;
        self.work.behaviour.peers().on_stopping(now, me);
        for peer in self.raft.membership().members().filter(|id| *id != me) {
            self.work.send_to(peer, Outgoing::Note(Note::Stopping));
        }
    }

    pub(super) fn adjust_timers(&mut self, now: Instant) {
        if let Some(timers) = self.work.behaviour.adjust_timers(now, &mut self.raft) {
            debug!(?timers, "timers adjusted to measured delays");
            self.work.observe(Observed::Timers(timers));
        }
    }

    /// Runs the behaviour tracker. The driver calls this each turn.
    pub(super) fn update_behaviour(&mut self, now: Instant, wall_clock_ms: u64, has_hung: bool) {
        for peer in self.work.behaviour.on_turn(now, &self.raft, has_hung) {
            match self.work.leader {
                Some(leader) if leader != self.work.me => {
                    if leader != peer {
                        self.work
                            .send_to(leader, Outgoing::Note(Note::Misses(peer)));
                    }
                }
                _ => self.work.behaviour.on_missed(self.work.me, peer),
            }
        }
        let behaviour = &mut self.work.behaviour;
        if let Some((stalled_for, successor)) =
            behaviour.step_down_if_disk_stalled(now, &mut self.raft)
        {
            self.work.observe(Observed::SteppedDown);
            warn!(
                ?successor,
                ?stalled_for,
                "disk stalled while a majority makes progress: stepping down as leader"
            );
        }
        let behaviour = &mut self.work.behaviour;
        match behaviour.end_window(now, &mut self.raft, &self.settings, wall_clock_ms) {
            Some(WindowEnd::Report(leader, report, service)) => {
                (self.work).send_to(leader, Outgoing::Report(Box::new(report)));
                (self.work).send_to(leader, Outgoing::Note(Note::Service(service)));
            }
            Some(WindowEnd::Propose(batch, shedding)) => {
                if let Some((id, felt)) = shedding {
                    (self.work).send_to(MemberId(id.0), Outgoing::Note(Note::Shed(felt)));
                }
                // On full disks, the remaining space is reserved for operations that free space.
                if self.accepts_new_data() {
                    self.record_window(now, batch);
                }
            }
            None => {}
        }
    }

    fn record_window(&mut self, now: Instant, batch: LedgerBatch) {
        let behaviour = &mut self.work.behaviour;
        match behaviour.record_window(now, &mut self.raft, batch, &self.settings) {
            Ok(Some(own)) => self.work.observe(Observed::Judged(own.verdict.points)),
            Ok(None) => {}
            Err(error) => {
                debug!(%error, "cannot propose the ledger batch; this window is not recorded");
            }
        }
    }

    /// Appends the windows that wait for another write. Call this before each one, so that they share its sync.
    pub(super) fn write_held_windows(&mut self, now: Instant) {
        if self.work.behaviour.holds_windows() && self.accepts_new_data() {
            // After an error they go on waiting.
            let _ = (self.work.behaviour).write_held_windows(now, &mut self.raft);
        }
    }

    /// Called when another window's verdicts are applied. A leader updates the order of its successors, and
    /// transfers leadership if it is slow.
    pub fn on_scores_changed(
        &mut self,
        now: Instant,
        scores: &BTreeMap<behaviour::MemberId, Score>,
    ) {
        let full = &self.space.full_peers;
        let can_lead = |id| !full.contains(&id) && !self.damaged_peers.contains(&id);
        let behaviour = &mut self.work.behaviour;
        let Some(to) = behaviour.act_on_scores(
            now,
            &mut self.raft,
            scores,
            &self.settings.scoring,
            can_lead,
        ) else {
            return;
        };
        if let Err(error) = self.raft.transfer_leader(now, to) {
            return debug!(%to, %error, "cannot transfer leadership");
        }
        if let Some(found) = behaviour.misplacement() {
            let (own_micros, best_micros) = (found.own_micros, found.best_micros);
            info!(
                %to, own_micros, best_micros,
                "transferring leadership: this member reaches a majority late because of {}", found.cause
            );
            let note = Note::TakeOver(Mandate::Relieves(own_micros));
            self.work.send_to(to, Outgoing::Note(note));
        } else {
            info!(%to, "transferring leadership: this member's disk is slow");
        }
        self.work.observe(Observed::HandedOver);
    }
}
