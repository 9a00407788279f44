//! Large values are stored as blocks of LZ4 (docs/adr/0049-large-values-are-packed.md).
//!
//! The index has only 32 bits for both lengths of a value. So a packed one is padded to a whole number of 128ths of
//! its plain length.

use std::ops::Range;

/// Smaller values take a page anyway. The index has 24 bits for the plain length.
const PLAIN_BYTES: Range<usize> = 2 << 10..1 << 24;
const SHARES: usize = 128;
/// Whoever reads a part of a segment must have memory for all its values.
const SHARE_MIN: usize = 8;
/// A smaller gain isn't worth the time of each read.
const SHARE_MAX: usize = 96;
const PACKED_FLAG: u32 = 1 << 31;

/// The length of a value, and the space that it takes in its record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ValueSize(u32);

impl ValueSize {
    /// No value has this size.
    pub(crate) const TOMBSTONE: Self = Self(PACKED_FLAG);

    /// `plain` is the length before packing. Returns `None` for lengths that no record has.
    pub(crate) fn new(stored: usize, plain: Option<usize>) -> Option<Self> {
        let Some(plain) = plain else {
            return u32::try_from(stored)
                .ok()
                .filter(|it| *it < PACKED_FLAG)
                .map(Self);
        };
        let share = (PLAIN_BYTES.contains(&plain) && stored < plain)
            .then(|| (stored * SHARES).div_ceil(plain))?;
        (share <= SHARE_MAX)
            .then(|| Self(PACKED_FLAG | (share.max(SHARE_MIN) << 24 | plain) as u32))
    }

    pub(crate) fn plain_bytes(self) -> u32 {
        if self.0 < PACKED_FLAG {
            self.0
        } else {
            self.0 & 0xff_ffff
        }
    }

    /// Returns arguments for which [`ValueSize::new`] gives this size.
    pub(crate) fn lengths(self) -> (usize, Option<usize>) {
        let plain = self.plain_bytes() as usize;
        match self.0.checked_sub(PACKED_FLAG) {
            Some(rest) => (plain * (rest >> 24) as usize / SHARES, Some(plain)),
            None => (plain, None),
        }
    }

    pub(crate) fn padded_bytes(self) -> usize {
        match self.0.checked_sub(PACKED_FLAG) {
            Some(rest) => (self.plain_bytes() as usize * (rest >> 24) as usize).div_ceil(SHARES),
            None => self.0 as usize,
        }
    }
}

/// Returns `None` if the value should be stored as it is.
pub(crate) fn pack(value: &[u8]) -> Option<Vec<u8>> {
    let packed = (PLAIN_BYTES.contains(&value.len())).then(|| lz4_flex::block::compress(value))?;
    ValueSize::new(packed.len(), Some(value.len())).map(|_| packed)
}

/// Returns `None` unless the block holds exactly so many bytes.
pub(crate) fn unpack(packed: &[u8], plain_bytes: usize) -> Option<Vec<u8>> {
    let plain = lz4_flex::block::decompress(packed, plain_bytes).ok()?;
    (plain.len() == plain_bytes).then_some(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_lengths_fit_with_little_padding() {
        for plain in [2_048, 2_049, 20_001, (1 << 24) - 1] {
            for stored in [plain / 16, plain / 3, plain * 3 / 4] {
                let size = ValueSize::new(stored, Some(plain)).unwrap();
                assert_eq!(size.plain_bytes() as usize, plain);
                let lengths = size.lengths();
                assert_eq!(ValueSize::new(lengths.0, lengths.1), Some(size));
                assert!((stored..=stored + plain / 128 + 1).contains(&size.padded_bytes()));
            }
            assert_eq!(ValueSize::new(plain * 4 / 5, Some(plain)), None);
        }
        assert_eq!(ValueSize::new(1, Some(0)), None);
        assert_eq!(ValueSize::new(1, Some(1 << 24)), None);
        assert_eq!(ValueSize::TOMBSTONE.padded_bytes(), 0);
    }
}
