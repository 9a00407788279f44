//! Frames: the contents of a segment after its header.
//!
//! The start and the length of a frame are multiples of 8. All integers are little-endian.
//!
//! ```text
//! offset size
//!      0    4  CRC-32C of: salt of the segment (8) ‖ offset of the frame in the file (8) ‖ bytes 4..40
//!      4    4  CRC-32C of the payload
//!      8    8  sequence number: increases by one with each frame of the log; a copied segment
//!              starts at 1
//!     16    8  term of the Raft entry; 0 in a copy
//!     24    8  index of the Raft entry; 0 in a copy
//!     32    4  length of the payload, in units of 8 bytes
//!     36    1  kind: 1 entry, 2 copy
//!     37    1  version of the payload: 2 if a value is packed, otherwise 1
//!     38    2  zero
//!     40    …  payload
//! ```
//!
//! The first checksum covers the salt, the offset and the sequence number. This way, neither old
//! frames in reused disk blocks nor client data that looks like a frame are mistaken for valid
//! frames. The payload:
//!
//! ```text
//!      0    4  number of records
//!      4    4  length of the meta bytes; 0xffffffff if the entry has none
//!      8    8  compact revision that the entry set; −1 if it didn't compact
//!     16    …  records ([`crate::record`]), then meta bytes, zero-padded
//! ```
//!
//! An **entry** frame contains everything that one Raft entry changed, so recovery never sees half
//! an entry. A **copy** frame contains records that a rewrite copied from older segments.

pub(crate) mod cursor;

use std::path::Path;

use crc32c::{crc32c, crc32c_append};

use crate::applied::AppliedId;
use crate::error::StoreIoError;
use crate::record::Record;
use raftery_fs::le::{i64_at, u32_at, u64_at};

pub(crate) const FRAME_HEADER_BYTES: usize = 40;
/// Size of the fixed part of a frame's payload, before the records.
pub(crate) const PAYLOAD_PREFIX_BYTES: usize = 16;
/// Size of everything before the records.
const FRAME_HEAD_BYTES: usize = FRAME_HEADER_BYTES + PAYLOAD_PREFIX_BYTES;
const FRAME_VERSION: u8 = 1;
const PACKED_FRAME_VERSION: u8 = 2;
const NO_META: u32 = u32::MAX;
const NO_COMPACTION: i64 = -1;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FrameKind {
    Entry = 1,
    Copy = 2,
}

/// Encodes one frame at the end of a buffer, record by record.
#[derive(Debug)]
pub(crate) struct FrameWriter {
    start: usize,
    records: u32,
    has_packed: bool,
}

/// The fields of a frame's header, and its position.
pub(crate) struct FrameInfo {
    pub(crate) kind: FrameKind,
    pub(crate) salt: u64,
    pub(crate) offset: u64,
    pub(crate) sequence: u64,
    pub(crate) at: AppliedId,
}

impl FrameWriter {
    pub(crate) fn begin(buffer: &mut Vec<u8>) -> Self {
        let start = buffer.len();
        buffer.resize(start + FRAME_HEAD_BYTES, 0);
        Self {
            start,
            records: 0,
            has_packed: false,
        }
    }

    /// Appends a record to the frame. Returns the record's offset in the buffer.
    pub(crate) fn push_record(&mut self, buffer: &mut Vec<u8>, record: &Record<'_>) -> usize {
        let at = buffer.len();
        record.encode(buffer);
        self.has_packed |= Record::is_packed(&buffer[at..]);
        self.records += 1;
        at
    }

    /// Appends an encoded record to the frame. Returns the record's offset in the buffer.
    pub(crate) fn push_encoded_record(&mut self, buffer: &mut Vec<u8>, record: &[u8]) -> usize {
        let at = buffer.len();
        buffer.extend_from_slice(record);
        self.has_packed |= Record::is_packed(&buffer[at..]);
        self.records += 1;
        at
    }

    /// Returns the frame's offset in the buffer.
    pub(crate) fn start(&self) -> usize {
        self.start
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.records == 0
    }

    /// Counts records that the caller keeps outside of the buffer.
    pub(crate) fn count_records(&mut self, records: usize) {
        self.records += length_u32(records);
    }

    pub(crate) fn finish(
        self,
        buffer: &mut Vec<u8>,
        frame: &FrameInfo,
        compaction: Option<i64>,
        meta: Option<&[u8]>,
    ) {
        let body = self.finish_payload(buffer, compaction, meta);
        let payload = (buffer.len() - body, crc32c(&buffer[body..]));
        self.finish_header(buffer, frame, payload);
    }

