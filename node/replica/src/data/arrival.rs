//! Tells how etcd's directory `member` came to lie beside a member's own data.
//!
//! Each start notes what it has found. Releases before 0.10.0 leave no note, so after one of them the times of the
//! files decide.

use std::fs::Metadata;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use raftery_fs::{RealFs, small};
use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::BOOT_COUNT_FILE;

const NOTE_FILE: &str = "etcd-seen";

/// What etcd's directory is to this member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Arrival {
    /// The member began with this data.
    Source,
    /// The member has started beside it before.
    Leftover,
    /// It has appeared since the last start, so somebody wants it to be served.
    Restored,
}

/// The size of etcd's database and the second of its last write. A change of owner and an archive keep both.
type Stamp = (u64, i64);

#[derive(Serialize, Deserialize)]
struct Note {
    /// Shows whether an earlier release has run since.
    boot_count: Option<Vec<u8>>,
    database: Option<Stamp>,
    is_source: bool,
}

impl Arrival {
    /// Returns `None` if the data directory has no database of etcd.
    pub fn find(dir: &Path) -> Option<Self> {
        let database = database(dir)?;
        let note = read(dir, NOTE_FILE).and_then(|it| serde_json::from_slice::<Note>(&it).ok());
        Some(match note {
            Some(note) if note.database == Some(stamp(&database)) => match note.is_source {
                true => Self::Source,
                false => Self::Leftover,
            },
            Some(note) if note.boot_count == read(dir, BOOT_COUNT_FILE) => Self::Restored,
            _ if came_after_last_start(dir, &database) => Self::Restored,
            _ => Self::Leftover,
        })
    }

    /// Notes what lies in the data directory of a member that has started. A source stays one.
    pub fn note(dir: &Path, is_source: bool) {
        let note = Note {
            boot_count: read(dir, BOOT_COUNT_FILE),
            database: database(dir).as_ref().map(stamp),
            is_source: is_source || Self::find(dir) == Some(Self::Source),
        };
        let write = || small::replace(&RealFs, &dir.join(NOTE_FILE), &serde_json::to_vec(&note)?);
        if let Err(error) = write() {
            warn!(%error, "the next start will recognise a restored directory only by the times of its files");
        }
    }
}

fn came_after_last_start(dir: &Path, database: &Metadata) -> bool {
    let [Ok(start), Ok(member)] =
        [BOOT_COUNT_FILE, "member"].map(|it| dir.join(it).symlink_metadata())
    else {
        return false;
    };
    let written = |it: &Metadata| (it.mtime(), it.mtime_nsec());
    let changed = |it: &Metadata| (it.ctime(), it.ctime_nsec());
    // Only the time of the last change shows a move. A copy of the whole data directory or a new owner sets that
    // time on all files, in any order.
    let shows_moves = start.ctime().abs_diff(start.mtime()) <= 1;
    written(database) > written(&start) || (shows_moves && changed(&member) > changed(&start))
}

fn database(dir: &Path) -> Option<Metadata> {
    match dir.join("member/snap/db").metadata() {
        // etcdutl may have run as another user.
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            dir.join("member").metadata().ok()
        }
        found => found.ok(),
    }
}

fn stamp(database: &Metadata) -> Stamp {
    (database.len(), database.mtime())
}

fn read(dir: &Path, name: &str) -> Option<Vec<u8>> {
    small::read(&RealFs, &dir.join(name)).ok()?
}
