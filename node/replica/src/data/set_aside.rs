//! Moves a member's data into a subdirectory, so that the node starts blank. Nothing is deleted.
//!
//! A person orders that with an empty file. Unlike `mv DATA DATA.old`, it works if the data directory is a mount point,
//! contains certificates, or has a parent that the node cannot write, and it includes `--wal-dir`.
//!
//! ```text
//! 1. the file set-data-aside is created
//! 2. the member's files move to set-aside.new, which then becomes set-aside-N
//! 3. the file is deleted
//! ```
//!
//! Each step is durable before the next. A start that finds the file continues with step 2.

use std::io::{self, ErrorKind};
use std::path::Path;

use raftery_config::{ClusterStart, NodeConfig, Remedy, SET_ASIDE_FILE, shell_path};
use raftery_fs::{Fs, RealFs, path_error};
use tracing::warn;

use super::arrival::Arrival;
use super::incarnation::INCARNATION_FILE;
use super::listing::{has_etcd_database, is_numbered, names_in, unused_path};
use super::marker::{RECORD_FILE, RETIRED_DIR};
use crate::data::volume::wal_dir;
use crate::{BOOT_COUNT_FILE, FORCED_LINEAGE_FILE, VOLUME_RECORD_FILE};

const UNFINISHED_DIR: &str = "set-aside.new";
/// The files of one member, besides its log. Certificates and the reserved space serve the next member too.
const OWN_NAMES: [&str; 17] = [
    "store",
    RETIRED_DIR,
    RECORD_FILE,
    INCARNATION_FILE,
    super::kept_overrides::RECORD_FILE,
    BOOT_COUNT_FILE,
    FORCED_LINEAGE_FILE,
    VOLUME_RECORD_FILE,
    "founding",
    "start-key",
    "peer-boots",
    super::boots::PLANNED_STOP_FILE,
    "recovery",
    "last-recovery",
    "etcd-seen",
    "upgrade-trial",
    "damage-history",
];

/// Returns the command that moves etcd's directory `member` out of the way.
pub fn move_member_command(dir: &Path) -> String {
    let paths = [dir.join("member"), unused_path(&RealFs, dir, "member.old")];
    format!("mv {} {}", shell_path(&paths[0]), shell_path(&paths[1]))
}

/// Adds the steps after which the next start has no data, and imports none from the data directory.
pub fn add_steps_to_empty(remedy: Remedy, dir: &Path) -> Remedy {
    let remedy = match Arrival::find(dir) {
        Some(_) => remedy.run(move_member_command(dir)),
        None => remedy,
    };
    remedy.set_data_aside(dir)
}

/// Sets the data aside.
pub fn run<F: Fs>(fs: &F, config: &NodeConfig) -> io::Result<()> {
    let order = config.data_dir.join(SET_ASIDE_FILE);
    fs.create(&order).map_err(path_error("create", &order))?;
    run_if_ordered(fs, config)
}

/// Carries out an order, or completes an interrupted one.
pub fn run_if_ordered<F: Fs>(fs: &F, config: &NodeConfig) -> io::Result<()> {
    let dir = &config.data_dir;
    let is_ordered =
        names_in(fs, dir).is_ok_and(|names| names.iter().any(|it| it == SET_ASIDE_FILE));
    if !is_ordered || config.start == ClusterStart::Managed {
        return Ok(());
    }
    check_log_is_closed(fs, &wal_dir(config))?;
    let order = dir.join(SET_ASIDE_FILE);
    if is_outdated(&order, &wal_dir(config)) {
        warn!(
            file = %order.display(),
            "ignoring and deleting this file, because the member has written since it was created. To set the data \
             aside, stop the member, and create the file again"
        );
        return fs.remove_file(&order).map_err(path_error("remove", &order));
    }
    // Otherwise the next start, without the flag, would serve an empty cluster.
    if let Some(file) = &config.import.file {
        std::fs::File::open(file).map_err(path_error("read", file))?;
    }
    sync(fs, dir)?;
    move_aside(fs, dir, |name| {
        OWN_NAMES.contains(&name)
            || name.starts_with("diverged-")
            || (config.wal_dir.is_none() && is_log(name))
    })?;
    if let Some(parent) = &config.wal_dir {
        // Without its database, etcd's log is what an import has left behind.
        let is_left_over = !has_etcd_database(fs, dir);
        move_aside(fs, parent, |name| {
            is_log(name) || (is_left_over && is_numbered(name, 2, ".wal"))
        })?;
    }
    fs.remove_file(&order)
        .map_err(path_error("remove", &order))?;
    sync(fs, dir)
}