    /// The first half of [`FrameWriter::finish`]. Returns the payload's offset in the buffer.
    pub(crate) fn finish_payload(
        &self,
        buffer: &mut Vec<u8>,
        compaction: Option<i64>,
        meta: Option<&[u8]>,
    ) -> usize {
        let body = self.start + FRAME_HEADER_BYTES;
        let meta_bytes = meta.map_or(NO_META, |meta| length_u32(meta.len()));
        buffer[body..body + 4].copy_from_slice(&self.records.to_le_bytes());
        buffer[body + 4..body + 8].copy_from_slice(&meta_bytes.to_le_bytes());
        let compaction = compaction.unwrap_or(NO_COMPACTION);
        buffer[body + 8..body + 16].copy_from_slice(&compaction.to_le_bytes());
        buffer.extend_from_slice(meta.unwrap_or_default());
        buffer.resize(buffer.len().next_multiple_of(8), 0);
        body
    }

    /// The second half of [`FrameWriter::finish`].
    pub(crate) fn finish_header(
        self,
        buffer: &mut [u8],
        frame: &FrameInfo,
        (payload_bytes, payload_crc): (usize, u32),
    ) {
        let payload_eighths = length_u32(payload_bytes / 8);
        let header = &mut buffer[self.start..self.start + FRAME_HEADER_BYTES];
        header[4..8].copy_from_slice(&payload_crc.to_le_bytes());
        header[8..16].copy_from_slice(&frame.sequence.to_le_bytes());
        header[16..24].copy_from_slice(&frame.at.term.to_le_bytes());
        header[24..32].copy_from_slice(&frame.at.index.to_le_bytes());
        header[32..36].copy_from_slice(&payload_eighths.to_le_bytes());
        header[36] = frame.kind as u8;
        header[37] = if self.has_packed {
            PACKED_FRAME_VERSION
        } else {
            FRAME_VERSION
        };
        let crc = header_crc(frame.salt, frame.offset, &header[4..]);
        header[..4].copy_from_slice(&crc.to_le_bytes());
    }
}

fn length_u32(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("the changes of an entry take far less than 32 GiB")
}

fn header_crc(salt: u64, offset: u64, rest: &[u8]) -> u32 {
    let crc = crc32c_append(crc32c(&salt.to_le_bytes()), &offset.to_le_bytes());
    crc32c_append(crc, rest)
}

/// A decoded frame with valid checksums, or a part of a large one.
#[derive(Debug)]
pub(crate) struct Frame<'a> {
    pub(crate) kind: FrameKind,
    pub(crate) at: AppliedId,
    pub(crate) compaction: Option<i64>,
    pub(crate) meta: Option<&'a [u8]>,
    /// Offset of the frame's first record in the file.
    pub(crate) records_at: u64,
    records: u32,
    /// The bytes from `records_at` on.
    pub(crate) body: &'a [u8],
    /// Whether another part follows. Only the last part has the meta bytes.
    pub(crate) continues: bool,
    /// Offset of the next frame in the file.
    pub(crate) next: u64,
}

/// Decodes the frames of one segment.
pub(crate) struct FrameDecoder<'a> {
    /// The segment's path, for error messages.
    pub(crate) path: &'a Path,
    /// The file's contents from offset `start` on.
    pub(crate) data: &'a [u8],
    pub(crate) start: u64,
    pub(crate) salt: u64,
}

impl<'a> FrameDecoder<'a> {
    /// Decodes the frame with this sequence number at `offset`. Returns `None` if there is no such
    /// frame or a checksum doesn't match.
    pub(crate) fn decode_at(
        &self,
        offset: u64,
        sequence: u64,
    ) -> Result<Option<Frame<'a>>, StoreIoError> {
        let Some(header) = self.valid_header(offset, sequence) else {
            return Ok(None);
        };
        // A node wrote this header, because its checksum matches. Unknown values are therefore not
        // the result of an incomplete write, but of a newer version.
        let unsupported = |what, value: u8| StoreIoError::Unsupported {
            path: self.path.to_path_buf(),
            offset,
            what,
            value: u32::from(value),
        };
        if ![FrameKind::Entry as u8, FrameKind::Copy as u8].contains(&header[36]) {
            return Err(unsupported("frame kind", header[36]));
        }
        if ![FRAME_VERSION, PACKED_FRAME_VERSION].contains(&header[37]) {
            return Err(unsupported("frame version", header[37]));
        }
        let body = self.slice(
            offset + FRAME_HEADER_BYTES as u64,
            u32_at(header, 32) as usize * 8,
        );
        let Some(payload) = body.filter(|payload| crc32c(payload) == u32_at(header, 4)) else {
            return Ok(None);
        };
        let malformed =
            || StoreIoError::damaged(self.path, offset, "the frame's fields are inconsistent");
        let frame = parse_frame(header, payload, offset).ok_or_else(malformed)?;
        Ok(Some(frame))
    }

    /// Returns the length of the frame with this sequence number at `offset`. Verifies only its
    /// header.
    pub(crate) fn frame_bytes(&self, offset: u64, sequence: u64) -> Option<u64> {
        let header = self.valid_header(offset, sequence)?;
        Some(FRAME_HEADER_BYTES as u64 + u64::from(u32_at(header, 32)) * 8)
    }

    fn valid_header(&self, offset: u64, sequence: u64) -> Option<&'a [u8]> {
        let header = self.slice(offset, FRAME_HEADER_BYTES)?;
        let is_valid = u64_at(header, 8) == sequence
            && u32_at(header, 0) == header_crc(self.salt, offset, &header[4..]);
        is_valid.then_some(header)
    }

    fn slice(&self, offset: u64, bytes: usize) -> Option<&'a [u8]> {
        let start = usize::try_from(offset.checked_sub(self.start)?).ok()?;
        self.data.get(start..start.checked_add(bytes)?)
    }
}

