//! The metrics of the driver.

use raftery_behaviour::Felt;
use raftery_driver::{Observed, Shedding};
use raftery_raft::{ShortcutCounts, Timers};

use crate::metrics::verdict_metrics::VerdictMetrics;
use crate::metrics::{Counter, FloatGauge, Gauge, Histogram, Metrics};

#[derive(Debug)]
pub(crate) struct DriverMetrics {
    leader_changes: Counter,
    pub(super) wal_sync_seconds: Histogram,
    pub(super) malformed_messages: Counter,
    disk_step_downs: Counter,
    verdicts: VerdictMetrics,
    heartbeat_interval: FloatGauge,
    election_timeout: FloatGauge,
    write_window: Gauge,
    queued_writes: Counter,
    hand_overs: Counter,
    early_commits: Counter,
    reads_without_round: Counter,
    shedding: Gauge,
    shedding_delay: FloatGauge,
    shedding_usual_delay: FloatGauge,
}

impl DriverMetrics {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        Self {
            leader_changes: metrics.get(
                "etcd_server_leader_changes_seen",
                "Number of leader changes seen",
            ),
            wal_sync_seconds: metrics.wal_sync_seconds(),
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
            write_window: metrics.get(
                "raftery_write_window_bytes",
                "Limit on the bytes of writes in flight to a majority; it applies separately to small and to large writes",
            ),
            queued_writes: metrics.get(
                "raftery_writes_queued",
                "Number of writes that waited for their turn because the window was full",
            ),
            hand_overs: metrics.get(
                "raftery_hand_overs",
                "Number of leader transfers that this member started because it was slow",
            ),
            early_commits: metrics.get(
                "raftery_early_commits",
                "Number of entries that this member committed as a follower before the leader reported the commit",
            ),
            reads_without_round: metrics.get(
                "raftery_follower_reads_without_round",
                "Number of read requests of followers that this member confirmed as the leader without a round of heartbeats",
            ),
            shedding: metrics.get(
                "raftery_shedding_clients",
                "1 while this member asks its clients to connect to another one",
            ),
            shedding_delay: metrics.get(
                "raftery_shedding_delay_seconds",
                "Latency of this member's clients, while it sheds clients because of that latency",
            ),
            shedding_usual_delay: metrics.get(
                "raftery_shedding_usual_delay_seconds",
                "Latency of clients at the other followers, while this member sheds clients because of its own latency",
            ),
        }
    }

    pub(super) fn count(&self, observed: Observed) {
        match observed {
            Observed::LeaderChanged => _ = self.leader_changes.inc(),
            Observed::SteppedDown => _ = self.disk_step_downs.inc(),
            Observed::Timers(timers) => self.set_timers(timers),
            Observed::Judged(points) => self.verdicts.record(points),
            Observed::WriteQueued => _ = self.queued_writes.inc(),
            Observed::HandedOver => _ = self.hand_overs.inc(),
            Observed::Confirmed(_) | Observed::LeasesRestarted => {}
        }
    }

    pub(super) fn set_shedding(&self, shedding: Option<Shedding>) {
        let felt = match shedding {
            Some(Shedding::Slow(felt)) => felt,
            Some(Shedding::Behind) | None => Felt::default(),
        };
        self.shedding.set(shedding.is_some().into());
        self.shedding_delay.set(felt.delay_micros as f64 / 1e6);
        (self.shedding_usual_delay).set(felt.usual_micros as f64 / 1e6);
    }

    pub(super) fn set_shortcuts(&self, counts: ShortcutCounts) {
        for (counter, total) in [
            (&self.early_commits, counts.early_commits),
            (&self.reads_without_round, counts.reads_without_round),
        ] {
            counter.inc_by(total.saturating_sub(counter.get()));
        }
    }

    pub(super) fn set_write_window(&self, bytes: usize) {
        (self.write_window).set(i64::try_from(bytes).unwrap_or(i64::MAX));
    }

    pub(super) fn set_timers(&self, timers: Timers) {
        (self.heartbeat_interval).set(timers.heartbeat_interval.as_secs_f64());
        (self.election_timeout).set(timers.election_timeout.as_secs_f64());
    }
}
