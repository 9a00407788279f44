//! The marker in `DATA/member`. etcd keeps all its data there, so its runbooks delete, copy and swap that directory.
//! A member has no data there, and the marker shows that somebody has expected otherwise.
//!
//! Each start writes a new random stamp into the marker and into a record beside it. So an older copy of `member`
//! does not pass for the marker either.
//!
//! | Record | Meaning |
//! |---|---|
//! | missing | An earlier release or the operator has created the directory. It never gets a marker. |
//! | empty | The next start writes the marker, unless etcd's database is in its place. |
//! | a stamp | The marker must contain this stamp. |
//!
//! The record is empty while the marker is written, so no crash makes the marker look lost. Earlier releases ignore
//! both files.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use raftery_config::shell_path;
use raftery_fs::{Fs, FsFile, small};
use tracing::warn;

use super::listing::has_etcd_database;

/// The name of etcd's directory `member` after an import.
pub(super) const RETIRED_DIR: &str = "member.imported";
pub(super) const RECORD_FILE: &str = "member-marker";
/// The name explains a copy of the directory even if nobody opens the file.
const MARKER_FILE: &str = "NO-DATA-HERE.txt";
const STAMP_BYTES: usize = 16;
const NOTE_START: &str = "Raftery";
/// The text of the marker, which the stamp follows.
pub(super) const NOTE: &str = "\
Raftery keeps no data in `member`. A copy of it is NOT a backup, and deleting it does not empty the node.
The data is in the rest of the data directory. To make a backup, run `raftery snapshot save FILE`.
After an import, etcd's old data is in member.imported, and the file `member` keeps etcd from starting here.
";

/// Returns true if the directory had a marker at the last start.
pub fn is_required<F: Fs>(fs: &F, dir: &Path) -> bool {
    recorded_stamp(fs, dir).is_some()
}

/// Returns true if the directory had a marker at the last start, and that was deleted or replaced.
pub fn is_lost<F: Fs>(fs: &F, dir: &Path) -> bool {
    let Some(stamp) = recorded_stamp(fs, dir) else {
        return false;
    };
    // A marker that cannot be read is still there.
    small::read(fs, &marker_path(fs, dir)).is_ok_and(|text| {
        let text = text.unwrap_or_default();
        !text
            .windows(STAMP_BYTES)
            .any(|part| part == stamp.as_slice())
    })
}

/// Returns the command after which the next start writes the marker again. Unlike a new file, it keeps the owner.
pub fn renewal_command(dir: &Path) -> String {
    format!("truncate -s 0 {}", shell_path(&dir.join(RECORD_FILE)))
}

/// Writes a marker with a new stamp if the directory `is_blank`, or has a record. A failure does not stop the start.
pub fn renew<F: Fs>(fs: &F, dir: &Path, is_blank: bool) {
    if let Err(error) = write(fs, dir, is_blank) {
        warn!(
            %error,
            dir = %dir.join("member").display(),
            "cannot write the marker, so the next start may not notice if this directory is deleted"
        );
    }
}

fn write<F: Fs>(fs: &F, dir: &Path, is_blank: bool) -> io::Result<()> {
    let record = dir.join(RECORD_FILE);
    if !is_blank && small::read(fs, &record)?.is_none() {
        return Ok(());
    }
    small::replace(fs, &record, b"")?;
    if has_etcd_database(fs, dir) {
        return Ok(());
    }
    let path = marker_path(fs, dir);
    let parent = path.parent().unwrap_or(dir);
    let file = match small::read(fs, &path)? {
        None => {
            fs.create_dir_all(parent)?;
            fs.create(&path)?
        }
        Some(text) if path.ends_with(MARKER_FILE) || is_note(&text) => fs.open(&path)?,
        // The file `member` is somebody else's.
        Some(_) => return Err(ErrorKind::AlreadyExists.into()),
    };
    let stamp = format!("{:016x}", fs.random()?);
    file.write_at(0, format!("{NOTE}{stamp}\n").as_bytes())?;
    file.sync_data()?;
    fs.sync_dir(parent)?;
    fs.sync_dir(dir)?;
    small::replace(fs, &record, stamp.as_bytes())
}

fn recorded_stamp<F: Fs>(fs: &F, dir: &Path) -> Option<Vec<u8>> {
    let record = small::read(fs, &dir.join(RECORD_FILE)).ok().flatten();
    record.filter(|stamp| stamp.len() == STAMP_BYTES)
}

/// A crash can leave the note empty.
fn is_note(text: &[u8]) -> bool {
    text.is_empty() || text.starts_with(NOTE_START.as_bytes())
}

/// After an import of etcd's directory, the file that locks etcd out is the marker. Otherwise `member` is a directory,
/// so that `rm member/*` is noticed too.
fn marker_path<F: Fs>(fs: &F, dir: &Path) -> PathBuf {
    let member = dir.join("member");
    let is_file = match fs.list(&member).map_err(|error| error.kind()) {
        Err(ErrorKind::NotADirectory) => true,
        Err(ErrorKind::NotFound) => fs.list(&dir.join(RETIRED_DIR)).is_ok(),
        Ok(_) | Err(_) => false,
    };
    match is_file {
        true => member,
        false => member.join(MARKER_FILE),
    }
}

#[cfg(test)]
mod tests {
    use raftery_fs::{MemFs, RealFs};

    use super::*;

    #[test]
    fn no_crash_makes_the_marker_look_lost() {
        let dir = Path::new("/data");
        let empty = || {
            let fs = MemFs::new(1);
            fs.create_dir_all(dir).unwrap();
            fs.sync_dir(Path::new("/")).unwrap();
            fs
        };
        let start_twice = |fs: &MemFs| write(fs, dir, true).and_then(|()| write(fs, dir, false));
        let whole = empty();
        let first = whole.operations();
        start_twice(&whole).unwrap();
        for at in first..=whole.operations() {
            let fs = empty();
            fs.stop_at(Some(at));
            let _ = start_twice(&fs);
            for (crash, fs) in fs.crashes(8) {
                assert!(!is_lost(&fs, dir), "at {at}, {crash}");
                write(&fs, dir, true).unwrap();
                fs.remove_file(&marker_path(&fs, dir)).unwrap();
                assert!(is_lost(&fs, dir), "at {at}, {crash}");
            }
        }
    }

    #[test]
    fn an_older_copy_is_not_the_marker() {
        for is_imported in [false, true] {
            let root = tempfile::tempdir().unwrap();
            let dir = root.path();
            if is_imported {
                std::fs::create_dir(dir.join(RETIRED_DIR)).unwrap();
            }
            write(&RealFs, dir, true).unwrap();
            assert_eq!(dir.join("member").is_file(), is_imported);
            let path = marker_path(&RealFs, dir);
            let copy = std::fs::read(&path).unwrap();
            write(&RealFs, dir, false).unwrap();
            assert!(!is_lost(&RealFs, dir));
            std::fs::write(&path, copy).unwrap();
            assert!(is_lost(&RealFs, dir));
        }
    }

    #[test]
    fn existing_directories_and_foreign_files_are_left_alone() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path();
        write(&RealFs, dir, false).unwrap();
        assert!(RealFs.list(dir).unwrap().is_empty() && !is_lost(&RealFs, dir));
        std::fs::write(dir.join("member"), "mine").unwrap();
        renew(&RealFs, dir, true);
        assert_eq!(std::fs::read(dir.join("member")).unwrap(), b"mine");
        assert!(!is_lost(&RealFs, dir));
    }
}
