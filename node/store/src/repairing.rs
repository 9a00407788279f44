//! The steps of a [repair](crate::repair): those that need no lock, and those that the store takes.

use std::cmp::Reverse;
use std::sync::Arc;

use raftery_fs::Fs;
use tracing::warn;

use crate::error::StoreIoError;
use crate::finding;
use crate::repair::{Phase, Purpose, Repair, find_cut, read_live, read_patch};
use crate::rewrite::{
    CandidateRecord, Liveness, RecordWindow, RewriteNeeds, RewriteProgress, RewriteStage,
};
use crate::segment::FRAME_WINDOW_BYTES;
use crate::store::Store;
use crate::sync::SyncPoint;

impl<F: Fs> RewriteProgress<F> {
    /// Takes one step, sets the next stage, and returns what that needs from the store.
    pub(crate) fn step_repair(
        &mut self,
        mut repair: Repair<F>,
    ) -> Result<RewriteNeeds, StoreIoError> {
        repair.phase = match std::mem::replace(&mut repair.phase, Phase::Finished) {
            Phase::Collected if repair.purpose == Purpose::Outline => Phase::AwaitSync,
            Phase::Collected => {
                (repair.live).sort_unstable_by_key(|it| Reverse(it.write.location.offset()));
                Phase::Read
            }
            Phase::Read if !repair.live.is_empty() => {
                self.read_live_window(&mut repair)?;
                Phase::Read
            }
            Phase::Read if repair.purpose == Purpose::Copy && repair.lost.is_empty() => {
                self.stage = RewriteStage::Copied;
                return Ok(RewriteNeeds::ApplyRewrite);
            }
            Phase::Read => {
                self.remove_output_segment();
                let (segment, sealed) = (&self.inputs[0].segment, &self.inputs[0].sealed);
                let outline = finding::read_outline(&*self.fs, &segment.path, sealed);
                repair.has_outline = matches!(outline, Ok(Some(_)));
                if !repair.lost.is_empty() && !self.manifest.may_list(sealed.id) {
                    repair.cut = find_cut(segment, sealed.bytes);
                }
                Phase::Finished
            }
            Phase::Save(sync_point) => {
                self.save_outline(&mut repair, sync_point)?;
                Phase::Finished
            }
            waiting @ (Phase::Collect(_) | Phase::AwaitSync | Phase::Finished) => waiting,
        };
        let needs = match repair.phase {
            // While records are read, this only gives the caller a turn.
            Phase::Collect(_) | Phase::Collected | Phase::Read => RewriteNeeds::CheckLiveness,
            Phase::AwaitSync | Phase::Save(_) | Phase::Finished => RewriteNeeds::ApplyRewrite,
        };
        self.stage = RewriteStage::Repair(repair);
        Ok(needs)
    }

    /// Reads as many live records as fit into a frame, and copies them if that is the purpose.
    fn read_live_window(&mut self, repair: &mut Repair<F>) -> Result<(), StoreIoError> {
        let segment = Arc::clone(&self.inputs[0].segment);
        let mut window = RecordWindow {
            data: Vec::new(),
            records: Vec::new(),
        };
        let mut read_bytes = 0;
        while read_bytes < FRAME_WINDOW_BYTES
            && let Some(live) = repair.live.pop()
        {
            read_bytes += live.write.record_bytes(&live.key);
            let Some(encoded) = read_live(&segment, &live)? else {
                repair.lost.push(live);
                continue;
            };
            window.records.push(CandidateRecord {
                offset: window.data.len(),
                bytes: encoded.len(),
                liveness: Liveness::Live {
                    namespace: live.namespace,
                    key: live.key,
                    revision: live.write.revision(),
                },
            });
            window.data.extend(encoded);
        }
        if repair.purpose == Purpose::Copy && repair.lost.is_empty() {
            self.copy_live_records(&window)?;
        }
        Ok(())
    }

    /// Like a rewrite, this first makes sure that no start cuts off the entries that made records dead.
    fn save_outline(
        &self,
        repair: &mut Repair<F>,
        sync_point: SyncPoint<F>,
    ) -> Result<(), StoreIoError> {
        let synced = sync_point.run()?;
        let is_current = self.manifest.edit(|manifest| {
            let is_current = manifest.epoch == self.epoch;
            if is_current {
                manifest.durable_before = manifest.durable_before.max(synced.sequence);
            }
            is_current
        })?;
        if is_current {
            (repair.live).sort_unstable_by_key(|it| it.write.location.offset());
            finding::save_outline(&*self.fs, &self.dir, &self.inputs[0].sealed, &repair.live)?;
        }
        Ok(())
    }
}

impl<F: Fs> Store<F> {
    /// Does what a repair needs an exclusive reference to the store for.
    pub(crate) fn apply_repair(
        &mut self,
        work: &mut RewriteProgress<F>,
    ) -> Result<(), StoreIoError> {
        let RewriteStage::Repair(repair) = &mut work.stage else {
            return Ok(());
        };
        match repair.phase {
            Phase::AwaitSync => {
                if let Err(error) = self.log.flush() {
                    work.stage = RewriteStage::Done;
                    return Err(error);
                }
                repair.phase = Phase::Save(self.sync_point());
            }
            Phase::Finished => {
                let state = self.log.table.get_mut(work.inputs[0].slot);
                let finding = (state.finding.as_mut()).expect("only a repair ends a finding");
                if repair.purpose == Purpose::Outline {
                    finding.has_outline = true;
                    (state.orphan_bytes, state.orphans_until) = (0, 0);
                    state.superseded_from = i64::MAX;
                } else {
                    // A peer's copy may have arrived since the record was read.
                    (repair.lost).retain(|it| read_patch(&state.segment, it).is_none());
                    let known = finding.lost.as_ref().map_or(0, Vec::len);
                    if let Some(first) = repair.lost.first().filter(|_| repair.lost.len() > known) {
                        finding.offset = first.write.location.offset();
                        finding.reason = "a value that is still needed is unreadable";
                        warn!(
                            segment = %state.segment.path.display(),
                            values = repair.lost.len(),
                            first_offset = finding.offset,
                            "values that are still needed are damaged on this member"
                        );
                    }
                    finding.is_outdated = false;
                    finding.lost = Some(std::mem::take(&mut repair.lost));
                    (finding.has_outline, finding.cut) = (repair.has_outline, repair.cut);
                }
                work.stage = RewriteStage::Done;
            }
            Phase::Collect(_) | Phase::Collected | Phase::Read | Phase::Save(_) => {}
        }
        Ok(())
    }
}
