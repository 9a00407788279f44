//! Errors of requests, of the state machine, and of files.

use std::io;
use std::path::{Path, PathBuf};

/// Why the state machine refused an operation. All members that apply the same entry return the
/// same error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The request has `ignore_value` or `ignore_lease`, but the key doesn't exist.
    #[error("key not found")]
    KeyNotFound,
    /// The operation refers to a lease that doesn't exist.
    #[error("requested lease {lease} not found")]
    LeaseNotFound {
        /// The requested lease.
        lease: i64,
    },
    /// The requested revision is older than the compact revision.
    #[error("revision {requested} has been compacted (compact revision {compact_revision})")]
    Compacted {
        /// The requested revision.
        requested: i64,
        /// The oldest revision that can be read.
        compact_revision: i64,
    },
    /// The requested revision doesn't exist yet.
    #[error("revision {requested} is a future revision (current revision {current_revision})")]
    FutureRevision {
        /// The requested revision.
        requested: i64,
        /// The newest revision.
        current_revision: i64,
    },
    /// The answer would exceed [`crate::AnswerOptions::bytes_max`].
    #[error("the response exceeds the {bytes_max} bytes reserved for it")]
    AnswerTooLarge {
        /// The limit.
        bytes_max: u64,
    },
    /// The write would delete keys with more than this many bytes.
    #[error("a request may delete keys of {bytes_max} bytes together; delete them in parts")]
    DeletesTooMuch {
        /// The limit.
        bytes_max: u64,
    },
    /// The write would keep values with more than this many bytes, by `ignore_value`.
    #[error(
        "a request may keep {bytes_max} bytes of values with ignore_value; put fewer keys at once"
    )]
    KeepsTooMuch {
        /// The limit.
        bytes_max: u64,
    },
    /// [`crate::Store::read_txn`] was called with a transaction that writes.
    #[error("a transaction that writes was handed to the read path")]
    WriteInReadTxn,
}

/// Why a request is invalid. It is refused before it is proposed to Raft.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The key is empty.
    #[error("key is not provided")]
    EmptyKey,
    /// The request has both `ignore_value` and a value.
    #[error("value is provided")]
    ValueProvided,
    /// The request has both `ignore_lease` and a lease.
    #[error("lease is provided")]
    LeaseProvided,
    /// The transaction has more compares or operations than allowed. Nested transactions share the
    /// limit of their parent.
    #[error("too many operations in txn request")]
    TooManyOps,
    /// The transaction has more than [`crate::NESTED_TXNS_MAX`] levels below it.
    #[error("txn request has more than 49 levels of nested transactions; flatten it")]
    NestedTooDeeply,
    /// A transaction puts a key twice, or puts and deletes the same key.
    #[error("duplicate key given in txn request")]
    DuplicateKey,
    /// The sort order or sort target isn't defined by the API.
    #[error("invalid sort option")]
    InvalidSortOption,
    /// A transaction contains an empty operation. etcd reports this as "key not found".
    #[error("key not found")]
    MissingOperation,
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The store's current state doesn't permit the read. The client gets this error.
    #[error(transparent)]
    Refused(#[from] StoreError),
    /// This member can't read the store's files.
    #[error(transparent)]
    Io(#[from] StoreIoError),
}

/// An error of the store's files. The state in memory is the same as before the call. If the caller
/// can't continue, it ends the process.
#[derive(Debug, thiserror::Error)]
pub enum StoreIoError {
    /// A file system operation failed.
    #[error("cannot {action} {}{}: {cause}", path.display(), at_offset(*offset))]
    Io {
        /// The operation, as a verb phrase: `write`, `get the size of`.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// Offset in the file, in bytes; 0 if the operation has none.
        offset: u64,
        /// The operating system's error. It is part of the text, and therefore not
        /// [`std::error::Error::source`]: some callers keep only the text.
        cause: io::Error,
    },
    /// A sync failed. Data written since the previous sync may be lost, and a second sync could
    /// falsely succeed. Callers must never retry it, but end the process.
    #[error("cannot sync {}: {cause}; data written since the last sync may be lost", path.display())]
    Sync {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error, see [`StoreIoError::Io`].
        cause: io::Error,
    },
    /// Durable data is damaged: a checksum doesn't match, or a file is missing or too short. The
    /// store hasn't changed any file. See [`crate::Store::damage`] for what follows if the store is open.
    #[error("{}: damaged at offset {offset}: {reason}", path.display())]
    Damaged {
        /// The damaged file.
        path: PathBuf,
        /// Offset of the damage in the file, in bytes.
        offset: u64,
        /// What is wrong.
        reason: &'static str,
    },
    /// A newer software version wrote this file. It is never skipped.
    #[error("{}: {what} {value} is not supported by this version{}; upgrade this node", path.display(), at_offset(*offset))]
    Unsupported {
        /// The file.
        path: PathBuf,
        /// Offset in the file, in bytes.
        offset: u64,
        /// What is unsupported: a file format, or the kind or version of a frame.
        what: &'static str,
        /// Its number.
        value: u32,
    },
    /// The directory already contains a store.
    #[error("{} already contains a store", dir.display())]
    Exists {
        /// The directory.
        dir: PathBuf,
    },
    /// An earlier sync or manifest write failed, so the state of the files is unknown. This process
    /// can't use them any more.
    #[error("an earlier write to the store's files failed; restart this node")]
    Failed,
}

impl StoreIoError {
    /// Returns true if durable data is damaged.
    #[must_use]
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged { .. })
    }

    /// Returns true if the disk was full. The operation changed nothing and can be retried.
    #[must_use]
    pub fn is_out_of_space(&self) -> bool {
        matches!(self, Self::Io { cause, .. } if raftery_fs::is_disk_full(cause))
    }

    pub(crate) fn io(
        action: &'static str,
        path: &Path,
        offset: u64,
    ) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        move |cause| Self::Io {
            action,
            path,
            offset,
            cause,
        }
    }

    pub(crate) fn sync(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        move |cause| Self::Sync { path, cause }
    }

    pub(crate) fn damaged(path: &Path, offset: u64, reason: &'static str) -> Self {
        Self::Damaged {
            path: path.to_path_buf(),
            offset,
            reason,
        }
    }
}

