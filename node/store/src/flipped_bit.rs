//! Locates one flipped bit in a frame, so that a start can still tell which keys and revisions the frame has.
//!
//! Only the loader's copy of the frame is corrected, and no value is ever taken from it. Other damage within `n` bits
//! passes for a flipped bit with a probability of `n / 2^32`, which is too high for a large value. The checksum of the
//! damaged record doesn't lower it, because it has the same polynomial as that of the frame. The records' checksums
//! only show that the damage lies in a single record, and so rule out a lost sector with several small ones.

use crc32c::crc32c;
use raftery_fs::le::u32_at;

use crate::frame::{FRAME_HEADER_BYTES, FrameDecoder};
use crate::record::Record;

/// The polynomial of CRC-32C, with its bits reversed.
const POLYNOMIAL: u32 = 0x82f6_3b78;
/// Unlike values, corrected meta bytes are used. Up to this size, they can't contain a whole lost sector.
const META_BYTES_MAX: usize = 511;

/// Returns the original bytes of the invalid frame at `offset`, if they differ in one bit. The meta bytes of entries
/// up to `checkpointed` are dead.
pub(crate) fn corrected_frame(
    file: &FrameDecoder<'_>,
    offset: u64,
    sequence: u64,
    checkpointed: u64,
) -> Option<Vec<u8>> {
    let rest = file.data.get((offset - file.start) as usize..)?;
    let (bit, length) = if let Some(length) = file.frame_bytes(offset, sequence) {
        let payload = rest.get(FRAME_HEADER_BYTES..length as usize)?;
        let bit = locate(payload, u32_at(rest, 4))?;
        (FRAME_HEADER_BYTES * 8 + bit, length)
    } else {
        flipped_header_bit(file, offset, sequence)?
    };
    let bytes = with_flipped(rest.get(..length as usize)?, bit);
    let frame = (decoder(file, &bytes, offset).decode_at(offset, sequence)).ok()??;
    let mut records_end = (frame.records_at - offset) as usize;
    for _ in frame.records() {
        records_end += Record::decode(&bytes[records_end..])?.1;
    }
    let is_in_live_meta = bit / 8 >= records_end && frame.at.index > checkpointed;
    let is_doubtful = is_in_live_meta && frame.meta.is_some_and(|it| it.len() > META_BYTES_MAX);
    (!is_doubtful).then_some(bytes)
}

/// Returns the length of the frame at `offset`, even if one bit of its header has flipped.
pub(crate) fn original_length(file: &FrameDecoder<'_>, offset: u64, sequence: u64) -> Option<u64> {
    let length = file.frame_bytes(offset, sequence);
    length.or_else(|| Some(flipped_header_bit(file, offset, sequence)?.1))
}

/// Returns the bit that makes the header at `offset` invalid, and the length of its frame.
fn flipped_header_bit(file: &FrameDecoder<'_>, offset: u64, sequence: u64) -> Option<(usize, u64)> {
    let rest = file.data.get((offset - file.start) as usize..)?;
    let header = rest.get(..FRAME_HEADER_BYTES)?;
    (0..FRAME_HEADER_BYTES * 8).find_map(|bit| {
        let header = with_flipped(header, bit);
        let length = decoder(file, &header, offset).frame_bytes(offset, sequence)?;
        Some((bit, length))
    })
}

/// Returns a decoder for `data`, which stands for the contents of `file` from offset `start` on.
pub(crate) fn decoder<'a>(file: &FrameDecoder<'a>, data: &'a [u8], start: u64) -> FrameDecoder<'a> {
    FrameDecoder {
        data,
        start,
        ..*file
    }
}

/// A flipped bit changes a CRC by a value that depends only on the bit's distance from the end.
fn locate(bytes: &[u8], expected: u32) -> Option<usize> {
    let (difference, mut change) = (crc32c(bytes) ^ expected, 1_u32);
    (0..bytes.len() * 8).rev().find(|_| {
        change = (change >> 1) ^ ((change & 1) * POLYNOMIAL);
        change == difference
    })
}

fn with_flipped(bytes: &[u8], bit: usize) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    bytes[bit / 8] ^= 1 << (bit % 8);
    bytes
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::applied::AppliedId;
    use crate::frame::{FrameInfo, FrameKind, FrameWriter};
    use crate::record::{Namespace, Revision};

    /// Returns the frame of entry 3, with one record.
    fn frame(meta: &[u8]) -> Vec<u8> {
        let info = FrameInfo {
            kind: FrameKind::Entry,
            salt: 7,
            offset: 0,
            sequence: 5,
            at: AppliedId { term: 1, index: 3 },
        };
        let record = Record {
            namespace: Namespace::Keys,
            key: b"key",
            revision: Revision { main: 9, sub: 0 },
            put: None,
        };
        let mut data = Vec::new();
        let mut writer = FrameWriter::begin(&mut data);
        writer.push_record(&mut data, &record);
        writer.finish(&mut data, &info, None, Some(meta));
        data
    }

    fn correct(data: &[u8], checkpointed: u64) -> Option<Vec<u8>> {
        let file = FrameDecoder {
            path: Path::new("frames"),
            data,
            start: 0,
            salt: 7,
        };
        corrected_frame(&file, 0, 5, checkpointed)
    }

    #[test]
    fn each_bit_is_corrected_but_no_pair() {
        let intact = frame(b"meta");
        for bit in 0..intact.len() * 8 {
            let damaged = with_flipped(&intact, bit);
            assert_eq!(correct(&damaged, 0).as_ref(), Some(&intact), "{bit}");
            for other in (0..bit).rev().step_by(37) {
                assert_eq!(correct(&with_flipped(&damaged, other), 0), None);
            }
        }
    }

    #[test]
    fn long_meta_bytes_are_corrected_only_if_dead() {
        let intact = frame(&[1; META_BYTES_MAX + 1]);
        let damaged = with_flipped(&intact, intact.len() * 8 - 100);
        assert_eq!(correct(&damaged, 2), None);
        assert_eq!(correct(&damaged, 3), Some(intact));
    }

    #[test]
    fn damage_that_imitates_a_bit_elsewhere_is_refused() {
        let mut damaged = frame(b"meta");
        // These four bytes of the record change the frame's checksum as the last bit before the record does.
        for (byte, change) in damaged[56..].iter_mut().zip(POLYNOMIAL.to_le_bytes()) {
            *byte ^= change;
        }
        let located = locate(&damaged[FRAME_HEADER_BYTES..], u32_at(&damaged, 4));
        assert_eq!(located, Some(127));
        assert_eq!(correct(&damaged, 0), None);
    }
}
