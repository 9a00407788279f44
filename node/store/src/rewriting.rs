//! The store's part in a rewrite: begins it, decides which records are live, and updates the index.

use std::sync::{Arc, Mutex};

use raftery_fs::Fs;
use tracing::info;

use crate::error::StoreIoError;
use crate::history::{Location, Slot};
use crate::key::Key;
use crate::log::{Log, SegmentState};
use crate::record::{Namespace, Record};
use crate::relocations::{Relocation, Relocations};
use crate::repair::Repair;
use crate::rewrite::{
    InputSegment, Liveness, OutputSegment, RecordWindow, Rewrite, RewriteProgress, RewriteStage,
};
use crate::segment::{DATA_START, SegmentId};
use crate::store::Store;

impl<F: Fs> Store<F> {
    /// Returns the unfinished rewrite, or else starts a new one if it is worthwhile. It takes
    /// sealed segments with too little live data, small adjacent ones, and those that keep many
    /// tombstones from being dropped. The repair of damaged segments comes first.
    ///
    /// Returns `None` while another [`Rewrite`] handle exists. Also returns `None` while
    /// [`Store::sweep`] has work to do: a rewrite would copy records that are about to be freed.
    pub fn next_rewrite(&mut self) -> Option<Rewrite<F>> {
        self.resume_or_begin_rewrite(|store| {
            let repair = store.choose_for_repair().map(|at| at..at + 1);
            repair.or_else(|| store.choose_worthwhile_segments())
        })
    }

    /// Like [`Store::next_rewrite`], but for a full disk. A new rewrite takes the segment with the
    /// most dead bytes, even if most of it is live. The disk must have space for the copy. Every
    /// rewrite drops records, so repeated calls eventually return `None`.
    pub fn next_rewrite_for_space(&mut self) -> Option<Rewrite<F>> {
        self.resume_or_begin_rewrite(Self::choose_most_reclaimable_segment)
    }

    fn resume_or_begin_rewrite(
        &mut self,
        choose: fn(&Self) -> Option<std::ops::Range<usize>>,
    ) -> Option<Rewrite<F>> {
        if let Some(current) = &self.rewriting {
            if Arc::strong_count(current) > 1 {
                return None;
            }
            // If a step of the rewrite panicked, its progress is unknown. No further rewrite starts
            // then.
            let stage = &current.lock().ok()?.stage;
            if !matches!(stage, RewriteStage::Done) {
                let work = Arc::clone(current);
                return Some(Rewrite { work });
            }
        }
        self.rewriting = None;
        self.take_damage_reports();
        // A rewrite would keep the next start from cutting the log off.
        if self.index.is_sweep_pending() || self.needs_replay() {
            return None;
        }
        let log = &self.log;
        let run = choose(self)?;
        let input = |slot: &Slot| {
            let state = log.table.get(*slot);
            InputSegment {
                slot: *slot,
                segment: Arc::clone(&state.segment),
                sealed: state.as_sealed_segment(),
            }
        };
        let inputs: Vec<InputSegment<F>> = log.order[run.clone()].iter().map(input).collect();
        let generations = inputs.iter().map(|input| input.sealed.id.generation);
        let id = SegmentId {
            number: inputs.last()?.sealed.id.number,
            generation: generations.max()? + 1,
        };
        let mut work = RewriteProgress {
            fs: Arc::clone(&log.fs),
            dir: log.dir.clone(),
            epoch: log.epoch,
            is_replaced: Arc::clone(&log.is_replaced),
            manifest: Arc::clone(&self.manifest),
            damage: log.damage.clone(),
            inputs,
            pinned_from: self.pinned_from(run.start),
            stage: RewriteStage::Done,
            output: OutputSegment {
                id,
                segment: None,
                bytes: DATA_START,
                synced_bytes: 0,
                next_sequence: 1,
                record_bytes: 0,
                orphan_bytes: 0,
                orphans_until: 0,
                relocations: Relocations::default(),
                slot: None,
            },
        };
        work.stage = match &log.table.get(work.inputs[0].slot).finding {
            Some(finding) => RewriteStage::Repair(Repair::new(self.repair_purpose(finding))),
            None => RewriteStage::Read(work.start_of_input(0)),
        };
        let work = Arc::new(Mutex::new(work));
        self.rewriting = Some(Arc::clone(&work));
        Some(Rewrite { work })
    }

    /// Returns true if there is an unfinished rewrite. Doesn't wait for a step that is in progress.
    pub(crate) fn is_rewriting(&self) -> bool {
        let is_done = |work: &Mutex<RewriteProgress<F>>| {
            let work = work.lock();
            work.is_ok_and(|work| matches!(work.stage, RewriteStage::Done))
        };
        let current = self.rewriting.as_ref();
        current.is_some_and(|current| Arc::strong_count(current) > 1 || !is_done(current))
    }

