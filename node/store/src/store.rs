//! The store: its state, and how that becomes durable.

use std::path::Path;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use raftery_fs::Fs;

use crate::applied::AppliedId;
use crate::blobs::{self, BlobHandle, BlobIndex};
use crate::error::StoreIoError;
use crate::files;
use crate::index::{Index, IndexMemory};
use crate::log::Log;
use crate::manifest::{MANIFEST_FILE_NAME, Manifest, ManifestFile};
use crate::operation_counts::OperationCounts;
use crate::options::StoreOptions;
use crate::recovery::{self, LoadedStore};
use crate::rewrite::RewriteProgress;
use crate::sync::{Checkpoint, Checkpointed, SyncPoint, Synced};

/// [`Store::sweep`] visits at most this many changes and writes per call, unless a single key has
/// more. This takes less than a millisecond.
const SWEEP_VISITS_MAX: usize = 1024;
/// A start holds the meta bytes since the last checkpoint in memory. So a checkpoint is due once they take this much,
/// and more than the checkpoint itself.
const META_BYTES_MAX: usize = 4 << 20;

/// The state that [`Store::open`] found on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Opened {
    /// The last entry that was applied.
    pub applied: AppliedId,
    /// The caller's state in the last durable [`Checkpoint`].
    pub checkpoint: Bytes,
    /// The `meta` bytes of all later calls of [`Store::record_applied`], in order.
    pub later: Vec<(AppliedId, Bytes)>,
}

/// All keys with their history since the compact revision.
///
/// The index is in memory, the values are in the revision log; see the crate's documentation.
#[derive(derive_more::Debug)]
#[debug("Store at revision {}, entry {}", self.revision(), self.applied())]
pub struct Store<F: Fs> {
    pub(crate) options: StoreOptions,
    pub(crate) index: Index,
    pub(crate) operations: OperationCounts,
    pub(crate) packs_values: bool,
    pub(crate) blobs: BlobIndex,
    pub(crate) log: Log<F>,
    pub(crate) manifest: Arc<ManifestFile<F>>,
    /// The current rewrite. It stays here until it is finished.
    pub(crate) rewriting: Option<Arc<Mutex<RewriteProgress<F>>>>,
    /// See [`Store::set_log_base`].
    pub(crate) log_base: Option<u64>,
    pub(crate) repaired_segments: u64,
}

impl<F: Fs> Store<F> {
    /// Creates an empty store in `dir`, at revision 1, and opens it. `checkpoint` is the caller's
    /// state before the first entry.
    ///
    /// # Errors
    /// [`StoreIoError::Exists`] if `dir` already contains a store; the file system's errors.
    pub fn create(
        fs: F,
        dir: &Path,
        options: StoreOptions,
        checkpoint: Bytes,
    ) -> Result<Self, StoreIoError> {
        if store_exists(&fs, dir)? {
            return Err(StoreIoError::Exists {
                dir: dir.to_path_buf(),
            });
        }
        files::create_store_files(&fs, dir, checkpoint)?;
        let opened = Self::open(fs, dir, options, 0)?;
        let (store, _) = opened.expect("the manifest was just written");
        Ok(store)
    }

    /// Opens the store in `dir`. Returns `None` if no store exists. Everything returned is durable.
    /// Then call [`Store::set_leases`].
    ///
    /// The caller knows that the entries up to `durable_index` were durable. Damage in them is never taken for
    /// incomplete writes, which are cut off.
    ///
    /// # Errors
    /// [`StoreIoError::Damaged`] if durable data is missing or damaged; no file is changed then.
    /// Damage within a segment that has an outline is left to reads and to [`Store::next_scrub`].
    /// One flipped bit in a frame is no error either, and shows in [`Store::damage`].
    /// [`StoreIoError::Unsupported`] if a newer version wrote the files. The file system's errors.
    pub fn open(
        fs: F,
        dir: &Path,
        options: StoreOptions,
        durable_index: u64,
    ) -> Result<Option<(Self, Opened)>, StoreIoError> {
        if !store_exists(&fs, dir)? {
            return Ok(None);
        }
        let fs = Arc::new(fs);
        // An earlier process may have renamed the manifest but died before syncing the directory.
        // Until that is done, a crash can still bring back the previous manifest.
        fs.sync_dir(dir).map_err(StoreIoError::sync(dir))?;
        let Some(manifest) = Manifest::read(&*fs, dir)? else {
            return Ok(None);
        };
        let source = recovery::Source::Start { durable_index };
        let loaded = recovery::load(&fs, dir, manifest, &options, source)?;
        let LoadedStore {
            index,
            blobs,
            log,
            manifest,
            later,
        } = loaded;
        files::delete_other_epochs(&*fs, dir, manifest.epoch)?;
        let opened = Opened {
            applied: log.applied,
            checkpoint: manifest.checkpoint.clone(),
            later,
        };
        let manifest = Arc::new(ManifestFile::new(fs, dir.to_path_buf(), manifest));
        let mut store = Self {
            options,
            index,
            operations: OperationCounts::default(),
            blobs,
            log,
            manifest,
            rewriting: None,
            log_base: None,
            repaired_segments: 0,
            packs_values: false,
        };
        store.take_damage_reports();
        Ok(Some((store, opened)))
    }

