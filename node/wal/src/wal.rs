//! The files of the write-ahead log, open for writing.

use std::path::{Path, PathBuf};

use raftery_fs::Fs;
use raftery_raft::{Entry, HardState, LogId, LogIndex, PersistBatch, PersistSeq};

use crate::directory::segment_numbers;
use crate::frame::{FRAME_HEADER_BYTES, FrameKind, SEQUENCE_SKIP, STATE_FRAME_BYTES};
use crate::log_segments::LogSegments;
use crate::prepare::SegmentPreparation;
use crate::recover::{IntactLog, RecoveredLog, recover};
use crate::released::ReleasedSegments;
use crate::segment::Segment;
use crate::{RecoveredState, WalError, WalIdentity, WalOptions, create, repair};

mod housekeeping;
mod new_log;
mod write;

use write::{pad_bytes, page_start};

/// A disk writes this many bytes atomically. Each seal frame starts at a new sector.
const SECTOR_BYTES: u64 = 512;
/// The longest pad frame. If the rest of a sector is too small for a frame header, the pad also
/// fills the next sector.
const PAD_BYTES_MAX: u64 = SECTOR_BYTES + FRAME_HEADER_BYTES as u64;

/// The write-ahead log. All methods block; [`crate::WalWriter`] runs them on a thread.
///
/// After an error, every call returns [`WalError::Failed`] without touching a file: a failed write
/// or sync leaves unknown contents on disk, and only recovery can evaluate them.
///
/// Invariants:
/// - `watermark_durable <= last_durable <= last_sequence < next_sequence`
/// - `last_batch <= last_sequence`
/// - `DATA_START <= page <= flushed <= offset`, `page` begins a page, `page + buffer.len() ==
///   offset`, and an end frame fits at `offset`
/// - `base.index <= last.index`
/// - only `segment` has unsynced frames
#[derive(derive_more::Debug)]
#[debug("Wal({dir:?}, {base}..={last})")]
pub struct Wal<F: Fs> {
    fs: F,
    dir: PathBuf,
    options: WalOptions,
    segment: Segment<F>,
    /// Offset of the next frame.
    offset: u64,
    /// The segment's contents from `page` to `offset`. Full pages are dropped once they are
    /// written; the last, partial page is written again with the frames that follow.
    buffer: Vec<u8>,
    page: u64,
    /// The contents up to this offset were written to the file.
    flushed: u64,
    /// Whether the file has writes that no sync has covered.
    is_dirty: bool,
    /// The next segment. It is prepared in advance, so it is also the reserve for a full disk.
    spare: SpareSegment<F>,
    released: ReleasedSegments,
    segments: LogSegments,
    /// The log was cut up to this index: segments that hold only earlier entries are to be
    /// released.
    compacted_to: LogIndex,
    base: LogId,
    hard_state: HardState,
    last: LogId,
    repair_until: Option<LogId>,
    /// Sequences of the next frame and of the last one. They continue after a restart.
    next_sequence: u64,
    last_sequence: u64,
    /// Sequence of the last batch's last frame.
    last_batch: u64,
    /// The highest frame known to be durable: the watermark of the next frame with a state.
    last_durable: u64,
    /// The highest watermark that was written, and the highest one that is durable itself.
    watermark_written: u64,
    watermark_durable: u64,
    /// The highest batch written since this WAL was opened, and the highest durable one.
    appended: Option<PersistSeq>,
    acknowledged: Option<PersistSeq>,
    has_failed: bool,
}

/// The segment that continues the log when the current one is full.
enum SpareSegment<F: Fs> {
    None,
    Preparing(SegmentPreparation<F>),
    Ready(Segment<F>),
}

/// The result of [`Wal::housekeep`].
#[derive(Debug)]
pub enum HousekeepingResult {
    /// No housekeeping is left to do.
    Done,
    /// One step was done; call again for the next one.
    More,
    /// The disk is too full for the next segment. Batches can still be written as long as they fit
    /// the existing segments. Call again after a pause or a cut.
    OutOfSpace(WalError),
}

