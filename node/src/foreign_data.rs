//! Finds data that a node without a log must not take for an empty directory: etcd's, and the remains
//! of a store.

use std::io;
use std::path::{Path, PathBuf};

use raftery_config::NodeConfig;
use raftery_fs::{Fs, path_error};
use raftery_replica::error::StartError;
use raftery_replica::start::wal_dir;
use tracing::warn;

use crate::error::RunError;
use crate::import::{Arrival, RETIRED_DIR, has_source};

/// Directories in which etcd's files are looked for, relative to `--data-dir` and to `--wal-dir`. The
/// first two are etcd's layout. The others are where the files lie if the flag names etcd's `member`
/// directory or its `--wal-dir`.
const ETCD_DIRS: [&str; 5] = ["member/snap", "member/wal", "snap", "wal", ""];

/// Refuses a start on etcd's data, unless the node imports, or has run beside it with data of its own. Writes
/// nothing.
pub(crate) fn check<F: Fs>(fs: &F, config: &NodeConfig) -> Result<(), RunError> {
    let Some(file) = find_etcd_file(fs, config).map_err(RunError::DataDir)? else {
        return Ok(());
    };
    if !has_own_data(fs, config).map_err(RunError::DataDir)? {
        return has_source(config)
            .then_some(())
            .ok_or(RunError::EtcdData { file });
    }
    let dir = &config.data_dir;
    match Arrival::find(dir) {
        Some(Arrival::Restored) => return Err(RunError::RestoredBesideData { dir: dir.clone() }),
        Some(Arrival::Source) => {}
        // etcd's log stays in --wal-dir after an import.
        None if dir.join(RETIRED_DIR).exists() => {}
        Some(Arrival::Leftover) | None => warn!(
            file = %file.display(),
            "the data directory contains etcd's data in addition to this member's own; nothing was imported at this \
             start. etcd's data is neither served nor updated, so move it away"
        ),
    }
    Ok(())
}

/// Refuses a blank start on the segments of a store that has lost its manifest. A new store would delete
/// them.
pub(crate) fn check_no_store<F: Fs>(fs: &F, config: &NodeConfig) -> Result<(), RunError> {
    if has_store(fs, config).map_err(RunError::DataDir)? {
        let dir = wal_dir(config);
        return Err(StartError::LogMissing { dir }.into());
    }
    Ok(())
}

fn find_etcd_file<F: Fs>(fs: &F, config: &NodeConfig) -> io::Result<Option<PathBuf>> {
    for root in [&config.data_dir].into_iter().chain(&config.wal_dir) {
        for inner in ETCD_DIRS {
            let dir = root.join(inner);
            let is_etcds = |name: &String| {
                // A file named `db` elsewhere may be anything.
                (name == "db" && inner.ends_with("snap"))
                    || is_numbered(name, 2, ".wal")
                    || is_numbered(name, 2, ".snap")
            };
            let names = match names_in(fs, &dir) {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    // etcd's directories have mode 700, and etcd may have run as another user.
                    let has_member = names_in(fs, root)?.iter().any(|name| name == "member");
                    if has_member && inner.starts_with("member") {
                        return Ok(Some(root.join("member")));
                    }
                    continue;
                }
                names => names?,
            };
            if let Some(name) = names.into_iter().filter(is_etcds).min() {
                return Ok(Some(dir.join(name)));
            }
        }
    }
    Ok(None)
}

/// An incarnation alone is no data: a node may have waited for its peers in this directory.
fn has_own_data<F: Fs>(fs: &F, config: &NodeConfig) -> io::Result<bool> {
    let segments = names_in(fs, &wal_dir(config))?;
    Ok(segments.iter().any(|name| is_numbered(name, 1, ".wal")) || has_store(fs, config)?)
}

fn has_store<F: Fs>(fs: &F, config: &NodeConfig) -> io::Result<bool> {
    let store = config.data_dir.join("store");
    // The store may be the root of a volume.
    for name in names_in(fs, &store)?
        .iter()
        .filter(|name| *name != "lost+found")
    {
        if name == "manifest" || !names_in(fs, &store.join(name))?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns true for `count` numbers of 16 hexadecimal digits, joined by `-`, before the extension.
fn is_numbered(name: &str, count: usize, extension: &str) -> bool {
    let is_number = |part: &str| part.len() == 16 && part.bytes().all(|b| b.is_ascii_hexdigit());
    name.strip_suffix(extension)
        .is_some_and(|stem| stem.split('-').count() == count && stem.split('-').all(is_number))
}

/// Returns the names in a directory; none if there is no such directory.
fn names_in<F: Fs>(fs: &F, dir: &Path) -> io::Result<Vec<String>> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match fs.list(dir) {
        Ok(names) => Ok(names.into_iter().flat_map(|n| n.into_string()).collect()),
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(Vec::new()),
        Err(error) => Err(path_error("list", dir)(error)),
    }
}

#[cfg(test)]
mod tests {
    use raftery_fs::RealFs;

    use super::*;

    const ETCD_WAL: &str = "0000000000000000-0000000000000000.wal";

    /// Creates the files, and checks a node with `--data-dir=data` and `--wal-dir=log`.
    fn is_refused(files: &[&str]) -> bool {
        let root = tempfile::tempdir().unwrap();
        for file in files {
            let path = root.path().join(file.replace('*', ETCD_WAL));
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "x").unwrap();
        }
        let config = NodeConfig {
            data_dir: root.path().join("data"),
            wal_dir: Some(root.path().join("log")),
            ..NodeConfig::default()
        };
        match check(&RealFs, &config) {
            Ok(()) => false,
            Err(RunError::EtcdData { file }) => file.is_file(),
            Err(error) => panic!("{files:?}: {error:?}"),
        }
    }

    #[test]
    fn each_part_of_etcds_data_is_refused() {
        for file in [
            "data/member/snap/0000000000000001-0000000000000003.snap",
            "data/member/wal/*",
            "data/snap/db",
            "data/wal/*",
            "data/*",
            "log/*",
            "log/member/snap/db",
        ] {
            assert!(is_refused(&[file]), "{file}");
            assert!(is_refused(&[file, "data/incarnation"]), "{file}");
            assert!(
                !is_refused(&[file, "log/wal/0000000000000001.wal"]),
                "{file}"
            );
            assert!(!is_refused(&[file, "data/store/manifest"]), "{file}");
        }
    }

    #[test]
    fn etcds_database_in_its_place_is_left_to_the_import() {
        assert!(!is_refused(&["data/member/snap/db", "data/member/wal/*"]));
    }

    #[test]
    fn stray_files_are_harmless() {
        assert!(!is_refused(&[]));
        assert!(!is_refused(&[
            "data/lost+found/#12",
            "data/member",
            "data/db",
            "data/snapshot.db",
            "data/snap/notes.txt",
            "log/lost+found/#13",
            "log/my.wal",
        ]));
    }
}
