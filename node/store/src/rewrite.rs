//! Rewrites segments in which most records are dead (no longer needed), in small steps in the
//! background.
//!
//! ```text
//! step() reads some frames                             no lock
//!   └─ check_liveness(): which records are live?       read lock
//! step() copies those to a new segment                 no lock       … until all frames are read
//!   └─ apply_rewrite(): flush, prepare a sync          write lock
//! step() syncs, updates the manifest                   no lock
//!   └─ apply_rewrite(): point the index to the copies  write lock, … a limited number at a time
//! step() deletes the old segments                      no lock
//! ```
//!
//! After a crash at any point, the manifest lists either the old segments or the new one, and the
//! listed files are complete. The next start deletes the others.
//!
//! The store owns the rewrite; callers borrow it for its steps. After the manifest is updated, the
//! index still points to the old segments until all records are relocated. A second rewrite at that
//! time would copy too little, so none starts before this one is finished.
//!
//! A record is dead if a compaction removed it from the index, or if its blob was dropped. The
//! entry that caused this must be durable before the manifest drops the record. Otherwise a crash
//! could restore an earlier state in which the record is missing.
//!
//! A tombstone that the index no longer refers to is an *orphan*. It must be copied as long as an
//! older segment may contain a put that it hides. Without it, the next start would restore the
//! deleted key. [`crate::reclaim`] says when an orphan can be dropped.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use raftery_fs::{Fs, FsFile};

use crate::applied::AppliedId;
use crate::dir::remove_file;
use crate::error::StoreIoError;
use crate::finding;
use crate::frame::cursor::FrameCursor;
use crate::frame::{FrameInfo, FrameKind, FrameWriter};
use crate::history::Slot;
use crate::key::Key;
use crate::log::DamageReport;
use crate::manifest::{ManifestFile, SealedSegment};
use crate::outline;
use crate::record::{Namespace, Revision};
use crate::relocations::{Relocation, Relocations};
use crate::repair::{Phase, Repair};
use crate::segment::{Segment, SegmentId};
use crate::sync::{SyncPoint, Synced};

/// What a [`Rewrite`] needs from the store before its next step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RewriteNeeds {
    /// Call [`crate::Store::check_liveness`], with a shared reference to the store.
    CheckLiveness,
    /// Call [`crate::Store::apply_rewrite`], with an exclusive reference to the store.
    ApplyRewrite,
}

/// A handle to the current rewrite. Its steps don't lock the store.
///
/// It can be dropped at any time. The store remembers the progress, and
/// [`crate::Store::next_rewrite`] returns the same rewrite again.
///
/// ```text
/// while let Some(needs) = rewrite.step()? {
///     match needs {
///         RewriteNeeds::CheckLiveness => store.read().check_liveness(&mut rewrite),
///         RewriteNeeds::ApplyRewrite => store.write().apply_rewrite(&mut rewrite)?,
///     }
/// }
/// ```
pub struct Rewrite<F: Fs> {
    pub(crate) work: Arc<Mutex<RewriteProgress<F>>>,
}

/// The progress of a rewrite, and everything that its steps use.
pub(crate) struct RewriteProgress<F: Fs> {
    pub(crate) fs: Arc<F>,
    pub(crate) dir: PathBuf,
    pub(crate) epoch: u64,
    pub(crate) is_replaced: Arc<AtomicBool>,
    pub(crate) manifest: Arc<ManifestFile<F>>,
    pub(crate) damage: DamageReport,
    pub(crate) inputs: Vec<InputSegment<F>>,
    /// Orphans of this revision and later may hide a put in a segment before the first input.
    pub(crate) pinned_from: i64,
    pub(crate) stage: RewriteStage<F>,
    pub(crate) output: OutputSegment<F>,
}

pub(crate) struct InputSegment<F: Fs> {
    pub(crate) slot: Slot,
    pub(crate) segment: Arc<Segment<F>>,
    pub(crate) sealed: SealedSegment,
}

