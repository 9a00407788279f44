//! Records: what a frame contains for one key.
//!
//! The start and the length of a record are multiples of 8, with zeros as padding. All integers are
//! little-endian.
//!
//! ```text
//! offset size
//!      0    4  CRC-32C of bytes 4 to the end of the value
//!      4    1  kind: 1 put, 2 tombstone, 3 blob: data of the caller, 4 put with a packed value
//!      5    3  zero
//!      8    4  length of the key in bytes
//!     12    4  length of the value in bytes, as it is stored; 0 in a tombstone
//!     16    8  revision; in a blob its number, which is also its key, big-endian
//!     24    4  position among the writes of this revision, from 0
//!     28    4  length of a packed value before packing; otherwise zero
//!     32    8  create revision; 0 in a tombstone
//!     40    8  version; 0 in a tombstone
//!     48    8  lease; 0 for none
//!     56    …  key, then value; after a packed one, the zeros of [`crate::packing`]
//! ```
//!
//! A record has its own checksum in addition to the frame's. A value can thus be read and verified
//! without the rest of a large transaction. The index knows the key and revision of each record, so
//! a read also detects a valid record in the wrong place.

use crc32c::crc32c;

use raftery_fs::le::{i64_at, u32_at};

use crate::packing::ValueSize;

const RECORD_HEADER_BYTES: usize = 56;
/// A record begins with its checksum.
pub(crate) const CHECKSUM_BYTES: usize = 4;
const KIND_PUT: u8 = 1;
const KIND_TOMBSTONE: u8 = 2;
const KIND_BLOB: u8 = 3;
const KIND_PACKED: u8 = 4;

/// The highest revision and version that can be imported. Later writes can't overflow them.
pub const IMPORTED_REVISION_MAX: i64 = 1 << 62;

/// The position of a write in the history. `sub` counts the writes within one revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Revision {
    pub(crate) main: i64,
    pub(crate) sub: u32,
}

/// The namespace of a record's key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Namespace {
    /// Clients' keys.
    Keys,
    /// Numbers of the caller's blobs ([`crate::Blob`]). They have no tombstones.
    Blobs,
}

/// The result of one write to one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Record<'a> {
    pub(crate) namespace: Namespace,
    pub(crate) key: &'a [u8],
    pub(crate) revision: Revision,
    /// `None` if the key was deleted.
    pub(crate) put: Option<Put<'a>>,
}

/// The state of a key after a put.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Put<'a> {
    pub(crate) create_revision: i64,
    pub(crate) version: i64,
    pub(crate) lease: i64,
    pub(crate) value: &'a [u8],
    /// Set if `value` is packed.
    pub(crate) plain_bytes: Option<usize>,
}

/// Returns the size of an encoded record, padding included.
pub(crate) fn record_bytes(key: usize, value: usize) -> usize {
    (RECORD_HEADER_BYTES + key + value).next_multiple_of(8)
}

impl<'a> Record<'a> {
    /// Replaces the value by its packed form, if there is one.
    pub(crate) fn with_packed(mut self, packed: Option<&'a [u8]>) -> Self {
        if let Some((put, packed)) = self.put.as_mut().zip(packed) {
            (put.plain_bytes, put.value) = (Some(put.value.len()), packed);
        }
        self
    }

    pub(crate) fn tombstone(key: &'a [u8], revision: Revision) -> Self {
        Self {
            namespace: Namespace::Keys,
            key,
            revision,
            put: None,
        }
    }

    /// Returns the encoded size of a tombstone for `key`.
    pub(crate) fn tombstone_bytes(key: &[u8]) -> usize {
        record_bytes(key.len(), 0)
    }

    pub(crate) fn value_size(&self) -> ValueSize {
        self.put.map_or(ValueSize::TOMBSTONE, |put| {
            ValueSize::new(put.value.len(), put.plain_bytes)
                .expect("requests are limited, and decoding checks the lengths")
        })
    }

    pub(crate) fn encoded_bytes(&self) -> usize {
        record_bytes(self.key.len(), self.value_size().padded_bytes())
    }

    pub(crate) fn is_packed(encoded: &[u8]) -> bool {
        encoded[4] == KIND_PACKED
    }

