//! Recovery: loads the store from its files, or refuses to.
//!
//! First the segments in the manifest are read in their order, then the segments that follow by
//! number. Where a segment has an [outline](crate::outline), that is read instead.
//! All records are added to the index. Meta bytes and compactions only count in frames
//! after the manifest's `applied` entry; the manifest contains the result of the earlier ones. If a
//! frame is missing or invalid, there are two cases:
//!
//! - The frame was durable: it is in a sealed segment, its sequence number is below
//!   `durable_before`, or the caller knows that its entry was. This is damage. Nothing is changed.
//!   The store opens only if [a single bit has flipped](crate::flipped_bit), and then repairs the segment.
//! - The frame may not have been durable: it belongs to writes after the last sync, of which the
//!   disk may have kept any part. Every prefix of frames is a valid earlier state, so the log is
//!   cut there. The rest is durably overwritten with zeros before anything new is written.
//!   Otherwise, old frames after the cut could become valid again once new frames fill the gap.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use raftery_fs::{Fs, FsFile};

use crate::applied::AppliedId;
use crate::blobs::BlobIndex;
use crate::error::StoreIoError;
use crate::files::delete_other_segments;
use crate::finding::{self, Finding};
use crate::flipped_bit::{corrected_frame, original_length};
use crate::frame::cursor::{FrameCursor, decoder};
use crate::frame::{FRAME_HEADER_BYTES, Frame, FrameKind};
use crate::history::{Location, Slot};
use crate::index::{Index, IndexedWrite};
use crate::log::{DamageReport, Log, LogBuffer, SegmentState, SegmentTable, loaded_meta_bytes};
use crate::manifest::{Manifest, SealedSegment, epoch_dir};
use crate::options::StoreOptions;
use crate::outline::Outline;
use crate::record::{IMPORTED_REVISION_MAX, Namespace, Record};
use crate::segment::{DATA_START, Segment, SegmentId};

const DAMAGED_FRAME: &str = "a durable frame is damaged or missing";

/// Zeros with which the rest of a segment is overwritten after incomplete writes.
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

/// The store's state, as loaded from its files.
pub(crate) struct LoadedStore<F: Fs> {
    pub(crate) index: Index,
    pub(crate) blobs: BlobIndex,
    pub(crate) log: Log<F>,
    pub(crate) manifest: Manifest,
    /// The `meta` bytes of [`crate::Store::record_applied`] for all entries after the manifest's
    /// `applied`.
    pub(crate) later: Vec<(AppliedId, Bytes)>,
}

/// Where the files come from.
#[derive(Clone, Copy)]
pub(crate) enum Source {
    /// An earlier process, which has made the entries up to this index durable.
    Start { durable_index: u64 },
    /// Another member. Any damage is refused, so that the sender repairs it.
    Snapshot,
    /// The same, but the files are only verified. The index stays empty.
    UnindexedSnapshot,
}

/// Reads the log that `manifest` describes. Cuts off incomplete writes after a crash, and deletes
/// files that aren't part of the log.
pub(crate) fn load<F: Fs>(
    fs: &Arc<F>,
    root: &Path,
    manifest: Manifest,
    options: &StoreOptions,
    source: Source,
) -> Result<LoadedStore<F>, StoreIoError> {
    let dir = epoch_dir(root, manifest.epoch);
    LogLoader::read_listed(&**fs, &dir, &manifest, source)?.finish(fs, dir, manifest, options)
}

/// The end of the log, in the segments that the manifest doesn't list.
struct LogTail<F: Fs> {
    /// Incomplete writes after the last frame, to be overwritten with zeros.
    torn: Option<TornTail<F>>,
    /// Number of the segment that new frames are written to.
    next_number: u64,
    next_sequence: u64,
    /// True if the segment for new frames doesn't exist yet.
    needs_new_segment: bool,
}

struct TornTail<F: Fs> {
    segment: Arc<Segment<F>>,
    from: u64,
    to: u64,
}

/// The result of reading one segment.
struct ReadSegment {
    path: PathBuf,
    slot: Slot,
    /// The end of the last valid frame.
    end: u64,
    next_sequence: u64,
    /// Whether anything but zeros follows.
    is_torn: bool,
}

/// Builds the index and the table of segments.
pub(crate) struct LogLoader<F: Fs> {
    source: Source,
    durable_before: u64,
    damage: DamageReport,
    pub(crate) index: Index,
    blobs: BlobIndex,
    pub(crate) table: SegmentTable<F>,
    order: Vec<Slot>,
    manifest_applied: AppliedId,
    applied: AppliedId,
    /// Index of the Raft entry in the last entry frame.
    last_index: u64,
    later: Vec<(AppliedId, Bytes)>,
}

