//! The memory of all clients: their pools, and the budget that sizes them.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raftery_config::NodeConfig;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::budget::{Budget, KEPT_BYTES_MIN, STALL_MIN, Usage};
use super::guests::Guests;
use super::uses::MemoryUse;
use super::{MIB, container_limit_bytes};
use crate::limits::caller::Caller;
use crate::limits::log_limit::LogLimit;
use crate::limits::pool::{Pool, Resource};
use crate::metrics::{Gauge, Metrics};

/// More calls, streams or bytes of connections than the limits on connections permit.
const UNLIMITED: u64 = 1 << 48;
/// About what the libraries and the kernel hold for a stalled connection.
const STALLED_BYTES: u64 = 128 << 10;

/// The memory of all clients of a node. With a limit, all pools borrow from one budget. Without one, each has a large
/// fixed size.
#[derive(Debug)]
pub struct ClientMemory {
    /// In the order of [`MemoryUse::ALL`].
    pools: Vec<Arc<Pool>>,
    pub(super) limited: Option<Limited>,
    used: Gauge,
    size: Gauge,
}

#[derive(Debug)]
pub(super) struct Limited {
    /// With the time of its last measurement.
    budget: Mutex<(Budget, Instant)>,
    resource: Arc<Resource>,
    pub(super) guests: Guests,
    pub(super) connections: Mutex<HashMap<Caller, Arc<Signals>>>,
    logged: LogLimit,
}

/// What the budget and a connection tell each other.
#[derive(Debug, Default)]
pub(super) struct Signals {
    /// The connection must close at once.
    pub(super) evicted: CancellationToken,
    /// Since when its client has taken nothing of what it is sent.
    pub(super) blocked_since: Mutex<Option<Instant>>,
}

impl Signals {
    fn blocked_for(&self, now: Instant) -> Duration {
        (self.blocked_since.lock()).map_or(Duration::ZERO, |since| now.duration_since(since))
    }
}

impl ClientMemory {
    /// Creates the pools for these settings and the memory limit of this process.
    #[must_use]
    pub fn new(config: &NodeConfig, metrics: &Metrics) -> Self {
        Self::within(config, container_limit_bytes(), metrics)
    }

    pub(super) fn within(config: &NodeConfig, limit: Option<u64>, metrics: &Metrics) -> Self {
        let limited =
            Budget::new(limit, config.pool_memory_bytes).map(|it| Limited::new(it, metrics));
        let pools = MemoryUse::ALL.map(|usage| {
            let rules = usage.rules();
            let pool = match &limited {
                Some(it) => Pool::part_of(
                    &it.resource,
                    usage as usize,
                    rules.name,
                    rules.unit,
                    metrics,
                ),
                None => fixed_pool(usage, config, metrics),
            };
            Arc::new(match usage {
                MemoryUse::Answers | MemoryUse::UnreadAnswers | MemoryUse::LedgerPages => {
                    pool.impatient()
                }
                _ => pool,
            })
        });
        Self {
            pools: pools.into(),
            used: metrics.get(
                "raftery_memory_clients_bytes",
                "Memory that clients hold in all pools",
            ),
            size: metrics.get(
                "raftery_memory_clients_limit_bytes",
                "Memory that the stored data and the member's own work leave for clients",
            ),
            limited,
        }
    }

