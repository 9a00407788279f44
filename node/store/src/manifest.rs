//! The manifest: lists the files of the log, and describes the state when it was written.
//!
//! The manifest is replaced atomically: a temporary file is written, synced and renamed, then the
//! directory is synced. The file `manifest` is therefore always complete, and refers only to
//! durable data. All integers are little-endian.
//!
//! ```text
//! offset size
//!      0    8  "rafteryM"
//!      8    4  version of the format: 1
//!     12    4  number of sealed segments
//!     16    8  epoch: the segments are in the directory of this name (16 hex digits); each
//!              received snapshot starts a new epoch
//!     24    8  revision at `applied`
//!     32    8  compact revision at `applied`
//!     40   16  applied: term and index of the Raft entry at which the checkpoint was taken
//!     56    8  durable_before: all frames with a smaller sequence number were durable
//!     64    8  number of the first segment that isn't listed here
//!     72    8  sequence number of its first frame
//!     80    8  length of the checkpoint in bytes
//!     88    …  segments, 32 bytes each: number, generation, salt, length of the file in bytes
//!           …  checkpoint: the caller's state, opaque
//!           4  CRC-32C of everything before
//! ```
//!
//! Segments that aren't listed follow in the order of their numbers. Each header contains the
//! sequence number of its first frame. If a crash has lost a file or its name, the log ends there.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use crc32c::crc32c;
use raftery_fs::{Fs, FsFile};

use crate::applied::AppliedId;
use crate::dir::remove_file;
use crate::error::StoreIoError;
use crate::segment::SegmentId;
use raftery_fs::le::{i64_at, u32_at, u64_at};

pub(crate) const MANIFEST_FILE_NAME: &str = "manifest";
/// The epoch of a stage. No store receives so many snapshots.
pub(crate) const STAGE_EPOCH: u64 = 1 << 48;
const TEMPORARY_FILE_NAME: &str = "manifest.tmp";
const MANIFEST_MAGIC: &[u8; 8] = b"rafteryM";
const MANIFEST_FORMAT_VERSION: u32 = 1;
const MANIFEST_HEADER_BYTES: usize = 88;
const SEGMENT_ENTRY_BYTES: usize = 32;

/// A segment that no more frames are appended to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SealedSegment {
    pub(crate) id: SegmentId,
    pub(crate) salt: u64,
    /// The end of the segment's last frame.
    pub(crate) bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub(crate) epoch: u64,
    pub(crate) revision: i64,
    pub(crate) compact_revision: i64,
    pub(crate) applied: AppliedId,
    pub(crate) durable_before: u64,
    pub(crate) next_number: u64,
    pub(crate) next_sequence: u64,
    /// In log order.
    pub(crate) segments: Vec<SealedSegment>,
    pub(crate) checkpoint: Bytes,
}

/// Returns the directory with the segments of an epoch. Each received snapshot starts a new epoch.
pub(crate) fn epoch_dir(root: &Path, epoch: u64) -> PathBuf {
    root.join(format!("{epoch:016x}"))
}

/// Returns the epoch whose segments are in the directory `name`, or `None` if the name has another
/// format.
pub(crate) fn epoch_of(name: &str) -> Option<u64> {
    let epoch = u64::from_str_radix(name, 16).ok()?;
    (name == format!("{epoch:016x}")).then_some(epoch)
}

