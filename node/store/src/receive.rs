//! Receives a snapshot into a directory next to the live one, and replaces the live state with it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use crc32c::crc32c;
use raftery_fs::Fs;

use crate::applied::AppliedId;
use crate::error::{SnapshotError, StoreIoError};
use crate::files;
use crate::index::Index;
use crate::manifest::{Manifest, PreparedManifest, epoch_dir};
use crate::options::StoreOptions;
use crate::recovery::{self, LoadedStore, Source};
use crate::scan::Scan;
use crate::segment::Segment;
use crate::snapshot::{
    SNAPSHOT_FORMAT_VERSION, SNAPSHOT_HEADER_BYTES, SNAPSHOT_MAGIC, SnapshotChunk, to_usize,
};
use crate::store::{Opened, Store};
use raftery_fs::le::{u32_at, u64_at};

/// Maximum size of the manifest in a received snapshot, which is held in memory until it is
/// complete. The manifest of any store that fits on a disk is smaller: it has 32 bytes for each
/// segment, and the caller's checkpoint.
const MANIFEST_BYTES_MAX: usize = 64 << 20;

/// Receives the chunks of one snapshot, in order. The live state doesn't change.
pub struct SnapshotReceiver<F: Fs> {
    fs: Arc<F>,
    root: PathBuf,
    epoch: u64,
    options: StoreOptions,
    /// Length of the snapshot's stream, as the sender announced it.
    size: u64,
    /// ID of the snapshot, from the first chunk.
    id: Option<u64>,
    received: u64,
    state: ReceiverState<F>,
}

enum ReceiverState<F: Fs> {
    /// The part of the header and manifest received so far.
    Head(Vec<u8>),
    Files(SnapshotFiles<F>),
}

struct SnapshotFiles<F: Fs> {
    size: u64,
    manifest: Manifest,
    /// The snapshot's segment files that were created so far. All but the last are complete.
    created: Vec<Segment<F>>,
    /// Bytes written to the last of these files.
    written: u64,
    /// How many of them [`SnapshotReceiver::outline_whole_files`] has handled.
    outlined: usize,
}

/// A complete snapshot: verified and durable, so that [`Store::install`] can swap it in.
pub struct ReceivedSnapshot<F: Fs> {
    loaded: LoadedStore<F>,
    manifest: PreparedManifest<F>,
    has_index: bool,
}

/// The files of a state that a snapshot replaced. Reads that are still in progress can continue.
#[must_use = "the files stay on disk until they are removed"]
pub struct ReplacedFiles<F: Fs> {
    fs: Arc<F>,
    dir: PathBuf,
}

impl<F: Fs> Store<F> {
    /// Starts to receive a snapshot of `size` bytes, and deletes the remains of an earlier attempt.
    /// `releasable` is disk space that the caller has reserved, and releases when
    /// [`SnapshotReceiver::write`] runs out of space.
    ///
    /// # Errors
    /// If the disk has no space for the snapshot and one more segment
    /// ([`StoreIoError::is_out_of_space`]); the file system's errors.
    pub fn receive_snapshot(
        &self,
        size: u64,
        releasable: u64,
    ) -> Result<SnapshotReceiver<F>, StoreIoError> {
        let (fs, root) = (&self.log.fs, &self.manifest.root);
        let epoch = files::delete_other_epochs(&**fs, root, self.log.epoch)? + 1;
        let available = self.free_bytes()?.saturating_add(releasable);
        let needed = size.saturating_add(self.options.segment_bytes);
        if available < needed {
            let sizes = format!(
                "no storage space: {} MiB are needed, but {} MiB are free",
                needed.div_ceil(1 << 20),
                available >> 20
            );
            return Err(StoreIoError::io("receive a snapshot in", root, 0)(
                io::Error::new(io::ErrorKind::StorageFull, sizes),
            ));
        }
        let dir = epoch_dir(root, epoch);
        fs.create_dir_all(&dir)
            .map_err(StoreIoError::io("create", &dir, 0))?;
        Ok(SnapshotReceiver {
            fs: Arc::clone(fs),
            root: root.clone(),
            epoch,
            options: self.options,
            size,
            id: None,
            received: 0,
            state: ReceiverState::Head(Vec::new()),
        })
    }

