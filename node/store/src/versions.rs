//! Lists the writes of one key. It reads only the index.

use raftery_fs::Fs;

use crate::store::Store;

/// A put or a delete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Version {
    /// The revision of the write.
    pub revision: i64,
    /// `None` for a delete.
    pub value_bytes: Option<u32>,
}

/// The readable history of a key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyVersions {
    /// The newest writes, the last one first.
    pub newest: Vec<Version>,
    /// The number of all readable writes.
    pub count: usize,
    /// 0 if the key doesn't exist.
    pub create_revision: i64,
    /// 0 if it has no lease.
    pub lease: i64,
}

impl<F: Fs> Store<F> {
    /// Returns the history of a key, with at most `limit` writes.
    #[must_use]
    pub fn key_versions(&self, key: &[u8], limit: usize) -> KeyVersions {
        let Some(history) = self.index.history(key) else {
            return KeyVersions::default();
        };
        let writes = &history.writes()[history.unreadable_writes(self.compact_revision())..];
        let newest = writes.iter().rev().take(limit).map(|write| Version {
            revision: write.revision().main,
            value_bytes: (!write.is_tombstone()).then(|| write.value_bytes()),
        });
        let attributes = history.newest_attributes();
        KeyVersions {
            newest: newest.collect(),
            count: writes.len(),
            create_revision: attributes.create_revision,
            lease: attributes.lease,
        }
    }
}
