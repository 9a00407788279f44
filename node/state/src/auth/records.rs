//! A map of users or roles, of which a changed copy is cheap.

use std::sync::Arc;

use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Deserializer, Serialize};

/// The size that a user or a role counts for besides its texts.
const RECORD_BYTES: usize = 128;

pub(super) trait Record: Clone {
    /// Returns the size of its texts and lists.
    fn bytes(&self) -> usize;
}

/// Records by their names. Clones share all that neither has changed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, derive_more::Deref)]
#[serde(transparent)]
pub(super) struct Records<T> {
    #[deref]
    map: RedBlackTreeMapSync<Arc<str>, T>,
    #[serde(skip)]
    bytes: usize,
}

impl<T: Record> Records<T> {
    pub(super) fn new() -> Self {
        let map = RedBlackTreeMapSync::new_sync();
        Self { map, bytes: 0 }
    }

    /// Returns the size of all records with their names.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a record, or replaces that of the same name.
    pub(super) fn set(&mut self, name: &str, record: T) {
        self.delete(name);
        self.bytes += bytes_of(name, &record);
        self.map.insert_mut(name.into(), record);
    }

    /// Returns false if there is no such record.
    pub(super) fn delete(&mut self, name: &str) -> bool {
        self.bytes -= self.map.get(name).map_or(0, |it| bytes_of(name, it));
        self.map.remove_mut(name)
    }
}

impl<'de, T: Record + Deserialize<'de>> Deserialize<'de> for Records<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let map = RedBlackTreeMapSync::<Arc<str>, T>::deserialize(deserializer)?;
        let bytes = map.iter().map(|(name, it)| bytes_of(name, it)).sum();
        Ok(Self { map, bytes })
    }
}

fn bytes_of(name: &str, record: &impl Record) -> usize {
    RECORD_BYTES + name.len() + record.bytes()
}