impl<F: Fs> LogLoader<F> {
    /// Reads the segments that the manifest lists.
    pub(crate) fn read_listed(
        fs: &F,
        dir: &Path,
        manifest: &Manifest,
        source: Source,
    ) -> Result<Self, StoreIoError> {
        let mut loader = Self::new(manifest, source);
        for sealed in &manifest.segments {
            loader.read_sealed(fs, dir, sealed)?;
        }
        Ok(loader)
    }

    /// Reads the segments that follow, and makes the log ready for new entries.
    pub(crate) fn finish(
        mut self,
        fs: &Arc<F>,
        dir: PathBuf,
        manifest: Manifest,
        options: &StoreOptions,
    ) -> Result<LoadedStore<F>, StoreIoError> {
        // A stage learns only now which entry it belongs to.
        if manifest.applied.index > self.applied.index {
            self.applied = manifest.applied;
        }
        let tail = self.read_tail(&**fs, &dir, manifest.next_number, manifest.next_sequence)?;
        if self.was_durable(tail.next_sequence) {
            let missing = "the log ends before the last durable frame; files were lost or replaced by older copies";
            return Err(match &tail.torn {
                Some(torn) => StoreIoError::damaged(&torn.segment.path, torn.from, DAMAGED_FRAME),
                None => StoreIoError::damaged(&dir, 0, missing),
            });
        }
        if let Some(torn) = &tail.torn {
            let (segment, offset) = (torn.segment.path.display(), torn.from);
            tracing::warn!(%segment, offset, "discarded incomplete writes at the end of the store; their entries will be applied again");
            overwrite_with_zeros(torn)?;
        }
        for slot in &self.order {
            let state = self.table.get_mut(*slot);
            state.finding = Finding::recorded(&**fs, &state.segment.path);
            state.wants_outline &= state.finding.is_none();
        }
        let next = SegmentId::first(tail.next_number);
        let keep = self.segment_ids().chain([next]).collect();
        delete_other_segments(&**fs, &dir, &keep)?;
        if tail.needs_new_segment {
            let segment = Segment::create(&**fs, &dir, next, tail.next_sequence)?;
            self.add_segment(segment);
        }
        Ok(self.into_loaded(Arc::clone(fs), dir, manifest, &tail, options))
    }

    fn new(manifest: &Manifest, source: Source) -> Self {
        Self {
            source,
            durable_before: manifest.durable_before,
            damage: DamageReport::default(),
            index: Index::loading(manifest.revision, manifest.compact_revision),
            blobs: BlobIndex::default(),
            table: SegmentTable::new(),
            order: Vec::new(),
            manifest_applied: manifest.applied,
            applied: manifest.applied,
            last_index: 0,
            later: Vec::new(),
        }
    }

    fn into_loaded(
        self,
        fs: Arc<F>,
        dir: PathBuf,
        manifest: Manifest,
        tail: &LogTail<F>,
        options: &StoreOptions,
    ) -> LoadedStore<F> {
        let LogLoader {
            mut index,
            blobs,
            table,
            order,
            applied,
            later,
            damage,
            ..
        } = self;
        index.finish_loading();
        let synced_bytes = order
            .last()
            .map_or(DATA_START, |slot| table.get(*slot).bytes);
        let log = Log {
            fs,
            dir,
            epoch: manifest.epoch,
            is_replaced: Arc::default(),
            segment_bytes: options.segment_bytes,
            buffered_bytes_max: options.buffered_bytes_max,
            table,
            order,
            buffer: LogBuffer::default(),
            meta_bytes: later.iter().map(|(_, meta)| loaded_meta_bytes(meta)).sum(),
            checkpoint_bytes: manifest.checkpoint.len(),
            written_bytes: 0,
            frame: None,
            next_sequence: tail.next_sequence,
            applied,
            flushed_applied: applied,
            flushed_sequence: tail.next_sequence,
            durable: applied,
            damage,
            syncing: Arc::new(()),
            synced_before: tail.next_number,
            synced_bytes,
            dir_synced_up_to: tail
                .next_number
                .saturating_sub(u64::from(tail.needs_new_segment)),
            listed_before: manifest.next_number,
        };
        LoadedStore {
            index,
            blobs,
            log,
            manifest,
            later,
        }
    }

    /// Returns true if the log must not end before its next frame, which has this sequence number.
    fn was_durable(&self, sequence: u64) -> bool {
        sequence < self.durable_before
            || matches!(self.source, Source::Start { durable_index } if self.applied.index < durable_index)
    }

    pub(crate) fn add_segment(&mut self, segment: Segment<F>) -> Slot {
        let slot = self.table.add(SegmentState::new(Arc::new(segment)));
        self.order.push(slot);
        slot
    }

    fn segment_ids(&self) -> impl Iterator<Item = SegmentId> {
        let id = |slot: &Slot| self.table.get(*slot).segment.id;
        self.order.iter().map(id)
    }

