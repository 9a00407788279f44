//! Takes writes that bring their own revisions.

use bytes::Bytes;
use raftery_fs::Fs;
use serde::{Deserialize, Serialize};

use crate::applied::AppliedId;
use crate::error::StoreIoError;
use crate::history::tombstone_bytes;
use crate::record::{IMPORTED_REVISION_MAX, Namespace, Put, Record, Revision};
use crate::store::Store;
use crate::write_lock::WriteLock;

/// The revision of a write, and its position among the writes of that revision.
pub type WritePosition = (i64, u32);

/// One write of one key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ImportedWrite {
    /// The place of the write in the history.
    pub position: WritePosition,
    /// The key. No request can name the empty key; see [`ImportedWrite::bump`].
    pub key: Bytes,
    /// `None` for a delete.
    pub put: Option<ImportedPut>,
}

/// The state of a key after a put.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ImportedPut {
    /// The revision at which the key was created.
    pub create_revision: i64,
    /// The number of puts since then.
    pub version: i64,
    /// The ID of the key's lease; 0 for none.
    pub lease: i64,
    /// The value.
    pub value: Bytes,
}

impl ImportedWrite {
    /// Returns a write that only raises the revision. etcd stores the same one for `--bump-revision`, and
    /// counts it in its hash.
    #[must_use]
    pub fn bump(revision: i64) -> Self {
        Self {
            position: (revision, 0),
            key: Bytes::new(),
            put: Some(ImportedPut {
                create_revision: revision,
                version: 1,
                lease: 0,
                value: Bytes::new(),
            }),
        }
    }

    /// Returns true if a store could have made this write.
    #[must_use]
    pub fn is_possible(&self) -> bool {
        let (revision, _) = self.position;
        let is_possible = |put: &ImportedPut| {
            (1..=revision).contains(&put.create_revision)
                && (1..=IMPORTED_REVISION_MAX).contains(&put.version)
        };
        (1..=IMPORTED_REVISION_MAX).contains(&revision)
            && self.put.as_ref().is_none_or(is_possible)
            && (!self.key.is_empty() || *self == Self::bump(revision))
    }

    pub(crate) fn as_record(&self) -> Record<'_> {
        let (main, sub) = self.position;
        Record {
            namespace: Namespace::Keys,
            key: &self.key,
            revision: Revision { main, sub },
            put: self.put.as_ref().map(|put| Put {
                create_revision: put.create_revision,
                version: put.version,
                lease: put.lease,
                value: &put.value,
                plain_bytes: None,
            }),
        }
    }

    /// Returns what the write adds to [`Store::logical_bytes`].
    #[must_use]
    pub fn logical_bytes(&self) -> u64 {
        tombstone_bytes(&self.key) + self.put.as_ref().map_or(0, |put| put.value.len() as u64)
    }
}

/// Returns the [`Store::logical_bytes`] of so many writes, whose keys and values have `bytes` together.
#[must_use]
pub fn logical_bytes_of(writes: u64, bytes: u64) -> u64 {
    writes
        .saturating_mul(tombstone_bytes(&[]))
        .saturating_add(bytes)
}

impl<F: Fs> Store<F> {
    /// Returns the position of the newest write since the compact revision.
    #[must_use]
    pub fn newest_write(&self) -> Option<WritePosition> {
        self.index.newest_change().map(|at| (at.main, at.sub))
    }

    /// Appends writes, and then compacts at `compact`, unless that is done already. The revision rises to the
    /// greater of the two. Leases of the keys count as existing until the next [`Store::set_leases`].
    ///
    /// `at` and `meta` are those of [`Store::record_applied`].
    ///
    /// # Errors
    /// If a full buffer or segment can't be written. Nothing has changed then.
    ///
    /// # Panics
    /// Unless the positions increase, and follow all writes of the store.
    pub fn import(
        mut store: impl WriteLock<Target = Self>,
        at: AppliedId,
        writes: &[ImportedWrite],
        compact: Option<i64>,
        meta: Option<&[u8]>,
    ) -> Result<(), StoreIoError> {
        store.log.begin_frame()?;
        let mut revision = store.revision();
        for write in writes {
            let (main, _) = &write.position;
            let pushed = store.append(write.as_record());
            assert!(
                pushed.is_some(),
                "the write at revision {main} is out of order"
            );
            revision = revision.max(*main);
            store.pause();
        }
        let compact = compact.filter(|at| *at > store.compact_revision());
        if let Some(at) = compact {
            store.share_if(|_| true);
            let freed = store.index.bytes_freed_by_compaction(at);
            store.index.compact(at, freed);
            revision = revision.max(at);
        }
        store.index.revision = revision;
        store.log.finish_frame(at, compact, meta);
        Ok(())
    }
}
