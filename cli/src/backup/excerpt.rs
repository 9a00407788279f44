//! The hidden `raftery backup excerpt`, which `history` and `rewind` run in a backup pod.
//!
//! It shares its container with the running backup. So it writes no file, yields the CPU, and exits before the
//! container runs out of memory, at which point the kernel may kill all of the container's processes.

use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, thread};

use anyhow::{Context, Result, ensure};
use raftery_backup::{IfAbsent, Workplace, excerpt};

use super::shared;
use crate::args::FileArgs;
use crate::progress::Progress;

const CGROUP: &str = "/sys/fs/cgroup";
/// The free memory that the command needs to start, and to continue.
const START_BYTES: u64 = 64 << 20;
const RESERVE_BYTES: u64 = 24 << 20;
const CHECK_PERIOD: Duration = Duration::from_millis(5);
const NO_MEMORY: &str = "the backup pod has too little free memory to read the backup while it writes it. Try again, \
    raise the limit in spec.backup.resources, or read the backup directly with --backup URL";

pub(super) async fn run(url: &str, query: &str, files: &FileArgs) -> Result<()> {
    let query = serde_json::from_str(query)
        .context("cannot parse the request; use the same version of raftery as the backup pod")?;
    protect_backup()?;
    let bucket = shared::open(url, files.key_file.as_deref(), IfAbsent::Fail)?;
    Progress::during(async |progress| {
        let place = Workplace::without_files(Arc::new(progress.clone()));
        Box::pin(excerpt::write(&bucket, &place, &query, io::stdout())).await
    })
    .await
}

fn protect_backup() -> Result<()> {
    // Where the kernel kills single processes, it takes this one first. The checks below work without that.
    let _ = fs::write("/proc/self/oom_score_adj", "1000");
    let Some(free) = free_bytes(Path::new(CGROUP)) else {
        return Ok(());
    };
    ensure!(free >= START_BYTES, NO_MEMORY);
    thread::spawn(|| {
        while free_bytes(Path::new(CGROUP)).is_none_or(|free| free >= RESERVE_BYTES) {
            thread::sleep(CHECK_PERIOD);
        }
        // The exit code reports the failure even if nobody reads the message.
        let _ = writeln!(io::stderr(), "raftery: {NO_MEMORY}");
        std::process::exit(1);
    });
    Ok(())
}

/// Returns the limit of a cgroup of version 2 or 1, less the memory that the kernel cannot reclaim.
fn free_bytes(cgroup: &Path) -> Option<u64> {
    let read = |names: [&str; 2]| {
        names
            .iter()
            .find_map(|it| fs::read_to_string(cgroup.join(it)).ok())
    };
    let limit: u64 = read(["memory.max", "memory/memory.limit_in_bytes"])?
        .trim()
        .parse()
        .ok()?;
    let statistics = read(["memory.stat", "memory/memory.stat"])?;
    let used = statistics
        .lines()
        .filter_map(|line| match line.split_once(' ')? {
            ("anon" | "rss" | "shmem" | "sock", bytes) => bytes.parse::<u64>().ok(),
            _ => None,
        });
    Some(limit.saturating_sub(used.sum()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_cache_counts_as_free_memory() -> Result<()> {
        let dir = tempfile::tempdir()?;
        let write = |name, text| fs::write(dir.path().join(name), text);
        fs::create_dir(dir.path().join("memory"))?;
        write("memory/memory.limit_in_bytes", "100\n")?;
        write("memory/memory.stat", "cache 60\nrss 30\ntotal_rss 30\n")?;
        assert_eq!(free_bytes(dir.path()), Some(70));
        write("memory.max", "200\n")?;
        write("memory.stat", "anon 40\nfile 150\nshmem 5\nanon_thp 20\n")?;
        assert_eq!(free_bytes(dir.path()), Some(155));
        write("memory.max", "max\n")?;
        assert_eq!(free_bytes(dir.path()), None);
        Ok(())
    }
}
