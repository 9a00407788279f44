//! Identifies the sequence of writes that has led to a revision, so that an object can prove what it continues.

use std::io::{self, Read};

use prost::Message;
use sha2::{Digest, Sha256};

/// Begins a frame that every zstd decoder skips (RFC 8878, section 3.1.2).
const SKIPPABLE_MAGIC: [u8; 4] = 0x184D_2A50_u32.to_le_bytes();
const FRAME_BYTES_MAX: u32 = 1 << 10;

/// A rolling hash of all revisions after `origin`. All processes that follow one cluster from the same origin compute
/// the same values.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct Fingerprint {
    /// The revision at which the history began, or at which a process continued an object without a fingerprint.
    #[prost(int64, tag = "1")]
    pub(crate) origin: i64,
    /// If the history began at `origin`: a hash of the cluster's data at that revision.
    #[prost(fixed32, optional, tag = "2")]
    pub(crate) seed: Option<u32>,
    #[prost(int64, tag = "3")]
    pub(crate) revision: i64,
    #[prost(fixed64, tag = "4")]
    pub(crate) hash: u64,
}

impl Fingerprint {
    pub(crate) fn at_origin(revision: i64) -> Self {
        Self {
            origin: revision,
            revision,
            ..Self::default()
        }
    }

    /// Returns the fingerprint of the next revision, whose writes have this digest. The formula is part of the format.
    pub(crate) fn next(self, digest: u32) -> Self {
        let mixed = (self.hash ^ u64::from(digest)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Self {
            revision: self.revision + 1,
            hash: mixed ^ (mixed >> 32),
            ..self
        }
    }

    /// Returns true if both must be equal at the same revision of one history. A history has only one beginning.
    pub(crate) fn is_comparable(self, other: Self) -> bool {
        match (self.seed, other.seed) {
            (Some(_), Some(_)) => true,
            (None, None) => self.origin == other.origin,
            (Some(_), None) | (None, Some(_)) => false,
        }
    }

    /// Returns the frame that precedes the compressed snapshot in a base.
    pub(crate) fn to_skippable_frame(self) -> Vec<u8> {
        let encoded = self.encode_to_vec();
        let checksum = crc32c::crc32c(&encoded).to_le_bytes();
        let length = ((checksum.len() + encoded.len()) as u32).to_le_bytes();
        [&SKIPPABLE_MAGIC[..], &length, &checksum, &encoded].concat()
    }

    /// Reads the start of a decrypted base. Returns `None` if the base has no fingerprint.
    pub(crate) fn from_skippable_frame(mut input: impl Read) -> io::Result<Option<Self>> {
        let mut words = [[0; 4]; 3];
        input.read_exact(words.as_flattened_mut())?;
        let [magic, length, checksum] = words;
        if magic != SKIPPABLE_MAGIC {
            return Ok(None);
        }
        let length = u32::from_le_bytes(length).clamp(4, FRAME_BYTES_MAX);
        let mut encoded = vec![0; length as usize - checksum.len()];
        input.read_exact(&mut encoded)?;
        if crc32c::crc32c(&encoded).to_le_bytes() != checksum {
            return Err(io::Error::other("its fingerprint has a wrong checksum"));
        }
        Ok(Some(Self::decode(&encoded[..])?))
    }
}

/// Returns the digest of a message for the name of an intent. Names are not encrypted, so this is a one-way function.
pub(crate) fn public_digest(message: &impl Message) -> u64 {
    let digest = Sha256::digest(message.encode_to_vec());
    let start = digest.iter().take(8);
    start.fold(0, |number, byte| (number << 8) | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_formula_never_changes() {
        let fingerprint = Fingerprint::at_origin(5).next(1).next(2);
        assert_eq!(
            (fingerprint.revision, fingerprint.hash),
            (7, 0xe785_922b_e3c8_2d6d)
        );
    }

    #[test]
    fn a_changed_frame_never_gives_another_fingerprint() {
        let fingerprint = Fingerprint::at_origin(5).next(7);
        let frame = fingerprint.to_skippable_frame();
        let read = |bytes: &[u8]| Fingerprint::from_skippable_frame(bytes).ok().flatten();
        assert_eq!(read(&frame), Some(fingerprint));
        for at in 0..frame.len() {
            let mut changed = frame.clone();
            changed[at] ^= 1;
            assert_eq!(read(&changed), None, "{at}");
        }
    }
}