    /// Returns the newest revision.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.index.revision
    }

    /// Returns true while an entry is being applied. See [`crate::WriteLock`] for what can be read then.
    #[must_use]
    pub fn is_writing(&self) -> bool {
        self.log.frame.is_some()
    }

    /// Returns the oldest revision that can be read; −1 before the first compaction.
    #[must_use]
    pub fn compact_revision(&self) -> i64 {
        self.index.compact_revision
    }

    /// Returns the size of all readable writes. It depends only on the applied entries, so it is
    /// the same on every member.
    #[must_use]
    pub fn logical_bytes(&self) -> u64 {
        self.index.logical_bytes
    }

    /// Returns the part of [`Store::logical_bytes`] that no compaction can free now.
    #[must_use]
    pub fn live_bytes(&self) -> u64 {
        if self.index.compact_revision == self.index.revision {
            // The tombstones of this revision stay until there is a newer one to compact at.
            return self.index.logical_bytes;
        }
        self.index.live_bytes
    }

    /// Returns the number of keys that exist. The empty key, which marks a raised revision, is not one of them.
    #[must_use]
    pub fn live_keys(&self) -> u64 {
        self.index.live_keys - u64::from(self.index.at(&[], i64::MAX).is_some())
    }

    /// Returns the operations of all writes since the store was opened.
    #[must_use]
    pub fn operations(&self) -> OperationCounts {
        self.operations
    }

    /// Returns the oldest revision at which a compaction frees about `bytes` of [`Store::logical_bytes`],
    /// or else the newest one. This visits every write up to that revision.
    #[must_use]
    pub fn revision_that_frees(&self, bytes: u64) -> i64 {
        self.index.revision_that_frees(bytes)
    }

    /// Returns the memory of the index, in constant time.
    #[must_use]
    pub fn index_memory(&self) -> IndexMemory {
        self.index.memory()
    }

    /// Returns true if a compaction has left memory for [`Store::sweep`] to free.
    #[must_use]
    pub fn is_sweep_pending(&self) -> bool {
        self.index.is_sweep_pending()
    }

    /// Like [`Store::revision_that_frees`], for [`IndexMemory::bytes`]. What a pending sweep will free counts
    /// toward `bytes`. This visits every write since the last compaction.
    #[must_use]
    pub fn revision_that_frees_memory(&self, bytes: u64) -> i64 {
        self.index.revision_that_frees_memory(bytes)
    }

    /// Returns the size of all segments on disk, including dead records.
    #[must_use]
    pub fn disk_bytes(&self) -> u64 {
        let segments = self.log.order.iter().map(|slot| self.log.table.get(*slot));
        segments.map(|state| state.bytes).sum()
    }

    /// Returns the last entry that was applied.
    #[must_use]
    pub fn applied(&self) -> AppliedId {
        self.log.applied
    }

    /// Returns the last entry that is durable in the store. The Raft log isn't needed up to here.
    #[must_use]
    pub fn durable(&self) -> AppliedId {
        self.log.durable
    }

    /// Returns a handle to read a blob without locking the store. Returns `None` if the blob was
    /// dropped or never existed.
    #[must_use]
    pub fn blob(&self, number: u64) -> Option<BlobHandle<F>> {
        let (key, kept) = (blobs::blob_key(number), *self.blobs.get(number)?);
        let reader = self.log.record_reader(&key, &kept);
        Some(BlobHandle { key, kept, reader })
    }

    /// Drops all blobs with smaller numbers. Call this only as a result of applying an entry: after
    /// a crash, applying the same entries again must drop the same blobs.
    pub fn drop_blobs_before(&mut self, number: u64) {
        while let Some((number, kept)) = self.blobs.pop_before(number) {
            let state = self.log.table.get_mut(kept.location.slot);
            state.live_bytes -= kept.record_bytes(&blobs::blob_key(number));
        }
    }

    /// Frees a bounded part of the history that compactions made unreadable. Returns true if there
    /// is more.
    ///
    /// [`Store::logical_bytes`] shrinks as soon as a compaction is applied, so no answer depends on
    /// when this is called.
    ///
    /// While a rewrite is in progress, this does nothing and returns false. The rewrite may already
    /// have copied a put, and would then drop the tombstone that hides it.
    pub fn sweep(&mut self) -> bool {
        if self.is_rewriting() {
            return false;
        }
        let table = &mut self.log.table;
        self.index.sweep(SWEEP_VISITS_MAX, |key, write, next| {
            table.release_write(key, write, next);
        })
    }

    /// Begins to move the index into new allocations, so that the allocator can reuse the gaps that sweeps have left.
    /// Returns true if ended leases have left gaps too.
    pub fn begin_defragmenting(&mut self) -> bool {
        self.index.begin_defragmenting();
        self.index.leases.defragment()
    }

    /// Moves a bounded part of the index, which changes no answer. Returns true if there is more.
    pub fn defragment(&mut self) -> bool {
        self.index.defragment(SWEEP_VISITS_MAX);
        self.is_defragmenting()
    }

    /// Returns true if [`Store::defragment`] has work left.
    #[must_use]
    pub fn is_defragmenting(&self) -> bool {
        self.index.is_defragmenting()
    }

    /// Writes the applied entries to the file system, in one write. They aren't durable yet.
    /// Returns false if they stay in memory because a [`SyncPoint`] is running: applying entries
    /// must not wait for a slow disk. At most [`StoreOptions::buffered_bytes_max`] bytes are buffered
    /// this way.
    ///
    /// # Errors
    /// The file system's errors. The call can be repeated, for example once there is space again.
    pub fn flush(&mut self) -> Result<bool, StoreIoError> {
        if self.log.defers_writes() {
            return Ok(false);
        }
        self.log.flush()?;
        Ok(true)
    }

    /// Lowers [`StoreOptions::buffered_bytes_max`].
    pub fn limit_buffer(&mut self, bytes: usize) {
        self.log.buffered_bytes_max = self.log.buffered_bytes_max.min(bytes);
    }

    /// Prepares the sync that makes all flushed entries durable.
    pub fn sync_point(&self) -> SyncPoint<F> {
        SyncPoint::new(&self.log)
    }

    /// Updates the store after a [`SyncPoint`] has run.
    pub fn on_synced(&mut self, synced: Synced) {
        self.log.on_synced(synced);
    }

    /// Returns true if there are sealed segments that the durable manifest doesn't list yet, or many meta bytes.
    #[must_use]
    pub fn wants_checkpoint(&self) -> bool {
        let has_many = self.log.meta_bytes > META_BYTES_MAX.max(self.log.checkpoint_bytes);
        // A checkpoint would keep a start from restoring damaged entries from the Raft log.
        self.log.newest_number() > self.log.listed_before || (has_many && self.check().is_ok())
    }

    /// Prepares a manifest for the state after the last applied entry. `meta` is the caller's whole
    /// state at that entry. It replaces everything that [`Store::record_applied`] recorded so far.
    ///
    /// # Errors
    /// If the buffer can't be written.
    pub fn checkpoint(&mut self, meta: Bytes) -> Result<Checkpoint<F>, StoreIoError> {
        self.log.flush()?;
        (self.log.meta_bytes, self.log.checkpoint_bytes) = (0, meta.len());
        Ok(Checkpoint::new(
            &self.log,
            &self.manifest,
            self.index.revision,
            self.index.compact_revision,
            meta,
        ))
    }

    /// Updates the store after a [`Checkpoint`] has run.
    pub fn on_checkpointed(&mut self, done: Checkpointed) {
        self.log.on_checkpointed(done);
    }
}

fn store_exists<F: Fs>(fs: &F, dir: &Path) -> Result<bool, StoreIoError> {
    let names =
        raftery_fs::unless_missing(fs.list(dir)).map_err(StoreIoError::io("list", dir, 0))?;
    Ok(names.is_some_and(|names| names.contains(&MANIFEST_FILE_NAME.into())))
}