    /// Determines which of the records that the rewrite has just read are still needed.
    pub fn check_liveness(&self, rewrite: &mut Rewrite<F>) {
        let work = &mut *rewrite.lock();
        let pinned_from = work.pinned_from;
        let is_replaced = work.epoch != self.log.epoch;
        match &mut work.stage {
            RewriteStage::CheckLiveness(..) | RewriteStage::Repair(_) if is_replaced => {
                work.stage = RewriteStage::Done;
            }
            RewriteStage::CheckLiveness(window, _) => {
                self.check_window_liveness(window, pinned_from);
            }
            RewriteStage::Repair(repair) => {
                let input = &work.inputs[0];
                repair.collect(&self.index, &self.blobs, input.slot, input.sealed.bytes);
            }
            _ => {}
        }
    }

    fn check_window_liveness(&self, window: &mut RecordWindow, pinned_from: i64) {
        for candidate in &mut window.records {
            let record = Record::decode_unverified(&window.data[candidate.offset..]);
            let (record, _) =
                record.expect("the record was already parsed when the window was read");
            // A record is live if the index has its key and revision, wherever the index says that
            // it is stored.
            let key = match record.namespace {
                Namespace::Keys => {
                    let found = self.index.find(record.key, record.revision);
                    found.map(|(key, _)| key.clone())
                }
                Namespace::Blobs => self.blobs.find(record.key).map(|_| Key::from(record.key)),
            };
            let revision = record.revision.main;
            let is_pinned = record.put.is_none() && revision >= pinned_from;
            candidate.liveness = match key {
                Some(key) => Liveness::Live {
                    namespace: record.namespace,
                    key,
                    revision: record.revision,
                },
                None if is_pinned => Liveness::Orphan { revision },
                None => Liveness::Dead,
            };
        }
    }

    /// Prepares the sync that must happen before the old segments can be deleted. In later calls,
    /// points the index to the new segment, for a limited number of records at a time.
    ///
    /// # Errors
    /// If the buffer can't be written. The rewrite ends then, and its copy is deleted.
    pub fn apply_rewrite(&mut self, rewrite: &mut Rewrite<F>) -> Result<(), StoreIoError> {
        let work = &mut *rewrite.lock();
        if work.epoch != self.log.epoch {
            work.stage = RewriteStage::Done;
            return Ok(());
        }
        match work.stage {
            RewriteStage::Copied => {
                // The compactions that made records dead may still be in the buffer.
                if let Err(error) = self.log.flush() {
                    work.stage = RewriteStage::Done;
                    work.remove_output_segment();
                    return Err(error);
                }
                work.stage = RewriteStage::Swap(self.sync_point());
            }
            RewriteStage::Relocate(synced, moved) => {
                if moved == 0 {
                    self.log.on_synced(synced);
                    self.log.replace_segments(work);
                }
                let mut end = moved;
                while end - moved < self.options.relocations_max
                    && let Some(slot) = work.output.slot
                    && let Some(change) = work.output.relocations.pop()
                {
                    self.relocate_record(&change, slot);
                    end += 1;
                }
                work.stage = RewriteStage::Relocate(synced, end);
                if work.output.relocations.is_empty() {
                    for input in &work.inputs {
                        if self.log.table.get(input.slot).finding.is_some() {
                            self.repaired_segments += 1;
                            info!(segment = %input.segment.path.display(), "repaired the store: a copy of the live records has replaced the damaged segment");
                        }
                        self.log.table.remove(input.slot);
                    }
                    work.stage = RewriteStage::Remove;
                }
            }
            RewriteStage::Repair(_) => self.apply_repair(work)?,
            RewriteStage::Read(_)
            | RewriteStage::CheckLiveness(..)
            | RewriteStage::Swap(_)
            | RewriteStage::Remove
            | RewriteStage::Done => {}
        }
        Ok(())
    }

    fn relocate_record(&mut self, change: &Relocation, slot: Slot) {
        let Relocation {
            namespace,
            key,
            revision,
            to,
        } = change;
        let found = match namespace {
            Namespace::Keys => self.index.find_mut(key, *revision),
            Namespace::Blobs => self.blobs.find_mut(key),
        };
        let Some(write) = found else {
            // The blob was dropped in the meantime. Writes of keys stay in the index until the
            // rewrite is finished: see `Store::sweep`.
            assert_eq!(*namespace, Namespace::Blobs, "swept during a rewrite");
            return;
        };
        let from = std::mem::replace(&mut write.location, Location::new(slot, *to)).slot;
        let bytes = write.record_bytes(key);
        self.log.table.get_mut(from).live_bytes -= bytes;
        self.log.table.get_mut(slot).live_bytes += bytes;
    }
}

impl<F: Fs> Log<F> {
    /// Replaces the old segments with the new one in the log's order. The old ones stay in the
    /// table until the index no longer refers to them.
    fn replace_segments(&mut self, work: &mut RewriteProgress<F>) {
        let output = &mut work.output;
        output.slot = output.segment.as_ref().map(|segment| {
            self.table.add(SegmentState {
                bytes: output.bytes,
                record_bytes: output.record_bytes,
                orphan_bytes: output.orphan_bytes,
                orphans_until: output.orphans_until,
                ..SegmentState::new(Arc::clone(segment))
            })
        });
        let old: Vec<Slot> = work.inputs.iter().map(|input| input.slot).collect();
        let first = self.order.iter().position(|slot| Some(slot) == old.first());
        let first =
            first.expect("only rewrites remove segments, and there is one rewrite at a time");
        self.order.splice(first..first + old.len(), output.slot);
    }
}
