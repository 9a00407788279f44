//! The part of the revision log that is being written: the table of open segments, the buffer for
//! the newest segment, and reads of single records.

mod buffer;
mod many;
mod neighbours;
mod probe;

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use bytes::Bytes;
use raftery_fs::Fs;

pub(crate) use self::buffer::LogBuffer;
use self::neighbours::Stretch;
pub(crate) use self::neighbours::{read_ahead, share_reads};
pub(crate) use self::probe::CacheProbe;
use crate::applied::AppliedId;
use crate::error::StoreIoError;
use crate::finding::Finding;
use crate::frame::{FrameInfo, FrameKind, FrameWriter};
use crate::history::{Attributes, Location, RecordRef, Slot};
use crate::key::Key;
use crate::manifest::SealedSegment;
use crate::packing::unpack;
use crate::record::{Record, Revision};
use crate::segment::{DATA_START, Segment, SegmentId};

/// If the buffered entries of one batch exceed this size, they are written before the batch ends.
const BUFFER_BYTES_MAX: usize = 4 << 20;

/// An open segment, and how much of it is in use.
pub(crate) struct SegmentState<F: Fs> {
    pub(crate) segment: Arc<Segment<F>>,
    /// The end of the segment's last frame. For the newest segment, the end of the last frame that
    /// was flushed.
    pub(crate) bytes: u64,
    /// Total size of all records in the segment.
    pub(crate) record_bytes: u64,
    /// Total size of the records that the index refers to, and of blobs.
    pub(crate) live_bytes: u64,
    /// Total size of the tombstones that the index no longer refers to. They may hide a put in an
    /// older segment.
    pub(crate) orphan_bytes: u64,
    /// The newest revision among these tombstones; 0 if there are none.
    pub(crate) orphans_until: i64,
    /// The first revision that superseded a dead put of this segment; `i64::MAX` if it has no dead
    /// put. Tombstones of earlier revisions hide nothing here.
    pub(crate) superseded_from: i64,
    /// Whether it has no outline, and no attempt to make one has begun.
    pub(crate) wants_outline: bool,
    pub(crate) finding: Option<Finding>,
}

impl<F: Fs> SegmentState<F> {
    pub(crate) fn new(segment: Arc<Segment<F>>) -> Self {
        Self {
            segment,
            bytes: DATA_START,
            record_bytes: 0,
            live_bytes: 0,
            orphan_bytes: 0,
            orphans_until: 0,
            superseded_from: i64::MAX,
            wants_outline: true,
            finding: None,
        }
    }

    pub(crate) fn as_sealed_segment(&self) -> SealedSegment {
        SealedSegment {
            id: self.segment.id,
            salt: self.segment.salt,
            bytes: self.bytes,
        }
    }
}

pub(crate) struct DecodedRecord {
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
    pub(crate) attributes: Attributes,
}

