//! The incarnation: a random number that identifies a blank disk. It is created once, and synced before
//! any other node learns it.
//!
//! A node has no other identity until it belongs to a cluster. From then on, its identity is in the
//! headers of the write-ahead log.

use std::io;
use std::path::Path;

use raftery_fs::{Fs, path_error, small};

use crate::identity::random_id;

pub(super) const INCARNATION_FILE: &str = "incarnation";
/// The second line of the incarnation file, once the node has an identity.
const USED_MARK: &str = "used";

struct Incarnation {
    id: u64,
    /// Whether the node has had a log.
    is_used: bool,
}

/// Reads the incarnation of the disk under `data_dir`, or creates one.
///
/// If the incarnation was used but the write-ahead log is gone (`has_log` is false), the disk has lost
/// votes and entries that it had promised to keep. It then gets a new incarnation, so that it isn't
/// mistaken for the old member.
///
/// `prepare` is called with a new incarnation before that is written.
pub fn load_or_create<F: Fs>(fs: &F, data_dir: &Path, has_log: bool) -> io::Result<u64> {
    fs.create_dir_all(data_dir)
        .map_err(path_error("create", data_dir))?;
    let id = match load_incarnation(fs, data_dir)? {
        Some(Incarnation { id, is_used: true }) if has_log => return Ok(id),
        // An earlier process may have ended before it marked the incarnation, or before it synced it.
        Some(Incarnation { id, is_used: false }) => id,
        Some(_) | None => random_id()?,
    };
    write_incarnation(
        fs,
        data_dir,
        &Incarnation {
            id,
            is_used: has_log,
        },
    )?;
    sync_dirs(fs, data_dir)?;
    Ok(id)
}

/// Records durably that the node has a log. The member must not start before.
pub fn mark_incarnation_used<F: Fs>(fs: &F, data_dir: &Path, id: u64) -> io::Result<()> {
    write_incarnation(fs, data_dir, &Incarnation { id, is_used: true })
}

/// Returns the incarnation of the disk, if its file is readable.
pub fn read<F: Fs>(fs: &F, data_dir: &Path) -> Option<u64> {
    Some(load_incarnation(fs, data_dir).ok()??.id)
}

fn load_incarnation<F: Fs>(fs: &F, data_dir: &Path) -> io::Result<Option<Incarnation>> {
    small::read_with(fs, &data_dir.join(INCARNATION_FILE), parse_incarnation)
}

fn parse_incarnation(bytes: &[u8]) -> Option<Incarnation> {
    let text = std::str::from_utf8(bytes).ok()?;
    let (id, is_used) = match text.trim_end().split_once('\n') {
        None => (text.trim_end(), false),
        Some((id, USED_MARK)) => (id, true),
        Some(_) => return None,
    };
    let id = u64::from_str_radix(id, 16).ok().filter(|id| *id != 0)?;
    Some(Incarnation { id, is_used })
}

fn write_incarnation<F: Fs>(fs: &F, data_dir: &Path, incarnation: &Incarnation) -> io::Result<()> {
    let mut text = format!("{:016x}\n", incarnation.id);
    if incarnation.is_used {
        text.push_str(USED_MARK);
        text.push('\n');
    }
    small::replace(fs, &data_dir.join(INCARNATION_FILE), text.as_bytes())
}

/// Makes the names in the data directory durable, and its own name and those of its parents, which may
/// be new.
fn sync_dirs<F: Fs>(fs: &F, data_dir: &Path) -> io::Result<()> {
    for dir in data_dir.ancestors() {
        let dir = if dir.as_os_str().is_empty() {
            Path::new(".")
        } else {
            dir
        };
        match fs.sync_dir(dir) {
            // A directory that this process may not open wasn't created by it, so it needs no sync.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => break,
            synced => synced.map_err(path_error("sync", dir))?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use raftery_fs::{MemFs, RealFs};

    use super::*;

    fn dir() -> &'static Path {
        Path::new("/data/raftery")
    }

    #[test]
    fn a_disk_keeps_its_incarnation() {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("data");
        let first = load_or_create(&RealFs, &data, false).unwrap();
        assert_eq!(load_or_create(&RealFs, &data, false).unwrap(), first);
        mark_incarnation_used(&RealFs, &data, first).unwrap();
        assert_eq!(load_or_create(&RealFs, &data, true).unwrap(), first);
    }

    #[test]
    fn a_disk_that_lost_its_log_is_another_disk() {
        let fs = MemFs::new(1);
        let first = load_or_create(&fs, dir(), false).unwrap();
        mark_incarnation_used(&fs, dir(), first).unwrap();
        let second = load_or_create(&fs, dir(), false).unwrap();
        assert_ne!(second, first);
        assert_eq!(load_or_create(&fs, dir(), false).unwrap(), second);
    }

    #[test]
    fn a_damaged_incarnation_is_refused() {
        let fs = MemFs::new(1);
        fs.create_dir_all(dir()).unwrap();
        for text in ["nonsense", "1\nwhat", "0", ""] {
            small::replace(&fs, &dir().join(INCARNATION_FILE), text.as_bytes()).unwrap();
            assert!(load_or_create(&fs, dir(), true).is_err(), "{text:?}");
        }
    }
}
