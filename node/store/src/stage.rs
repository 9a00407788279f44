//! A *stage* collects imported writes beside the live state, until one log entry makes them the store's contents
//! (docs/adr/0066-imports-are-staged.md).
//!
//! It is an epoch of copied segments, with a manifest of its own in its directory. The checkpoint of that manifest is
//! a [`StageSummary`], encoded by postcard. After any error, drop the stage and open it again.

mod segment_writer;

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use crc32c::{crc32c, crc32c_append};
use raftery_fs::{Fs, FsFile};
use serde::{Deserialize, Serialize};

use self::segment_writer::SegmentWriter;
use crate::applied::AppliedId;
use crate::blobs::{blob_key, blob_record};
use crate::error::StoreIoError;
use crate::etcd_writes::encode_etcd_write;
use crate::files;
use crate::import::{ImportedWrite, WritePosition};
use crate::manifest::{Manifest, ManifestFile, STAGE_EPOCH, epoch_dir};
use crate::options::StoreOptions;
use crate::packing::pack;
use crate::receive::ReceivedSnapshot;
use crate::record::Record;
use crate::recovery::{LogLoader, Source};
use crate::segment::Segment;
use crate::store::Store;

/// Describes the writes of a stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StageSummary {
    /// Stages with equal IDs get equal writes.
    pub id: u64,
    /// The newest write.
    pub newest: Option<WritePosition>,
    /// The size of the writes, as the quota counts it.
    pub logical_bytes: u64,
    /// Their HashKV.
    pub hash: u32,
    /// Whether the stage is complete and durable.
    pub is_sealed: bool,
}

/// The place of a store's stage. Using it needs no lock on the store.
pub struct StageDir<F: Fs> {
    fs: Arc<F>,
    root: PathBuf,
    path: PathBuf,
    options: StoreOptions,
}

/// An open stage, with the index of its writes.
#[derive(derive_more::Debug)]
#[debug("{summary:?}")]
pub struct Stage<F: Fs> {
    dir: StageDir<F>,
    summary: StageSummary,
    loader: LogLoader<F>,
    /// Lists the complete segments, and has the summary of their writes.
    manifest: Manifest,
    writer: Option<SegmentWriter<F>>,
    /// Complete segments that no [`StageSync`] has taken yet.
    unsynced: Vec<Arc<Segment<F>>>,
}

/// A prepared sync of a stage. It may run while writes are appended, but not beside another one.
#[must_use = "nothing is durable before it runs"]
pub struct StageSync<F: Fs> {
    fs: Arc<F>,
    dir: PathBuf,
    complete: Vec<Arc<Segment<F>>>,
    growing: Option<Arc<Segment<F>>>,
    manifest: Option<Manifest>,
}

impl<F: Fs> Store<F> {
    /// Returns `None` if this store has adopted a stage. The caller must not use the result after an adoption.
    #[must_use]
    pub fn stage_dir(&self) -> Option<StageDir<F>> {
        (self.log.epoch < STAGE_EPOCH).then(|| StageDir {
            fs: Arc::clone(&self.log.fs),
            root: self.manifest.root.clone(),
            path: epoch_dir(&self.manifest.root, STAGE_EPOCH),
            options: self.options,
        })
    }
}

impl<F: Fs> StageDir<F> {
    /// Describes the durable part of the stage. Returns `None` if there is none.
    ///
    /// # Errors
    /// If its manifest is damaged or unreadable.
    pub fn summary(&self) -> Result<Option<StageSummary>, StoreIoError> {
        Ok(self.read_manifest()?.map(|(_, summary)| summary))
    }

    /// Opens the durable part of the stage. Returns `None` if there is none.
    ///
    /// # Errors
    /// If it is damaged or unreadable.
    pub fn open(self) -> Result<Option<Stage<F>>, StoreIoError> {
        let found = self.read_manifest()?;
        (found.map(|(manifest, summary)| self.load(manifest, summary))).transpose()
    }

    /// Replaces the stage by an empty one.
    ///
    /// # Errors
    /// The file system's errors.
    pub fn create(self, id: u64) -> Result<Stage<F>, StoreIoError> {
        self.discard()?;
        (self.fs.create_dir_all(&self.path)).map_err(StoreIoError::io("create", &self.path, 0))?;
        (self.fs.sync_dir(&self.root)).map_err(StoreIoError::sync(&self.root))?;
        let summary = StageSummary {
            id,
            hash: crc32c(b"key"),
            ..StageSummary::default()
        };
        self.load(files::first_manifest(STAGE_EPOCH, Bytes::new()), summary)
    }

    /// Deletes the stage, if there is one.
    ///
    /// # Errors
    /// The file system's errors.
    pub fn discard(&self) -> Result<(), StoreIoError> {
        files::delete_epoch(&*self.fs, &self.path)
    }

    fn read_manifest(&self) -> Result<Option<(Manifest, StageSummary)>, StoreIoError> {
        let Some(manifest) = Manifest::read(&*self.fs, &self.path)? else {
            return Ok(None);
        };
        // An earlier process may have died between renaming the manifest and syncing its name.
        (self.fs.sync_dir(&self.path)).map_err(StoreIoError::sync(&self.path))?;
        let summary = postcard::from_bytes(&manifest.checkpoint)
            .map_err(|_| StoreIoError::damaged(&self.path, 0, "the manifest is malformed"))?;
        Ok(Some((manifest, summary)))
    }

