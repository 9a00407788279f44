//! The metrics of the watch task.

use raftery_watch::WatcherCounts;

use crate::metrics::{Gauge, Metrics};

#[derive(Debug)]
pub(super) struct WatchMetrics {
    streams: Gauge,
    watchers: Gauge,
    lagging: Gauge,
}

impl WatchMetrics {
    pub(super) fn new(metrics: &Metrics) -> Self {
        Self {
            streams: metrics.get("etcd_debugging_mvcc_watch_stream_total", "Number of open watch streams"),
            watchers: metrics.get("etcd_debugging_mvcc_watcher_total", "Number of watchers"),
            lagging: metrics.get(
                "etcd_debugging_mvcc_slow_watcher_total",
                "Number of watchers that read the history, because they started in the past or their clients are slow",
            ),
        }
    }

    pub(super) fn set(&self, counts: WatcherCounts) {
        self.streams.set(counts.streams as i64);
        self.watchers.set(counts.watchers as i64);
        self.lagging.set(counts.lagging as i64);
    }
}
