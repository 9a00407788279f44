//! The memory that clients can fill.

mod budget;
mod clients;
mod connection;
mod container;
mod guests;
mod uses;

use std::path::PathBuf;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering};

use raftery_config::NodeConfig;
use raftery_state::MemoryShares;
use tracing::info;

use self::budget::Budget;
pub use self::clients::ClientMemory;
pub use self::connection::{ConnectionMemory, SocketLoan};
use self::container::MemoryFiles;
use self::uses::CONNECTION_BYTES;
pub use self::uses::{MemoryUse, STREAM_BYTES};

const MIB: u64 = 1 << 20;
/// How much larger than `--max-request-bytes` a request message may be, as in etcd.
pub const MESSAGE_OVERHEAD_BYTES_MAX: usize = 512 << 10;

static CONTAINER: LazyLock<MemoryFiles> = LazyLock::new(MemoryFiles::of_process);
/// `u64::MAX`: there is none.
static CONTAINER_LIMIT: LazyLock<AtomicU64> =
    LazyLock::new(|| CONTAINER.limit_bytes().unwrap_or(u64::MAX).into());

/// Returns the memory limit of this process's control group, if it has one. It may change while a member runs.
#[must_use]
pub fn container_limit_bytes() -> Option<u64> {
    Some(CONTAINER_LIMIT.load(Ordering::Relaxed)).filter(|bytes| *bytes < u64::MAX)
}

/// Returns the division of [`container_limit_bytes`].
#[must_use]
pub fn container_shares() -> MemoryShares {
    MemoryShares::of(CONTAINER_LIMIT.load(Ordering::Relaxed))
}

/// Reads the limit again. It stays as it is if that fails, for example for lack of file descriptors.
pub(crate) fn reread_container_limit() {
    if let Some(bytes) = CONTAINER.limit_bytes() {
        CONTAINER_LIMIT.store(bytes, Ordering::Relaxed);
    }
}

/// Returns the kernel's memory that counts towards the limit and cannot be reclaimed, such as socket buffers. Only
/// cgroup v2 reports it.
#[must_use]
pub fn container_kernel_bytes() -> Option<u64> {
    CONTAINER.kernel_bytes()
}

/// Returns the file `cpu.stat` of this process's control group, if the group has a CPU limit.
#[must_use]
pub fn container_cpu_statistics() -> Option<PathBuf> {
    container::find_cpu_statistics(container::read_file)
}

/// The memory of all pools together, which [`ClientMemory`] shares out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryPlan {
    /// `None`: each pool has a fixed size, and a single answer or revision may be larger than its pool.
    pub budget_bytes: Option<u64>,
}

impl MemoryPlan {
    /// Returns the plan for these settings and the memory limit of this process.
    #[must_use]
    pub fn new(config: &NodeConfig) -> Self {
        let budget = Budget::new(container_limit_bytes(), config.pool_memory_bytes);
        let budget_bytes = budget.map(|it| it.total);
        Self { budget_bytes }
    }

    /// Returns how many connections a port may have.
    #[must_use]
    pub fn connections_max(&self) -> u64 {
        self.budget_bytes
            .map_or(u64::MAX, |bytes| bytes / CONNECTION_BYTES)
    }

    /// Logs the budget, and where it comes from.
    pub fn log(&self, config: &NodeConfig) {
        let source = match (config.pool_memory_bytes, self.budget_bytes) {
            (flag, Some(bytes)) if flag > bytes => {
                "the container's memory limit, which has no room for --pool-memory-bytes"
            }
            (1.., _) => "--pool-memory-bytes",
            (0, Some(_)) => "the container's memory limit",
            (0, None) => "defaults, since there is no memory limit",
        };
        info!(
            source,
            container_limit_mib = container_limit_bytes().map(|bytes| bytes / MIB),
            sum_mib = self.budget_bytes.map(|bytes| bytes / MIB),
            "memory for clients"
        );
    }
}

#[cfg(test)]
mod memory_test;
