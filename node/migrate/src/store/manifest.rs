//! The store's manifest. e2a9e84 and c1f489c encode it alike, except for the checkpoint in it.

use std::path::Path;

use crc32c::crc32c;
use raftery_fs::le::{i64_at, u32_at, u64_at};
use raftery_raft::{LogId, LogIndex, Term};

use crate::error::{ConvertError, Unknown};

const START: &[u8] = b"rafteryM\x01\0\0\0";
const HEADER_BYTES: usize = 88;
const SEGMENT_ENTRY_BYTES: usize = 32;

#[derive(Clone, Debug)]
pub(super) struct Manifest {
    /// Names the directory of the segments.
    pub(super) epoch: u64,
    pub(super) revision: i64,
    pub(super) compact_revision: i64,
    /// The entry at which the checkpoint and the revisions were taken.
    pub(super) applied: LogId,
    /// All frames with a lower sequence number are durable.
    pub(super) durable_before: u64,
    /// The first segment that isn't listed, and its first frame.
    pub(super) next_number: u64,
    pub(super) next_sequence: u64,
    pub(super) segments: Vec<SealedSegment>,
    pub(super) checkpoint: Vec<u8>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct SealedSegment {
    pub(super) number: u64,
    pub(super) generation: u64,
    pub(super) salt: u64,
    /// The end of the last frame.
    pub(super) bytes: u64,
}

impl Manifest {
    pub(super) fn decode(bytes: &[u8], path: &Path) -> Result<Self, ConvertError> {
        let body = bytes.split_last_chunk().filter(|(body, checksum)| {
            body.len() >= HEADER_BYTES && crc32c(body) == u32::from_le_bytes(**checksum)
        });
        let (body, _) = body.ok_or_else(|| ConvertError::damaged(path, 0, "checksum mismatch"))?;
        let table_bytes = u32_at(body, 12) as usize * SEGMENT_ENTRY_BYTES;
        let parts = body[HEADER_BYTES..].split_at_checked(table_bytes);
        let (table, checkpoint) = parts
            .filter(|(_, checkpoint)| checkpoint.len() as u64 == u64_at(body, 80))
            .filter(|_| body.starts_with(START))
            .ok_or_else(|| {
                Unknown(format!("unknown manifest format {}", u32_at(body, 8))).at(path.display())
            })?;
        let segment = |entry: &[u8]| SealedSegment {
            number: u64_at(entry, 0),
            generation: u64_at(entry, 8),
            salt: u64_at(entry, 16),
            bytes: u64_at(entry, 24),
        };
        Ok(Self {
            epoch: u64_at(body, 16),
            revision: i64_at(body, 24),
            compact_revision: i64_at(body, 32),
            applied: LogId {
                term: Term(u64_at(body, 40)),
                index: LogIndex(u64_at(body, 48)),
            },
            durable_before: u64_at(body, 56),
            next_number: u64_at(body, 64),
            next_sequence: u64_at(body, 72),
            segments: table.chunks(SEGMENT_ENTRY_BYTES).map(segment).collect(),
            checkpoint: checkpoint.to_vec(),
        })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let count = u32::try_from(self.segments.len()).expect("a disk holds fewer files");
        let header = [
            self.epoch,
            self.revision.cast_unsigned(),
            self.compact_revision.cast_unsigned(),
            self.applied.term.0,
            self.applied.index.0,
            self.durable_before,
            self.next_number,
            self.next_sequence,
            self.checkpoint.len() as u64,
        ];
        let table = self.segments.iter();
        let table = table.flat_map(|it| [it.number, it.generation, it.salt, it.bytes]);
        let mut bytes = [START, &count.to_le_bytes()].concat();
        bytes.extend(header.into_iter().chain(table).flat_map(u64::to_le_bytes));
        bytes.extend_from_slice(&self.checkpoint);
        bytes.extend_from_slice(&crc32c(&bytes).to_le_bytes());
        bytes
    }
}
