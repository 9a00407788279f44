//! The range of keys that a watcher follows.

use std::sync::Arc;

use bytes::Bytes;
use raftery_store::KeyRange;

/// A range that isn't empty. Clones share their memory, since each watcher's range is stored several
/// times.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WatchedRange {
    Key(Arc<[u8]>),
    Span(Span),
}

/// All keys with `start <= key < end`, or all keys from `start` on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Span {
    pub(crate) start: Arc<[u8]>,
    pub(crate) end: Option<Arc<[u8]>>,
}

impl WatchedRange {
    /// Copies a range of the store. Returns `None` if it is empty.
    pub(crate) fn new(range: &KeyRange) -> Option<Self> {
        Some(match range {
            KeyRange::Key(key) => Self::Key(Arc::from(&key[..])),
            KeyRange::From(start) => Self::Span(Span {
                start: Arc::from(&start[..]),
                end: None,
            }),
            KeyRange::Span { start, end } if start < end => Self::Span(Span {
                start: Arc::from(&start[..]),
                end: Some(Arc::from(&end[..])),
            }),
            KeyRange::Span { .. } => return None,
        })
    }

    /// Converts back, without copying the keys.
    pub(crate) fn to_key_range(&self) -> KeyRange {
        match self.clone() {
            Self::Key(key) => KeyRange::Key(Bytes::from_owner(key)),
            Self::Span(Span { start, end: None }) => KeyRange::From(Bytes::from_owner(start)),
            Self::Span(Span {
                start,
                end: Some(end),
            }) => KeyRange::Span {
                start: Bytes::from_owner(start),
                end: Bytes::from_owner(end),
            },
        }
    }

    /// Returns the size of the keys that define the range.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Key(key) => key.len(),
            Self::Span(Span { start, end }) => {
                start.len() + end.as_ref().map_or(0, |end| end.len())
            }
        }
    }
}