pub(crate) enum RewriteStage<F: Fs> {
    Read(ReadPosition),
    /// Records that have been read. The index decides which of them are live.
    CheckLiveness(RecordWindow, ReadPosition),
    /// Takes the place of the two stages above if the only input is damaged.
    Repair(Repair<F>),
    /// All live records are copied. The next call of [`crate::Store::apply_rewrite`] determines what to
    /// sync.
    Copied,
    Swap(SyncPoint<F>),
    /// The manifest is updated. The number is how many records have been relocated in the index.
    Relocate(Synced, usize),
    Remove,
    Done,
}

/// The position of the next frame that the rewrite reads.
pub(crate) struct ReadPosition {
    input: usize,
    cursor: FrameCursor,
}

/// The records of some consecutive frames.
pub(crate) struct RecordWindow {
    pub(crate) data: Vec<u8>,
    pub(crate) records: Vec<CandidateRecord>,
}

pub(crate) struct CandidateRecord {
    /// Offset of the record in the window.
    pub(crate) offset: usize,
    pub(crate) bytes: usize,
    pub(crate) liveness: Liveness,
}

pub(crate) enum Liveness {
    Unknown,
    Dead,
    /// A tombstone that the index doesn't refer to, but that may hide an older put.
    Orphan {
        revision: i64,
    },
    Live {
        namespace: Namespace,
        key: Key,
        revision: Revision,
    },
}

/// The new segment. Its file is created with the first record, so that nothing is created if all
/// records are dead.
pub(crate) struct OutputSegment<F: Fs> {
    pub(crate) id: SegmentId,
    pub(crate) segment: Option<Arc<Segment<F>>>,
    pub(crate) bytes: u64,
    pub(crate) synced_bytes: u64,
    pub(crate) next_sequence: u64,
    pub(crate) record_bytes: u64,
    pub(crate) orphan_bytes: u64,
    pub(crate) orphans_until: i64,
    pub(crate) relocations: Relocations,
    /// The new segment's slot, once the index can refer to it.
    pub(crate) slot: Option<Slot>,
}

impl<F: Fs> Rewrite<F> {
    /// Does all work that is possible without the store. Returns what it needs from the store next,
    /// or `None` if the rewrite is finished.
    ///
    /// # Errors
    /// [`StoreIoError::Damaged`] if an old segment can't be read, which the next rewrite then repairs.
    /// Errors of writes and syncs. After
    /// a failed sync, the process must end. If an error occurs before the manifest is updated, the
    /// rewrite ends and its copy is deleted. Later steps can be repeated.
    pub fn step(&mut self) -> Result<Option<RewriteNeeds>, StoreIoError> {
        let mut work = self.lock();
        let needs = work.run_stages();
        if needs.is_err() {
            if work.is_replaced.load(Ordering::Acquire) {
                // A snapshot has replaced this state, so its files may be gone.
                return Ok(None);
            }
            work.remove_output_segment();
        }
        work.damage.record_damage(needs)
    }

    /// Syncs the copy once it has grown by `bytes`, and returns true then. One large sync at its end would
    /// keep the disk from all other work.
    ///
    /// # Errors
    /// [`StoreIoError::Sync`]. The process must end.
    pub fn sync_copy_after(&mut self, bytes: u64) -> Result<bool, StoreIoError> {
        let work = &mut *self.lock();
        let output = &mut work.output;
        let is_due = output.bytes - output.synced_bytes >= bytes
            && matches!(
                work.stage,
                RewriteStage::CheckLiveness(..) | RewriteStage::Repair(_)
            );
        let Some(segment) = output.segment.as_ref().filter(|_| is_due) else {
            return Ok(false);
        };
        // A second sync could succeed without the data, so the rewrite must not go on.
        (segment.sync()).inspect_err(|_| work.stage = RewriteStage::Done)?;
        output.synced_bytes = output.bytes;
        Ok(true)
    }

