//! The pairs of the buckets `key` and `lease`.

use bytes::{Buf, Bytes};
use crc32c::crc32c_append;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};

use crate::error::FileError;

/// The length of a revision in the buckets `key` and `meta`.
const REVISION_BYTES: usize = 17;

/// One write of one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Record {
    /// The revision of the write.
    pub revision: i64,
    /// Counts the writes within the revision.
    pub sub: u32,
    /// Empty in the put with which `etcdutl snapshot restore --bump-revision` raises the revision.
    pub key: Bytes,
    /// `None` for a delete.
    pub put: Option<Put>,
}

/// The state of a key after a put.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Put {
    /// The revision at which the key was created.
    pub create_revision: i64,
    /// The number of puts since then.
    pub version: i64,
    /// The ID of the key's lease; 0 for none.
    pub lease: i64,
    /// The value.
    pub value: Bytes,
}

/// A lease.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Lease {
    /// The ID.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// The whole time to live.
    #[prost(int64, tag = "2")]
    pub ttl_seconds: i64,
}

/// etcd's `mvccpb.KeyValue`.
#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(int64, tag = "2")]
    create_revision: i64,
    #[prost(int64, tag = "3")]
    mod_revision: i64,
    #[prost(int64, tag = "4")]
    version: i64,
    #[prost(bytes = "bytes", tag = "5")]
    value: Bytes,
    #[prost(int64, tag = "6")]
    lease: i64,
}

impl Record {
    /// Decodes a pair of the bucket `key`. Key and value are slices of `value`.
    pub(crate) fn decode(key: &[u8], value: Bytes) -> Result<Self, FileError> {
        let (position, mark) = key.split_at(key.len().min(REVISION_BYTES));
        let position = decode_revision(position).filter(|_| matches!(mark, b"" | b"t"));
        let (revision, sub) =
            position.ok_or_else(|| FileError::damaged("a revision is malformed"))?;
        let malformed =
            || FileError::damaged(format!("the write at revision {revision} is malformed"));
        let is_bump = value.is_empty() && mark.is_empty();
        let pair = KeyValue::decode(value).map_err(|_| malformed())?;
        let put = mark.is_empty().then_some(Put {
            create_revision: pair.create_revision,
            version: pair.version,
            lease: pair.lease,
            value: pair.value,
        });
        let is_possible = |put: &Put| {
            pair.mod_revision == revision
                && (1..=revision).contains(&put.create_revision)
                && put.version >= 1
        };
        if !is_bump && (pair.key.is_empty() || !put.as_ref().is_none_or(is_possible)) {
            return Err(malformed());
        }
        let key = pair.key;
        Ok(Self {
            revision,
            sub,
            key,
            put,
        })
    }

    /// Returns the key and the value of this write in the bucket `key`.
    #[must_use]
    pub fn encode(&self) -> (Vec<u8>, Vec<u8>) {
        let mut key = encode_revision(self.revision, self.sub);
        let mut pair = KeyValue {
            key: self.key.clone(),
            ..KeyValue::default()
        };
        match &self.put {
            None => key.push(b't'),
            Some(_) if self.key.is_empty() => {}
            Some(put) => {
                (pair.create_revision, pair.mod_revision) = (put.create_revision, self.revision);
                (pair.version, pair.lease) = (put.version, put.lease);
                pair.value = put.value.clone();
            }
        }
        (key, pair.encode_to_vec())
    }

    /// Continues etcd's HashKV, a CRC-32C, over the pair that [`Record::encode`] returns.
    #[must_use]
    pub fn hash(&self, hash: u32) -> u32 {
        let mut hasher = Hasher {
            hash,
            buffer: [0; _],
            length: 0,
        };
        hasher.bytes(&self.revision.to_be_bytes());
        hasher.bytes(b"_");
        hasher.bytes(&u64::from(self.sub).to_be_bytes());
        if self.put.is_none() {
            hasher.bytes(b"t");
        }
        hasher.bytes_field(1, &self.key);
        if let Some(put) = self.put.as_ref().filter(|_| !self.key.is_empty()) {
            hasher.number_field(2, put.create_revision);
            hasher.number_field(3, self.revision);
            hasher.number_field(4, put.version);
            hasher.bytes_field(5, &put.value);
            hasher.number_field(6, put.lease);
        }
        hasher.flush()
    }

    /// Returns the size of key and value.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.key.len() + self.put.as_ref().map_or(0, |put| put.value.len())
    }
}

/// Hashes the fields of a [`KeyValue`] without building it. Short parts are gathered, since each call of the CRC has
/// a fixed cost.
struct Hasher {
    hash: u32,
    buffer: [u8; 128],
    length: usize,
}

impl Hasher {
    fn number_field(&mut self, field: u8, number: i64) {
        if number != 0 {
            self.head(field, WireType::Varint, number.cast_unsigned());
        }
    }

    fn bytes_field(&mut self, field: u8, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.head(field, WireType::LengthDelimited, bytes.len() as u64);
            self.bytes(bytes);
        }
    }

    fn head(&mut self, field: u8, wire_type: WireType, mut number: u64) {
        self.bytes(&[field << 3 | wire_type as u8]);
        while number >= 0x80 {
            self.bytes(&[number as u8 | 0x80]);
            number >>= 7;
        }
        self.bytes(&[number as u8]);
    }

    #[inline]
    fn bytes(&mut self, bytes: &[u8]) {
        match self.buffer[self.length..].get_mut(..bytes.len()) {
            Some(room) => {
                room.copy_from_slice(bytes);
                self.length += bytes.len();
            }
            None => self.hash = crc32c_append(self.flush(), bytes),
        }
    }

    fn flush(&mut self) -> u32 {
        crc32c_append(self.hash, &self.buffer[..std::mem::take(&mut self.length)])
    }
}

/// Returns the number of each field of a protobuf message. A malformed field is the last item, `None`.
pub(crate) fn field_numbers(mut message: &[u8]) -> impl Iterator<Item = Option<u32>> {
    std::iter::from_fn(move || {
        (!message.is_empty()).then_some(())?;
        let field = decode_key(&mut message).and_then(|(field, wire_type)| {
            skip_field(wire_type, field, &mut message, DecodeContext::default()).map(|()| field)
        });
        Some(field.inspect_err(|_| message = &[]).ok())
    })
}

pub(crate) fn encode_revision(revision: i64, sub: u32) -> Vec<u8> {
    [
        &revision.to_be_bytes()[..],
        b"_",
        &u64::from(sub).to_be_bytes(),
    ]
    .concat()
}

pub(crate) fn decode_revision(mut bytes: &[u8]) -> Option<(i64, u32)> {
    (bytes.len() == REVISION_BYTES).then_some(())?;
    let (revision, separator, sub) = (bytes.get_i64(), bytes.get_u8(), bytes.get_u64());
    (revision >= 0 && separator == b'_').then_some((revision, sub.try_into().ok()?))
}
