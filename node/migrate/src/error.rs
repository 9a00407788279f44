//! Why a conversion stopped.

use std::io;
use std::path::{Path, PathBuf};

use raftery_wal::WalError;

/// Why a data directory wasn't converted completely. No data is lost.
#[derive(Debug, thiserror::Error)]
pub enum ConvertError {
    /// The file system returned an error. It names the path.
    #[error(transparent)]
    Io(io::Error),
    /// The volume is too full.
    #[error(
        "{} has {free_bytes} bytes free, but needs {needed_bytes}; enlarge the volume",
        .dir.display()
    )]
    NoRoom {
        /// A directory on the volume.
        dir: PathBuf,
        /// The free space that the conversion needs.
        needed_bytes: u64,
        /// The free space that there is.
        free_bytes: u64,
    },
    /// The log's directory can't be renamed.
    #[error(
        "{} is a link or a mount point, so it can't be replaced; nothing was changed. Move the log's files \
         into a new directory DIR/wal on their volume, and start with --wal-dir=DIR", .dir.display()
    )]
    FixedLog {
        /// The directory of the log's segments.
        dir: PathBuf,
    },
    /// The log can't be read or written.
    #[error(transparent)]
    Wal(#[from] WalError),
    /// Data that was durable is missing, or its checksum is wrong.
    #[error(
        "{}: damaged at offset {offset}: {reason}; file left unchanged. Replace this member",
        .file.display()
    )]
    Damaged {
        /// A file or the directory of the store.
        file: PathBuf,
        /// Where the damage begins.
        offset: u64,
        /// What is wrong.
        reason: &'static str,
    },
    /// The checksums are right, but e2a9e84 writes no such data.
    #[error(
        "{place}: {reason}; nothing was changed. Run the build that wrote this data, and export the keys"
    )]
    Unknown {
        /// The file or log entry.
        place: String,
        /// What isn't understood.
        reason: String,
    },
}

impl ConvertError {
    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Io(raftery_fs::path_error(action, path)(error))
    }

    pub(crate) fn damaged(file: &Path, offset: usize, reason: &'static str) -> Self {
        Self::Damaged {
            file: file.to_path_buf(),
            offset: offset as u64,
            reason,
        }
    }
}

/// The reason why bytes with a valid checksum can't be decoded.
#[derive(Debug)]
pub(crate) struct Unknown(pub(crate) String);

impl Unknown {
    pub(crate) fn at(self, place: impl std::fmt::Display) -> ConvertError {
        ConvertError::Unknown {
            place: place.to_string(),
            reason: self.0,
        }
    }
}

impl<E: std::error::Error> From<E> for Unknown {
    fn from(error: E) -> Self {
        Self(format!("cannot decode it: {error}"))
    }
}
