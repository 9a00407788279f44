//! The metrics of the watch task.

use raftery_watch::WatcherCounts;

use crate::metrics::{Counter, Gauge, Metrics};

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

/// Counts the events in the queues of all streams.
#[derive(Clone, Debug)]
pub(super) struct EventMetrics {
    sent: Counter,
    pending: Gauge,
}

/// Events that count as pending until this is dropped.
#[derive(Debug)]
pub(super) struct PendingEvents(Gauge, i64);

impl EventMetrics {
    pub(super) fn new(metrics: &Metrics) -> Self {
        Self {
            sent: metrics.get(
                "etcd_debugging_mvcc_events",
                "Number of events that were sent to watchers",
            ),
            pending: metrics.get(
                "etcd_debugging_mvcc_pending_events_total",
                "Number of events that wait for their clients",
            ),
        }
    }

    pub(super) fn add(&self, count: usize) -> PendingEvents {
        self.sent.inc_by(count as u64);
        self.pending.inc_by(count as i64);
        PendingEvents(self.pending.clone(), count as i64)
    }
}

impl Drop for PendingEvents {
    fn drop(&mut self) {
        self.0.dec_by(self.1);
    }
}
