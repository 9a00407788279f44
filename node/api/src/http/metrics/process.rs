//! The metrics of the process, with the names that Prometheus's clients give them.

use std::sync::LazyLock;
use std::time::{SystemTime, UNIX_EPOCH};

use raftery_replica::metrics::{FloatCounter, Metrics};
use rustix::process::{Resource, getrlimit};

use crate::process;

/// The first port for HTTP reads this, right after the start.
pub(crate) static STARTED_UNIX_S: LazyLock<u64> = LazyLock::new(|| {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH);
    since_1970.unwrap_or_default().as_secs()
});

#[rustfmt::skip]
pub(super) fn read(page: &Metrics) {
    page.get::<FloatCounter>("process_cpu_seconds", "CPU time in seconds").inc_by(process::cpu_time().as_secs_f64());
    page.set("process_start_time_seconds", "Start time in seconds since 1970", *STARTED_UNIX_S);
    page.set("process_max_fds", "Limit on open file descriptors", getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX));
    if let Some(bytes) = process::resident_bytes() {
        page.set("process_resident_memory_bytes", "Resident memory size in bytes", bytes);
    }
    if let Ok(files) = std::fs::read_dir("/proc/self/fd") {
        page.set("process_open_fds", "Open file descriptors", files.count());
    }
}