/// The offset and the description of the first damage that was found in each file.
type Reports = BTreeMap<PathBuf, (u64, &'static str)>;

/// The damage that readers have found, until the store takes it. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct DamageReport(Arc<Mutex<Reports>>);

impl DamageReport {
    pub(crate) fn record_damage<T>(
        &self,
        read: Result<T, StoreIoError>,
    ) -> Result<T, StoreIoError> {
        if let Err(StoreIoError::Damaged {
            path,
            offset,
            reason,
        }) = &read
        {
            self.report(path, *offset, reason);
        }
        read
    }

    pub(crate) fn report(&self, path: &Path, offset: u64, reason: &'static str) {
        self.lock()
            .entry(path.to_owned())
            .or_insert((offset, reason));
    }

    /// Returns an error if any read has found damage.
    pub(crate) fn check(&self) -> Result<(), StoreIoError> {
        match self.lock().first_key_value() {
            None => Ok(()),
            Some((path, (offset, reason))) => Err(StoreIoError::damaged(path, *offset, reason)),
        }
    }

    pub(crate) fn take(&self) -> Reports {
        std::mem::take(&mut self.lock())
    }

    fn lock(&self) -> MutexGuard<'_, Reports> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl DecodedRecord {
    /// Reads a record and verifies that it belongs to `write`. `in_buffer` is the record if it
    /// hasn't been flushed yet.
    fn read<F: Fs>(
        segment: &Segment<F>,
        in_buffer: Option<Vec<u8>>,
        key: &[u8],
        write: &RecordRef,
        damage: &DamageReport,
    ) -> Result<Self, StoreIoError> {
        let read = in_buffer.map_or_else(|| read_record(segment, key, write), Ok);
        damage.record_damage(match read {
            Ok(bytes) => Self::decode(&bytes.into(), segment, key, write),
            Err(error) => Self::read_patch(segment, key, write).ok_or(error),
        })
    }

    /// Decodes the segment's record, or else its patch.
    fn decode<F: Fs>(
        bytes: &Bytes,
        segment: &Segment<F>,
        key: &[u8],
        write: &RecordRef,
    ) -> Result<Self, StoreIoError> {
        Self::verify(bytes, segment, key, write)
            .or_else(|error| Self::read_patch(segment, key, write).ok_or(error))
    }

    #[cold]
    fn read_patch<F: Fs>(segment: &Segment<F>, key: &[u8], write: &RecordRef) -> Option<Self> {
        Self::verify(&read_patch(segment, key, write)?, segment, key, write).ok()
    }

    fn verify<F: Fs>(
        bytes: &Bytes,
        segment: &Segment<F>,
        key: &[u8],
        write: &RecordRef,
    ) -> Result<Self, StoreIoError> {
        let record = Record::decode(bytes).map(|(record, _)| record);
        let record = record
            .filter(|record| record.key == key && RecordRef::new(record, write.location) == *write);
        let damaged =
            |reason| StoreIoError::damaged(&segment.path, write.location.offset(), reason);
        let record = record.ok_or_else(|| damaged("record checksum mismatch"))?;
        let attributes = Attributes::new(&record);
        if let Some(put) = record.put
            && let Some(plain_bytes) = put.plain_bytes
        {
            let value = unpack(put.value, plain_bytes)
                .ok_or_else(|| damaged("a compressed value is malformed"))?;
            return Ok(Self {
                key: Bytes::copy_from_slice(key),
                value: value.into(),
                attributes,
            });
        }
        let value_at = Record::value_at(key.len());
        let value_bytes = write.value_bytes() as usize;
        Ok(Self {
            key: bytes.slice(Record::key_at()..value_at),
            value: bytes.slice(value_at..value_at + value_bytes),
            attributes,
        })
    }
}

fn read_record<F: Fs>(
    segment: &Segment<F>,
    key: &[u8],
    write: &RecordRef,
) -> Result<Vec<u8>, StoreIoError> {
    let mut bytes = vec![0; write.record_bytes(key) as usize];
    segment.read(write.location.offset(), &mut bytes)?;
    Ok(bytes)
}

fn read_patch<F: Fs>(segment: &Segment<F>, key: &[u8], write: &RecordRef) -> Option<Bytes> {
    let (offset, bytes) = (write.location.offset(), write.record_bytes(key));
    segment
        .patches
        .read(offset, bytes as usize)
        .map(Bytes::from)
}

/// A handle to read one record without the store. It keeps the segment's file open, even if the
/// segment is rewritten and deleted.
pub(crate) struct RecordReader<F: Fs> {
    segment: Arc<Segment<F>>,
    /// A copy of the record if it hadn't been flushed yet.
    in_buffer: Option<Vec<u8>>,
    stretch: Option<Arc<Stretch>>,
    /// The record, if [`RecordReader::is_in_memory`] has read it.
    probed: OnceLock<Bytes>,
    damage: DamageReport,
}

impl<F: Fs> RecordReader<F> {
    /// Reads and verifies the record, like [`Log::read`].
    pub(crate) fn read(
        &self,
        key: &[u8],
        write: &RecordRef,
    ) -> Result<DecodedRecord, StoreIoError> {
        if let Some(bytes) = self.probed.get() {
            let record = DecodedRecord::decode(bytes, &self.segment, key, write);
            return self.damage.record_damage(record);
        }
        let shared = || self.stretch.as_ref()?.record(&self.segment, key, write);
        let in_buffer = self.in_buffer.clone().or_else(shared);
        DecodedRecord::read(&self.segment, in_buffer, key, write, &self.damage)
    }

    /// Like [`RecordReader::read`], but returns the record as it is stored.
    pub(crate) fn read_encoded(
        &self,
        key: &[u8],
        write: &RecordRef,
    ) -> Result<Bytes, StoreIoError> {
        let segment = &*self.segment;
        let verify = |it: Bytes| DecodedRecord::verify(&it, segment, key, write).map(|_| it);
        let read = (self.in_buffer.clone()).map_or_else(|| read_record(segment, key, write), Ok);
        let read = read.and_then(|bytes| verify(bytes.into()));
        let patched = || verify(read_patch(segment, key, write)?).ok();
        (self.damage).record_damage(read.or_else(|error| patched().ok_or(error)))
    }
}

/// The open segments of the revision log, by slot.
pub(crate) struct SegmentTable<F: Fs> {
    slots: Vec<Option<SegmentState<F>>>,
}

impl<F: Fs> SegmentTable<F> {
    pub(crate) fn new() -> Self {
        Self { slots: Vec::new() }
    }

    pub(crate) fn add(&mut self, state: SegmentState<F>) -> Slot {
        self.slots.push(Some(state));
        let slot = u32::try_from(self.slots.len()).expect("an epoch has fewer than 2^32 segments");
        Slot(NonZeroU32::new(slot).expect("the table isn't empty"))
    }

    pub(crate) fn get(&self, slot: Slot) -> &SegmentState<F> {
        let state = &self.slots[slot.0.get() as usize - 1];
        state
            .as_ref()
            .expect("a segment stays in the table while something refers to it")
    }

    pub(crate) fn get_mut(&mut self, slot: Slot) -> &mut SegmentState<F> {
        let state = &mut self.slots[slot.0.get() as usize - 1];
        state
            .as_mut()
            .expect("a segment stays in the table while something refers to it")
    }

    /// Accounts for a write that the index no longer refers to. `next` is the key's next write.
    pub(crate) fn release_write(
        &mut self,
        key: &[u8],
        write: &RecordRef,
        next: Option<&RecordRef>,
    ) {
        let state = self.get_mut(write.location.slot);
        let bytes = write.record_bytes(key);
        state.live_bytes -= bytes;
        if write.is_tombstone() {
            state.orphan_bytes += bytes;
            state.orphans_until = state.orphans_until.max(write.revision().main);
        } else {
            let superseded = next.unwrap_or(write).revision().main;
            state.superseded_from = state.superseded_from.min(superseded);
        }
    }

    pub(crate) fn remove(&mut self, slot: Slot) {
        self.slots[slot.0.get() as usize - 1] = None;
    }
}

/// The revision log of the current state.
///
/// Invariants:
/// - `order` is sorted by segment number, and its last segment is the one being written
/// - every record that the index or a blob refers to is in a segment of the table or in the buffer
/// - `durable <= flushed_applied <= applied`
pub(crate) struct Log<F: Fs> {
    pub(crate) fs: Arc<F>,
    /// The directory of the segments.
    pub(crate) dir: PathBuf,
    pub(crate) epoch: u64,
    /// Set when a snapshot replaces this state. Background work then ignores errors, because its
    /// files may have been deleted.
    pub(crate) is_replaced: Arc<AtomicBool>,
    pub(crate) segment_bytes: u64,
    pub(crate) buffered_bytes_max: usize,
    pub(crate) table: SegmentTable<F>,
    /// All segments of the log, oldest first.
    pub(crate) order: Vec<Slot>,
    /// Frames that haven't been written to the newest segment yet.
    pub(crate) buffer: LogBuffer,
    /// The memory that a start needs for the meta bytes since the last checkpoint.
    pub(crate) meta_bytes: usize,
    /// The size of the caller's state in that checkpoint.
    pub(crate) checkpoint_bytes: usize,
    /// The bytes of all frames that were written since the log was opened.
    pub(crate) written_bytes: u64,
    /// The unfinished frame at the end of the buffer.
    pub(crate) frame: Option<FrameWriter>,
    /// Sequence number of the next frame.
    pub(crate) next_sequence: u64,
    pub(crate) applied: AppliedId,
    pub(crate) flushed_applied: AppliedId,
    /// Sequence number of the first frame that hasn't been flushed.
    pub(crate) flushed_sequence: u64,
    pub(crate) durable: AppliedId,
    pub(crate) damage: DamageReport,
    /// Each sync point holds a clone until it has run. Another clone thus means that a sync is in
    /// progress.
    pub(crate) syncing: Arc<()>,
    /// All segments with a smaller number than this are synced.
    pub(crate) synced_before: u64,
    /// The segment with that number is synced up to this offset.
    pub(crate) synced_bytes: u64,
    /// The directory was synced after the segment with this number was created.
    pub(crate) dir_synced_up_to: u64,
    /// The durable manifest lists all segments with a smaller number.
    pub(crate) listed_before: u64,
}

impl<F: Fs> Log<F> {
    pub(crate) fn newest_slot(&self) -> Slot {
        *self.order.last().expect("there is always a newest segment")
    }

    pub(crate) fn newest_number(&self) -> u64 {
        self.table.get(self.newest_slot()).segment.id.number
    }

    /// Returns the segments that the durable manifest lists, oldest first.
    pub(crate) fn listed(&self) -> impl Iterator<Item = &SegmentState<F>> {
        let segments = self.order.iter().map(|slot| self.table.get(*slot));
        segments.take_while(|state| state.segment.id.number < self.listed_before)
    }

    /// Returns true if new entries should stay in the buffer because a sync is in progress. A file
    /// system may block a write to a file until a running sync of that file has finished.
    pub(crate) fn defers_writes(&self) -> bool {
        self.buffer.len() < self.buffered_bytes_max && Arc::strong_count(&self.syncing) > 1
    }

    /// Starts the frame of an entry. Starts a new segment first if the current one is full. If the
    /// disk is full, entries stay in the buffer as long as it has room.
    pub(crate) fn begin_frame(&mut self) -> Result<(), StoreIoError> {
        if !self.defers_writes() {
            match self.make_room() {
                Err(error)
                    if error.is_out_of_space() && self.buffer.len() < self.buffered_bytes_max => {}
                made => made?,
            }
        }
        self.frame = Some(FrameWriter::begin(&mut self.buffer.encoded));
        Ok(())
    }

    /// Starts a new segment if the current one is full, or writes the buffer if it is large.
    fn make_room(&mut self) -> Result<(), StoreIoError> {
        let written = self.table.get(self.newest_slot()).bytes + self.buffer.len() as u64;
        if written >= self.segment_bytes && written > DATA_START {
            self.start_segment()
        } else if self.buffer.len() >= BUFFER_BYTES_MAX {
            self.flush()
        } else {
            Ok(())
        }
    }

    /// Appends a record to the current frame.
    pub(crate) fn push(&mut self, record: &Record<'_>) -> Location {
        let at = self.buffer.len();
        let frame = self.frame.as_mut().expect("begin_frame was called");
        frame.push_record(&mut self.buffer.encoded, record);
        self.count_pushed(at)
    }

    /// Appends a tombstone for each key to the current frame. Returns the location of the first.
    pub(crate) fn push_tombstones(&mut self, first: Revision, keys: Arc<[Key]>) -> Location {
        let at = self.buffer.len();
        let frame = self.frame.as_mut().expect("begin_frame was called");
        frame.count_records(keys.len());
        self.buffer.push_tombstones(first, keys);
        self.count_pushed(at)
    }

    /// Accounts for the records from offset `at` of the buffer on, and returns the location of the first.
    fn count_pushed(&mut self, at: usize) -> Location {
        let (slot, bytes) = (self.newest_slot(), (self.buffer.len() - at) as u64);
        let state = self.table.get_mut(slot);
        state.record_bytes += bytes;
        state.live_bytes += bytes;
        Location::new(slot, state.bytes + at as u64)
    }

    /// Reverts the accounting of a record in the current frame. The caller then calls
    /// [`Log::clear_frame`] or [`Log::cancel_frame`].
    pub(crate) fn undo_push(&mut self, key: &[u8], write: &RecordRef) {
        let bytes = write.record_bytes(key);
        let state = self.table.get_mut(write.location.slot);
        state.record_bytes -= bytes;
        state.live_bytes -= bytes;
    }

    /// Removes all records from the current frame.
    pub(crate) fn clear_frame(&mut self) {
        if let Some(frame) = &mut self.frame {
            self.buffer.truncate(frame.start());
            *frame = FrameWriter::begin(&mut self.buffer.encoded);
        }
    }

    /// Removes the current frame from the buffer.
    pub(crate) fn cancel_frame(&mut self) {
        if let Some(frame) = self.frame.take() {
            self.buffer.truncate(frame.start());
        }
    }

    pub(crate) fn finish_frame(
        &mut self,
        at: AppliedId,
        compaction: Option<i64>,
        meta: Option<&[u8]>,
    ) {
        assert!(
            at.index > self.applied.index,
            "entry {at} was applied after entry {}",
            self.applied
        );
        let frame = self.frame.take().expect("begin_frame was called");
        let state = self.table.get(self.newest_slot());
        let frame_info = FrameInfo {
            kind: FrameKind::Entry,
            salt: state.segment.salt,
            offset: state.bytes + self.buffer.offset_of(frame.start()) as u64,
            sequence: self.next_sequence,
            at,
        };
        let body = frame.finish_payload(&mut self.buffer.encoded, compaction, meta);
        let payload = self.buffer.measure_from(body);
        frame.finish_header(&mut self.buffer.encoded, &frame_info, payload);
        self.meta_bytes += meta.map_or(0, loaded_meta_bytes);
        self.next_sequence += 1;
        self.applied = at;
    }

    /// Writes the buffer to the newest segment. After an error the call can be repeated: it writes
    /// the same bytes to the same place.
    pub(crate) fn flush(&mut self) -> Result<(), StoreIoError> {
        if !self.buffer.is_empty() {
            let slot = self.newest_slot();
            let state = self.table.get_mut(slot);
            let mut at = 0;
            while at < self.buffer.len() {
                let piece = self.buffer.piece_at(at);
                state.segment.write(state.bytes + at as u64, &piece)?;
                at += piece.len();
            }
            state.bytes += self.buffer.len() as u64;
            self.written_bytes += self.buffer.len() as u64;
            self.buffer.truncate(0);
            self.buffer.encoded.shrink_to(BUFFER_BYTES_MAX);
        }
        self.flushed_applied = self.applied;
        self.flushed_sequence = self.next_sequence;
        Ok(())
    }

    pub(crate) fn start_segment(&mut self) -> Result<(), StoreIoError> {
        self.flush()?;
        let id = SegmentId::first(self.newest_number() + 1);
        let segment = Segment::create(&*self.fs, &self.dir, id, self.next_sequence)?;
        let slot = self.table.add(SegmentState::new(Arc::new(segment)));
        self.order.push(slot);
        Ok(())
    }

    /// Reads a record and verifies that it belongs to `write`.
    pub(crate) fn read(
        &self,
        key: &[u8],
        write: &RecordRef,
    ) -> Result<DecodedRecord, StoreIoError> {
        let segment = &self.table.get(write.location.slot).segment;
        let in_buffer = self.in_buffer(key, write);
        DecodedRecord::read(segment, in_buffer, key, write, &self.damage)
    }

    /// Returns a handle to read the record later, without the store.
    pub(crate) fn record_reader(&self, key: &[u8], write: &RecordRef) -> RecordReader<F> {
        RecordReader {
            segment: Arc::clone(&self.table.get(write.location.slot).segment),
            in_buffer: self.in_buffer(key, write),
            stretch: None,
            probed: OnceLock::new(),
            damage: self.damage.clone(),
        }
    }

    /// Returns the record if it hasn't been flushed yet.
    fn in_buffer(&self, key: &[u8], write: &RecordRef) -> Option<Vec<u8>> {
        let piece = self.buffer.piece_at(self.offset_in_buffer(write)?);
        Some(piece[..write.record_bytes(key) as usize].to_vec())
    }

    fn offset_in_buffer(&self, write: &RecordRef) -> Option<usize> {
        let state = self.table.get(write.location.slot);
        let at = write.location.offset().checked_sub(state.bytes);
        let at = at.filter(|_| write.location.slot == self.newest_slot())?;
        Some(usize::try_from(at).expect("the offset is in the buffer"))
    }

    /// Checks the invariants documented at [`Log`], as far as they don't concern the index.
    pub(crate) fn check_invariants(&self) {
        assert!(self.durable <= self.flushed_applied && self.flushed_applied <= self.applied);
        let numbers = |slot: &Slot| self.table.get(*slot).segment.id.number;
        assert!(self.order.iter().map(numbers).is_sorted_by(|a, b| a < b));
    }
}

/// Returns the memory that the meta bytes of one entry take in [`crate::Opened::later`].
pub(crate) fn loaded_meta_bytes(meta: &[u8]) -> usize {
    size_of::<(AppliedId, Bytes)>() + meta.len()
}
