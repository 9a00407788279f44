//! One write of one key, without its value.

use bytes::Bytes;
use prost::encoding::{decode_key, decode_varint};
use raftery_proto::mvccpb::KeyValue;

use crate::fields::field_bytes;

/// One write of one key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    /// The revision of the write.
    pub revision: i64,
    /// The key. It may keep a whole response in memory.
    pub key: Bytes,
    /// The effect on the key.
    pub kind: ChangeKind,
    /// The time of the write, if it is known.
    pub unix_ms: Option<i64>,
}

/// The effect of a write. The numbers pass between versions of `raftery`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, prost::Enumeration)]
pub enum ChangeKind {
    /// A put of an existing key.
    Updated = 0,
    /// A put of a new key without a lease.
    Created = 1,
    /// A put of a new key with a lease.
    Leased = 2,
    /// An update of a Kubernetes object that has a `deletionTimestamp`.
    Terminating = 3,
    /// A delete, or the end of the key's lease.
    Deleted = 4,
}

impl ChangeKind {
    /// Classifies the pair of a watch event, in which a delete has version 0.
    pub fn of(pair: &KeyValue) -> Self {
        match pair.version {
            0 => Self::Deleted,
            1 if pair.lease == 0 => Self::Created,
            1 => Self::Leased,
            _ if is_terminating(&pair.value) => Self::Terminating,
            _ => Self::Updated,
        }
    }
}

/// Returns true for the key of a Kubernetes object whose deletion also deletes other objects.
pub fn is_namespace_or_crd(key: &[u8]) -> bool {
    let resource = key.rsplit(|byte| *byte == b'/').nth(1);
    resource.is_some_and(|it| it == b"namespaces" || it == b"customresourcedefinitions")
}

/// Returns true for a Kubernetes object with a `deletionTimestamp`, unless the API server encrypts or compresses it.
pub fn is_terminating(value: &[u8]) -> bool {
    /// The fields `Unknown.raw`, `metadata` and `ObjectMeta.deletionTimestamp`.
    const PATH: [u32; 3] = [2, 1, 9];
    match value.strip_prefix(b"k8s\0") {
        Some(envelope) => PATH.into_iter().try_fold(envelope, field).is_some(),
        None => {
            value.starts_with(b"{")
                && str::from_utf8(value).is_ok_and(|it| it.contains(r#""deletionTimestamp":""#))
        }
    }
}

/// Returns the contents of a length-delimited field.
fn field(mut message: &[u8], tag: u32) -> Option<&[u8]> {
    loop {
        let (mut field, rest) = message.split_at(field_bytes(message).ok()??);
        if decode_key(&mut field).ok()?.0 == tag {
            decode_varint(&mut field).ok()?;
            return Some(field);
        }
        message = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deletion_timestamp_is_found_in_both_encodings() {
        let object = b"k8s\0\x0a\0\x12\x09\x0a\x07\x0a\x01a\x4a\x02\x08\x01";
        assert!(is_terminating(object));
        assert!((0..object.len()).all(|end| !is_terminating(&object[..end])));
        assert!(!is_terminating(b"k8s\0\x12\x06\x0a\x04\x42\x02\x08\x01"));
        assert!(is_terminating(
            br#"{"metadata":{"deletionTimestamp":"2027"}}"#
        ));
        assert!(!is_terminating(
            br#"{"metadata":{"deletionTimestamp":null}}"#
        ));
    }
}
