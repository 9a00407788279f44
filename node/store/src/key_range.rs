//! Ranges of keys.

use std::ops::Bound;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Bounds as [`std::collections::BTreeMap::range`] expects them.
pub(crate) type KeyBounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// A contiguous range of keys.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeyRange {
    /// A single key.
    Key(Bytes),
    /// This key and all greater ones.
    From(Bytes),
    /// All keys with `start <= key < end`; empty if `end <= start`.
    Span {
        /// The first key, inclusive.
        start: Bytes,
        /// The end, exclusive.
        end: Bytes,
    },
}

impl KeyRange {
    /// Converts from etcd's encoding. An empty `range_end` means the single key. `"\0"` means all
    /// keys from `key` on; if both are `"\0"`, it means all keys. Any other `range_end` is the
    /// exclusive end.
    #[must_use]
    pub fn from_etcd(key: Bytes, range_end: Bytes) -> Self {
        match range_end.as_ref() {
            [] => Self::Key(key),
            [0] => Self::From(key),
            _ => Self::Span {
                start: key,
                end: range_end,
            },
        }
    }

    /// Returns the smallest key that the range can contain.
    #[must_use]
    pub fn start(&self) -> &Bytes {
        match self {
            Self::Key(key) | Self::From(key) | Self::Span { start: key, .. } => key,
        }
    }

    /// Returns the part of the range after `key`.
    pub(crate) fn after_key(&self, key: &[u8]) -> Self {
        self.starting_at(key_after(key))
    }

    /// Returns the part of the range from `start` on, which must be after the range's start.
    pub(crate) fn starting_at(&self, start: Bytes) -> Self {
        match self {
            Self::Key(_) => Self::Span {
                end: start.clone(),
                start,
            },
            Self::From(_) => Self::From(start),
            Self::Span { end, .. } => Self::Span {
                start,
                end: end.clone(),
            },
        }
    }

    /// Returns true if the range contains `key`.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::Key(only) => key == only.as_ref(),
            Self::From(start) => key >= start.as_ref(),
            Self::Span { start, end } => key >= start.as_ref() && key < end.as_ref(),
        }
    }

    /// Returns the bounds for a search in an ordered map. Returns `None` if the range is empty,
    /// because `BTreeMap::range` panics for such bounds.
    pub(crate) fn bounds(&self) -> Option<KeyBounds<'_>> {
        match self {
            Self::Key(key) => Some((Bound::Included(key.as_ref()), Bound::Included(key.as_ref()))),
            Self::From(start) => Some((Bound::Included(start.as_ref()), Bound::Unbounded)),
            Self::Span { start, end } if start < end => Some((
                Bound::Included(start.as_ref()),
                Bound::Excluded(end.as_ref()),
            )),
            Self::Span { .. } => None,
        }
    }
}

/// Returns the smallest key that is greater than `key`.
pub(crate) fn key_after(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}
