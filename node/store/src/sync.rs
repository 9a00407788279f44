//! Makes applied entries durable in the background. Applying entries never waits for this.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use raftery_fs::{Fs, FsFile};

use crate::applied::AppliedId;
use crate::error::StoreIoError;
use crate::log::Log;
use crate::manifest::{ManifestFile, SealedSegment};
use crate::segment::Segment;

/// A prepared sync of the newest segments. [`SyncPoint::run`] doesn't need a lock on the store.
#[must_use = "nothing is durable before it runs"]
pub struct SyncPoint<F: Fs> {
    fs: Arc<F>,
    dir: PathBuf,
    files: Vec<Arc<Segment<F>>>,
    /// True if a segment was created since the directory was last synced.
    has_new_name: bool,
    is_replaced: Arc<AtomicBool>,
    /// While this reference exists, the store buffers new entries in memory.
    pub(crate) syncing: Arc<()>,
    synced: Synced,
}

/// The result of a [`SyncPoint`], for [`crate::Store::on_synced`].
#[must_use = "pass this to Store::on_synced"]
#[derive(Debug, Clone, Copy)]
pub struct Synced {
    epoch: u64,
    /// All entries up to this one are durable.
    pub at: AppliedId,
    /// All frames with a smaller sequence number are durable.
    pub(crate) sequence: u64,
    newest_number: u64,
    newest_bytes: u64,
}

impl<F: Fs> SyncPoint<F> {
    pub(crate) fn new(log: &Log<F>) -> Self {
        let newest_number = log.newest_number();
        let segments = log.order.iter().rev();
        let unsynced = segments
            .map(|slot| &log.table.get(*slot).segment)
            .take_while(|segment| segment.id.number >= log.synced_before);
        Self {
            fs: Arc::clone(&log.fs),
            dir: log.dir.clone(),
            files: unsynced.cloned().collect(),
            has_new_name: newest_number > log.dir_synced_up_to,
            is_replaced: Arc::clone(&log.is_replaced),
            syncing: Arc::clone(&log.syncing),
            synced: Synced {
                epoch: log.epoch,
                at: log.flushed_applied,
                sequence: log.flushed_sequence,
                newest_number,
                newest_bytes: log.table.get(log.newest_slot()).bytes,
            },
        }
    }

    /// Returns the last entry that is durable after [`SyncPoint::run`].
    #[must_use]
    pub fn at(&self) -> AppliedId {
        self.synced.at
    }

    /// Syncs the files. An error is ignored if a snapshot has replaced this state in the meantime:
    /// the snapshot is durable and newer.
    ///
    /// # Errors
    /// [`StoreIoError::Sync`]. Never retry it: the process must end.
    pub fn run(self) -> Result<Synced, StoreIoError> {
        match self.sync() {
            Err(_) if self.is_replaced.load(Ordering::Acquire) => Ok(self.synced),
            done => done.map(|()| self.synced),
        }
    }

    fn sync(&self) -> Result<(), StoreIoError> {
        // Sync the oldest segment first, so that a crash in between leaves a prefix of the log.
        for segment in self.files.iter().rev() {
            segment.sync()?;
            if segment.id.number < self.synced.newest_number {
                segment.file.release_preallocation();
            }
        }
        if self.has_new_name {
            self.fs
                .sync_dir(&self.dir)
                .map_err(StoreIoError::sync(&self.dir))?;
        }
        Ok(())
    }
}

impl<F: Fs> Log<F> {
    pub(crate) fn on_synced(&mut self, synced: Synced) {
        if synced.epoch != self.epoch {
            return;
        }
        self.durable = self.durable.max(synced.at);
        (self.synced_before, self.synced_bytes) = (self.synced_before, self.synced_bytes)
            .max((synced.newest_number, synced.newest_bytes));
        self.dir_synced_up_to = self.dir_synced_up_to.max(synced.newest_number);
    }
}

/// A prepared manifest with all sealed segments and the caller's state. [`Checkpoint::run`] doesn't
/// need a lock on the store.
#[must_use = "nothing is written before it runs"]
pub struct Checkpoint<F: Fs> {
    sync_point: SyncPoint<F>,
    file: Arc<ManifestFile<F>>,
    revision: i64,
    compact_revision: i64,
    next_number: u64,
    next_sequence: u64,
    sealed: Vec<SealedSegment>,
    meta: Bytes,
}

/// The result of a [`Checkpoint`], for [`crate::Store::on_checkpointed`].
#[must_use = "pass this to Store::on_checkpointed"]
#[derive(Debug, Clone, Copy)]
pub struct Checkpointed {
    /// The entries that became durable before the manifest was written.
    pub synced: Synced,
    next_number: u64,
}

impl<F: Fs> Checkpoint<F> {
    /// Prepares a checkpoint. All applied entries must have been flushed.
    pub(crate) fn new(
        log: &Log<F>,
        file: &Arc<ManifestFile<F>>,
        revision: i64,
        compact_revision: i64,
        meta: Bytes,
    ) -> Self {
        let (newest, sealed) = log
            .order
            .split_last()
            .expect("there is always a newest segment");
        let newest = &log.table.get(*newest).segment;
        let state = sealed.iter().map(|slot| log.table.get(*slot));
        let unlisted = state.filter(|state| state.segment.id.number >= log.listed_before);
        Self {
            sync_point: SyncPoint::new(log),
            file: Arc::clone(file),
            revision,
            compact_revision,
            next_number: newest.id.number,
            next_sequence: newest.sequence,
            sealed: unlisted.map(|state| state.as_sealed_segment()).collect(),
            meta,
        }
    }

    /// Syncs the segments that the manifest will list, then writes the manifest.
    ///
    /// # Errors
    /// [`StoreIoError`]. The process must end, because it is unknown which manifest is durable.
    pub fn run(self) -> Result<Checkpointed, StoreIoError> {
        // Keep buffering new entries until the manifest is written: renaming and syncing it can
        // block other writes as well.
        let _syncing = Arc::clone(&self.sync_point.syncing);
        let synced = self.sync_point.run()?;
        self.file.edit(|manifest| {
            let is_current = manifest.epoch == synced.epoch
                && manifest.applied <= synced.at
                && manifest.next_number <= self.next_number;
            if is_current {
                let listed = manifest.next_number;
                let unlisted = self.sealed.iter();
                let unlisted = unlisted.filter(|sealed| sealed.id.number >= listed);
                manifest.segments.extend(unlisted.copied());
                manifest.revision = self.revision;
                manifest.compact_revision = self.compact_revision;
                manifest.applied = synced.at;
                manifest.durable_before = manifest.durable_before.max(synced.sequence);
                manifest.next_number = self.next_number;
                manifest.next_sequence = self.next_sequence;
                manifest.checkpoint = self.meta;
            }
            is_current
        })?;
        Ok(Checkpointed {
            synced,
            next_number: self.next_number,
        })
    }
}

impl<F: Fs> Log<F> {
    pub(crate) fn on_checkpointed(&mut self, done: Checkpointed) {
        self.on_synced(done.synced);
        if done.synced.epoch == self.epoch {
            self.listed_before = self.listed_before.max(done.next_number);
        }
    }
}
