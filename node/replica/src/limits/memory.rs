//! The sizes of all pools of memory that clients can fill, in one place.

mod container;

use std::path::PathBuf;
use std::sync::LazyLock;

use raftery_config::{NodeConfig, POOL_MEMORY_BYTES_MIN};
use tracing::info;

const MIB: u64 = 1 << 20;
/// What a member takes under the heaviest load besides keys and pools: the log in memory, buffers and open
/// calls.
const WORKING_BYTES: u64 = 192 * MIB;
/// One call may be open for so many bytes of the pools.
const POOL_BYTES_PER_CALL: u64 = 32 << 10;
/// What an open stream or a waiting lock counts for, without its events.
pub const STREAM_BYTES: u64 = 16 << 10;
/// What a connection counts for, without its calls.
const CONNECTION_BYTES: u64 = 24 << 10;
/// How much larger than `--max-request-bytes` a request message may be, as in etcd.
pub const MESSAGE_OVERHEAD_BYTES_MAX: usize = 512 << 10;

static CONTAINER_LIMIT: LazyLock<Option<u64>> = LazyLock::new(container::limit_bytes);

/// Returns the memory limit of this process's control group, if it has one.
#[must_use]
pub fn container_limit_bytes() -> Option<u64> {
    *CONTAINER_LIMIT
}

/// Returns the file `cpu.stat` of this process's control group, if the group has a CPU limit.
#[must_use]
pub fn container_cpu_statistics() -> Option<PathBuf> {
    container::cpu_statistics()
}

/// The size of each pool in bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MemoryPlan {
    /// Whether the sum is a promise. Otherwise a single answer or revision may be larger than its pool.
    pub is_limited: bool,
    /// Answers that are reserved before they are read.
    pub answers: u64,
    /// Answers that can't wait for memory, such as those of small writes.
    pub unread_answers: u64,
    /// Events that watchers haven't read.
    pub watch_events: u64,
    /// The watchers themselves.
    pub watchers: u64,
    /// Requests of clients, from their first byte until they are answered.
    pub requests: u64,
    /// Open streams and waiting locks. `None`: only each connection has a limit.
    pub streams: Option<u64>,
    /// Connections. `None`: only the number of open files limits them.
    pub connections: Option<u64>,
    /// Incomplete requests on the peer port.
    pub peer_requests: u64,
    /// Incomplete requests on the admin port.
    pub admin_requests: u64,
    /// Unread pages of the ledger.
    pub ledger_pages: u64,
}

impl MemoryPlan {
    /// Returns the plan for these settings and the memory limit of this process.
    #[must_use]
    pub fn new(config: &NodeConfig) -> Self {
        Self::within(config, *CONTAINER_LIMIT)
    }

    fn within(config: &NodeConfig, container_limit: Option<u64>) -> Self {
        let derived = container_limit.map(pool_bytes_within);
        let given = Some(config.pool_memory_bytes).filter(|bytes| *bytes > 0);
        match given.or(derived) {
            Some(sum) => Self::divide(config, sum.max(POOL_MEMORY_BYTES_MIN)),
            None => Self::unlimited(config),
        }
    }

    fn unlimited(config: &NodeConfig) -> Self {
        let few_answers = config.max_response_bytes.saturating_mul(2).max(16 * MIB);
        Self {
            is_limited: false,
            answers: few_answers.min(224 * MIB),
            unread_answers: 512 * MIB,
            watch_events: few_answers.min(512 * MIB),
            watchers: 1_024 * MIB,
            requests: 1_024 * MIB,
            streams: None,
            connections: None,
            peer_requests: 64 * MIB,
            admin_requests: 64 * MIB,
            ledger_pages: 64 * MIB,
        }
    }

    fn divide(config: &NodeConfig, sum: u64) -> Self {
        // The largest request must fit, packed and unpacked.
        let message_bytes_max = (config.max_request_bytes + MESSAGE_OVERHEAD_BYTES_MAX) as u64;
        let requests = (sum / 32 * 5).max(3 * message_bytes_max).min(sum / 2);
        let part = (sum - requests) / 108;
        Self {
            is_limited: true,
            answers: 40 * part,
            unread_answers: 8 * part,
            watch_events: 24 * part,
            watchers: 12 * part,
            requests,
            streams: Some(8 * part),
            connections: Some(12 * part),
            peer_requests: 2 * part,
            admin_requests: part,
            ledger_pages: part,
        }
    }

    fn sum(&self) -> u64 {
        let Self {
            is_limited: _,
            answers,
            unread_answers,
            watch_events,
            watchers,
            requests,
            streams,
            connections,
            peer_requests,
            admin_requests,
            ledger_pages,
        } = *self;
        let of_clients = answers + unread_answers + watch_events + watchers + requests;
        let places = streams.unwrap_or(0) + connections.unwrap_or(0);
        of_clients + places + peer_requests + admin_requests + ledger_pages
    }

    /// Returns how many connections a port may have.
    #[must_use]
    pub fn connections_max(&self) -> u64 {
        self.connections
            .map_or(u64::MAX, |bytes| bytes / CONNECTION_BYTES)
    }

    /// Returns how many calls may be open besides the first ones of each connection; `None` if only each
    /// connection has a limit.
    #[must_use]
    pub fn calls_max(&self) -> Option<u64> {
        self.is_limited.then(|| self.sum() / POOL_BYTES_PER_CALL)
    }

    /// Logs the sizes, and where they come from.
    pub fn log(&self, config: &NodeConfig) {
        let source = match (config.pool_memory_bytes, self.is_limited) {
            (1.., _) => "--pool-memory-bytes",
            (0, true) => "the container's memory limit",
            (0, false) => "defaults, since there is no memory limit",
        };
        info!(
            source,
            container_limit_mib = CONTAINER_LIMIT.map(|bytes| bytes / MIB),
            sum_mib = self.sum().div_ceil(MIB),
            answers_mib = self.answers / MIB,
            unread_answers_mib = self.unread_answers / MIB,
            watch_events_mib = self.watch_events / MIB,
            watchers_mib = self.watchers / MIB,
            requests_mib = self.requests / MIB,
            streams = self.streams.map(|bytes| bytes / STREAM_BYTES),
            connections = self.connections.map(|_| self.connections_max()),
            "memory for clients"
        );
    }
}

/// Returns the pools' part of a container's limit: half of what the member's own work leaves, and at least a
/// quarter. The rest is for keys and the allocator.
fn pool_bytes_within(limit: u64) -> u64 {
    (limit.saturating_sub(WORKING_BYTES) / 2).max(limit / 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pools_add_up_to_the_flag_or_follow_the_limit() {
        for (flag_mib, limit_mib, sum_mib) in [
            (0, Some(512), 160),
            (0, Some(256), 64),
            (0, Some(20), 16),
            (100, Some(512), 100),
            (9_000, None, 9_000),
        ] {
            for max_request_bytes in [1, 10 << 20] {
                let config = NodeConfig {
                    pool_memory_bytes: flag_mib * MIB,
                    max_request_bytes,
                    ..NodeConfig::default()
                };
                let plan = MemoryPlan::within(&config, limit_mib.map(|mib| mib * MIB));
                assert!(plan.is_limited);
                assert_eq!(plan.sum().div_ceil(MIB), sum_mib);
            }
        }
        let plan = MemoryPlan::within(&NodeConfig::default(), None);
        assert!(!plan.is_limited);
        assert_eq!(plan.connections_max(), u64::MAX);
    }
}