    fn load(self, manifest: Manifest, summary: StageSummary) -> Result<Stage<F>, StoreIoError> {
        Ok(Stage {
            loader: LogLoader::read_listed(&*self.fs, &self.path, &manifest, Source::Snapshot)?,
            dir: self,
            summary,
            manifest,
            writer: None,
            unsynced: Vec::new(),
        })
    }
}

impl<F: Fs> Stage<F> {
    /// Describes all writes, durable or not.
    #[must_use]
    pub fn summary(&self) -> StageSummary {
        self.summary
    }

    /// Returns the memory of the index.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.loader.index.memory().bytes
    }

    /// Appends those of the writes that are newer than the stage's newest one.
    ///
    /// # Errors
    /// The file system's errors.
    pub fn append(&mut self, writes: &[ImportedWrite]) -> Result<(), StoreIoError> {
        let mut encoded = Vec::new();
        for write in writes {
            if Some(write.position) <= self.summary.newest {
                continue;
            }
            let (record, summary) = (write.as_record(), &mut self.summary);
            encoded.clear();
            encode_etcd_write(&record, &mut encoded);
            summary.hash = crc32c_append(summary.hash, &encoded);
            summary.logical_bytes += write.logical_bytes();
            (summary.newest, summary.is_sealed) = (Some(write.position), false);
            let packed = record.put.and_then(|put| pack(put.value));
            self.push(&record.with_packed(packed.as_deref()))?;
        }
        Ok(())
    }

    /// Prepares a sync. After it, a crash loses only the segment that is being written.
    pub fn next_sync(&mut self) -> StageSync<F> {
        let complete = std::mem::take(&mut self.unsynced);
        let has_changed = !complete.is_empty() || self.summary.is_sealed;
        StageSync {
            fs: Arc::clone(&self.dir.fs),
            dir: self.dir.path.clone(),
            complete,
            growing: self.writer.as_ref().map(|it| Arc::clone(&it.segment)),
            manifest: has_changed.then(|| self.manifest.clone()),
        }
    }

    /// Makes all writes durable. Every earlier [`StageSync`] must have succeeded.
    ///
    /// # Errors
    /// The file system's errors.
    pub fn seal(&mut self) -> Result<(), StoreIoError> {
        self.summary.is_sealed = true;
        self.end_segment()?;
        self.next_sync().run()?;
        self.loader.index.finish_loading();
        Ok(())
    }

    /// Combines a sealed stage with the blobs of `live` into the state after entry `at`, for [`Store::install`].
    /// `meta` is the caller's whole state then.
    ///
    /// # Errors
    /// The file system's errors. The sealed stage can be opened again.
    pub fn into_snapshot(
        mut self,
        live: &Store<F>,
        at: AppliedId,
        meta: Bytes,
    ) -> Result<ReceivedSnapshot<F>, StoreIoError> {
        for (number, kept) in live.blobs.iter() {
            let key = blob_key(number);
            self.push(&blob_record(&key, &live.log.read(&key, kept)?.value))?;
        }
        self.end_segment()?;
        // The stage's own manifest must not list the blobs, since a repeated adoption adds them again.
        self.unsynced.iter().try_for_each(|it| it.sync())?;
        let manifest = Manifest {
            revision: self.loader.index.revision,
            applied: at,
            checkpoint: meta,
            ..self.manifest
        };
        let StageDir {
            fs,
            root,
            path,
            options,
        } = self.dir;
        let loaded = self.loader.finish(&fs, path, manifest, &options)?;
        ReceivedSnapshot::prepare(loaded, &root, true)
    }

    fn push(&mut self, record: &Record<'_>) -> Result<(), StoreIoError> {
        let (dir, loader) = (&self.dir, &mut self.loader);
        let writer = match &mut self.writer {
            Some(writer) => writer,
            none => {
                let number = self.manifest.next_number;
                none.insert(SegmentWriter::create(&*dir.fs, &dir.path, number, loader)?)
            }
        };
        if writer.push(record, loader)? >= dir.options.segment_bytes {
            self.end_segment()?;
        }
        Ok(())
    }

    fn end_segment(&mut self) -> Result<(), StoreIoError> {
        if let Some(writer) = self.writer.take() {
            self.unsynced.push(Arc::clone(&writer.segment));
            let sealed = writer.finish(&self.dir.fs, &mut self.loader)?;
            self.manifest.segments.push(sealed);
            self.manifest.next_number += 1;
        }
        let summary = postcard::to_vec(&self.summary);
        self.manifest.checkpoint = summary.expect("numbers always encode").into();
        Ok(())
    }
}

impl<F: Fs> StageSync<F> {
    /// Syncs the segments, and then lists the complete ones in the stage's manifest.
    ///
    /// # Errors
    /// The file system's errors. Drop the stage then: opening it again writes the unlisted segments anew.
    pub fn run(self) -> Result<(), StoreIoError> {
        for segment in &self.complete {
            segment.sync()?;
            segment.file.release_preallocation();
        }
        if let Some(manifest) = &self.manifest {
            (self.fs.sync_dir(&self.dir)).map_err(StoreIoError::sync(&self.dir))?;
            ManifestFile::create(&*self.fs, &self.dir, manifest)?;
        }
        self.growing.map_or(Ok(()), |it| it.sync())
    }
}