impl<F: Fs> Wal<F> {
    /// Creates a log durably that starts after `base` (zero for a complete log) with these entries,
    /// which may be none. A crash leaves the whole log or none. Removes the files of an interrupted
    /// attempt.
    ///
    /// # Errors
    /// [`WalError::Exists`] if `dir` contains a log; errors of the file system.
    pub fn create(
        fs: F,
        dir: &Path,
        identity: WalIdentity,
        options: WalOptions,
        base: LogId,
        first: &[Entry],
        hard_state: HardState,
    ) -> Result<Self, WalError> {
        let options = options.validate()?;
        repair::finish_renaming(&fs, dir)?;
        if !segment_numbers(&fs, dir)?.is_empty() {
            let dir = dir.to_path_buf();
            return Err(WalError::Exists { dir });
        }
        let new_log = create::start_new_log(&fs, dir, create::TEMPORARY_SUFFIX)?;
        let temporary = &new_log.temporary;
        let mut wal = Self::create_empty(fs, temporary, identity, options, base, hard_state, None)?;
        wal.write_first_entries(first)?;
        new_log.move_into_place(&wal.fs, dir)?;
        wal.set_dir(dir);
        Ok(wal)
    }

    /// Opens and recovers the log in `dir`. Returns `None` if there is none.
    ///
    /// # Errors
    /// [`WalError::Repairable`] if acknowledged data is damaged and can be restored from the
    /// leader; [`WalError::Damaged`] and similar errors if it can't. The files are unchanged in
    /// both cases. Errors of the file system.
    pub fn open(
        fs: F,
        dir: &Path,
        options: WalOptions,
    ) -> Result<Option<(Self, RecoveredState)>, WalError> {
        let options = options.validate()?;
        repair::finish_renaming(&fs, dir)?;
        match recover(&fs, dir)? {
            None => Ok(None),
            Some(RecoveredLog::Damaged(damaged)) => {
                Err(WalError::Repairable(Box::new(damaged.into_damage())))
            }
            Some(RecoveredLog::Intact(log)) => Self::resume_log(fs, dir, options, log).map(Some),
        }
    }

    fn resume_log(
        fs: F,
        dir: &Path,
        options: WalOptions,
        log: IntactLog<F>,
    ) -> Result<(Self, RecoveredState), WalError> {
        let replay = log.replay;
        let page = page_start(log.offset);
        let buffer = log.segment.read(page..log.offset)?;
        let last_sequence = replay.sequence.unwrap_or(0);
        let mut wal = Self {
            fs,
            dir: dir.to_path_buf(),
            options,
            segment: log.segment,
            offset: log.offset,
            buffer,
            page,
            flushed: log.offset,
            is_dirty: false,
            spare: log.spare.map_or(SpareSegment::None, SpareSegment::Ready),
            released: ReleasedSegments::from_disk(log.recycled),
            segments: replay.segments,
            compacted_to: LogIndex(0),
            base: replay.base,
            hard_state: replay.hard_state,
            last: replay.last,
            repair_until: replay.repair_until,
            next_sequence: log.sequence_max + SEQUENCE_SKIP,
            last_sequence,
            last_batch: replay.last_batch,
            // Recovery has read these frames from the disk.
            last_durable: last_sequence,
            watermark_written: replay.watermark,
            watermark_durable: replay.watermark,
            appended: None,
            acknowledged: None,
            has_failed: false,
        };
        // The caller may now make promises based on what was recovered. The seal makes damage to it
        // detectable, and prevents frames that a crash left after it from becoming valid.
        wal.run_unless_failed(Self::write_seal)?;
        let recovered = RecoveredState {
            identity: wal.identity(),
            hard_state: replay.hard_state,
            base: replay.base,
            entries: replay.entries,
            repair_until: replay.repair_until,
            torn_tail: log.torn_tail,
        };
        Ok((wal, recovered))
    }

    /// Begins the repair of a log for which [`Wal::open`] returned [`WalError::Repairable`]. The
    /// damaged files are kept in a directory beside the log, `<dir>.damaged-<n>`, and a new log
    /// takes their place durably. A crash leaves either the damaged log or the new one.
    ///
    /// The new log contains the readable entries, the term and the vote. It also stores which entry
    /// the log has to reach again; [`RecoveredState::repair_until`] returns that entry after each start
    /// until it is reached.
    ///
    /// # Errors
    /// [`WalError::NotRepairable`]; [`WalError::Damaged`] and similar errors; errors of the file
    /// system.
    pub fn begin_repair(
        fs: F,
        dir: &Path,
        options: WalOptions,
    ) -> Result<(Self, RecoveredState), WalError> {
        let options = options.validate()?;
        repair::finish_renaming(&fs, dir)?;
        let Some(RecoveredLog::Damaged(damaged)) = recover(&fs, dir)? else {
            let dir = dir.to_path_buf();
            return Err(WalError::NotRepairable { dir });
        };
        let (recovered, lock) = damaged.into_recovered();
        let wal = Self::replace_files(fs, dir, options, &recovered, "damaged")?;
        drop(lock);
        Ok((wal, recovered))
    }

