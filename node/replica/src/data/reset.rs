//! Empties the data directory for a restore in place, before the node opens any port.
//!
//! The operator's order is an argument of the pod, so it also reaches a member that cannot read its data or that
//! returns much later. It is no setting: neither a file nor an environment variable can erase data.
//!
//! ```text
//! 1. rename the incarnation file to the marker    needs no free space
//! 2. delete everything else
//! 3. delete the marker                            the blank disk then gets a new incarnation
//! ```
//!
//! Each step is durable before the next. A start that finds the marker continues with step 2, even without the order.

use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::Path;

use raftery_config::{ClusterStart, NodeConfig};
use raftery_fs::{Fs, RealFs, path_error};
use raftery_wal::{LogContents, WalError};
use tracing::warn;

use super::incarnation::{self, INCARNATION_FILE};
use super::refusal::DataDirError;
use crate::data::volume::wal_dir;
use crate::error::StartError;
use crate::reserve::make_room_to_start;

const FLAG: &str = "--reset-data-of=";
const MARKER_FILE: &str = "reset-in-progress";

/// Names the data to erase. A directory that was reset matches neither list, so a repeated order does nothing.
#[derive(Debug)]
pub struct ResetOrder {
    cluster_ids: Vec<u64>,
    /// Identifies the disks whose log is missing or unreadable.
    incarnations: Vec<u64>,
}

/// The order is malformed, or this node cannot carry it out.
#[derive(Debug, thiserror::Error)]
#[error(
    "{FLAG}CLUSTER_IDS/INCARNATIONS is reserved for the operator. It takes two lists of hexadecimal IDs, requires \
     --managed, and does not support --wal-dir"
)]
pub struct InvalidOrder;

impl ResetOrder {
    /// Removes the order from the command line, and returns its text.
    pub fn take(arguments: &mut Vec<OsString>) -> Option<String> {
        let text = |argument: &OsString| Some(argument.to_str()?.strip_prefix(FLAG)?.to_owned());
        let index = arguments.iter().position(|it| text(it).is_some())?;
        text(&arguments.remove(index))
    }

    /// Reads the result of [`ResetOrder::take`].
    pub fn parse(text: &str, config: &NodeConfig) -> Result<Self, InvalidOrder> {
        let ids = |list: &str| -> Result<Vec<u64>, InvalidOrder> {
            list.split_terminator(',')
                .map(|id| u64::from_str_radix(id, 16).map_err(|_| InvalidOrder))
                .collect()
        };
        let lists = text.split_once('/').filter(|_| is_supported(config));
        let (cluster_ids, incarnations) = lists.ok_or(InvalidOrder)?;
        Ok(Self {
            cluster_ids: ids(cluster_ids)?,
            incarnations: ids(incarnations)?,
        })
    }

    /// Fails if the log is unreadable and the order does not name the disk, which may still have the old data.
    fn matches(&self, config: &NodeConfig) -> Result<bool, StartError> {
        let is_named = incarnation::read(&RealFs, &config.data_dir)
            .is_some_and(|id| self.incarnations.contains(&id));
        match LogContents::read(&RealFs, &wal_dir(config)).map_err(StartError::Wal) {
            Ok(Some(log)) => Ok(self.cluster_ids.contains(&log.state.identity.cluster_id)),
            Err(error) if !is_named || is_in_use(&error) => Err(error),
            Ok(None) | Err(_) => Ok(is_named),
        }
    }
}

/// Carries out the order if it names this data, or completes an interrupted reset.
pub fn run(config: &NodeConfig, order: Option<&ResetOrder>) -> Result<(), DataDirError> {
    let dir = &config.data_dir;
    if !(is_supported(config) && is_begun(&RealFs, dir)) {
        let Some(order) = order else { return Ok(()) };
        make_room_to_start(&RealFs, dir).map_err(path_error("make room in", dir))?;
        if !order.matches(config)? {
            return Ok(());
        }
    }
    warn!(dir = %dir.display(), "erasing the data from before the restore in place");
    Ok(erase(&RealFs, dir)?)
}

fn is_supported(config: &NodeConfig) -> bool {
    config.start == ClusterStart::Managed && config.wal_dir.is_none()
}

/// Another process has locked the log.
fn is_in_use(error: &StartError) -> bool {
    matches!(error, StartError::Wal(WalError::Io { cause, .. }) if cause.kind() == ErrorKind::WouldBlock)
}

fn is_begun<F: Fs>(fs: &F, dir: &Path) -> bool {
    fs.open_read_only(&dir.join(MARKER_FILE)).is_ok()
}

fn erase<F: Fs>(fs: &F, dir: &Path) -> io::Result<()> {
    let marker = dir.join(MARKER_FILE);
    let sync = || fs.sync_dir(dir).map_err(path_error("sync", dir));
    if !is_begun(fs, dir) {
        fs.rename(&dir.join(INCARNATION_FILE), &marker)
            .or_else(|_| fs.create(&marker).map(drop))
            .map_err(path_error("create", &marker))?;
    }
    sync()?;
    for name in fs.list(dir).map_err(path_error("list", dir))? {
        if name != MARKER_FILE && name != "lost+found" {
            remove_all(fs, &dir.join(name))?;
        }
    }
    sync()?;
    fs.remove_file(&marker)
        .map_err(path_error("remove", &marker))?;
    sync()
}

/// Removes a symbolic link without following it.
fn remove_all<F: Fs>(fs: &F, path: &Path) -> io::Result<()> {
    let Err(error) = fs.remove_file(path) else {
        return Ok(());
    };
    let names = fs.list(path).ok().filter(|_| !path.is_symlink());
    for name in names.ok_or(error).map_err(path_error("remove", path))? {
        remove_all(fs, &path.join(name))?;
    }
    fs.remove_dir(path).map_err(path_error("remove", path))
}

#[cfg(test)]
mod tests {
    use raftery_fs::{MemFs, small};

    use super::*;

    const FILES: [&str; 4] = [INCARNATION_FILE, "boots", "wal/1.wal", "store/1/1.log"];

    fn full_disk(dir: &Path) -> MemFs {
        let fs = MemFs::new(1);
        for path in FILES.map(|file| dir.join(file)) {
            fs.create_dir_all(path.parent().unwrap()).unwrap();
            small::replace(&fs, &path, b"old").unwrap();
            for parent in path.ancestors().skip(1) {
                fs.sync_dir(parent).unwrap();
            }
        }
        fs.set_capacity(Some(fs.used()));
        fs
    }

    #[test]
    fn a_crash_leaves_all_data_or_none() {
        let dir = Path::new("/data");
        let whole = full_disk(dir);
        let first = whole.operations();
        erase(&whole, dir).unwrap();
        let mut resumed = 0;
        for at in first..=whole.operations() {
            let fs = full_disk(dir);
            fs.stop_at(Some(at));
            let is_done = erase(&fs, dir).is_ok();
            for (crash, fs) in fs.crashes(8) {
                if is_begun(&fs, dir) {
                    assert!(!is_done, "the marker would erase new data: {crash}");
                    erase(&fs, dir).unwrap();
                    resumed += 1;
                }
                let exists = |file: &&str| fs.open_read_only(&dir.join(file)).is_ok();
                let is_whole = !is_done && FILES.iter().all(exists);
                let names = fs.list(dir).unwrap();
                assert!(is_whole || names.is_empty(), "at {at}, {crash}: {names:?}");
            }
        }
        assert!(resumed > FILES.len());
    }
}
