//! A segment of the store, in memory. Converting it changes two fields in the header of each frame, so
//! every record keeps its place.

use std::path::{Path, PathBuf};

use crc32c::{crc32c, crc32c_append};
use raftery_fs::Fs;
use raftery_fs::le::{i64_at, u32_at, u64_at};
use raftery_raft::{LogId, LogIndex, Term};

use crate::error::{ConvertError, Unknown};
use crate::files;

const HEADER_BYTES: usize = 48;
pub(super) const DATA_START: usize = 4096;
const FRAME_HEADER_BYTES: usize = 40;
const FRAME_LENGTH_AT: usize = 32;
/// The count of records, the length of the recorded change, and the compact revision.
const PAYLOAD_PREFIX_BYTES: usize = 16;
const RECORD_HEADER_BYTES: usize = 56;
const RECORD_KIND_BLOB: u8 = 3;

pub(super) struct Segment {
    pub(super) path: PathBuf,
    pub(super) salt: u64,
    pub(super) first_sequence: u64,
    pub(super) bytes: Vec<u8>,
}

/// What a frame adds to the manifest.
pub(super) struct Frame<'a> {
    /// The applied entry; zero if a rewrite has copied the records.
    pub(super) entry: LogId,
    pub(super) revision_max: i64,
    pub(super) compaction: Option<i64>,
    /// The entry's change of the state beside the keys.
    pub(super) recorded: Option<&'a [u8]>,
}

impl Segment {
    pub(super) fn path(dir: &Path, number: u64, generation: u64) -> PathBuf {
        dir.join(format!("{number:016x}-{generation:016x}.log"))
    }

    /// Returns `None` if the file or its header is missing, or is that of another segment.
    pub(super) fn read<F: Fs>(
        fs: &F,
        dir: &Path,
        number: u64,
        generation: u64,
    ) -> Result<Option<Self>, ConvertError> {
        let path = Self::path(dir, number, generation);
        let Some(bytes) = files::read(fs, &path)?.filter(|bytes| {
            bytes.len() >= HEADER_BYTES + 4
                && bytes.starts_with(b"rafteryS")
                && u32_at(bytes, HEADER_BYTES) == crc32c(&bytes[..HEADER_BYTES])
                && (u64_at(bytes, 16), u64_at(bytes, 24)) == (number, generation)
        }) else {
            return Ok(None);
        };
        match u32_at(&bytes, 8) {
            1 => Ok(Some(Self {
                path,
                salt: u64_at(&bytes, 32),
                first_sequence: u64_at(&bytes, 40),
                bytes,
            })),
            other => Err(Unknown(format!("unknown segment format {other}")).at(path.display())),
        }
    }

    /// Returns the offsets of the valid frames of e2a9e84, and the end of the last one. A converted
    /// segment has none, since its lengths don't fit the checksums then.
    pub(super) fn old_frames(&self) -> (Vec<usize>, usize) {
        let (mut offsets, mut end) = (Vec::new(), DATA_START);
        while let Some(payload) = self.payload(end, self.first_sequence + offsets.len() as u64) {
            offsets.push(end);
            end += FRAME_HEADER_BYTES + payload.len();
        }
        (offsets, end)
    }

    /// Decodes one of [`Segment::old_frames`].
    pub(super) fn frame(&self, offset: usize) -> Result<Frame<'_>, Unknown> {
        let (header, rest) = self.bytes[offset..].split_at(FRAME_HEADER_BYTES);
        let payload = &rest[..u32_at(header, FRAME_LENGTH_AT) as usize];
        let (kind, version) = (header[36], header[37]);
        let is_known = matches!(kind, 1 | 2) && version == 1 && payload.len().is_multiple_of(8);
        let frame = is_known.then(|| parse_frame(header, payload)).flatten();
        frame.ok_or_else(|| Unknown(format!("unknown frame of kind {kind}, version {version}")))
    }

    /// Gives the lengths of these frames in units of 8 bytes.
    pub(super) fn convert_frames(&mut self, offsets: &[usize]) {
        for &offset in offsets {
            let header = &mut self.bytes[offset..offset + FRAME_HEADER_BYTES];
            let eighths = u32_at(header, FRAME_LENGTH_AT) / 8;
            header[FRAME_LENGTH_AT..FRAME_LENGTH_AT + 4].copy_from_slice(&eighths.to_le_bytes());
            let checksum = header_checksum(self.salt, offset, header);
            header[..4].copy_from_slice(&checksum.to_le_bytes());
        }
    }

    fn payload(&self, offset: usize, sequence: u64) -> Option<&[u8]> {
        let frame = self.bytes.get(offset..)?;
        let (header, rest) = frame.split_at_checked(FRAME_HEADER_BYTES)?;
        let is_valid = u64_at(header, 8) == sequence
            && u32_at(header, 0) == header_checksum(self.salt, offset, header);
        let payload = rest.get(..u32_at(header, FRAME_LENGTH_AT) as usize)?;
        (is_valid && crc32c(payload) == u32_at(header, 4)).then_some(payload)
    }
}

fn header_checksum(salt: u64, offset: usize, header: &[u8]) -> u32 {
    let placed = crc32c_append(crc32c(&salt.to_le_bytes()), &(offset as u64).to_le_bytes());
    crc32c_append(placed, &header[4..])
}

fn parse_frame<'a>(header: &[u8], payload: &'a [u8]) -> Option<Frame<'a>> {
    let (prefix, mut rest) = payload.split_at_checked(PAYLOAD_PREFIX_BYTES)?;
    let mut revision_max = 0;
    for _ in 0..u32_at(prefix, 0) {
        let record = rest.get(..RECORD_HEADER_BYTES)?;
        if record[4] != RECORD_KIND_BLOB {
            revision_max = revision_max.max(i64_at(record, 16));
        }
        let bytes = RECORD_HEADER_BYTES + u32_at(record, 8) as usize + u32_at(record, 12) as usize;
        rest = rest.get(bytes.next_multiple_of(8)..)?;
    }
    Some(Frame {
        entry: LogId {
            term: Term(u64_at(header, 16)),
            index: LogIndex(u64_at(header, 24)),
        },
        revision_max,
        compaction: Some(i64_at(prefix, 8)).filter(|revision| *revision != -1),
        recorded: match u32_at(prefix, 4) {
            u32::MAX => None,
            bytes => Some(rest.get(..bytes as usize)?),
        },
    })
}
