//! Why a file or a data directory of etcd is refused.

use std::io;
use std::path::PathBuf;

/// Why a file or a data directory of etcd is refused. The caller names the path.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The operating system returned an error.
    #[error("cannot read {}", .path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The error.
        source: io::Error,
    },
    /// The file has another format.
    #[error("it is not a snapshot of etcd: {0}")]
    Foreign(&'static str),
    /// The file ends before its last page.
    #[error("it is truncated: it has {bytes} of {expected} bytes. Copy or save the snapshot again")]
    Cut {
        /// The size of the file.
        bytes: u64,
        /// The size of its pages.
        expected: u64,
    },
    /// The SHA-256 at the end of the file doesn't match.
    #[error("it is damaged: its SHA-256 doesn't match. Copy or save the snapshot again")]
    Checksum,
    /// The structure or the contents are impossible.
    #[error("it is damaged: {0}. Use another snapshot, or the data of another member")]
    Damaged(String),
    /// A page is too large to be read. The key of its largest value is escaped.
    #[error(
        "the key \"{0}\" has a value above 11 MiB, which Raftery cannot read. Delete or shrink it in etcd, and then \
         run `etcdctl compact --physical` with the newest revision"
    )]
    HugeValue(String),
    /// No cluster can hold the users and roles.
    #[error("its users and roles take more than 4 MiB. Delete some in etcd, or add --drop-users")]
    TooManyUsers,
    /// A name can't be sent in a request. It is escaped.
    #[error(
        "the name of the user or role \"{0}\" is not UTF-8. Delete it in etcd, or add --drop-users"
    )]
    UserName(String),
    /// Another process has opened the file for writing.
    #[error("it is locked by a running etcd. Stop etcd, or use `etcdctl snapshot save`")]
    Locked,
    /// etcd's log has writes that its database lacks.
    #[error(
        "etcd's log has entry {entry}, but its database ends at entry {applied}, so it may lack \
         acknowledged writes. Start all members of etcd, put any key, and stop them with SIGTERM"
    )]
    LacksWrites {
        /// The newest entry that may have changed data.
        entry: u64,
        /// The last entry in the database.
        applied: u64,
    },
    /// etcd's log can't show whether the database is complete.
    #[error(
        "etcd's log in {} {problem}, so the database may lack acknowledged writes. Start all members of \
         etcd and stop them with SIGTERM, or use `etcdctl snapshot save`", .path.display()
    )]
    UnusableLog {
        /// The file or directory.
        path: PathBuf,
        /// What is wrong with it.
        problem: &'static str,
    },
}

impl FileError {
    pub(crate) fn io(path: impl Into<PathBuf>) -> impl FnOnce(io::Error) -> Self {
        |source| Self::Io {
            path: path.into(),
            source,
        }
    }

    pub(crate) fn damaged(what: impl Into<String>) -> Self {
        Self::Damaged(what.into())
    }
}
