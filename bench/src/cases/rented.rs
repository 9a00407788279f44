//! Gives a member a volume with a budget, and limited memory. Needs root and cgroup v1.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rustix::fs::{Advice, fadvise, major, minor};

pub(super) const BYTES_PER_SECOND: u64 = 125_000_000;

/// A cgroup with one process. When dropped, it lets the process go and is removed.
pub(super) struct Limit {
    group: PathBuf,
    process: u32,
}

impl Limit {
    /// Reads and writes have a budget each.
    pub(super) fn volume(process: u32, directory: &Path, operations: u64) -> Result<Self> {
        let (limit, device) = (Self::new("blkio", process)?, directory.metadata()?.dev());
        for way in ["read", "write"] {
            for (unit, budget) in [("iops", operations), ("bps", BYTES_PER_SECOND)] {
                let rule = format!("{}:{} {budget}", major(device), minor(device));
                limit.set(&format!("blkio.throttle.{way}_{unit}_device"), &rule)?;
            }
        }
        Ok(limit)
    }

    pub(super) fn memory(process: u32, bytes: u64) -> Result<Self> {
        let limit = Self::new("memory", process)?;
        limit.set("memory.limit_in_bytes", &bytes.to_string())?;
        Ok(limit)
    }

    /// Returns the bytes that the volume has moved; `way` is `Read`, `Write`, `Discard` or `Total`.
    pub(super) fn moved_bytes(&self, way: &str) -> Result<f64> {
        let text = fs::read_to_string(self.group.join("blkio.throttle.io_service_bytes"))?;
        let lines = (text.lines()).filter_map(|line| line.split_once(' ')?.1.strip_prefix(way));
        lines.map(|bytes| Ok(bytes.trim().parse::<f64>()?)).sum()
    }

    fn new(controller: &str, process: u32) -> Result<Self> {
        let group = own_group(controller)?.join(format!("raftery-bench-{process}"));
        fs::create_dir(&group)
            .with_context(|| format!("cannot create {}; run this as root", group.display()))?;
        let limit = Self { group, process };
        limit.set("cgroup.procs", &process.to_string())?;
        Ok(limit)
    }

    fn set(&self, file: &str, value: &str) -> Result<()> {
        let path = self.group.join(file);
        fs::write(&path, value)
            .with_context(|| format!("cannot write {value} to {}", path.display()))
    }
}

impl Drop for Limit {
    fn drop(&mut self) {
        // The process may have ended.
        let _ = self.set("../cgroup.procs", &self.process.to_string());
        if let Err(error) = fs::remove_dir(&self.group) {
            eprintln!("cannot remove {}: {error}", self.group.display());
        }
    }
}

/// Returns the directory of this process's cgroup.
pub(super) fn own_group(controller: &str) -> Result<PathBuf> {
    let groups = fs::read_to_string("/proc/self/cgroup")?;
    let (_, own) = (groups.lines())
        .find_map(|line| line.split_once(&format!(":{controller}:")))
        .with_context(|| format!("this case needs the controller {controller} of cgroup v1"))?;
    Ok(format!("/sys/fs/cgroup/{controller}{own}").into())
}

/// Drops all files below `path` from the page cache, as a reboot does.
pub(super) fn evict(path: &Path) -> Result<()> {
    if path.is_dir() {
        return path.read_dir()?.try_for_each(|entry| evict(&entry?.path()));
    }
    let file = File::open(path)?;
    file.sync_data()?;
    Ok(fadvise(file, 0, None, Advice::DontNeed)?)
}