    /// Returns true if the next step syncs files. New entries are buffered until then
    /// ([`crate::Store::flush`]), so the caller shouldn't delay that step.
    #[must_use]
    pub fn is_syncing(&self) -> bool {
        match &self.lock().stage {
            RewriteStage::Repair(repair) => matches!(repair.phase, Phase::Save(_)),
            stage => matches!(stage, RewriteStage::Swap(_)),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, RewriteProgress<F>> {
        self.work.lock().expect("rewrite steps don't panic")
    }
}

impl<F: Fs> RewriteProgress<F> {
    /// Deletes the new segment after an error, unless the manifest may list it. The usual error is
    /// a full disk, so others need the space.
    pub(crate) fn remove_output_segment(&mut self) {
        if !self.manifest.may_list(self.output.id)
            && let Some(segment) = self.output.segment.take()
        {
            // If this fails, the next start deletes the file.
            let _ = remove_file(&*self.fs, &segment.path);
        }
    }

    /// Runs the stages of the rewrite until one needs the store. After an error the stage is
    /// [`RewriteStage::Done`], unless the step can be repeated.
    fn run_stages(&mut self) -> Result<Option<RewriteNeeds>, StoreIoError> {
        loop {
            self.stage = match std::mem::replace(&mut self.stage, RewriteStage::Done) {
                RewriteStage::Read(place) => self.read(place)?,
                RewriteStage::CheckLiveness(window, next) => {
                    let is_judged =
                        |record: &CandidateRecord| !matches!(record.liveness, Liveness::Unknown);
                    if !window.records.iter().all(is_judged) {
                        self.stage = RewriteStage::CheckLiveness(window, next);
                        return Ok(Some(RewriteNeeds::CheckLiveness));
                    }
                    self.copy_live_records(&window)?;
                    RewriteStage::Read(next)
                }
                RewriteStage::Repair(repair) => return self.step_repair(repair).map(Some),
                RewriteStage::Swap(sync_point) => self.swap(sync_point)?,
                RewriteStage::Remove => {
                    self.stage = RewriteStage::Remove;
                    while let Some(input) = self.inputs.last() {
                        outline::remove(&*self.fs, &input.segment.path);
                        finding::remove(&*self.fs, &input.segment.path);
                        (input.segment.patches).remove(&*self.fs, &input.segment.path);
                        remove_file(&*self.fs, &input.segment.path)?;
                        // Closing the file frees its disk space.
                        self.inputs.pop();
                    }
                    RewriteStage::Done
                }
                RewriteStage::Done => return Ok(None),
                needs @ (RewriteStage::Copied | RewriteStage::Relocate(..)) => {
                    self.stage = needs;
                    return Ok(Some(RewriteNeeds::ApplyRewrite));
                }
            };
        }
    }

    /// Reads as many records as fit into a window.
    fn read(&self, mut place: ReadPosition) -> Result<RewriteStage<F>, StoreIoError> {
        let Some(input) = self.inputs.get(place.input) else {
            return Ok(RewriteStage::Copied);
        };
        let bytes = input.sealed.bytes;
        if place.cursor.offset == bytes {
            return Ok(RewriteStage::Read(self.start_of_input(place.input + 1)));
        }
        let segment = &input.segment;
        let mut window = RecordWindow {
            data: Vec::new(),
            records: Vec::new(),
        };
        let is_valid = place.cursor.read(segment, bytes, |frame| {
            for (at, record) in frame.records() {
                let (_, bytes) = record.ok_or("a record is malformed")?;
                window.records.push(CandidateRecord {
                    offset: window.data.len() + at,
                    bytes,
                    liveness: Liveness::Unknown,
                });
            }
            window.data.extend_from_slice(frame.body);
            Ok(())
        })?;
        if !is_valid {
            return Err(place.cursor.mismatch(segment));
        }
        Ok(RewriteStage::CheckLiveness(window, place))
    }

    pub(crate) fn start_of_input(&self, input: usize) -> ReadPosition {
        let segment = self.inputs.get(input).map(|input| &input.segment);
        ReadPosition {
            input,
            cursor: FrameCursor::new(segment.map_or(0, |segment| segment.sequence)),
        }
    }

    /// Copies the required records of a window to the new segment, as one frame.
    pub(crate) fn copy_live_records(&mut self, window: &RecordWindow) -> Result<(), StoreIoError> {
        let output = &mut self.output;
        let (mut buffer, mut relocations) = (Vec::new(), Vec::new());
        let mut frame = FrameWriter::begin(&mut buffer);
        for record in &window.records {
            if matches!(record.liveness, Liveness::Dead | Liveness::Unknown) {
                continue;
            }
            let encoded = &window.data[record.offset..][..record.bytes];
            let to = output.bytes + frame.push_encoded_record(&mut buffer, encoded) as u64;
            output.record_bytes += record.bytes as u64;
            match &record.liveness {
                Liveness::Live {
                    namespace,
                    key,
                    revision,
                } => relocations.push(Relocation {
                    namespace: *namespace,
                    key: key.clone(),
                    revision: *revision,
                    to,
                }),
                Liveness::Orphan { revision } => {
                    output.orphan_bytes += record.bytes as u64;
                    output.orphans_until = output.orphans_until.max(*revision);
                }
                Liveness::Dead | Liveness::Unknown => {}
            }
        }
        output.relocations.push(&relocations);
        if frame.is_empty() {
            return Ok(());
        }
        let segment = match &output.segment {
            Some(segment) => Arc::clone(segment),
            None => {
                if self.manifest.may_list(output.id) {
                    return Err(StoreIoError::Failed);
                }
                let sequence = output.next_sequence;
                let made = Segment::create(&*self.fs, &self.dir, output.id, sequence)?;
                Arc::clone(output.segment.insert(Arc::new(made)))
            }
        };
        let frame_info = FrameInfo {
            kind: FrameKind::Copy,
            salt: segment.salt,
            offset: output.bytes,
            sequence: output.next_sequence,
            at: AppliedId::default(),
        };
        frame.finish(&mut buffer, &frame_info, None, None);
        segment.write(output.bytes, &buffer)?;
        output.bytes += buffer.len() as u64;
        output.next_sequence += 1;
        Ok(())
    }

    /// Syncs the new segment, and the entries that made records dead. Then replaces the old
    /// segments by the new one in the manifest.
    fn swap(&self, sync_point: SyncPoint<F>) -> Result<RewriteStage<F>, StoreIoError> {
        if let Some(segment) = &self.output.segment {
            segment.sync()?;
            segment.file.release_preallocation();
        }
        // Keep buffering new entries: the following syncs can block other writes as well.
        let _syncing = Arc::clone(&sync_point.syncing);
        let synced = sync_point.run()?;
        self.fs
            .sync_dir(&self.dir)
            .map_err(StoreIoError::sync(&self.dir))?;
        let is_swapped = self.manifest.edit(|manifest| {
            let old: Vec<SealedSegment> = self.inputs.iter().map(|input| input.sealed).collect();
            let place = manifest
                .segments
                .windows(old.len())
                .position(|run| run == old);
            let Some(first) = place.filter(|_| manifest.epoch == self.epoch) else {
                return false;
            };
            let new = self.output.as_sealed_segment();
            manifest.segments.splice(first..first + old.len(), new);
            manifest.durable_before = manifest.durable_before.max(synced.sequence);
            true
        })?;
        Ok(if is_swapped {
            RewriteStage::Relocate(synced, 0)
        } else {
            RewriteStage::Done
        })
    }
}

impl<F: Fs> OutputSegment<F> {
    fn as_sealed_segment(&self) -> Option<SealedSegment> {
        let segment = self.segment.as_ref()?;
        Some(SealedSegment {
            id: self.id,
            salt: segment.salt,
            bytes: self.bytes,
        })
    }
}