    /// Returns true if the container or `--pool-memory-bytes` limits the memory.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        self.limited.is_some()
    }

    /// Returns the pool of a use.
    #[must_use]
    pub fn pool(&self, usage: MemoryUse) -> Arc<Pool> {
        Arc::clone(&self.pools[usage as usize])
    }

    /// Returns how much more clients may have now; 0 if the memory is not limited.
    pub(crate) fn free_bytes(&self) -> u64 {
        let free = |it: &Limited| it.budget_bytes().saturating_sub(it.resource.held());
        self.limited.as_ref().map_or(0, free)
    }

    /// Returns the memory of the clients that would have to give way to the stored state.
    pub(crate) fn evictable_bytes(&self) -> u64 {
        let evictable = |it: &Limited| it.resource.held().saturating_sub(KEPT_BYTES_MIN);
        self.limited.as_ref().map_or(0, evictable)
    }

    /// Resizes the pools to a new limit of the container.
    pub(crate) fn set_limit(&self, limit: Option<u64>) {
        if let Some(limited) = &self.limited {
            let (budget, _) = &mut *limited.budget.lock();
            budget.set_limit(limit);
            limited.resource.resize(budget.sizes());
        }
    }

    /// Resizes the pools to what the `stored` state and the rest of the `process` leave, and closes the connections that
    /// no longer fit.
    pub(crate) fn balance(&self, now: Instant, stored: u64, process: u64) {
        let Some(limited) = &self.limited else {
            return;
        };
        let clients = limited.resource.held();
        let (budget, measured_at) = &mut *limited.budget.lock();
        let elapsed = now.duration_since(std::mem::replace(measured_at, now));
        budget.observe(
            Usage {
                stored,
                clients,
                process,
            },
            elapsed,
        );
        limited.resource.resize(budget.sizes());
        self.used.set(clients.cast_signed());
        self.size.set(budget.for_clients().cast_signed());
        self.pools.iter().for_each(|pool| pool.report_size());
        let signals = |connection: Caller| limited.connections.lock().get(&connection).cloned();
        let goes_first = |connection| {
            signals(connection)
                .is_some_and(|it| it.blocked_for(now) >= STALL_MIN || it.evicted.is_cancelled())
        };
        let beyond = (limited.resource).connections_beyond(budget.kept_max(), &goes_first);
        let mut closing = Vec::from_iter(beyond.into_iter().filter_map(signals));
        if let Some((bytes, stall_min)) = budget.shortage(process) {
            closing.extend(limited.stalled(now, bytes.div_ceil(STALLED_BYTES), stall_min));
            limited.resource.reclaim(now, bytes, stall_min);
        }
        for open in closing.iter().filter(|it| !it.evicted.is_cancelled()) {
            open.evicted.cancel();
            self.pool(MemoryUse::Connections).count_drop();
            if limited.logged.allows("closed") {
                warn!(
                    stored_mib = stored >> 20,
                    process_mib = process >> 20,
                    "not enough memory: closing client connections; raise the memory limit, or delete keys and compact"
                );
            }
        }
    }
}

impl Limited {
    fn new(budget: Budget, metrics: &Metrics) -> Self {
        Self {
            resource: Resource::new(budget.sizes()),
            budget: Mutex::new((budget, Instant::now())),
            guests: Guests::new(metrics),
            connections: Mutex::default(),
            logged: LogLimit::default(),
        }
    }

    /// Returns up to `count` connections that have been blocked longest, but at least for `stall_min`.
    fn stalled(&self, now: Instant, count: u64, stall_min: Duration) -> Vec<Arc<Signals>> {
        let is_stalled = |it: &&Arc<Signals>| it.blocked_for(now) >= stall_min;
        let mut stalled =
            Vec::from_iter(self.connections.lock().values().filter(is_stalled).cloned());
        stalled.sort_by_cached_key(|it| Reverse(it.blocked_for(now)));
        stalled.truncate(count as usize);
        stalled
    }

    pub(super) fn budget_bytes(&self) -> u64 {
        self.budget.lock().0.for_clients()
    }
}

fn fixed_pool(usage: MemoryUse, config: &NodeConfig, metrics: &Metrics) -> Pool {
    let name = usage.rules().name;
    let few_answers = config.max_response_bytes.saturating_mul(2).max(16 * MIB);
    let (answers, events) = (few_answers.min(224 * MIB), few_answers.min(512 * MIB));
    let shared = |size| Pool::shared(name, size, metrics);
    match usage {
        // Two clients can have answers of any size at the same time.
        MemoryUse::Answers => shared(answers).counting_at_most(answers / 8 * 3),
        // However large a revision is, several fit.
        MemoryUse::WatchEvents => shared(events).counting_at_most(events / 8),
        MemoryUse::Watchers | MemoryUse::Requests => shared(1_024 * MIB),
        MemoryUse::Calls | MemoryUse::Streams | MemoryUse::Connections | MemoryUse::SendBuffers => {
            shared(UNLIMITED)
        }
        MemoryUse::PeerRequests | MemoryUse::AdminRequests => shared(64 * MIB),
        MemoryUse::UnreadAnswers => Pool::in_turns(name, 512 * MIB, metrics),
        MemoryUse::LedgerPages => Pool::in_turns(name, 64 * MIB, metrics),
    }
}
