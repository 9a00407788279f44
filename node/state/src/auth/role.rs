//! A role and the keys that it grants.

use bytes::Bytes;
use raftery_store::KeyRange;
use serde::{Deserialize, Serialize, Serializer};

use super::ITEM_BYTES;
use super::records::Record;

/// The use of keys that a permission grants.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Access {
    Read,
    Write,
    ReadWrite,
}

/// A right to a range of keys, in etcd's encoding.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Permission {
    /// The granted use.
    pub access: Access,
    /// The first key.
    pub key: Bytes,
    /// The key after the last one. Empty: only `key`. A zero byte: all keys from `key` on.
    pub range_end: Bytes,
}

/// A set of permissions.
#[derive(Clone, PartialEq, Eq, Debug, Default, Deserialize)]
#[serde(from = "Vec<Permission>")]
pub struct Role {
    /// Sorted by their first keys.
    permissions: Vec<Permission>,
    pub(super) readable: Spans,
    pub(super) writable: Spans,
}

/// Ranges of keys that are sorted and don't touch each other.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Spans(Vec<(Bytes, End)>);

/// The exclusive end of a range.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum End {
    Before(Bytes),
    Open,
}

impl Permission {
    /// Returns the right to all keys with this prefix.
    #[must_use]
    pub fn of_prefix(access: Access, prefix: &[u8]) -> Self {
        let mut range_end = vec![0];
        if let Some(last) = prefix.iter().rposition(|byte| *byte < u8::MAX) {
            range_end = prefix[..=last].to_vec();
            range_end[last] += 1;
        }
        let key = if prefix.is_empty() { &[0] } else { prefix };
        Self {
            access,
            key: Bytes::copy_from_slice(key),
            range_end: range_end.into(),
        }
    }

    /// Returns true if the range contains a key.
    pub(super) fn is_valid(&self) -> bool {
        !self.key.is_empty() && self.end().is_after(&self.key)
    }

    pub(super) fn has_range(&self, key: &[u8], range_end: &[u8]) -> bool {
        self.key == key && self.range_end == range_end
    }

    fn end(&self) -> End {
        match self.range_end[..] {
            [] => End::Before([&self.key[..], &[0]].concat().into()),
            [0] => End::Open,
            _ => End::Before(self.range_end.clone()),
        }
    }
}

impl Role {
    /// Returns the permissions, sorted by their first keys.
    #[must_use]
    pub fn permissions(&self) -> &[Permission] {
        &self.permissions
    }
}

impl Record for Role {
    fn bytes(&self) -> usize {
        let bytes = |it: &Permission| ITEM_BYTES + it.key.len() + it.range_end.len();
        self.permissions.iter().map(bytes).sum()
    }
}

impl From<Vec<Permission>> for Role {
    fn from(mut permissions: Vec<Permission>) -> Self {
        permissions.sort_by(|a, b| a.key.cmp(&b.key));
        let without = |access| Spans::of(permissions.iter().filter(|it| it.access != access));
        Self {
            readable: without(Access::Write),
            writable: without(Access::Read),
            permissions,
        }
    }
}

impl Serialize for Role {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.permissions.serialize(serializer)
    }
}

impl Spans {
    /// Old versions of etcd have stored empty ranges, which grant nothing.
    pub(super) fn of<'a>(sorted: impl Iterator<Item = &'a Permission>) -> Self {
        let mut spans: Vec<(Bytes, End)> = Vec::new();
        for permission in sorted.filter(|it| it.end().is_after(&it.key)) {
            match spans.last_mut() {
                Some((_, end)) if end.reaches(&permission.key) => {
                    *end = permission.end().max(end.clone());
                }
                _ => spans.push((permission.key.clone(), permission.end())),
            }
        }
        Self(spans)
    }

    /// Returns the parts of the ranges that lie within the range of a permission.
    pub(super) fn within(&self, outer: &Permission) -> Vec<KeyRange> {
        let parts = self.0.iter().filter_map(|(start, end)| {
            let start = start.max(&outer.key).clone();
            match outer.end().min(end.clone()) {
                End::Open => Some(KeyRange::From(start)),
                End::Before(end) => (start < end).then_some(KeyRange::Span { start, end }),
            }
        });
        parts.collect()
    }

    /// Returns the end of the range that contains `key`.
    pub(super) fn end_around(&self, key: &[u8]) -> Option<&End> {
        let after = self.0.partition_point(|(start, _)| start <= key);
        let (_, end) = &self.0[after.checked_sub(1)?];
        end.is_after(key).then_some(end)
    }
}

impl End {
    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => end > key,
            Self::Open => true,
        }
    }

    fn reaches(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => end >= key,
            Self::Open => true,
        }
    }
}