fn at_offset(offset: u64) -> String {
    match offset {
        0 => String::new(),
        _ => format!(" at offset {offset}"),
    }
}

/// Why a snapshot was rejected. The live state hasn't changed.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// A chunk of the snapshot was corrupted during the transfer.
    #[error("snapshot chunk at offset {offset}: checksum mismatch")]
    Checksum {
        /// Offset of the chunk in the stream, in bytes.
        offset: u64,
    },
    /// The chunk belongs to a different snapshot than the previous ones.
    #[error("snapshot chunk belongs to snapshot {found:016x}, expected {expected:016x}")]
    OtherSnapshot {
        /// ID of the snapshot being received.
        expected: u64,
        /// ID of the chunk's snapshot.
        found: u64,
    },
    /// The chunk isn't the next one of the snapshot.
    #[error("snapshot chunk starts at offset {found}, expected {expected}")]
    Offset {
        /// Offset of the next chunk, in bytes.
        expected: u64,
        /// Offset of this chunk, in bytes.
        found: u64,
    },
    /// The snapshot's stream ended too early.
    #[error("snapshot truncated: {received} of {} bytes received", size.map_or("unknown".to_owned(), |size| size.to_string()))]
    Truncated {
        /// Bytes received.
        received: u64,
        /// Length of the whole stream; `None` if not even the header was complete.
        size: Option<u64>,
    },
    /// The received stream isn't a valid snapshot.
    #[error("malformed snapshot: {0}")]
    Malformed(&'static str),
    /// A newer version sent this snapshot.
    #[error("snapshot format {0} is not supported by this version; upgrade this node")]
    Version(u32),
    /// The snapshot's contents are damaged, although the chunks arrived intact. The sender's own
    /// files are damaged.
    #[error("the sender's snapshot is damaged: {0}")]
    Damaged(StoreIoError),
    /// This member failed to write or read its own files.
    #[error(transparent)]
    Io(#[from] StoreIoError),
}
