//! Measures how much other work disturbs a benchmark.

use std::fmt;
use std::fs;
use std::time::Instant;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

/// The flag of kernel threads in `/proc/PID/stat`. They do the benchmark's own I/O.
const PF_KTHREAD: u64 = 0x0020_0000;
/// A shorter period counts as this long, because one clock tick would be a large share of it.
const PERIOD_SECONDS_MIN: f64 = 2.0;

#[derive(Clone, Copy, Default, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Noise {
    /// The CPU time of other processes, in percent of one core.
    pub(crate) foreign_percent: f64,
    /// The time that the hypervisor withheld, in percent of all cores.
    pub(crate) steal_percent: f64,
}

/// Counters in clock ticks. Read them only while this process has no children, which would count as foreign.
pub(crate) struct Counters {
    at: Instant,
    foreign: u64,
    steal_per_core: f64,
}

impl Noise {
    pub(crate) fn exceeds(self, limit: Self) -> bool {
        self.foreign_percent > limit.foreign_percent || self.steal_percent > limit.steal_percent
    }

    pub(crate) fn max(self, other: Self) -> Self {
        Self {
            foreign_percent: self.foreign_percent.max(other.foreign_percent),
            steal_percent: self.steal_percent.max(other.steal_percent),
        }
    }
}

impl fmt::Display for Noise {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            to,
            "other processes used {:.1} % of a core, and steal time was {:.1} %",
            self.foreign_percent, self.steal_percent
        )
    }
}

impl Counters {
    pub(crate) fn now() -> Result<Self> {
        let ids = fs::read_dir("/proc")?
            .flatten()
            .filter_map(|it| it.file_name().to_str()?.parse::<u32>().ok());
        let others = ids.filter(|id| *id != std::process::id());
        let stats = others.filter_map(|id| fs::read(format!("/proc/{id}/stat")).ok());
        Ok(Self {
            at: Instant::now(),
            foreign: stats
                .filter_map(|it| process_ticks(&String::from_utf8_lossy(&it)))
                .sum(),
            steal_per_core: steal_per_core(&fs::read_to_string("/proc/stat")?)
                .context("/proc/stat has no steal time")?,
        })
    }

    pub(crate) fn noise_since(&self) -> Result<Noise> {
        let now = Self::now()?;
        let seconds = (now.at - self.at).as_secs_f64().max(PERIOD_SECONDS_MIN);
        let percent = 100.0 / seconds / rustix::param::clock_ticks_per_second() as f64;
        Ok(Noise {
            foreign_percent: now.foreign.saturating_sub(self.foreign) as f64 * percent,
            steal_percent: (now.steal_per_core - self.steal_per_core) * percent,
        })
    }
}

/// Returns the CPU time of a process and of its exited children, so that short processes between two readings count.
fn process_ticks(stat: &str) -> Option<u64> {
    let fields = Vec::from_iter(stat.rsplit_once(')')?.1.split_whitespace());
    let field = |at: usize| fields.get(at)?.parse::<u64>().ok();
    match field(6)? & PF_KTHREAD {
        0 => (11..15).map(field).sum(),
        _ => None,
    }
}

fn steal_per_core(stat: &str) -> Option<f64> {
    let mut lines = stat.lines().filter(|line| line.starts_with("cpu"));
    let total: f64 = lines.next()?.split_whitespace().nth(8)?.parse().ok()?;
    Some(total / lines.count().max(1) as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exited_children_count_and_kernel_threads_do_not() {
        let stat =
            |flags: u64| format!("42 (a) b) S 1 42 42 0 -1 {flags} 1 2 3 4 100 20 3 4000 20 0");
        assert_eq!(process_ticks(&stat(0x0040_0100)), Some(4123));
        assert_eq!(process_ticks(&stat(0x0020_8040)), None);
    }

    #[test]
    fn steal_time_is_the_mean_of_the_cores() {
        assert_eq!(
            steal_per_core("cpu  1 2 3 4 5 6 7 80 9 10\ncpu0 1\ncpu1 1\nintr 5\n"),
            Some(40.0)
        );
    }
}
