//! Saves the intact keys of a stopped member as a snapshot in etcd's format.

use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use raftery_etcd_file::{Contents, Layout, Lease, SnapshotWriter};
use raftery_fs::RealFs;
use raftery_raft::{Entry, Payload};
use raftery_state::StateError;
use raftery_state::command::{self, Command};
use raftery_store::{Gap, Salvage, StoreIoError};
use raftery_wal::{LogContents, WalError};

use crate::data::state_lock::State;
use crate::user_table;

/// The contents of a salvaged snapshot, and the data that is missing from it.
#[derive(Debug)]
pub struct Salvaged {
    /// The number of keys in the snapshot.
    pub keys: usize,
    /// The revision of the snapshot. All history before it is compacted.
    pub revision: i64,
    /// The keys that were left out, with the revisions of their damaged values.
    pub lost: Vec<(Vec<u8>, i64)>,
    /// The places where writes to unknown keys may be lost.
    pub gaps: Vec<Gap>,
    /// The number of writes in the write-ahead log that the store lacks; `None` if there is no log.
    pub unapplied_writes: Result<Option<usize>, WalError>,
}

/// The reason why no snapshot was saved.
#[derive(Debug, thiserror::Error)]
pub enum SalvageError {
    /// The directory has no manifest.
    #[error("{} contains no store; pass the member's --data-dir", .0.display())]
    NoStore(PathBuf),
    /// Another process has locked the files.
    #[error("the store in {} is in use; stop the member first", .0.display())]
    InUse(PathBuf),
    /// The store can't be read at all.
    #[error(transparent)]
    State(#[from] StateError),
    /// The snapshot can't be written.
    #[error("cannot write {}: {cause}", path.display())]
    Output {
        /// The snapshot's file.
        path: PathBuf,
        /// The operating system's error.
        cause: io::Error,
    },
}

/// Writes the newest value of each intact key, the leases and the users to the new file `output`. The member's files
/// stay as they are. `wal_dir` is the value of `--wal-dir`.
///
/// # Errors
/// See [`SalvageError`]. No output is left behind.
pub fn salvage(
    data_dir: &Path,
    wal_dir: Option<&Path>,
    output: &Path,
) -> Result<Salvaged, SalvageError> {
    let (salvage, cluster) = match State::salvage(&RealFs, data_dir) {
        Err(StateError::Store(StoreIoError::Io { cause, .. }))
            if cause.kind() == io::ErrorKind::WouldBlock =>
        {
            return Err(SalvageError::InUse(data_dir.to_owned()));
        }
        found => found?.ok_or_else(|| SalvageError::NoStore(data_dir.to_owned()))?,
    };
    let applied = salvage.opened.applied;
    let leases = cluster.leases.iter().map(|(id, lease)| Lease {
        id,
        ttl_seconds: lease.ttl_s.cast_signed(),
    });
    let contents = Contents {
        compact_revision: salvage.revision,
        index: applied.index,
        term: applied.term,
        leases: leases.collect(),
        users: user_table::to_etcd(cluster.auth.export()),
    };
    let failed = |cause| SalvageError::Output {
        path: output.to_owned(),
        cause,
    };
    let mut options = OpenOptions::new();
    let file = options
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(output);
    if let Err(cause) = save(&salvage, &contents, &file.map_err(failed)?) {
        let _ = std::fs::remove_file(output);
        return Err(failed(cause));
    }
    let log = LogContents::read(&RealFs, &wal_dir.unwrap_or(data_dir).join("wal"));
    let count = |log: LogContents| {
        let later = log
            .state
            .entries
            .iter()
            .filter(|it| it.id.index.0 > applied.index);
        later.filter(|entry| is_write(entry)).count()
    };
    Ok(Salvaged {
        keys: salvage.key_count(),
        revision: salvage.revision,
        lost: salvage.lost,
        gaps: salvage.gaps,
        unapplied_writes: log.map(|log| log.map(count)),
    })
}

fn save(salvage: &Salvage<RealFs>, contents: &Contents, file: &File) -> io::Result<()> {
    let pass = |mut writer: SnapshotWriter, out: &mut dyn Write| -> io::Result<Layout> {
        for write in salvage.etcd_writes() {
            let (key, value) = write.map_err(io::Error::other)?;
            writer.push(&key, &value);
            out.write_all(&writer.take())?;
        }
        let (layout, rest, checksum) = writer.finish(contents);
        out.write_all(&rest)?;
        out.write_all(&checksum)?;
        out.flush().map(|()| layout)
    };
    let layout = pass(SnapshotWriter::measuring(), &mut io::sink())?;
    pass(SnapshotWriter::new(layout), &mut BufWriter::new(file))?;
    file.sync_all()
}

fn is_write(entry: &Entry) -> bool {
    matches!(&entry.payload, Payload::Data(data) if matches!(command::decode(data), Ok(Command::Write { .. })))
}