    /// Returns the free space of the disk.
    ///
    /// # Errors
    /// The file system's errors.
    pub fn free_bytes(&self) -> Result<u64, StoreIoError> {
        let root = &self.manifest.root;
        let free = self.log.fs.free_bytes(root);
        free.map_err(StoreIoError::io("get the free space of", root, 0))
    }

    /// Durably replaces the live state with a received one. After a crash, the store has either the
    /// old or the new state. Unfinished syncs, rewrites and checkpoints of the old state have no
    /// effect. This also works on a full disk. Then call [`Store::set_leases`].
    ///
    /// # Errors
    /// If the manifest can't be replaced. The process must end then.
    ///
    /// If the snapshot has no index yet and its files can't be read again. The old index is lost then, so nothing may
    /// use the store any more. Its files are unchanged.
    pub fn install(
        &mut self,
        received: ReceivedSnapshot<F>,
    ) -> Result<(Opened, ReplacedFiles<F>), StoreIoError> {
        let loaded = if received.has_index {
            received.loaded
        } else {
            self.load_in_place_of_index(received.loaded)?
        };
        let LoadedStore {
            index,
            blobs,
            log,
            manifest,
            later,
        } = loaded;
        let opened = Opened {
            applied: log.applied,
            checkpoint: manifest.checkpoint.clone(),
            later,
        };
        self.manifest.replace(manifest, &received.manifest)?;
        self.log.is_replaced.store(true, Ordering::Release);
        let retired = ReplacedFiles {
            fs: Arc::clone(&log.fs),
            dir: std::mem::replace(&mut self.log, log).dir,
        };
        self.index = index;
        self.blobs = blobs;
        self.rewriting = None;
        Ok((opened, retired))
    }

    /// Frees the live index, and then builds that of a verified snapshot.
    fn load_in_place_of_index(
        &mut self,
        verified: LoadedStore<F>,
    ) -> Result<LoadedStore<F>, StoreIoError> {
        // Opening the files again requires their locks.
        drop(verified.log);
        self.rewriting = None;
        self.index = Index::loading(self.index.revision, self.index.compact_revision);
        let (fs, root) = (&self.log.fs, &self.manifest.root);
        recovery::load(fs, root, verified.manifest, &self.options, Source::Snapshot)
    }
}

impl<F: Fs> ReplacedFiles<F> {
    /// Deletes the files.
    ///
    /// # Errors
    /// The file system's errors. The next start deletes the files that are left.
    pub fn remove(self) -> Result<(), StoreIoError> {
        files::delete_epoch(&*self.fs, &self.dir)
    }
}

impl<F: Fs> SnapshotReceiver<F> {
    /// Returns the number of bytes of the snapshot that were received. An interrupted transfer
    /// resumes at this offset.
    #[must_use]
    pub fn received(&self) -> u64 {
        self.received
    }

    /// Writes the next chunk of the snapshot. After an error, the sender can resume at
    /// [`SnapshotReceiver::received`].
    ///
    /// # Errors
    /// [`SnapshotError::Checksum`], [`SnapshotError::OtherSnapshot`] or [`SnapshotError::Offset`]
    /// if the chunk isn't the expected one; nothing has changed then. [`SnapshotError::Malformed`]
    /// if the stream isn't a snapshot. [`SnapshotError::Io`] if a file can't be written.
    pub fn write(&mut self, chunk: &SnapshotChunk) -> Result<(), SnapshotError> {
        let offset = chunk.offset;
        if chunk.crc != chunk.checksum() {
            return Err(SnapshotError::Checksum { offset });
        }
        let expected = *self.id.get_or_insert(chunk.snapshot);
        if chunk.snapshot != expected {
            return Err(SnapshotError::OtherSnapshot {
                expected,
                found: chunk.snapshot,
            });
        }
        if offset != self.received {
            return Err(SnapshotError::Offset {
                expected: self.received,
                found: offset,
            });
        }
        let mut rest = &chunk.bytes[..];
        while !rest.is_empty() {
            let taken = match &mut self.state {
                ReceiverState::Head(head) => {
                    let taken = missing_head_bytes(head)?.min(rest.len());
                    head.extend_from_slice(&rest[..taken]);
                    if missing_head_bytes(head)? == 0 {
                        self.state = ReceiverState::Files(parse_head(
                            head, expected, self.size, self.epoch,
                        )?);
                    }
                    taken
                }
                ReceiverState::Files(files) => files.write(&*self.fs, &self.root, rest)?,
            };
            self.received += taken as u64;
            rest = &rest[taken..];
        }
        Ok(())
    }