    /// Reads a segment that the manifest lists. All its frames were durable.
    fn read_sealed(
        &mut self,
        fs: &F,
        dir: &Path,
        sealed: &SealedSegment,
    ) -> Result<(), StoreIoError> {
        let segment = Segment::open(fs, dir, sealed.id)?;
        if segment.salt != sealed.salt {
            let reason = "the salt differs from the one in the manifest";
            return Err(StoreIoError::damaged(&segment.path, 0, reason));
        }
        // An outline lacks the meta bytes and compactions, which count after the manifest's entry.
        let outline = finding::read_outline(fs, &segment.path, sealed)?;
        if let Some(outline) = outline.filter(|it| it.last_index <= self.manifest_applied.index)
            && segment.size()? >= sealed.bytes
        {
            return self.read_outline(segment, sealed, &outline);
        }
        let sequence = segment.sequence;
        let read = self.read_segment(segment, sealed.bytes, sequence, true)?;
        if read.end != sealed.bytes {
            return Err(StoreIoError::damaged(&read.path, read.end, DAMAGED_FRAME));
        }
        Ok(())
    }

    fn read_outline(
        &mut self,
        segment: Segment<F>,
        sealed: &SealedSegment,
        outline: &Outline,
    ) -> Result<(), StoreIoError> {
        let path = segment.path.clone();
        let slot = self.add_segment(segment);
        let state = self.table.get_mut(slot);
        (state.bytes, state.wants_outline) = (sealed.bytes, false);
        self.last_index = self.last_index.max(outline.last_index);
        let added = outline.for_each_record(sealed, |record, offset| {
            self.add_record(record, Location::new(slot, offset))
        });
        added.map_err(|reason| StoreIoError::damaged(&path, 0, reason))
    }

    /// Reads the frames of a segment up to offset `bytes`, or up to the first missing frame.
    fn read_segment(
        &mut self,
        segment: Segment<F>,
        bytes: u64,
        sequence: u64,
        is_sealed: bool,
    ) -> Result<ReadSegment, StoreIoError> {
        let slot = self.add_segment(segment);
        let segment = Arc::clone(&self.table.get(slot).segment);
        let mut cursor = FrameCursor::for_loading(sequence);
        while cursor.offset < bytes {
            if cursor.read(&segment, bytes, |frame| self.add_frame(slot, frame))? {
                continue;
            }
            // A frame that can be cut off is restored from the Raft log instead, with its values.
            let may_correct = matches!(self.source, Source::Start { .. })
                && (is_sealed || self.was_durable(cursor.sequence));
            if !may_correct || !self.add_corrected_frame(slot, &mut cursor, bytes)? {
                break;
            }
        }
        self.table.get_mut(slot).bytes = cursor.offset;
        Ok(ReadSegment {
            path: segment.path.clone(),
            slot,
            end: cursor.offset,
            next_sequence: cursor.sequence,
            is_torn: !cursor.is_rest_blank(&segment, bytes)?,
        })
    }

    /// Adds the invalid frame at the cursor and returns true, if only one of its bits has flipped.
    fn add_corrected_frame(
        &mut self,
        slot: Slot,
        cursor: &mut FrameCursor,
        end: u64,
    ) -> Result<bool, StoreIoError> {
        let segment = Arc::clone(&self.table.get(slot).segment);
        let (offset, sequence) = (cursor.offset, cursor.sequence);
        let read = |bytes: u64| {
            let mut data = vec![0; bytes.min(end - offset) as usize];
            segment.read(offset, &mut data).map(|()| data)
        };
        let header = read(FRAME_HEADER_BYTES as u64)?;
        let Some(bytes) = original_length(&decoder(&segment, &header, offset), offset, sequence)
        else {
            return Ok(false);
        };
        let (data, checkpointed) = (read(bytes)?, self.manifest_applied.index);
        let corrected = corrected_frame(
            &decoder(&segment, &data, offset),
            offset,
            sequence,
            checkpointed,
        );
        drop(data);
        let corrected = corrected.unwrap_or_default();
        let Some(frame) = decoder(&segment, &corrected, offset).decode_at(offset, sequence)? else {
            return Ok(false);
        };
        self.damage
            .report(&segment.path, offset, "a bit has flipped");
        self.add_frame(slot, &frame)
            .map_err(|reason| StoreIoError::damaged(&segment.path, offset, reason))?;
        (cursor.offset, cursor.sequence) = (frame.next, sequence + 1);
        Ok(true)
    }

