//! Errors of the write-ahead log.

use std::io;
use std::path::{Path, PathBuf};

use raftery_raft::{HardState, LogId, LogIndex};

use crate::WalIdentity;

/// Why the WAL can't continue. None of these errors is retried: the process ends or repairs the
/// log.
#[derive(Debug, thiserror::Error)]
pub enum WalError {
    /// The file system returned an error.
    #[error("cannot {action} {}: {cause}", path.display())]
    Io {
        /// The failed operation, as a verb: "open", "write".
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error. It is part of the text, and therefore not the error's
        /// `source`: some callers keep only the text.
        cause: io::Error,
    },
    /// An fsync failed. Anything written since the last successful sync may be lost.
    #[error(
        "cannot sync {}: {cause}; unsynced writes may be lost, so the sync is not retried",
        path.display()
    )]
    Sync {
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error, see [`WalError::Io`].
        cause: io::Error,
    },
    /// Acknowledged data is damaged, but a later valid frame records where the log ended and which
    /// vote was cast. [`crate::Wal::begin_repair`] starts a new log that the leader can complete.
    /// Nothing was changed on disk.
    #[error(transparent)]
    Repairable(Box<Damage>),
    /// Acknowledged data is damaged, and no valid frame records where the log ended: the member
    /// must be replaced by one with a new ID. Also the cause in [`WalError::Repairable`]. Nothing
    /// was changed on disk.
    #[error(
        "{}: damaged at offset {offset}: frame {sequence} is invalid, but a later frame proves that \
         all frames up to {watermark} were durable; file left unchanged", file.display()
    )]
    Damaged {
        /// The segment.
        file: PathBuf,
        /// Where the invalid frame begins.
        offset: u64,
        /// The sequence of the invalid frame.
        sequence: u64,
        /// The highest frame known to be durable.
        watermark: u64,
    },
    /// The oldest segment's first frame is invalid. It was durable before the segment became the
    /// oldest one, so this is damage. Nothing was changed on disk.
    #[error(
        "{}: damaged at offset 4096: the first frame of the log is invalid; file left unchanged",
        file.display()
    )]
    FirstFrame {
        /// The segment.
        file: PathBuf,
    },
    /// A segment has no valid header. A segment gets its name only after its header is durable, so
    /// this is damage and never an interrupted write. Nothing was changed on disk.
    #[error("{}: damaged at offset 0: {reason}; file left unchanged", file.display())]
    SegmentHeader {
        /// The segment.
        file: PathBuf,
        /// What is wrong with the header.
        reason: &'static str,
    },
    /// The segment's length differs from the length in its header. Nothing was changed on disk.
    #[error(
        "{}: segment is {found} bytes, expected {expected}; file left unchanged", file.display()
    )]
    SegmentLength {
        /// The segment.
        file: PathBuf,
        /// The length in the header, in bytes.
        expected: u64,
        /// The file's length in bytes.
        found: u64,
    },
    /// A segment is missing although the other segments show that it existed.
    #[error("{}: segment is missing; the other segments were left unchanged", file.display())]
    SegmentMissing {
        /// The segment.
        file: PathBuf,
    },
    /// The segment belongs to another cluster, lineage or member.
    #[error("{}: segment belongs to {found}, expected {expected}", file.display())]
    Foreign {
        /// The segment.
        file: PathBuf,
        /// The owner of the first segment.
        expected: WalIdentity,
        /// The owner of this segment.
        found: WalIdentity,
    },
    /// A newer software version wrote this frame, entry or segment. It is never skipped.
    #[error(
        "{}: offset {offset}: {what} {value} is not supported by this version; upgrade this node",
        file.display()
    )]
    Unsupported {
        /// The segment.
        file: PathBuf,
        /// Where the frame begins; 0 for the segment's header.
        offset: u64,
        /// The field with the unsupported value.
        what: &'static str,
        /// Its value.
        value: u32,
    },
    /// All checksums are correct, but the contents contradict each other.
    #[error("{}: offset {offset}: {reason}", file.display())]
    Malformed {
        /// The segment.
        file: PathBuf,
        /// Where the frame begins.
        offset: u64,
        /// The contradiction.
        reason: &'static str,
    },
    /// The entries don't continue the log, or have a gap between them.
    #[error("entry {index} cannot follow entry {last}")]
    NotContiguous {
        /// Index of the entry.
        index: LogIndex,
        /// The last index before this entry.
        last: LogIndex,
    },
    /// The entry is larger than a frame can hold.
    #[error("entry {index} is {bytes} bytes; the limit is {bytes_max}")]
    EntryTooLarge {
        /// Index of the entry.
        index: LogIndex,
        /// The encoded size of the entry.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// The configured segment size is invalid.
    #[error(
        "segment size {bytes} is invalid: it must be a multiple of {multiple} and at least {bytes_min}"
    )]
    SegmentBytes {
        /// The configured size.
        bytes: u64,
        /// The segment size must be a multiple of this.
        multiple: u64,
        /// The smallest valid size.
        bytes_min: u64,
    },
    /// Repair was requested for a log that is intact, missing, or not repairable.
    #[error("{}: no repairable damage found in the write-ahead log", dir.display())]
    NotRepairable {
        /// The log's directory.
        dir: PathBuf,
    },
    /// The directory already contains a log.
    #[error("{}: a write-ahead log already exists", dir.display())]
    Exists {
        /// The log's directory.
        dir: PathBuf,
    },
    /// An earlier call failed, so this WAL can't be used any more.
    #[error("the write-ahead log can't be used after an earlier failure")]
    Failed,
}

impl WalError {
    /// Returns true if the disk was full. The failed operation had no effect then and may be
    /// retried.
    #[must_use]
    pub fn is_out_of_space(&self) -> bool {
        matches!(self, Self::Io { cause, .. } if raftery_fs::is_disk_full(cause))
    }

    pub(crate) fn io(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        move |cause| Self::Io {
            action,
            path,
            cause,
        }
    }

    pub(crate) fn sync(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_path_buf();
        move |cause| Self::Sync { path, cause }
    }
}

/// Damage that can be repaired: a valid frame after it tells how the log ended.
#[derive(Debug, thiserror::Error)]
#[error(
    "{cause}; the log is repairable: entries up to {last} are readable, the log ended at \
     {repair_until}"
)]
pub struct Damage {
    /// The error of the first damaged frame or segment. It is part of the text, like the cause of
    /// [`WalError::Io`].
    pub cause: WalError,
    /// The log's owner.
    pub identity: WalIdentity,
    /// The latest term and vote that the member has stored. The commit index is at most `last`.
    pub hard_state: HardState,
    /// The last entry before the log's first one.
    pub base: LogId,
    /// The last readable entry.
    pub last: LogId,
    /// The last entry that the log once contained, and that may have been acknowledged.
    pub repair_until: LogId,
}
