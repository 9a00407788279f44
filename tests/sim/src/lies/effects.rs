//! Passes inputs to the drivers, and executes their effects on the log and the state.

use raftery_driver::{Committed, Effect, Input, Response};
use raftery_raft::PersistBatch;
use raftery_state::{Leadership, LogCut, log_id};

use super::member::Call;
use super::{Checked, Cluster, Occurrence, ProcessEvent, disk_violation, id, number};
use crate::faults::micros;
use crate::inputs::InputCounts;
use crate::member::Patient;
use crate::store_maintenance::MaintenanceStep;

const OLD_ENTRIES_BYTES_MAX: usize = 1 << 10;

impl Cluster<'_> {
    pub(super) fn handle(&mut self, at: usize, event: ProcessEvent) -> Checked {
        let member = &mut self.members[at];
        let process = member.process.as_mut().expect("it runs");
        match event {
            ProcessEvent::Crash => self.crash(at),
            _ if process.is_exiting => {}
            ProcessEvent::Turn if process.turn_at == Some(self.now) => {
                process.turn_at = None;
                self.step(at, Input::Tick)?;
                self.end_turn(at)?;
            }
            ProcessEvent::Turn => {}
            ProcessEvent::Synced(_) if process.is_disk_hanging => {}
            ProcessEvent::Synced(took) => {
                if let Some(seq) = member.volume.disk.end_sync().map_err(disk_violation)? {
                    self.input(at, Input::Durable(seq, took))?;
                }
                self.begin_sync(at)?;
                self.schedule(at, (4_000, 6_000), ProcessEvent::Seal);
            }
            ProcessEvent::Seal => member.volume.disk.seal().map_err(disk_violation)?,
            ProcessEvent::Apply => self.apply(at)?,
            ProcessEvent::Maintain => self.maintain_store(at)?,
            ProcessEvent::Install => self.install(at)?,
            ProcessEvent::OldEntries(to, entries) => {
                self.input(at, Input::OldEntries(to, entries))?;
            }
            ProcessEvent::StoreQuarantine => {
                member.volume.quarantine = process.node.driver.divergence();
            }
            ProcessEvent::StoreRecord => self.store_record(at),
            ProcessEvent::Proven(_) if process.is_disk_hanging => {}
            ProcessEvent::Proven(held) => member.volume.proven.push(held),
            ProcessEvent::CheckRollbackNoticed => self.check_rollback_noticed(at)?,
            ProcessEvent::Ask(round) => self.continue_round(at, round)?,
            ProcessEvent::Link(event) => self.on_link_event(at, event)?,
        }
        Ok(())
    }

    /// Passes an input to a driver without ending its turn.
    pub(super) fn step(&mut self, at: usize, input: Input<Call>) -> Checked<Response> {
        let process = self.members[at].process();
        if process.is_exiting {
            return Ok(Response::Done);
        }
        let response = process.node.driver.step(self.now, input);
        self.follow_commits(at)?;
        Ok(response)
    }

    /// Passes an input to a driver. As in the server, further inputs sometimes join the same turn.
    pub(super) fn input(&mut self, at: usize, input: Input<Call>) -> Checked<Response> {
        let response = self.step(at, input)?;
        if self.rng.u8(0..8) == 0 {
            let wait = micros(&mut self.rng, 1, 2_000);
            self.plan_turn(at, wait);
        } else {
            self.end_turn(at)?;
        }
        Ok(response)
    }

    pub(super) fn end_turn(&mut self, at: usize) -> Checked {
        let (now, process) = (self.now, self.members[at].process());
        if process.is_exiting {
            return Ok(());
        }
        // These runs have no wall clock, and snapshots arrive at once.
        let effects = process.node.end_turn(now, 0, false, true);
        let sleep = process.node.driver.sleep_time(now);
        self.plan_turn(at, sleep);
        self.follow_commits(at)?;
        self.update_links(at);
        for effect in effects {
            self.execute(at, effect)?;
        }
        let process = self.members[at].process();
        process.is_quarantined = process.node.driver.divergence().is_some();
        if process.node.driver.is_removed() {
            self.exit_as_removed(at);
        }
        self.close_links_to_removed(at);
        Ok(())
    }

    fn plan_turn(&mut self, at: usize, wait: std::time::Duration) {
        let (due, process) = (self.now + wait, self.members[at].process());
        if process.turn_at.is_none_or(|planned| due < planned) {
            process.turn_at = Some(due);
            self.schedule_at(at, due, ProcessEvent::Turn);
        }
    }

    fn execute(&mut self, at: usize, effect: Effect<Call>) -> Checked {
        let member = &mut self.members[at];
        match effect {
            Effect::Persist(batch) => self.persist(at, batch)?,
            Effect::CutLog(LogCut { evicted, base }) => {
                self.tally.count(Occurrence::LogCut);
                (member.volume.disk.cut(evicted, base)).map_err(disk_violation)?;
            }
            Effect::Send(to, outgoing) => self.send(at, number(to), outgoing)?,
            Effect::Apply(entries) => {
                let to_apply = &mut member.process().node.to_apply;
                let was_idle = to_apply.is_empty();
                to_apply.extend(entries);
                if was_idle {
                    let takes = self.usually((1, 200), (1_000, 50_000));
                    self.schedule(at, takes, ProcessEvent::Apply);
                }
            }
            Effect::Install(_) => self.schedule(at, (100, 50_000), ProcessEvent::Install),
            Effect::ReadOldEntries(to, wanted) => {
                self.tally.count(Occurrence::OldEntries);
                let read = (member.volume.disk).read_old_entries(to, wanted, OLD_ENTRIES_BYTES_MAX);
                let event = ProcessEvent::OldEntries(to, read.map_err(disk_violation)?);
                self.schedule(at, (100, 5_000), event);
            }
            Effect::SendSnapshot(to, term) => self.send_snapshot(at, number(to), term)?,
            Effect::ServeRead(Patient(call)) => {
                self.tally.count(Occurrence::Read);
                self.check_response(at, call)?;
            }
            Effect::Status(status) => {
                let (role, term, leader) = (status.role, status.term, status.leader);
                self.print(format_args!(
                    "{} is {role:?} in term {term}, leader {leader:?}",
                    id(at)
                ));
                self.check_vote_lost(at, status.rolled_back)?;
            }
            Effect::Volume(status) => self.on_volume_status(at, &status)?,
            // The server doesn't wait for this file either.
            Effect::Quarantine(proof) => {
                if proof.leader == id(at) {
                    self.check_own_quarantine(at, proof.theirs)?;
                }
                self.schedule(at, (1_000, 20_000), ProcessEvent::StoreQuarantine);
            }
            // Clients don't repeat their writes, and go on calling members that the server would protect from them.
            Effect::Fail(..) | Effect::Availability(_) | Effect::Shedding(_) => {}
            // These runs have no full disks and no leases, and count no events of the driver.
            Effect::ReleaseReserve | Effect::Renewed(..) | Effect::Observed(_) => {}
        }
        Ok(())
    }

    /// Returns the first range, and rarely the second one.
    pub(super) fn usually(&mut self, usual: (u64, u64), rare: (u64, u64)) -> (u64, u64) {
        if self.rng.u8(0..40) == 0 { rare } else { usual }
    }

    fn persist(&mut self, at: usize, batch: PersistBatch) -> Checked {
        for entry in &batch.entries {
            self.observe_written(entry);
        }
        for mark in batch.entries.iter().filter_map(Leadership::of) {
            let marks = &mut self.members[at].process().marks;
            let is_rival = |old: &mut Leadership| old.at().term == mark.at().term && *old != mark;
            let replaces = marks.extract_if(.., is_rival).count() > 0;
            marks.push(mark);
            if replaces {
                self.on_discarded(at);
            }
        }
        self.members[at].volume.disk.queue(batch);
        self.begin_sync(at)
    }

    /// The log has entries that look like those that replace them. Sometimes the store gets ahead of it for good.
    fn on_discarded(&mut self, at: usize) {
        self.tally.count(Occurrence::Discard);
        if self.has_ambushes && self.rng.bool() {
            self.tally.count(Occurrence::CrashAfterDiscard);
            self.members[at].process().is_disk_hanging = true;
            self.schedule(at, (10_000, 300_000), ProcessEvent::Crash);
        }
    }

    fn begin_sync(&mut self, at: usize) -> Checked {
        if (self.members[at].volume.disk.begin_sync()).map_err(disk_violation)? {
            let (from, to) = self.usually((500, 4_000), (10_000, 80_000));
            let takes = micros(&mut self.rng, from, to);
            self.schedule_at(at, self.now + takes, ProcessEvent::Synced(takes));
        }
        Ok(())
    }

    fn apply(&mut self, at: usize) -> Checked {
        while let Some(result) = self.members[at].process().node.apply_next() {
            let has_rot = self.members[at].volume.has_rot;
            let process = self.members[at].process();
            let Committed { entry, client } = match result {
                Ok((committed, _)) => committed,
                Err(error) if error.is_damage() && has_rot => {
                    process.node.to_apply[0].client = None;
                    let was_stalled = std::mem::replace(&mut process.is_stalled, true);
                    self.schedule(at, (50_000, 150_000), ProcessEvent::Apply);
                    if was_stalled {
                        return Ok(());
                    }
                    self.print(format_args!("{} stalls: {error}", id(at)));
                    self.tally.count(Occurrence::Stall);
                    break;
                }
                Err(error) => return Err(disk_violation(error)),
            };
            process.is_stalled = false;
            self.check_revision(at)?;
            if let Some(Patient(call)) = client {
                self.answer_exit_request(at, &entry);
                self.tally.count(Occurrence::Write);
                let committed = self.members[at].volume.committed;
                (self.histories).acknowledge(self.histories.up_to(committed, entry.id.index));
                self.check_response(at, call)?;
            }
        }
        let state = &mut self.members[at].process().node.state;
        state.store.flush().map_err(disk_violation)?;
        let applied = state.applied().index;
        self.report_state(at, Input::Applied(applied))
    }

    fn install(&mut self, at: usize) -> Checked {
        let process = self.members[at].process();
        let history = process.received_history;
        process.is_stalled = false;
        process.node.maintenance = Default::default();
        let (_, replaced) = process.node.install().map_err(disk_violation)?;
        replaced.remove().map_err(disk_violation)?;
        let last = process.node.state.applied();
        self.print(format_args!("{} installs the snapshot at {last}", id(at)));
        self.tally.count(Occurrence::SnapshotInstalled);
        self.check_not_overwritten(at, history)?;
        self.members[at].volume.committed = history;
        self.report_state(at, Input::Installed(last, 0))
    }

    fn report_state(&mut self, at: usize, input: Input<Call>) -> Checked {
        let node = &mut self.members[at].process().node;
        node.report_changes(&mut InputCounts::default(), self.now);
        self.input(at, input).map(drop)
    }

    fn maintain_store(&mut self, at: usize) -> Checked {
        let node = &mut self.members[at].process().node;
        let step = node.maintain(false).map_err(disk_violation)?;
        if step == MaintenanceStep::Synced {
            let stored = node.stored(log_id(node.state.store.durable()).index, u64::MAX);
            self.input(at, stored)?;
        }
        let pause = match step {
            MaintenanceStep::Nothing | MaintenanceStep::Synced => (20_000, 250_000),
            _ => (500, 20_000),
        };
        self.schedule(at, pause, ProcessEvent::Maintain);
        Ok(())
    }
}