impl Manifest {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out =
            Vec::with_capacity(MANIFEST_HEADER_BYTES + self.segments.len() * SEGMENT_ENTRY_BYTES);
        out.extend_from_slice(MANIFEST_MAGIC);
        out.extend_from_slice(&MANIFEST_FORMAT_VERSION.to_le_bytes());
        let count =
            u32::try_from(self.segments.len()).expect("the store has fewer than 2^32 segments");
        out.extend_from_slice(&count.to_le_bytes());
        for word in [
            self.epoch,
            self.revision.cast_unsigned(),
            self.compact_revision.cast_unsigned(),
            self.applied.term,
            self.applied.index,
            self.durable_before,
            self.next_number,
            self.next_sequence,
            self.checkpoint.len() as u64,
        ] {
            out.extend_from_slice(&word.to_le_bytes());
        }
        for sealed in &self.segments {
            let SealedSegment { id, salt, bytes } = sealed;
            for word in [id.number, id.generation, *salt, *bytes] {
                out.extend_from_slice(&word.to_le_bytes());
            }
        }
        out.extend_from_slice(&self.checkpoint);
        out.extend_from_slice(&crc32c(&out).to_le_bytes());
        out
    }

    /// Decodes the output of [`Manifest::encode`]. `path` is for error messages.
    pub(crate) fn decode(bytes: &[u8], path: &Path) -> Result<Self, StoreIoError> {
        let damaged = |reason| StoreIoError::damaged(path, 0, reason);
        let sealed = bytes.len().checked_sub(4);
        let Some(body) = sealed
            .filter(|end| {
                *end >= MANIFEST_HEADER_BYTES && u32_at(bytes, *end) == crc32c(&bytes[..*end])
            })
            .map(|end| &bytes[..end])
        else {
            return Err(damaged("manifest checksum mismatch"));
        };
        if &body[..8] != MANIFEST_MAGIC {
            return Err(damaged("the file isn't a manifest"));
        }
        let value = u32_at(body, 8);
        if value != MANIFEST_FORMAT_VERSION {
            return Err(StoreIoError::Unsupported {
                path: path.to_path_buf(),
                offset: 8,
                what: "manifest format",
                value,
            });
        }
        let table_bytes = u32_at(body, 12) as usize * SEGMENT_ENTRY_BYTES;
        let checkpoint_bytes = u64_at(body, 80);
        let rest = (body.len() - MANIFEST_HEADER_BYTES) as u64;
        if rest.checked_sub(table_bytes as u64) != Some(checkpoint_bytes) {
            return Err(damaged("the manifest's fields are inconsistent"));
        }
        let (table, checkpoint) = body[MANIFEST_HEADER_BYTES..].split_at(table_bytes);
        Ok(Self {
            epoch: u64_at(body, 16),
            revision: i64_at(body, 24),
            compact_revision: i64_at(body, 32),
            applied: AppliedId {
                term: u64_at(body, 40),
                index: u64_at(body, 48),
            },
            durable_before: u64_at(body, 56),
            next_number: u64_at(body, 64),
            next_sequence: u64_at(body, 72),
            segments: table
                .as_chunks::<SEGMENT_ENTRY_BYTES>()
                .0
                .iter()
                .map(|entry| decode_sealed_segment(entry))
                .collect(),
            checkpoint: Bytes::copy_from_slice(checkpoint),
        })
    }

    /// Reads the manifest in `root`. Returns `None` if there is none.
    pub(crate) fn read<F: Fs>(fs: &F, root: &Path) -> Result<Option<Self>, StoreIoError> {
        let path = root.join(MANIFEST_FILE_NAME);
        let file = match fs.open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file.map_err(StoreIoError::io("open", &path, 0))?,
        };
        let size = file
            .size()
            .map_err(StoreIoError::io("get the size of", &path, 0))?;
        let mut bytes =
            vec![0; usize::try_from(size).expect("the manifest fits into the address space")];
        file.read_at(0, &mut bytes)
            .map_err(StoreIoError::io("read", &path, 0))?;
        Self::decode(&bytes, &path).map(Some)
    }

    /// Writes the manifest to a file in `dir`. If the disk is full, this fails and the current
    /// manifest remains valid.
    pub(crate) fn prepare<F: Fs>(
        &self,
        fs: &F,
        dir: &Path,
    ) -> Result<PreparedManifest<F>, StoreIoError> {
        let path = dir.join(TEMPORARY_FILE_NAME);
        remove_file(fs, &path)?;
        let file = fs
            .create(&path)
            .map_err(StoreIoError::io("create", &path, 0))?;
        file.write_at(0, &self.encode())
            .map_err(StoreIoError::io("write", &path, 0))?;
        Ok(PreparedManifest { path, file })
    }
}

