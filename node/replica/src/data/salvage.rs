//! Saves the intact keys of a stopped member as a snapshot in etcd's format.

mod overlay;
pub(crate) mod scratch;

use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use raftery_etcd_file::{Contents, Layout, Lease, SnapshotWriter};
use raftery_fs::{Fs, RealFs};
use raftery_raft::{Entry, LogIndex, Payload};
use raftery_state::command::{self, Command};
use raftery_state::{ClusterState, State, StateError, log_id};
use raftery_store::{Gap, Salvage, StoreIoError};
use raftery_wal::{LogContents, LogTail, WalError};

use self::overlay::Overlay;
use self::scratch::ScratchState;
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
    /// The number of changes of keys, leases and users in the write-ahead log that the snapshot lacks; `None` if there
    /// is no log.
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

/// Writes the newest value of each intact key, the leases and the users to the new file `output`. It includes the
/// entries of the log up to the first one that is lost or can't be applied. The member's files stay as they are.
/// `wal_dir` is the value of `--wal-dir`.
///
/// # Errors
/// See [`SalvageError`]. No output is left behind.
pub fn salvage(
    data_dir: &Path,
    wal_dir: Option<&Path>,
    output: &Path,
) -> Result<(Salvaged, Option<u64>), SalvageError> {
    let (salvage, cluster) = match State::salvage(&RealFs, data_dir) {
        Err(StateError::Store(StoreIoError::Io { cause, .. }))
            if cause.kind() == io::ErrorKind::WouldBlock =>
        {
            return Err(SalvageError::InUse(data_dir.to_owned()));
        }
        found => found?.ok_or_else(|| SalvageError::NoStore(data_dir.to_owned()))?,
    };
    let log_dir = wal_dir.unwrap_or(data_dir).join("wal");
    // This also completes an interrupted renaming of the log.
    let checked = LogContents::read(&RealFs, &log_dir).map(|log| log.is_some());
    // An opened store may end before its damage, whereas a salvaged one continues behind it.
    let applied = salvage.opened.applied.index;
    match replay(data_dir, &log_dir).filter(|(it, _)| it.opened.applied.index >= applied) {
        Some((replayed, cluster)) => finish(replayed, &cluster, &log_dir, checked, output),
        None => finish(salvage, &cluster, &log_dir, checked, output),
    }
}

/// Returns the state after the intact entries of the log, or `None` if the store can't be opened or applies none.
fn replay(data_dir: &Path, log_dir: &Path) -> Option<(Salvage<Overlay>, ClusterState)> {
    let mut scratch = ScratchState::open(data_dir, LogIndex(0)).ok()?;
    let applied = scratch.state.applied();
    let tail = LogTail::read(&RealFs, log_dir, applied).ok()??;
    scratch.apply(&tail.log.entries);
    if scratch.state.applied() == applied {
        return None;
    }
    scratch.state.store.flush().ok()?;
    let ScratchState { state, files } = scratch;
    drop((state, tail));
    State::salvage(&files, data_dir).ok()?
}

/// Saves the snapshot, and compares it with the log. `has_log` is an error if the end of the log is unknown.
fn finish<F: Fs>(
    salvage: Salvage<F>,
    cluster: &ClusterState,
    log_dir: &Path,
    has_log: Result<bool, WalError>,
    output: &Path,
) -> Result<(Salvaged, Option<u64>), SalvageError> {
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
    let tail = match has_log {
        Ok(true) => LogTail::read(&RealFs, log_dir, log_id(applied)),
        Ok(false) => Ok(None),
        Err(error) => Err(error),
    };
    let incomplete = (tail.iter().flatten()).find(|it| it.log.repair_until.is_some());
    let first_lost_entry = incomplete.map(|it| it.last().index.next().0);
    let count = |tail: LogTail| {
        let later = tail.log.entries.iter().chain(&tail.stranded);
        later.filter(|entry| changes_snapshot(entry)).count()
    };
    let salvaged = Salvaged {
        keys: salvage.key_count(),
        revision: salvage.revision,
        lost: salvage.lost,
        gaps: salvage.gaps,
        unapplied_writes: tail.map(|tail| tail.map(count)),
    };
    Ok((salvaged, first_lost_entry))
}

fn save<F: Fs>(salvage: &Salvage<F>, contents: &Contents, file: &File) -> io::Result<()> {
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

/// Returns true if an entry may change keys, leases or users.
fn changes_snapshot(entry: &Entry) -> bool {
    let Payload::Data(data) = &entry.payload else {
        return false;
    };
    let Ok(command) = command::decode(data) else {
        return true;
    };
    match command {
        Command::Write { .. }
        | Command::GrantLease { .. }
        | Command::RevokeLease { .. }
        | Command::ExpireLeases { .. }
        | Command::Auth(_)
        | Command::Import(_) => true,
        Command::EndLineage { bump, .. } => bump > 0,
        // A restore gives each lease its whole time to live, and takes no members or settings.
        _ => false,
    }
}