    /// Adds the records of a frame to the index. Returns a description of the problem if the frame
    /// can't be valid.
    fn add_frame(&mut self, slot: Slot, frame: &Frame<'_>) -> Result<(), &'static str> {
        let generation = self.table.get(slot).segment.id.generation;
        let is_copy = frame.kind == FrameKind::Copy;
        if is_copy != (generation > 0) {
            return Err("the frame's kind doesn't match the segment's generation");
        }
        for (at, record) in frame.records() {
            let (record, _) = record.ok_or("a record is malformed")?;
            let location = Location::new(slot, frame.records_at + at as u64);
            self.add_record(&record, location)?;
        }
        if is_copy || frame.continues {
            return Ok(());
        }
        if frame.at.index <= self.last_index {
            return Err("an entry's index isn't greater than the previous one");
        }
        self.last_index = frame.at.index;
        if frame.at.index <= self.manifest_applied.index {
            return Ok(());
        }
        if let Some(revision) = frame.compaction {
            if revision <= self.index.compact_revision
                || revision > IMPORTED_REVISION_MAX.max(self.index.revision)
            {
                return Err("the compact revision is out of range");
            }
            // An import may compact beyond its newest write.
            self.index.revision = self.index.revision.max(revision);
            let freed = self.index.bytes_freed_by_compaction(revision);
            self.index.compact(revision, freed);
            let table = &mut self.table;
            self.index.sweep(usize::MAX, |key, write, next| {
                table.release_write(key, write, next);
            });
        }
        if let Some(meta) = frame.meta {
            self.later.push((frame.at, Bytes::copy_from_slice(meta)));
        }
        self.applied = frame.at;
        Ok(())
    }

    pub(crate) fn add_record(
        &mut self,
        record: &Record<'_>,
        location: Location,
    ) -> Result<(), &'static str> {
        let bytes = record.encoded_bytes();
        let state = self.table.get_mut(location.slot);
        state.record_bytes += bytes as u64;
        state.live_bytes += bytes as u64;
        if record.namespace == Namespace::Blobs {
            if !self.blobs.push(record, location) {
                return Err("a blob's number isn't greater than the previous one");
            }
            return Ok(());
        }
        if matches!(self.source, Source::UnindexedSnapshot) {
            return Ok(());
        }
        let Some(IndexedWrite { key, .. }) = self.index.push(record, location) else {
            return Err("a record isn't newer than the previous one of its key");
        };
        self.index.revision = self.index.revision.max(record.revision.main);
        if record.revision.main <= self.index.compact_revision {
            let table = &mut self.table;
            self.index.compact_while_loading(&key, |key, write, next| {
                table.release_write(key, write, next);
            });
        }
        Ok(())
    }

    /// Reads all segments that the manifest doesn't list, starting with number `number`.
    fn read_tail(
        &mut self,
        fs: &F,
        dir: &Path,
        mut number: u64,
        mut sequence: u64,
    ) -> Result<LogTail<F>, StoreIoError> {
        let mut newest: Option<(ReadSegment, u64)> = None;
        while let Some(segment) = open_next_segment(fs, dir, number, sequence)? {
            // An earlier process may have failed to sync this file. Such data is only in the page
            // cache, so read the file from the disk.
            segment
                .file
                .sync_and_drop_cache()
                .map_err(StoreIoError::sync(&segment.path))?;
            let size = segment.size()?;
            let read = self.read_segment(segment, size, sequence, false)?;
            number += 1;
            sequence = read.next_sequence;
            newest = Some((read, size));
        }
        let Some((read, size)) = newest else {
            return Ok(LogTail {
                torn: None,
                next_number: number,
                next_sequence: sequence,
                needs_new_segment: true,
            });
        };
        Ok(LogTail {
            torn: read.is_torn.then(|| TornTail {
                segment: Arc::clone(&self.table.get(read.slot).segment),
                from: read.end,
                to: size,
            }),
            next_number: number - 1,
            next_sequence: sequence,
            needs_new_segment: false,
        })
    }
}

/// Opens segment `number` if it exists and starts with frame `sequence`. After a crash, its header
/// or the end of the previous segment may be missing; the segment isn't part of the log then.
fn open_next_segment<F: Fs>(
    fs: &F,
    dir: &Path,
    number: u64,
    sequence: u64,
) -> Result<Option<Segment<F>>, StoreIoError> {
    match Segment::open(fs, dir, SegmentId::first(number)) {
        Ok(segment) => Ok((segment.sequence == sequence).then_some(segment)),
        Err(error) if error.is_damage() => Ok(None),
        Err(error) => Err(error),
    }
}

fn overwrite_with_zeros<F: Fs>(torn: &TornTail<F>) -> Result<(), StoreIoError> {
    for at in (torn.from..torn.to).step_by(ZEROS.len()) {
        let len = (torn.to - at).min(ZEROS.len() as u64) as usize;
        torn.segment.write(at, &ZEROS[..len])?;
    }
    torn.segment.sync()
}