/// A manifest in a file of its own, which only has to be renamed.
pub(crate) struct PreparedManifest<F: Fs> {
    path: PathBuf,
    file: F::File,
}

impl<F: Fs> PreparedManifest<F> {
    /// Makes the file durable. After that, [`PreparedManifest::replace_current`] needs no disk space.
    pub(crate) fn sync(&self) -> Result<(), StoreIoError> {
        self.file
            .sync_data()
            .map_err(StoreIoError::sync(&self.path))
    }

    /// Durably replaces the current manifest in `root` with this one.
    fn replace_current(&self, fs: &F, root: &Path) -> Result<(), StoreIoError> {
        self.sync()?;
        fs.rename(&self.path, &root.join(MANIFEST_FILE_NAME))
            .map_err(StoreIoError::io("rename", &self.path, 0))?;
        fs.sync_dir(root).map_err(StoreIoError::sync(root))
    }
}

fn decode_sealed_segment(entry: &[u8]) -> SealedSegment {
    SealedSegment {
        id: SegmentId {
            number: u64_at(entry, 0),
            generation: u64_at(entry, 8),
        },
        salt: u64_at(entry, 16),
        bytes: u64_at(entry, 24),
    }
}

/// The durable manifest. Checkpoints, rewrites and snapshots change it one at a time.
pub(crate) struct ManifestFile<F: Fs> {
    pub(crate) fs: Arc<F>,
    pub(crate) root: PathBuf,
    /// The manifest on disk; `None` after an error, when the contents on disk are unknown.
    current: Mutex<Option<Manifest>>,
}

impl<F: Fs> ManifestFile<F> {
    /// Creates the handle for the manifest in `root`, whose contents on disk are `current`.
    pub(crate) fn new(fs: Arc<F>, root: PathBuf, current: Manifest) -> Self {
        Self {
            fs,
            root,
            current: Mutex::new(Some(current)),
        }
    }

    /// Writes the first manifest of a new store.
    pub(crate) fn create(fs: &F, root: &Path, manifest: &Manifest) -> Result<(), StoreIoError> {
        manifest.prepare(fs, root)?.replace_current(fs, root)
    }

    /// Returns true if the manifest on disk lists this segment, or if its contents are unknown
    /// after an error.
    pub(crate) fn may_list(&self, id: SegmentId) -> bool {
        !self.holds(|manifest| manifest.segments.iter().all(|sealed| sealed.id != id))
    }

    /// Returns true if the manifest on disk is known, and meets the condition.
    pub(crate) fn holds(&self, condition: impl FnOnce(&Manifest) -> bool) -> bool {
        let current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        current.as_ref().is_some_and(condition)
    }

    /// Durably replaces the manifest with the result of `change`. Writes nothing and returns false
    /// if `change` returns false, because the change no longer applies.
    pub(crate) fn edit(
        &self,
        change: impl FnOnce(&mut Manifest) -> bool,
    ) -> Result<bool, StoreIoError> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        let mut next = current.clone().ok_or(StoreIoError::Failed)?;
        if !change(&mut next) {
            return Ok(false);
        }
        let prepared = next.prepare(&*self.fs, &self.root)?;
        *current = None;
        prepared.replace_current(&*self.fs, &self.root)?;
        *current = Some(next);
        Ok(true)
    }

    /// Durably replaces the manifest with `next`, whose file is `prepared` and synced.
    pub(crate) fn replace(
        &self,
        next: Manifest,
        prepared: &PreparedManifest<F>,
    ) -> Result<(), StoreIoError> {
        let mut current = self.current.lock().unwrap_or_else(PoisonError::into_inner);
        current.take().ok_or(StoreIoError::Failed)?;
        prepared.replace_current(&*self.fs, &self.root)?;
        *current = Some(next);
        Ok(())
    }
}