    /// Syncs, verifies and outlines the files that have become complete, while the page cache has them. Otherwise
    /// [`SnapshotReceiver::finish`] reads them from the disk.
    ///
    /// # Errors
    /// See [`SnapshotReceiver::finish`].
    pub fn outline_whole_files(mut self) -> Result<Self, SnapshotError> {
        while let ReceiverState::Files(files) = &mut self.state
            && files.outlined + 1 < files.created.len()
        {
            let (at, dir) = (files.outlined, epoch_dir(&self.root, self.epoch));
            let sealed = files.manifest.segments[at];
            // Opening it again checks its header, and requires its lock.
            files.created.remove(at).sync()?;
            let segment = Arc::new(Segment::open(&*self.fs, &dir, sealed.id).map_err(load_error)?);
            let mut scan = Scan::new(&self.fs, &segment, sealed).with_outline();
            while scan.step().map_err(load_error)?.is_some() {}
            let segment = Arc::into_inner(segment).expect("a scan doesn't keep its segment");
            files.created.insert(at, segment);
            files.outlined += 1;
        }
        Ok(self)
    }

    /// Verifies all received data, makes it durable, and builds the index.
    ///
    /// # Errors
    /// [`SnapshotError::Truncated`] if bytes are missing; [`SnapshotError::Damaged`] if a file is
    /// damaged; [`SnapshotError::Io`].
    pub fn finish(self) -> Result<ReceivedSnapshot<F>, SnapshotError> {
        self.finish_as(Source::Snapshot)
    }

    /// Like [`SnapshotReceiver::finish`], but leaves the index to [`Store::install`], which frees the old one first.
    /// The installation then takes as long as a start, but needs memory for only one index.
    ///
    /// # Errors
    /// See [`SnapshotReceiver::finish`].
    pub fn finish_without_index(self) -> Result<ReceivedSnapshot<F>, SnapshotError> {
        let received = self.finish_as(Source::UnindexedSnapshot)?;
        // The installation syncs the new, empty segment, and must not need disk space for that.
        let log = &received.loaded.log;
        log.table.get(log.newest_slot()).segment.sync()?;
        Ok(received)
    }

    fn finish_as(self, source: Source) -> Result<ReceivedSnapshot<F>, SnapshotError> {
        let truncated = |size| SnapshotError::Truncated {
            received: self.received,
            size,
        };
        let ReceiverState::Files(files) = self.state else {
            return Err(truncated(None));
        };
        if self.received != files.size {
            return Err(truncated(Some(files.size)));
        }
        let SnapshotFiles {
            created, manifest, ..
        } = files;
        for segment in &created {
            segment.sync()?;
        }
        // Close the files, because opening them again requires their locks.
        drop(created);
        let root = &self.root;
        let load = recovery::load(&self.fs, root, manifest, &self.options, source);
        let loaded = load.map_err(load_error)?;
        Ok(ReceivedSnapshot::prepare(
            loaded,
            root,
            matches!(source, Source::Snapshot),
        )?)
    }
}

impl<F: Fs> ReceivedSnapshot<F> {
    /// Writes the manifest now, because the disk may be full when the snapshot is installed.
    pub(crate) fn prepare(
        loaded: LoadedStore<F>,
        root: &std::path::Path,
        has_index: bool,
    ) -> Result<Self, StoreIoError> {
        let fs = &*loaded.log.fs;
        let manifest = loaded.manifest.prepare(fs, &loaded.log.dir)?;
        manifest.sync()?;
        fs.sync_dir(root).map_err(StoreIoError::sync(root))?;
        Ok(Self {
            loaded,
            manifest,
            has_index,
        })
    }

    /// Returns the last entry that the snapshot contains.
    #[must_use]
    pub fn at(&self) -> AppliedId {
        self.loaded.log.applied
    }

    /// Returns false if [`Store::install`] still has to build the index.
    #[must_use]
    pub fn has_index(&self) -> bool {
        self.has_index
    }

    /// Returns the `meta` bytes that the sender passed to [`Store::snapshot`].
    #[must_use]
    pub fn meta(&self) -> &Bytes {
        &self.loaded.manifest.checkpoint
    }
}

