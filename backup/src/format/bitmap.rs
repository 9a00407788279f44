//! One bit for each write. Since format 5, a base has such a bitmap in a skippable zstd frame, after its fingerprint.
//! It marks the writes that survive a compaction at the base's revision, so a reader can drop history as it arrives.
//!
//! ```text
//! magic (4), length of the rest (4), CRC-32C of the rest (4), number of writes (8), bits from the lowest upward
//! ```
//!
//! Numbers are little-endian.

use std::io::{self, Read};

use crc32c::crc32c;

const MAGIC: u32 = 0x184D_2A51;
/// All skippable frames have these bits of [`MAGIC`].
const SKIPPABLE_MASK: u32 = !0xF;
const FRAME_BYTES_MAX: u64 = 64 << 20;

#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub(crate) struct Bitmap {
    len: usize,
    bytes: Vec<u8>,
}

impl Bitmap {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn count_ones(&self) -> u64 {
        self.bytes.iter().map(|it| u64::from(it.count_ones())).sum()
    }

    /// Bits beyond the end are not set.
    pub(crate) fn get(&self, at: usize) -> bool {
        self.bytes
            .get(at / 8)
            .is_some_and(|it| it >> (at % 8) & 1 == 1)
    }

    pub(crate) fn push(&mut self, bit: bool) {
        self.bytes.resize(self.len / 8 + 1, 0);
        self.set(self.len, bit);
        self.len += 1;
    }

    pub(crate) fn set(&mut self, at: usize, bit: bool) {
        let byte = &mut self.bytes[at / 8];
        *byte = (*byte & !(1 << (at % 8))) | (u8::from(bit) << (at % 8));
    }

    pub(crate) fn to_skippable_frame(&self) -> Vec<u8> {
        let rest = [&(self.len as u64).to_le_bytes()[..], &self.bytes].concat();
        let head = [MAGIC, 4 + rest.len() as u32, crc32c(&rest)].map(u32::to_le_bytes);
        [head.as_flattened(), &rest].concat()
    }

    /// Reads the skippable frames of a decrypted base. Also returns the eight bytes that follow them.
    pub(crate) fn find(mut input: impl Read) -> io::Result<(Option<Self>, Vec<u8>)> {
        let mut found = None;
        loop {
            let mut head = [[0; 4]; 2];
            input.read_exact(head.as_flattened_mut())?;
            let [magic, length] = head.map(u32::from_le_bytes);
            if magic & SKIPPABLE_MASK != MAGIC & SKIPPABLE_MASK {
                return Ok((found, head.concat()));
            }
            let (mut frame, mut bytes) = (input.by_ref().take(length.into()), Vec::new());
            if magic != MAGIC || frame.limit() > FRAME_BYTES_MAX {
                io::copy(&mut frame, &mut io::sink())?;
                continue;
            }
            frame.read_to_end(&mut bytes)?;
            let damaged = || io::Error::other("its bitmap has a wrong checksum");
            found = Some(Self::decode(&bytes).ok_or_else(damaged)?);
        }
    }

    fn decode(frame: &[u8]) -> Option<Self> {
        let (checksum, rest) = frame.split_first_chunk()?;
        let (len, bytes) = rest.split_first_chunk()?;
        let len = u64::from_le_bytes(*len) as usize;
        let is_intact = crc32c(rest).to_le_bytes() == *checksum && len.div_ceil(8) == bytes.len();
        is_intact.then(|| Self {
            len,
            bytes: bytes.to_vec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_frame_never_gives_another_bitmap() {
        let mut bitmap = Bitmap::default();
        (0..10).for_each(|at| bitmap.push(at % 3 == 0));
        let frame = bitmap.to_skippable_frame();
        assert_eq!(frame[..8], *b"\x51\x2a\x4d\x18\x0e\0\0\0");
        assert_eq!(frame[12..], [10, 0, 0, 0, 0, 0, 0, 0, 0b0100_1001, 0b10]);
        let read = |frame: &[u8]| Bitmap::find(frame.chain(&[0; 8][..])).ok()?.0;
        assert_eq!(read(&frame), Some(bitmap));
        for at in 0..frame.len() {
            let mut changed = frame.clone();
            changed[at] ^= 1;
            assert_eq!(read(&changed), None, "{at}");
        }
    }
}
