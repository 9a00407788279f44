//! The metrics of the pools that clients share.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// The metrics of one pool.
#[derive(Debug)]
pub(crate) struct PoolMetrics {
    pub(crate) used: Gauge,
    pub(crate) waiting: Gauge,
    pub(crate) refused: Counter,
    pub(crate) dropped: Counter,
}

#[derive(Debug, Default)]
pub(super) struct PoolFamilies {
    size: Family<PoolLabel, Gauge>,
    used: Family<PoolLabel, Gauge>,
    waiting: Family<PoolLabel, Gauge>,
    refused: Family<PoolLabel, Counter>,
    dropped: Family<PoolLabel, Counter>,
}

#[derive(Clone, PartialEq, Eq, Debug, Hash, EncodeLabelSet)]
struct PoolLabel {
    pool: &'static str,
}

impl PoolFamilies {
    pub(super) fn register(&self, registry: &mut Registry) {
        for (name, help, gauges) in [
            (
                "raftery_pool_size",
                "Size of a pool that clients share: bytes, or a number of streams, threads or turns",
                &self.size,
            ),
            (
                "raftery_pool_used",
                "How much of a pool clients hold",
                &self.used,
            ),
            (
                "raftery_pool_waiting",
                "Number of requests that wait for a pool",
                &self.waiting,
            ),
        ] {
            registry.register(name, help, gauges.clone());
        }
        registry.register(
            "raftery_pool_refused",
            "Number of requests that a pool refused, or that ended while they waited for it",
            self.refused.clone(),
        );
        registry.register(
            "raftery_pool_dropped",
            "Number of calls that were ended because their clients held a part of a pool without progress",
            self.dropped.clone(),
        );
    }

    pub(super) fn of(&self, pool: &'static str, size: i64) -> PoolMetrics {
        let label = PoolLabel { pool };
        self.size.get_or_create(&label).set(size);
        PoolMetrics {
            used: self.used.get_or_create_owned(&label),
            waiting: self.waiting.get_or_create_owned(&label),
            refused: self.refused.get_or_create_owned(&label),
            dropped: self.dropped.get_or_create_owned(&label),
        }
    }
}