    /// Appends the record to `out`, whose length must be a multiple of 8.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        let put = self.put.unwrap_or_default();
        let mut header = [0; RECORD_HEADER_BYTES];
        header[4] = match (self.namespace, self.put) {
            _ if put.plain_bytes.is_some() => KIND_PACKED,
            (Namespace::Keys, Some(_)) => KIND_PUT,
            (Namespace::Keys, None) => KIND_TOMBSTONE,
            (Namespace::Blobs, _) => KIND_BLOB,
        };
        header[8..12].copy_from_slice(&length_u32(self.key).to_le_bytes());
        header[12..16].copy_from_slice(&length_u32(put.value).to_le_bytes());
        header[16..24].copy_from_slice(&self.revision.main.to_le_bytes());
        header[24..28].copy_from_slice(&self.revision.sub.to_le_bytes());
        header[28..32].copy_from_slice(&(put.plain_bytes.unwrap_or(0) as u32).to_le_bytes());
        header[32..40].copy_from_slice(&put.create_revision.to_le_bytes());
        header[40..48].copy_from_slice(&put.version.to_le_bytes());
        header[48..56].copy_from_slice(&put.lease.to_le_bytes());
        out.extend_from_slice(&header);
        out.extend_from_slice(self.key);
        out.extend_from_slice(put.value);
        let crc = crc32c(&out[start + 4..]);
        out[start..start + 4].copy_from_slice(&crc.to_le_bytes());
        out.resize(start + self.encoded_bytes(), 0);
    }

    /// Decodes the record at the start of `bytes`, and returns it with its length. Returns `None`
    /// if the checksum doesn't match.
    pub(crate) fn decode(bytes: &'a [u8]) -> Option<(Self, usize)> {
        let header = bytes.get(..RECORD_HEADER_BYTES)?;
        let end = RECORD_HEADER_BYTES + Self::body_bytes(header)?;
        let sealed = bytes.get(4..end)?;
        (crc32c(sealed) == u32_at(header, 0)).then_some(())?;
        Self::decode_unverified(bytes)
    }

    /// Like [`Record::decode`], but doesn't verify the checksum. The caller has verified the
    /// frame's checksum, which covers the whole record.
    pub(crate) fn decode_unverified(bytes: &'a [u8]) -> Option<(Self, usize)> {
        let header = bytes.get(..RECORD_HEADER_BYTES)?;
        let body =
            bytes.get(RECORD_HEADER_BYTES..RECORD_HEADER_BYTES + Self::body_bytes(header)?)?;
        let (key, value) = body.split_at(u32_at(header, 8) as usize);
        let put = Put {
            create_revision: i64_at(header, 32),
            version: i64_at(header, 40),
            lease: i64_at(header, 48),
            value,
            plain_bytes: Self::is_packed(header).then(|| u32_at(header, 28) as usize),
        };
        let size = ValueSize::new(value.len(), put.plain_bytes)?;
        let (namespace, put) = match header[4] {
            KIND_PUT | KIND_PACKED => (Namespace::Keys, Some(put)),
            KIND_TOMBSTONE => (Namespace::Keys, None),
            KIND_BLOB => (Namespace::Blobs, Some(put)),
            _ => return None,
        };
        let revision = Revision {
            main: i64_at(header, 16),
            sub: u32_at(header, 24),
        };
        let record = Self {
            namespace,
            key,
            revision,
            put,
        };
        let bytes_used = record_bytes(key.len(), size.padded_bytes());
        (bytes_used <= bytes.len()).then_some((record, bytes_used))
    }

    /// Returns the length that the header of the record at the start of `bytes` claims.
    pub(crate) fn bytes_by_header(bytes: &[u8]) -> Option<usize> {
        let header = bytes.get(..RECORD_HEADER_BYTES)?;
        let plain_bytes = Self::is_packed(header).then(|| u32_at(header, 28) as usize);
        let size = ValueSize::new(u32_at(header, 12) as usize, plain_bytes)?;
        Some(record_bytes(
            u32_at(header, 8) as usize,
            size.padded_bytes(),
        ))
    }

    fn body_bytes(header: &[u8]) -> Option<usize> {
        (u32_at(header, 8) as usize).checked_add(u32_at(header, 12) as usize)
    }

    /// Returns the offset of the value in an encoded record.
    pub(crate) fn value_at(key: usize) -> usize {
        RECORD_HEADER_BYTES + key
    }

    /// Returns the offset of the key in an encoded record.
    pub(crate) fn key_at() -> usize {
        RECORD_HEADER_BYTES
    }
}

fn length_u32(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).expect("requests are limited to far less than 4 GiB")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put() -> Record<'static> {
        Record {
            namespace: Namespace::Keys,
            key: b"key",
            revision: Revision { main: 9, sub: 2 },
            put: Some(Put {
                create_revision: 4,
                version: 3,
                lease: 77,
                value: b"value",
                plain_bytes: None,
            }),
        }
    }

    #[test]
    fn a_record_reads_as_it_was_written() {
        let tombstone = Record { put: None, ..put() };
        let blob = Record {
            namespace: Namespace::Blobs,
            ..put()
        };
        let mut bytes = Vec::new();
        put().encode(&mut bytes);
        let first = bytes.len();
        tombstone.encode(&mut bytes);
        let second = bytes.len();
        blob.encode(&mut bytes);
        assert_eq!(first, record_bytes(3, 5));
        assert_eq!(Record::decode(&bytes), Some((put(), first)));
        assert_eq!(
            Record::decode(&bytes[first..]),
            Some((tombstone, record_bytes(3, 0)))
        );
        assert_eq!(Record::decode(&bytes[second..]), Some((blob, first)));
    }

    #[test]
    fn no_flipped_bit_passes() {
        let mut bytes = Vec::new();
        put().encode(&mut bytes);
        for bit in 0..(Record::value_at(3) + 5) * 8 {
            let mut bytes = bytes.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Record::decode(&bytes), None, "bit {bit}");
        }
    }
}