/// Returns true if the log has changed since the order, which was then not meant for the present data.
fn is_outdated(order: &Path, log_dir: &Path) -> bool {
    let modified = |path: &Path| path.metadata().and_then(|it| it.modified()).ok();
    let segments = log_dir.read_dir().into_iter().flatten().flatten();
    let written = segments.filter_map(|it| modified(&it.path())).max();
    modified(order).is_some_and(|ordered| written > Some(ordered))
}

/// A running member has locked a segment of its log.
fn check_log_is_closed<F: Fs>(fs: &F, dir: &Path) -> io::Result<()> {
    for name in names_in(fs, dir)? {
        if let Err(error) = fs.open(&dir.join(name))
            && error.kind() == ErrorKind::WouldBlock
        {
            return Err(path_error("move", dir)(error));
        }
    }
    Ok(())
}

/// Includes the new log of an interrupted repair, which a start would put in place.
fn is_log(name: &str) -> bool {
    ["wal", "wal.repair"].contains(&name)
}

fn move_aside<F: Fs>(fs: &F, dir: &Path, is_own: impl Fn(&str) -> bool) -> io::Result<()> {
    let mut names = names_in(fs, dir)?;
    let is_begun = names.iter().any(|name| name == UNFINISHED_DIR);
    names.retain(|name| is_own(name));
    if names.is_empty() && !is_begun {
        return Ok(());
    }
    // While any data is left, an earlier release needs the other files to refuse a restored directory.
    names.sort_by_key(|name| name != "store" && !is_log(name));
    let unfinished = dir.join(UNFINISHED_DIR);
    fs.create_dir_all(&unfinished)
        .map_err(path_error("create", &unfinished))?;
    sync(fs, dir)?;
    for name in names {
        let path = dir.join(&name);
        fs.rename(&path, &unfinished.join(&name))
            .map_err(path_error("move", &path))?;
    }
    sync(fs, &unfinished)?;
    let finished = unused_path(fs, dir, "set-aside");
    fs.rename(&unfinished, &finished)
        .map_err(path_error("move", &unfinished))?;
    sync(fs, dir)?;
    warn!(dir = %finished.display(), "set this member's previous data aside; delete it when you are sure");
    Ok(())
}

fn sync<F: Fs>(fs: &F, dir: &Path) -> io::Result<()> {
    fs.sync_dir(dir).map_err(path_error("sync", dir))
}

#[cfg(test)]
mod tests {
    use raftery_fs::MemFs;

    use super::*;

    const MOVED: [(&str, &str); 4] = [
        ("/data", "store/manifest"),
        ("/data", "member.imported/snap/db"),
        ("/data", "incarnation"),
        ("/log", "wal/1.wal"),
    ];
    const KEPT: [&str; 4] = [
        "/data/member/snap/db",
        "/data/server.crt",
        "/data/set-aside-notes",
        "/log/0000000000000000-0000000000000000.wal",
    ];

    fn ordered_disk() -> MemFs {
        let fs = MemFs::new(1);
        let moved = MOVED.map(|(dir, file)| format!("{dir}/{file}"));
        let files = moved.iter().map(String::as_str).chain(KEPT);
        for path in files.chain(["/data/set-data-aside"]).map(Path::new) {
            fs.create_dir_all(path.parent().unwrap()).unwrap();
            fs.create(path).unwrap();
        }
        fs
    }

    #[test]
    fn an_interrupted_order_is_completed_and_loses_no_file() {
        let config = NodeConfig {
            data_dir: "/data".into(),
            wal_dir: Some("/log".into()),
            ..NodeConfig::default()
        };
        let whole = ordered_disk();
        let first = whole.operations();
        run_if_ordered(&whole, &config).unwrap();
        for at in first..=whole.operations() {
            let fs = ordered_disk();
            fs.fail_at(at, ErrorKind::Other);
            let _ = run_if_ordered(&fs, &config);
            fs.stop_failing();
            run_if_ordered(&fs, &config).unwrap();
            let exists = |path: &str| fs.open(Path::new(path)).is_ok();
            for (dir, file) in MOVED {
                assert!(exists(&format!("{dir}/set-aside-1/{file}")), "{at}: {file}");
                assert!(!exists(&format!("{dir}/{file}")), "{at}: {file}");
            }
            assert!(KEPT.into_iter().all(exists) && !exists("/data/set-data-aside"));
        }
    }
}
