//! Why a node does not start on the files that it finds in its data directory.

use std::io;
use std::path::PathBuf;

use crate::error::StartError;

/// A refusal, or a failure of the check. `advice` has the remedies.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain them")]
pub enum DataDirError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(
        "found etcd's data ({}), but no member/snap/db in --data-dir that this node could import; nothing was \
         changed. Give the same --data-dir and --wal-dir as to etcd, with permission to read them, or use empty \
         directories and --import-file{advice}", .file.display()
    )]
    EtcdData { file: PathBuf, advice: String },
    #[error(
        "etcd's data has appeared in {}/member since this member last started, but the member has data of its own; \
         nothing was changed. {advice}", .dir.display()
    )]
    RestoredBesideData { dir: PathBuf, advice: String },
    #[error(
        "{}/member was deleted or replaced, but this member still has all its data; nothing was changed. Unlike etcd, \
         Raftery keeps its data outside that directory, so deleting it empties nothing, and a copy of it restores \
         nothing. {advice}", .dir.display()
    )]
    MarkerLost { dir: PathBuf, advice: String },
    #[error(
        "{} contains salvaged data that this start would not import, so the cluster would be empty. {advice}",
        .file.display()
    )]
    SalvagedData { file: PathBuf, advice: String },
}
