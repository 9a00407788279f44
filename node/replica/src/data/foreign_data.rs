//! Finds data that a node without a log must not take for an empty directory: etcd's, and the remains
//! of a store. Also finds a member's data that somebody has tried to delete or to replace as for etcd.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;

use raftery_config::{ClusterStart, NodeConfig, Remedy, shell_path};
use raftery_etcd_file::DataDir;
use raftery_fs::Fs;
use tracing::warn;

use super::arrival::Arrival;
use super::listing::{is_numbered, names_in, unused_path};
use super::marker::{self, RETIRED_DIR};
use super::refusal::DataDirError;
use super::{salvaged, set_aside};
use crate::data::volume::wal_dir;
use crate::error::StartError;

/// Directories in which etcd's files are looked for, relative to `--data-dir` and to `--wal-dir`. The
/// first two are etcd's layout. The others are where the files lie if the flag names etcd's `member`
/// directory or its `--wal-dir`, or if `cp` has put a restored `member` into the existing one.
const ETCD_DIRS: [&str; 6] = [
    "member/snap",
    "member/wal",
    "snap",
    "wal",
    "",
    "member/member/snap",
];

/// Refuses a start on etcd's data, unless the node imports, or has run beside it with data of its own. Refuses a start
/// on data whose marker is lost. Writes nothing.
pub fn check<F: Fs>(fs: &F, config: &NodeConfig) -> Result<(), DataDirError> {
    check_marker(fs, config)?;
    let files = find_etcd_files(fs, config)?;
    let Some(file) = files.first() else {
        return check_no_salvaged_data(fs, config);
    };
    if !has_own_data(fs, config)? {
        if has_source(config) {
            return Ok(());
        }
        let (file, advice) = (file.clone(), advise_on_etcd_files(fs, config, &files));
        return Err(DataDirError::EtcdData { file, advice });
    }
    let dir = &config.data_dir;
    match Arrival::find(dir) {
        Some(Arrival::Restored) => {
            let advice = format!(
                "Only a sole member without the operator adopts it at its start. Otherwise, to restore it, stop all \
                 members, and on each move everything but member out of {dir}, and the directory wal out of any \
                 --wal-dir. To keep the present data, move {dir}/member away",
                dir = dir.display()
            );
            let dir = dir.clone();
            return Err(DataDirError::RestoredBesideData { dir, advice });
        }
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

/// Returns true if the settings lead to something to import.
pub fn has_source(config: &NodeConfig) -> bool {
    config.import.file.is_some() || own_data_dir(config).is_some()
}

/// Returns etcd's directory within `--data-dir`.
pub fn own_data_dir(config: &NodeConfig) -> Option<DataDir> {
    let member = config.data_dir.join("member");
    let wal = config.wal_dir.clone().unwrap_or_else(|| member.join("wal"));
    let is_there = config.start != ClusterStart::Managed && member.join("snap/db").is_file();
    is_there.then_some(DataDir { member, wal })
}

/// Refuses a blank start on the segments of a store that has lost its manifest. A new store would delete
/// them.
pub fn check_no_store<F: Fs>(fs: &F, config: &NodeConfig) -> Result<(), DataDirError> {
    if has_store(fs, config)? {
        let dir = wal_dir(config);
        return Err(StartError::LogMissing { dir }.into());
    }
    Ok(())
}

fn check_no_salvaged_data<F: Fs>(fs: &F, config: &NodeConfig) -> Result<(), DataDirError> {
    let imports = has_source(config) || config.import.is_awaited;
    match salvaged::find_forgotten(config) {
        Some((file, advice)) if !imports && !has_own_data(fs, config)? => {
            Err(DataDirError::SalvagedData { file, advice })
        }
        Some(_) | None => Ok(()),
    }
}

/// If etcd's database has taken the marker's place, its [`Arrival`] decides instead.
fn check_marker<F: Fs>(fs: &F, config: &NodeConfig) -> Result<(), DataDirError> {
    let (dir, name) = (&config.data_dir, &config.name);
    if config.start == ClusterStart::Managed
        || !marker::is_lost(fs, dir)
        || Arrival::find(dir).is_some()
        || !has_own_data(fs, config)?
    {
        return Ok(());
    }
    let keep = Remedy::to("continue with the present data").run(marker::renewal_command(dir));
    let empty = Remedy::to(
        "start empty, which begins a new cluster at revision 1 unless other members keep their data",
    );
    let empty = set_aside::add_steps_to_empty(empty, dir);
    let advice = format!("{} {}", keep.start([name]), empty.start([name]));
    let dir = dir.clone();
    Err(DataDirError::MarkerLost { dir, advice })
}

/// Returns the remedies after a full stop; nothing for a node of the operator.
fn advise_on_etcd_files<F: Fs>(fs: &F, config: &NodeConfig, files: &[PathBuf]) -> String {
    if config.start == ClusterStart::Managed {
        return String::new();
    }
    let (dir, name) = (&config.data_dir, &config.name);
    if dir.ends_with("member") && files.contains(&dir.join("snap/db")) {
        let parent = shell_path(&dir.with_file_name("."));
        let import = Remedy::to("import it").start_with(name, format!("--data-dir={parent}"));
        return format!(". {import}");
    }
    // The data directory may not exist yet.
    let root = config
        .wal_dir
        .as_ref()
        .filter(|it| files[0].starts_with(it));
    let aside = shell_path(&unused_path(fs, root.unwrap_or(dir), "etcd.old"));
    let files = Vec::from_iter(files.iter().map(|file| shell_path(file))).join(" ");
    let remedy = Remedy::to("start without etcd's data")
        .run(format!("mkdir {aside}"))
        .run(format!("mv {files} {aside}"))
        .start([name]);
    format!(". {remedy}")
}

fn find_etcd_files<F: Fs>(fs: &F, config: &NodeConfig) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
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
                        return Ok(vec![root.join("member")]);
                    }
                    continue;
                }
                names => names?,
            };
            for name in BTreeSet::from_iter(names.into_iter().filter(is_etcds)) {
                // One of the two directories may contain the other.
                let file = dir.join(name);
                if !files.contains(&file) {
                    files.push(file);
                }
            }
        }
    }
    Ok(files)
}

/// An incarnation alone is no data: a node may have waited for its peers in this directory.
pub fn has_own_data<F: Fs>(fs: &F, config: &NodeConfig) -> io::Result<bool> {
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
            Err(DataDirError::EtcdData { file, advice }) => {
                file.is_file() && advice.contains(&shell_path(&file))
            }
            Err(error) => panic!("{files:?}: {error:?}"),
        }
    }

    #[test]
    fn each_part_of_etcds_data_is_refused() {
        for file in [
            "data/member/snap/0000000000000001-0000000000000003.snap",
            "data/member/wal/*",
            "data/snap/db",
            "data/member/member/snap/db",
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
