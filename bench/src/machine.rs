//! Describes the machine on which the benchmark runs.

use std::fs::File;
use std::io::{Seek, Write};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use raftery_rig::procfs;

/// Number of fsyncs that are measured. The median is reported.
const MEASURED_SYNCS: usize = 200;
/// Number of bytes written before each fsync.
const SYNC_BYTES: usize = 4096;

/// Properties of the machine that influence the results.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Machine {
    pub(crate) processor: String,
    pub(crate) cores: usize,
    pub(crate) memory_bytes: u64,
    pub(crate) system: String,
    pub(crate) kernel: String,
    pub(crate) file_system: String,
    /// Median time to overwrite 4 KiB of a file and call `fdatasync`, in microseconds. A
    /// write-ahead log with preallocated files does the same.
    pub(crate) sync_micros: f64,
    /// The kernel runs DAMON, which virtual machines use to give idle memory back to their host.
    #[serde(default)]
    pub(crate) runs_damon: bool,
}

impl Machine {
    /// Describes this machine. `directory` will hold the data of the measured servers.
    pub(crate) fn this(directory: &Path) -> Result<Self> {
        let (processor, cores) = procfs::processor()?;
        let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease")
            .context("cannot read the kernel release")?;
        let (file_system, _) = procfs::file_system(directory)?;
        Ok(Self {
            processor,
            cores,
            memory_bytes: procfs::memory_bytes()?,
            system: system_name(&std::fs::read_to_string("/etc/os-release").unwrap_or_default()),
            kernel: kernel.trim().to_owned(),
            file_system,
            sync_micros: measure_sync_time(directory)?.as_secs_f64() * 1e6,
            runs_damon: runs_damon()?,
        })
    }

    pub(crate) fn describe(&self) -> String {
        format!(
            "{}, {} cores, {:.0} GiB memory, {}, kernel {}, data on {} (4 KiB and fdatasync: {:.2} ms)",
            self.processor,
            self.cores,
            self.memory_bytes as f64 / f64::from(1 << 30),
            self.system,
            self.kernel,
            self.file_system,
            self.sync_micros / 1000.0
        )
    }
}

/// Today's date in UTC, such as 2026-01-31.
pub(crate) fn today() -> String {
    let now = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    now.chars().take("2026-01-01".len()).collect()
}

fn measure_sync_time(directory: &Path) -> Result<Duration> {
    let mut file: File = tempfile::tempfile_in(directory)
        .with_context(|| format!("cannot create a file in {}", directory.display()))?;
    file.write_all(&vec![0; MEASURED_SYNCS * SYNC_BYTES])?;
    file.sync_all()?;
    file.rewind()?;
    let mut took = Vec::with_capacity(MEASURED_SYNCS);
    for _ in 0..MEASURED_SYNCS {
        let began = Instant::now();
        file.write_all(&[0x5a; SYNC_BYTES])?;
        file.sync_data()?;
        took.push(began.elapsed());
    }
    took.sort();
    Ok(took[MEASURED_SYNCS / 2])
}

fn runs_damon() -> Result<bool> {
    let processes = std::fs::read_dir("/proc")?.flatten();
    let mut names = processes.filter_map(|it| std::fs::read(it.path().join("comm")).ok());
    Ok(names.any(|name| name.starts_with(b"kdamond")))
}

fn system_name(os_release: &str) -> String {
    let line = os_release
        .lines()
        .find_map(|line| line.strip_prefix("PRETTY_NAME="));
    line.map_or("Linux", |name| name.trim_matches('"'))
        .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_name_is_read_from_os_release() {
        let text = "ID=debian\nPRETTY_NAME=\"Debian GNU/Linux 12 (bookworm)\"\n";
        assert_eq!(system_name(text), "Debian GNU/Linux 12 (bookworm)");
        assert_eq!(system_name(""), "Linux");
    }
}
