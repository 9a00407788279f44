//! Opens a snapshot that may be packed with gzip, zip or zstd. Its contents show the format, not its name.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use flate2::read::MultiGzDecoder;
use raftery_etcd_file::{EtcdFile, FileError};
use zip::ZipArchive;
use zip::result::ZipError;

/// Twice the largest store that is measured.
const UNPACKED_BYTES_MAX: u64 = 64 << 30;
const ZIP_ENTRIES_MAX: usize = 1_000;
const PART_BYTES: u64 = 1 << 20;
/// A database of bbolt has this number after the header of its first page.
const MAGIC: [u8; 4] = 0xED0C_DAED_u32.to_le_bytes();
const MAGIC_END: usize = 20;

/// Where a packed snapshot is unpacked. The copy has no name, so even a killed process leaves nothing behind.
#[derive(Clone, Debug)]
pub struct Unpacker {
    /// An existing directory. The copy leaves a tenth of its free space.
    pub dir: PathBuf,
    /// The largest size of the copy.
    pub bytes_max: u64,
}

/// Why a snapshot can't be opened. The caller names the path.
#[derive(Debug, thiserror::Error)]
pub enum UnpackError {
    /// The snapshot itself is refused.
    #[error(transparent)]
    File(#[from] FileError),
    /// The packed data is cut off or damaged, or uses a feature that isn't supported.
    #[error("it can't be decompressed: {0}. Copy it again, or decompress it yourself")]
    Packing(io::Error),
    /// An archive doesn't have exactly one snapshot.
    #[error("it is a ZIP archive with {0} snapshots of etcd. Extract it, and name one snapshot")]
    Snapshots(usize),
    /// The copy would exceed [`Unpacker::bytes_max`].
    #[error("it decompresses to more than {0} bytes. If you expect that, decompress it yourself")]
    TooLarge(u64),
    /// The copy can't be written.
    #[error("it can't be decompressed in {}: {cause}. Decompress it yourself in another directory", .dir.display())]
    Scratch {
        /// The directory of the copy.
        dir: PathBuf,
        /// The error.
        cause: io::Error,
    },
}

impl Default for Unpacker {
    fn default() -> Self {
        Self {
            dir: std::env::temp_dir(),
            bytes_max: UNPACKED_BYTES_MAX,
        }
    }
}

impl Unpacker {
    /// Opens a snapshot, packed or not. This blocks. `on_progress` gets how many of a packed file's bytes are read.
    ///
    /// # Errors
    /// See [`UnpackError`].
    pub fn open(
        &self,
        path: &Path,
        mut on_progress: impl FnMut(u64, u64),
    ) -> Result<EtcdFile, UnpackError> {
        let refusal = match EtcdFile::open(path) {
            // Packed data may also pass for a damaged database.
            Err(refusal @ (FileError::Foreign(_) | FileError::Damaged(_))) if path.is_file() => {
                refusal
            }
            opened => return Ok(opened?),
        };
        let file = File::open(path).map_err(UnpackError::Packing)?;
        let total = file.metadata().map_err(UnpackError::Packing)?.len();
        let mut start = [0; 4];
        file.read_at(&mut start, 0).map_err(UnpackError::Packing)?;
        let mut archive;
        let contents: Box<dyn Read> = match start {
            [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(&file)),
            // pzstd begins with a skippable frame.
            [0x28, 0xb5, 0x2f, 0xfd] | [0x50..=0x5f, 0x2a, 0x4d, 0x18] => {
                Box::new(zstd::Decoder::new(&file).map_err(UnpackError::Packing)?)
            }
            [b'P', b'K', 3, 4] => {
                archive = ZipArchive::new(&file).map_err(unreadable)?;
                match snapshots_in(&mut archive)?[..] {
                    [only] => Box::new(archive.by_index(only).map_err(unreadable)?),
                    ref all => return Err(UnpackError::Snapshots(all.len())),
                }
            }
            _ => return Err(refusal.into()),
        };
        let report = || on_progress((&file).stream_position().unwrap_or(0), total);
        Ok(EtcdFile::from_file(self.copy(contents, report)?, path)?)
    }

    /// Copies only the first part of what is no database. That is enough to say what it is.
    fn copy(
        &self,
        mut contents: impl Read,
        mut on_part: impl FnMut(),
    ) -> Result<File, UnpackError> {
        let failed = |cause| UnpackError::Scratch {
            dir: self.dir.clone(),
            cause,
        };
        let mut copy = tempfile::tempfile_in(&self.dir).map_err(failed)?;
        // Some file systems report no size.
        let volume = rustix::fs::fstatvfs(&copy)
            .ok()
            .filter(|it| it.f_blocks > 0);
        let room = volume.map_or(u64::MAX, |it| {
            it.f_bavail.saturating_mul(it.f_frsize) / 10 * 9
        });
        let (mut part, mut bytes) = (Vec::new(), 0);
        loop {
            part.clear();
            let read = contents.by_ref().take(PART_BYTES).read_to_end(&mut part);
            let is_foreign = bytes == 0 && !is_database(&part);
            bytes += read.map_err(UnpackError::Packing)? as u64;
            if bytes > self.bytes_max {
                return Err(UnpackError::TooLarge(self.bytes_max));
            }
            if bytes > room {
                return Err(failed(io::ErrorKind::StorageFull.into()));
            }
            copy.write_all(&part).map_err(failed)?;
            on_part();
            if part.is_empty() || is_foreign {
                // This frees the space that XFS has reserved beyond the end, which the import may need.
                copy.set_len(bytes).map_err(failed)?;
                return Ok(copy);
            }
        }
    }
}

/// The archives of k3s hold only the snapshot, under any name. Those of RKE also hold the state of the cluster.
fn snapshots_in(archive: &mut ZipArchive<&File>) -> Result<Vec<usize>, UnpackError> {
    if archive.len() > ZIP_ENTRIES_MAX {
        let cause = format!("the ZIP archive has more than {ZIP_ENTRIES_MAX} files");
        return Err(UnpackError::Packing(io::Error::other(cause)));
    }
    let mut snapshots = Vec::new();
    for index in 0..archive.len() {
        let (entry, mut start) = (archive.by_index(index).map_err(unreadable)?, Vec::new());
        let read = entry.take(MAGIC_END as u64).read_to_end(&mut start);
        read.map_err(UnpackError::Packing)?;
        snapshots.extend(is_database(&start).then_some(index));
    }
    Ok(snapshots)
}

fn unreadable(error: ZipError) -> UnpackError {
    UnpackError::Packing(match error {
        ZipError::InvalidArchive(_) => io::Error::other("the ZIP archive is truncated or damaged"),
        other => other.into(),
    })
}

fn is_database(start: &[u8]) -> bool {
    start
        .get(..MAGIC_END)
        .is_some_and(|it| it.ends_with(&MAGIC))
}
