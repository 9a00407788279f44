//! The frames that have not been written to the newest segment yet.
//!
//! The tombstones of a large delete are encoded only when they are written. Until then, each takes one reference to
//! the key that the index has anyway. So a delete needs little memory even while the disk is full.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use crc32c::{crc32c, crc32c_append, crc32c_combine};

use crate::key::Key;
use crate::record::{Record, Revision};

/// A *position* counts only the encoded bytes. An *offset* also counts the runs, as the file will.
#[derive(Clone, Default)]
pub(crate) struct LogBuffer {
    /// Everything except the runs.
    pub(super) encoded: Vec<u8>,
    runs: Vec<TombstoneRun>,
}

/// Consecutive tombstones of one revision.
#[derive(Clone)]
struct TombstoneRun {
    /// The position of the encoded bytes that follow.
    position: usize,
    offsets: Range<usize>,
    first: Revision,
    keys: Arc<[Key]>,
    crc: u32,
}

impl LogBuffer {
    /// Returns the bytes that the buffer will take in the file.
    pub(crate) fn len(&self) -> usize {
        self.offset_of(self.encoded.len())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.encoded.is_empty()
    }

    pub(super) fn offset_of(&self, position: usize) -> usize {
        let before = self.runs[..self.runs_up_to(position)].last();
        before.map_or(position, |run| run.offsets.end + position - run.position)
    }

    /// Appends a tombstone for each key, at consecutive places of a revision.
    pub(super) fn push_tombstones(&mut self, first: Revision, keys: Arc<[Key]>) {
        let (start, records) = (self.len(), encode_tombstones(first, &keys));
        self.runs.push(TombstoneRun {
            position: self.encoded.len(),
            offsets: start..start + records.len(),
            first,
            keys,
            crc: crc32c(&records),
        });
    }

    /// Removes the frame that begins at `position`, and all later ones.
    pub(super) fn truncate(&mut self, position: usize) {
        self.runs.truncate(self.runs_up_to(position));
        self.encoded.truncate(position);
    }

    /// Returns the length and the checksum of everything from `position` on.
    pub(super) fn measure_from(&self, mut position: usize) -> (usize, u32) {
        let (bytes, mut crc) = (self.len() - self.offset_of(position), 0);
        for run in &self.runs[self.runs_up_to(position)..] {
            crc = crc32c_append(crc, &self.encoded[position..run.position]);
            crc = crc32c_combine(crc, run.crc, run.offsets.len());
            position = run.position;
        }
        (bytes, crc32c_append(crc, &self.encoded[position..]))
    }

    /// Returns the bytes from `offset` up to the next start or end of a run. No record is split there.
    pub(super) fn piece_at(&self, offset: usize) -> Cow<'_, [u8]> {
        let passed = self.runs.partition_point(|run| run.offsets.end <= offset);
        let (end_position, end_offset) = match self.runs.get(passed) {
            Some(run) if run.offsets.contains(&offset) => {
                let mut records = encode_tombstones(run.first, &run.keys);
                records.drain(..offset - run.offsets.start);
                return Cow::Owned(records);
            }
            Some(run) => (run.position, run.offsets.start),
            None => (self.encoded.len(), self.len()),
        };
        Cow::Borrowed(&self.encoded[end_position - (end_offset - offset)..end_position])
    }

    /// Fills `bytes` from `offset` on.
    pub(crate) fn read(&self, offset: usize, bytes: &mut [u8]) {
        assert!(offset + bytes.len() <= self.len(), "read beyond the buffer");
        let mut done = 0;
        while done < bytes.len() {
            let piece = self.piece_at(offset + done);
            let length = piece.len().min(bytes.len() - done);
            bytes[done..done + length].copy_from_slice(&piece[..length]);
            done += length;
        }
    }

    /// Returns the number of runs before the byte at `position`.
    fn runs_up_to(&self, position: usize) -> usize {
        self.runs.partition_point(|run| run.position <= position)
    }
}

fn encode_tombstones(first: Revision, keys: &[Key]) -> Vec<u8> {
    let mut records = Vec::with_capacity(keys.iter().map(|key| Record::tombstone_bytes(key)).sum());
    for (sub, key) in (first.sub..).zip(keys) {
        Record::tombstone(key, Revision { sub, ..first }).encode(&mut records);
    }
    records
}