impl<F: Fs> SnapshotFiles<F> {
    /// Writes the part of `rest` that belongs to the current segment. Returns its length.
    fn write(
        &mut self,
        fs: &F,
        root: &std::path::Path,
        rest: &[u8],
    ) -> Result<usize, SnapshotError> {
        let whole = |at: usize| self.manifest.segments[at].bytes;
        let is_whole = self
            .created
            .len()
            .checked_sub(1)
            .is_none_or(|at| self.written == whole(at));
        if is_whole {
            let next = self.manifest.segments.get(self.created.len());
            let Some(sealed) = next else {
                return Err(SnapshotError::Malformed(
                    "data continues after the last segment",
                ));
            };
            let dir = epoch_dir(root, self.manifest.epoch);
            let created = Segment::create_blank(fs, &dir, sealed.id, sealed.salt)?;
            self.created.push(created);
            self.written = 0;
        }
        let last = self.created.len() - 1;
        let left = to_usize(self.manifest.segments[last].bytes - self.written);
        let taken = left.min(rest.len());
        self.created[last].write(self.written, &rest[..taken])?;
        self.written += taken as u64;
        Ok(taken)
    }
}

fn load_error(error: StoreIoError) -> SnapshotError {
    match error {
        StoreIoError::Damaged { .. } | StoreIoError::Unsupported { .. } => {
            SnapshotError::Damaged(error)
        }
        _ => SnapshotError::Io(error),
    }
}

/// Returns how many bytes of the header and manifest are still missing.
fn missing_head_bytes(head: &[u8]) -> Result<usize, SnapshotError> {
    if head.len() < SNAPSHOT_HEADER_BYTES {
        return Ok(SNAPSHOT_HEADER_BYTES - head.len());
    }
    if &head[..8] != SNAPSHOT_MAGIC || u32_at(head, 32) != crc32c(&head[..32]) {
        return Err(SnapshotError::Malformed("the header is invalid"));
    }
    if u32_at(head, 8) != SNAPSHOT_FORMAT_VERSION {
        return Err(SnapshotError::Version(u32_at(head, 8)));
    }
    let manifest_bytes = u32_at(head, 12) as usize;
    if manifest_bytes > MANIFEST_BYTES_MAX {
        return Err(SnapshotError::Malformed("the manifest is too long"));
    }
    Ok(SNAPSHOT_HEADER_BYTES + manifest_bytes - head.len())
}

fn parse_head<F: Fs>(
    head: &[u8],
    id: u64,
    size: u64,
    epoch: u64,
) -> Result<SnapshotFiles<F>, SnapshotError> {
    let path = PathBuf::from("snapshot");
    let mut manifest =
        Manifest::decode(&head[SNAPSHOT_HEADER_BYTES..], &path).map_err(SnapshotError::Damaged)?;
    let mut files = manifest.segments.iter().map(|sealed| sealed.bytes);
    let total = files.try_fold(head.len() as u64, u64::checked_add);
    if total != Some(size) || u64_at(head, 24) != size || u64_at(head, 16) != id {
        return Err(SnapshotError::Malformed(
            "the header's fields are inconsistent",
        ));
    }
    let numbers = manifest.segments.iter().map(|sealed| sealed.id.number);
    let last = manifest.segments.last();
    if !numbers.is_sorted_by(|a, b| a < b)
        || last.is_some_and(|last| last.id.number >= manifest.next_number)
    {
        return Err(SnapshotError::Malformed("the segments are out of order"));
    }
    manifest.epoch = epoch;
    Ok(SnapshotFiles {
        size,
        manifest,
        created: Vec::new(),
        written: 0,
        outlined: 0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_of_gigabytes_is_not_collected() {
        let mut head = SNAPSHOT_MAGIC.to_vec();
        head.extend_from_slice(&SNAPSHOT_FORMAT_VERSION.to_le_bytes());
        head.extend_from_slice(&u32::MAX.to_le_bytes());
        head.extend_from_slice(&[0; 16]);
        head.extend_from_slice(&crc32c(&head).to_le_bytes());
        head.extend_from_slice(&[0; 4]);
        let error = missing_head_bytes(&head).unwrap_err();
        assert!(matches!(error, SnapshotError::Malformed(_)), "{error}");
    }
}
