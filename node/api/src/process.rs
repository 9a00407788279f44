//! Reads the CPU time and the memory of this process from the kernel.

use std::fs::read_to_string;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use raftery_replica::memory::{container_cpu_statistics, container_limit_bytes};
use rustix::time::{ClockId, clock_gettime};

static CPU_STATISTICS: LazyLock<Option<PathBuf>> = LazyLock::new(container_cpu_statistics);

pub(crate) fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.try_into().unwrap_or_default()
}

/// Returns the time for which the CPU limit of the cgroup has stopped its processes.
pub(crate) fn throttled_time() -> Option<Duration> {
    parse_throttled_time(&read_to_string(CPU_STATISTICS.as_ref()?).ok()?)
}

pub(crate) fn resident_bytes() -> Option<u64> {
    read_bytes("/proc/self/status", "VmRSS:")
}

pub(crate) fn anonymous_bytes() -> Option<u64> {
    read_bytes("/proc/self/status", "RssAnon:")
}

/// Returns the memory limit of the cgroup, or else the memory of the host.
pub(crate) fn memory_limit_bytes() -> Option<u64> {
    container_limit_bytes().or_else(|| read_bytes("/proc/meminfo", "MemTotal:"))
}

fn read_bytes(path: &str, name: &str) -> Option<u64> {
    Some(number(&read_to_string(path).ok()?, name)? * 1024)
}

fn parse_throttled_time(statistics: &str) -> Option<Duration> {
    let version_2 = number(statistics, "throttled_usec ").map(Duration::from_micros);
    version_2.or_else(|| number(statistics, "throttled_time ").map(Duration::from_nanos))
}

/// Returns the number on the line that begins with `name`.
fn number(text: &str, name: &str) -> Option<u64> {
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_two_versions_of_cgroups_use_different_units() {
        for (statistics, millis) in [
            ("nr_throttled 9\nthrottled_usec 5000\n", Some(5)),
            ("nr_throttled 9\nthrottled_time 5000000\n", Some(5)),
            ("usage_usec 5000\n", None),
        ] {
            let expected = millis.map(Duration::from_millis);
            assert_eq!(parse_throttled_time(statistics), expected);
        }
    }
}
