//! Executes the decisions of [`BehaviourTracker`](super::behaviour::BehaviourTracker).

use std::collections::BTreeMap;

use raftery_behaviour::{self as behaviour, Score};
use raftery_ledger::LedgerBatch;
use raftery_raft::Instant;
use tracing::{debug, info, warn};

use super::Driver;
use super::behaviour::WindowEnd;
use crate::clock;

impl Driver {
    /// Runs the behaviour tracker. The driver calls this each turn.
    pub(super) fn update_behaviour(&mut self) {
        let now = self.effects.now;
        let behaviour = &mut self.effects.behaviour;
        if let Some((stalled_for, successor)) =
            behaviour.step_down_if_disk_stalled(now, &mut self.raft)
        {
            self.effects.metrics.disk_step_downs.inc();
            warn!(
                ?successor,
                ?stalled_for,
                "disk stalled while a majority makes progress: stepping down as leader"
            );
        }
        if let Some(timers) = behaviour.adjust_timers(now, &mut self.raft) {
            debug!(?timers, "timers adjusted to measured delays");
            self.effects.metrics.set_timers(timers);
        }
        match behaviour.end_window(now, &self.raft, &self.settings, clock::wall_clock_ms()) {
            Some(WindowEnd::Report(leader, report)) => {
                self.effects.transport.send_report(leader, report);
            }
            // On full disks, the remaining space is reserved for operations that free space.
            Some(WindowEnd::Propose(batch)) if self.accepts_new_data() => {
                self.record_window(now, batch);
            }
            Some(WindowEnd::Propose(_)) | None => {}
        }
    }

    fn record_window(&mut self, now: Instant, batch: LedgerBatch) {
        let behaviour = &mut self.effects.behaviour;
        match behaviour.record_window(now, &mut self.raft, batch, &self.settings) {
            Ok(Some(own)) => self.effects.metrics.verdicts.record(own.verdict.points),
            Ok(None) => {}
            Err(error) => {
                debug!(%error, "cannot propose the ledger batch; this window is not recorded");
            }
        }
    }

    /// Appends the windows that wait for another write. Call this before each one, so that they share its sync.
    pub(super) fn write_held_windows(&mut self, now: Instant) {
        if self.effects.behaviour.holds_windows() && self.accepts_new_data() {
            // After an error they go on waiting.
            let _ = (self.effects.behaviour).write_held_windows(now, &mut self.raft);
        }
    }

    /// Updates the order of successors, and transfers leadership if only this member is slow.
    pub(super) fn act_on_scores(
        &mut self,
        now: Instant,
        scores: &BTreeMap<behaviour::MemberId, Score>,
    ) {
        let full = &self.space.full_peers;
        let has_space = |id| !full.contains(&id);
        let behaviour = &mut self.effects.behaviour;
        match behaviour.act_on_scores(now, &mut self.raft, scores, has_space) {
            Some((to, Ok(()))) => info!(%to, "transferring leadership: only this member is slow"),
            Some((to, Err(error))) => debug!(%to, %error, "cannot transfer leadership"),
            None => {}
        }
    }
}
