//! The metrics of the driver.

use raftery_raft::Timers;

use crate::metrics::{Counter, FloatGauge, Histogram, Metrics};
use crate::verdict_metrics::VerdictMetrics;

#[derive(Debug)]
pub(crate) struct DriverMetrics {
    pub(super) leader_changes: Counter,
    pub(super) wal_sync_seconds: Histogram,
    pub(super) malformed_messages: Counter,
    pub(super) disk_step_downs: Counter,
    pub(super) verdicts: VerdictMetrics,
    heartbeat_interval: FloatGauge,
    election_timeout: FloatGauge,
}

impl DriverMetrics {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        Self {
            leader_changes: metrics.get(
                "etcd_server_leader_changes_seen",
                "Number of leader changes seen",
            ),
            wal_sync_seconds: metrics.disk_seconds(
                "etcd_disk_wal_fsync_duration_seconds",
                "Duration of the syncs of the write-ahead log",
            ),
            malformed_messages: metrics.get(
                "raftery_peer_messages_malformed",
                "Number of messages from members that violate the protocol",
            ),
            disk_step_downs: metrics.get(
                "raftery_resignations",
                "Number of times that this member stepped down as leader because its disk stalled",
            ),
            verdicts: VerdictMetrics::new(metrics),
            heartbeat_interval: metrics.get(
                "raftery_heartbeat_interval_seconds",
                "Interval between this member's heartbeats when it leads",
            ),
            election_timeout: metrics.get(
                "raftery_election_timeout_seconds",
                "Shortest time without a heartbeat after which this member starts an election",
            ),
        }
    }

    pub(super) fn set_timers(&self, timers: Timers) {
        (self.heartbeat_interval).set(timers.heartbeat_interval.as_secs_f64());
        (self.election_timeout).set(timers.election_timeout.as_secs_f64());
    }
}
