//! Executes the decisions of [`BehaviourTracker`](crate::behaviour::BehaviourTracker).

use std::collections::BTreeMap;

use raftery_behaviour::{self as behaviour, Score};
use raftery_ledger::LedgerBatch;
use raftery_raft::{Instant, MemberId, TransferError};
use tracing::{debug, info, warn};

use super::Driver;
use crate::behaviour::WindowEnd;
use crate::clients::Clients;
use crate::effect::Observed;
use crate::link::Outgoing;

impl<C: Clients> Driver<C> {
    /// Begins to transfer leadership.
    ///
    /// # Errors
    /// If this member doesn't lead, or `to` is no voter.
    pub fn transfer_leader(&mut self, now: Instant, to: MemberId) -> Result<(), TransferError> {
        self.write_held_windows(now);
        self.raft.transfer_leader(now, to)
    }

    pub(super) fn adjust_timers(&mut self, now: Instant) {
        if let Some(timers) = self.work.behaviour.adjust_timers(now, &mut self.raft) {
            debug!(?timers, "timers adjusted to measured delays");
            self.work.observe(Observed::Timers(timers));
        }
    }

    /// Runs the behaviour tracker. The driver calls this each turn.
    pub(super) fn update_behaviour(&mut self, now: Instant, wall_clock_ms: u64) {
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
        match behaviour.end_window(now, &self.raft, &self.settings, wall_clock_ms) {
            Some(WindowEnd::Report(leader, report)) => {
                (self.work).send_to(leader, Outgoing::Report(Box::new(report)));
            }
            // On full disks, the remaining space is reserved for operations that free space.
            Some(WindowEnd::Propose(batch)) if self.accepts_new_data() => {
                self.record_window(now, batch);
            }
            Some(WindowEnd::Propose(_)) | None => {}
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
    /// transfers leadership if only it is slow.
    pub fn on_scores_changed(
        &mut self,
        now: Instant,
        scores: &BTreeMap<behaviour::MemberId, Score>,
    ) {
        let full = &self.space.full_peers;
        let has_space = |id| !full.contains(&id);
        let behaviour = &mut self.work.behaviour;
        match behaviour.act_on_scores(now, &mut self.raft, scores, has_space) {
            Some((to, Ok(()))) => info!(%to, "transferring leadership: only this member is slow"),
            Some((to, Err(error))) => debug!(%to, %error, "cannot transfer leadership"),
            None => {}
        }
    }
}