fn parse_frame<'a>(header: &[u8], payload: &'a [u8], offset: u64) -> Option<Frame<'a>> {
    let body = payload.get(PAYLOAD_PREFIX_BYTES..)?;
    let frame = Frame {
        body,
        ..parse_head(header, payload, offset)
    };
    let mut behind = 0;
    for (at, record) in frame.records() {
        behind = at + record?.1;
    }
    parse_meta(frame, payload, &body[behind..])
}

/// Returns a frame that still lacks its records and meta bytes. `prefix` is the start of its payload.
fn parse_head<'a>(header: &[u8], prefix: &[u8], offset: u64) -> Frame<'a> {
    let compaction = i64_at(prefix, 8);
    Frame {
        kind: if header[36] == FrameKind::Copy as u8 {
            FrameKind::Copy
        } else {
            FrameKind::Entry
        },
        at: AppliedId {
            term: u64_at(header, 16),
            index: u64_at(header, 24),
        },
        compaction: (compaction != NO_COMPACTION).then_some(compaction),
        meta: None,
        records_at: offset + FRAME_HEAD_BYTES as u64,
        records: u32_at(prefix, 0),
        body: &[],
        continues: false,
        next: offset + FRAME_HEADER_BYTES as u64 + u64::from(u32_at(header, 32)) * 8,
    }
}

/// Adds the meta bytes to a frame. `rest` is the part of its payload after the records.
fn parse_meta<'a>(mut frame: Frame<'a>, prefix: &[u8], rest: &'a [u8]) -> Option<Frame<'a>> {
    let meta_bytes = u32_at(prefix, 4);
    if meta_bytes != NO_META {
        frame.meta = Some(rest.get(..meta_bytes as usize)?);
    }
    Some(frame)
}

impl<'a> Frame<'a> {
    /// Returns each record with its length and its offset relative to `records_at`. A record would
    /// be `None` if it were malformed, but [`FrameDecoder::decode_at`] has already ruled that out.
    pub(crate) fn records(
        &self,
    ) -> impl Iterator<Item = (usize, Option<(Record<'a>, usize)>)> + use<'a> {
        let (body, mut at, mut left) = (self.body, 0, self.records);
        std::iter::from_fn(move || {
            left = left.checked_sub(1)?;
            let record = body.get(at..).and_then(Record::decode_unverified);
            let place = at;
            at += record.map_or(body.len(), |(_, bytes)| bytes);
            Some((place, record))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_passes_only_in_its_file_at_its_place_and_in_its_turn() {
        let frame_info = FrameInfo {
            kind: FrameKind::Entry,
            salt: 7,
            offset: 4_096,
            sequence: 5,
            at: AppliedId { term: 1, index: 3 },
        };
        let mut data = Vec::new();
        FrameWriter::begin(&mut data).finish(&mut data, &frame_info, Some(9), Some(b"meta"));
        let found = |start, salt, sequence| {
            let frames = FrameDecoder {
                path: Path::new("frames"),
                data: &data,
                start,
                salt,
            };
            let frame = frames.decode_at(start, sequence).unwrap();
            frame.map(|frame| (frame.at, frame.compaction, frame.meta.map(<[u8]>::to_vec)))
        };
        let whole = Some((frame_info.at, Some(9), Some(b"meta".to_vec())));
        assert_eq!(found(4_096, 7, 5), whole);
        assert_eq!(found(4_104, 7, 5), None, "at another place");
        assert_eq!(found(4_096, 8, 5), None, "in another file");
        assert_eq!(found(4_096, 7, 6), None, "out of turn");
    }
}
