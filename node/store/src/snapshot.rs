//! Snapshots: the log's files, sent unchanged as one stream of bytes.
//!
//! A snapshot holds references to the segments and remembers their current lengths. Taking one is
//! therefore cheap, and later writes and rewrites don't affect it. All integers are little-endian.
//!
//! ```text
//! offset size
//!      0    8  "rafteryT"
//!      8    4  version of the format: 1
//!     12    4  length of the manifest in bytes
//!     16    8  ID of the snapshot: random
//!     24    8  length of the whole stream in bytes
//!     32    4  CRC-32C of bytes 0..32
//!     36    4  zero
//!     40    …  manifest ([`crate::manifest`]; its epoch is 0), then the segment files in the
//!              manifest's order, each with the length that the manifest says
//! ```
//!
//! The stream is sent in chunks. Each has a checksum that also covers the snapshot's ID and the
//! chunk's offset. These checksums can't detect damage in the sender's own files. The receiver
//! therefore verifies every header and every frame before it accepts the snapshot.

use std::sync::Arc;

use bytes::Bytes;
use crc32c::{crc32c, crc32c_append};
use raftery_fs::Fs;

use crate::applied::AppliedId;
use crate::error::StoreIoError;
use crate::manifest::{Manifest, SealedSegment};
use crate::segment::{DATA_START, Segment};
use crate::store::Store;

pub(crate) const SNAPSHOT_MAGIC: &[u8; 8] = b"rafteryT";
pub(crate) const SNAPSHOT_FORMAT_VERSION: u32 = 1;
pub(crate) const SNAPSHOT_HEADER_BYTES: usize = 40;

/// A snapshot of the store after one applied entry, ready to be sent to another member. Reading it
/// doesn't lock the store. Its files aren't deleted while it exists.
pub struct Snapshot<F: Fs> {
    id: u64,
    at: AppliedId,
    size: u64,
    /// The encoded header and manifest of the snapshot.
    head: Bytes,
    files: Vec<(Arc<Segment<F>>, u64)>,
}

/// A part of a snapshot, as it is sent to another member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotChunk {
    /// ID of the snapshot.
    pub snapshot: u64,
    /// Offset in the stream, in bytes.
    pub offset: u64,
    /// The data.
    pub bytes: Bytes,
    /// CRC-32C of the snapshot's ID, the offset and the data.
    pub crc: u32,
}

impl SnapshotChunk {
    fn new(snapshot: u64, offset: u64, bytes: Bytes) -> Self {
        let mut chunk = Self {
            snapshot,
            offset,
            bytes,
            crc: 0,
        };
        chunk.crc = chunk.checksum();
        chunk
    }

    pub(crate) fn checksum(&self) -> u32 {
        let crc = crc32c_append(
            crc32c(&self.snapshot.to_le_bytes()),
            &self.offset.to_le_bytes(),
        );
        crc32c_append(crc, &self.bytes)
    }
}

impl<F: Fs> Store<F> {
    /// Takes a snapshot of the state after the last applied entry. `meta` is the caller's whole
    /// state at that entry.
    ///
    /// # Errors
    /// If the buffer can't be written, or if the system can't provide a random number. If a segment is known to be
    /// damaged: the receiver would refuse it.
    pub fn snapshot(&mut self, meta: Bytes) -> Result<Snapshot<F>, StoreIoError> {
        self.check()?;
        let log = &mut self.log;
        log.flush()?;
        let state = log.order.iter().map(|slot| log.table.get(*slot));
        // The newest segment may be empty, and after a crash even its header may be incomplete.
        let state: Vec<_> = state.filter(|state| state.bytes > DATA_START).collect();
        let manifest = Manifest {
            epoch: 0,
            revision: self.index.revision,
            compact_revision: self.index.compact_revision,
            applied: log.applied,
            durable_before: log.next_sequence,
            next_number: log.newest_number() + 1,
            next_sequence: log.next_sequence,
            segments: state
                .iter()
                .map(|state| state.as_sealed_segment())
                .collect(),
            checkpoint: meta,
        };
        let files = state
            .iter()
            .map(|state| (Arc::clone(&state.segment), state.bytes));
        let id = log.fs.random().map_err(StoreIoError::io(
            "generate a random snapshot ID in",
            &log.dir,
            0,
        ))?;
        Ok(Snapshot::new(id, &manifest, files.collect()))
    }
}

impl<F: Fs> Snapshot<F> {
    fn new(id: u64, manifest: &Manifest, files: Vec<(Arc<Segment<F>>, u64)>) -> Self {
        let encoded = manifest.encode();
        let files_bytes: u64 = manifest
            .segments
            .iter()
            .map(|SealedSegment { bytes, .. }| bytes)
            .sum();
        let size = (SNAPSHOT_HEADER_BYTES + encoded.len()) as u64 + files_bytes;
        let manifest_bytes =
            u32::try_from(encoded.len()).expect("the manifest is smaller than 4 GiB");
        let mut head = Vec::with_capacity(SNAPSHOT_HEADER_BYTES + encoded.len());
        head.extend_from_slice(SNAPSHOT_MAGIC);
        head.extend_from_slice(&SNAPSHOT_FORMAT_VERSION.to_le_bytes());
        head.extend_from_slice(&manifest_bytes.to_le_bytes());
        head.extend_from_slice(&id.to_le_bytes());
        head.extend_from_slice(&size.to_le_bytes());
        head.extend_from_slice(&crc32c(&head).to_le_bytes());
        head.extend_from_slice(&[0; 4]);
        head.extend_from_slice(&encoded);
        Self {
            id,
            at: manifest.applied,
            size,
            head: Bytes::from(head),
            files,
        }
    }

    /// Returns the random ID, which prevents chunks of different snapshots from being mixed.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns the last entry that the snapshot contains.
    #[must_use]
    pub fn at(&self) -> AppliedId {
        self.at
    }

    /// Returns the length of the snapshot's stream in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Returns at most `max` bytes of the stream, starting at `offset`; no bytes at its end. Chunks
    /// can be read in any order, so an interrupted transfer can resume where the receiver stopped.
    ///
    /// # Errors
    /// If a file can't be read.
    pub fn read_chunk(&self, offset: u64, max: usize) -> Result<SnapshotChunk, StoreIoError> {
        let chunk = |bytes| SnapshotChunk::new(self.id, offset, bytes);
        let head_bytes = self.head.len() as u64;
        if let Some(rest) = head_bytes.checked_sub(offset).filter(|rest| *rest > 0) {
            let start = self.head.len() - to_usize(rest);
            let end = self.head.len().min(start.saturating_add(max));
            return Ok(chunk(self.head.slice(start..end)));
        }
        let mut start = head_bytes;
        for (segment, bytes) in &self.files {
            if offset < start + bytes {
                let at = offset - start;
                let mut data = vec![0; to_usize(bytes - at).min(max)];
                segment.read(at, &mut data)?;
                return Ok(chunk(Bytes::from(data)));
            }
            start += bytes;
        }
        Ok(chunk(Bytes::new()))
    }
}

pub(crate) fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).expect("the data fits into the address space")
}
