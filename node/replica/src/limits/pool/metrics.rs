//! The metrics of a pool.

use crate::metrics::{Counter, Gauge, Metrics};

/// The pools of the client port whose size follows from the memory that the member may use.
const MEMORY_POOLS: [&str; 8] = [
    "answers",
    "calls",
    "connections",
    "requests",
    "streams",
    "unread_answers",
    "watch_events",
    "watchers",
];

#[derive(Debug)]
pub(super) struct PoolMetrics {
    pub(super) size: Gauge,
    pub(super) is_memory: bool,
    pub(super) used: Gauge,
    pub(super) waiting: Gauge,
    pub(super) refused: Counter,
    pub(super) dropped: Counter,
    /// Shared by all of [`MEMORY_POOLS`]. For another pool, it isn't registered.
    pub(super) shortages: Counter,
}

impl PoolMetrics {
    pub(super) fn new(pool: &'static str, metrics: &Metrics) -> Self {
        let labels = &[("pool", pool)];
        let size = metrics.labelled(
            "raftery_pool_size",
            "Size of a pool that clients share: bytes, or a number of streams, threads or turns",
            labels,
        );
        let shortages = MEMORY_POOLS
            .contains(&pool)
            .then(|| metrics.memory_shortages());
        Self {
            size,
            is_memory: shortages.is_some(),
            shortages: shortages.unwrap_or_default(),
            used: metrics.labelled("raftery_pool_used", "How much of a pool clients hold", labels),
            waiting: metrics.labelled("raftery_pool_waiting", "Number of requests that wait for a pool", labels),
            refused: metrics.labelled(
                "raftery_pool_refused",
                "Number of requests that a pool refused, or that were cancelled while they waited for it",
                labels,
            ),
            dropped: metrics.labelled(
                "raftery_pool_dropped",
                "Number of requests that were cancelled because their clients held a part of a pool without making \
                 progress",
                labels,
            ),
        }
    }
}
