//! Patch files: intact copies of the damaged records of a segment, until a rewrite replaces that segment.
//!
//! The file has its segment's name, with `.patch` in place of `.log`. It is sparse, and has each record at the same
//! offset as the segment. It needs no format of its own, because every read verifies a record's checksum, key and
//! revision. So a patch that a crash has torn only leaves its record lost. The segment is never written: its sector
//! may be unreadable, and a torn write could damage the neighbours.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use raftery_fs::{Fs, FsFile};

use crate::error::StoreIoError;

pub(crate) const EXTENSION: &str = "patch";

/// The patch file of a segment, if it has one. Readers that outlive the segment keep it open.
pub(crate) struct Patches<F: Fs>(OnceLock<F::File>);

impl<F: Fs> Patches<F> {
    pub(crate) fn none() -> Self {
        Self(OnceLock::new())
    }

    /// Without the file, its records count as lost and are fetched again.
    pub(crate) fn open(fs: &F, segment: &Path) -> Self {
        let file = fs.open(&path_for(segment));
        file.map_or_else(|_| Self::none(), |file| Self(file.into()))
    }

    /// Returns the unverified bytes at the place of a record.
    pub(crate) fn read(&self, offset: u64, bytes: usize) -> Option<Vec<u8>> {
        let (file, mut record) = (self.0.get()?, vec![0; bytes]);
        file.read_at(offset, &mut record).ok()?;
        Some(record)
    }

    /// Durably stores records with their offsets.
    pub(crate) fn write(
        &self,
        fs: &F,
        segment: &Path,
        records: &[(u64, Vec<u8>)],
    ) -> Result<(), StoreIoError> {
        let path = path_for(segment);
        let file = match self.0.get() {
            Some(file) => file,
            None => {
                let file = fs.create(&path).or_else(|error| match error.kind() {
                    io::ErrorKind::AlreadyExists => fs.open(&path),
                    _ => Err(error),
                });
                let file = file.map_err(StoreIoError::io("create", &path, 0))?;
                self.0.get_or_init(|| file)
            }
        };
        for (offset, record) in records {
            (file.write_at(*offset, record)).map_err(StoreIoError::io("write", &path, *offset))?;
        }
        file.sync_data().map_err(StoreIoError::sync(&path))?;
        let dir = path.parent().expect("a segment is in a directory");
        fs.sync_dir(dir).map_err(StoreIoError::sync(dir))
    }

    /// Deletes the file of a segment that the manifest no longer lists. If that fails, the next start deletes it.
    pub(crate) fn remove(&self, fs: &F, segment: &Path) {
        if self.0.get().is_some() {
            let _ = fs.remove_file(&path_for(segment));
        }
    }
}

fn path_for(segment: &Path) -> PathBuf {
    segment.with_extension(EXTENSION)
}