    /// Replaces this log durably by one with other contents, for example another identity. The old files
    /// are kept in a directory beside the log, `<dir>.replaced-<n>`. A crash leaves either log.
    ///
    /// # Errors
    /// Errors of the file system.
    pub fn replace(self, contents: &RecoveredState) -> Result<Self, WalError> {
        let Self {
            fs,
            dir,
            options,
            segment: lock,
            ..
        } = self;
        let wal = Self::replace_files(fs, &dir, options, contents, "replaced")?;
        drop(lock);
        Ok(wal)
    }

    /// Returns the cluster and member that own the log.
    pub fn identity(&self) -> WalIdentity {
        self.segment.identity
    }

    /// Returns the entry that the log has to reach to complete a repair. [`Wal::reset`] may
    /// complete the repair, too.
    pub fn repair_until(&self) -> Option<LogId> {
        self.repair_until
    }

    /// Writes a batch. It is durable once [`Wal::sync`] returns its number. A batch with a base
    /// first empties the log and restarts it after that base.
    ///
    /// # Errors
    /// [`WalError::NotContiguous`], [`WalError::EntryTooLarge`], and errors of the file system. The
    /// WAL can't be used after any of them.
    pub fn append(&mut self, batch: &PersistBatch) -> Result<(), WalError> {
        self.append_buffered(batch)?;
        self.run_unless_failed(Self::flush)
    }

    /// Like [`Wal::append`], but may defer the write to [`Wal::sync`], so that a burst needs only
    /// one write.
    ///
    /// # Errors
    /// Same as [`Wal::append`].
    pub fn append_buffered(&mut self, batch: &PersistBatch) -> Result<(), WalError> {
        self.run_unless_failed(|wal| {
            wal.write_batch(batch.hard_state, batch.base, &batch.entries)?;
            wal.appended = Some(batch.seq);
            wal.flush_if_large()
        })
    }

    /// Syncs all written batches. Returns the highest durable batch that was written since this WAL
    /// was opened; `None` before the first.
    ///
    /// # Errors
    /// [`WalError::Sync`]: the process must end; the sync is never retried.
    pub fn sync(&mut self) -> Result<Option<PersistSeq>, WalError> {
        self.run_unless_failed(|wal| {
            wal.sync_segment()?;
            Ok(wal.acknowledged)
        })
    }

    /// Returns true if no durable watermark covers the last batch. If that batch were damaged now,
    /// recovery would take it for an interrupted write and discard it.
    pub fn needs_seal(&self) -> bool {
        self.watermark_durable < self.last_batch
    }

    /// Syncs all written batches, then writes and syncs a seal frame if one is needed.
    ///
    /// # Errors
    /// Errors of the file system.
    pub fn seal(&mut self) -> Result<(), WalError> {
        self.run_unless_failed(|wal| {
            wal.sync_segment()?;
            if wal.needs_seal() {
                wal.write_seal()?;
            }
            Ok(())
        })
    }

    /// Empties the log and restarts it after `base`, durably. Used when the state machine has
    /// durably applied everything up to `base` but the log ends before it. Releases earlier
    /// segments.
    ///
    /// # Errors
    /// Errors of the file system.
    pub fn reset(&mut self, base: LogId, hard_state: HardState) -> Result<(), WalError> {
        self.run_unless_failed(|wal| wal.write_batch(hard_state, Some(base), &[]))?;
        self.seal()?;
        self.compact(base.index)
    }

    /// Writes a pad frame and a seal frame and syncs them. All earlier frames must be durable.
    fn write_seal(&mut self) -> Result<(), WalError> {
        let before = self.last_sequence;
        self.make_room(PAD_BYTES_MAX + STATE_FRAME_BYTES)?;
        // A segment that has just begun already contains a seal.
        if self.last_sequence == before {
            let pad = pad_bytes(self.offset);
            let state = self.current_state(0);
            self.buffer_frames(state.watermark, |frames| {
                if pad > 0 {
                    frames.push_pad(pad);
                }
                frames.push_state(FrameKind::Seal, &state);
            });
        }
        self.sync_segment()
    }
}
