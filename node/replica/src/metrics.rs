//! The node's metrics. Where etcd has the same metric, the name is etcd's, so that its dashboards and
//! tools work. The other names begin with `raftery_`. All labels have a fixed set of values.

mod pools;

use std::fmt::{self, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use prometheus_client::encoding::text::encode_registry;
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue, LabelValueEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;
use raftery_config::{ETCD_VERSION, VERSION};
use raftery_raft::LogId;
use raftery_raft::Timers;
use raftery_watch::WatcherCounts;

use self::pools::PoolFamilies;
pub(crate) use self::pools::PoolMetrics;

/// A duration in seconds.
type Seconds = Gauge<f64, AtomicU64>;

/// All metrics. Counters are updated as events happen. The values that mirror the node's state are set
/// just before the metrics are encoded.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    leader_changes: Counter,
    wal_sync_seconds: Histogram,
    dropped_messages: Counter,
    malformed_messages: Counter,
    refused_peers: Counter,
    refused_snapshots: Counter,
    disk_step_downs: Counter,
    quota_compactions: Counter,
    heartbeat_interval: Seconds,
    election_timeout: Seconds,
    verdict_points: Gauge,
    verdicts: Family<VerdictKindLabel, Counter>,
    connections: Family<PortLabel, Gauge>,
    opening_connections: Family<PortLabel, Gauge>,
    refused_connections: Family<PortLabel, Counter>,
    pools: PoolFamilies,
    tls: TlsMetrics,
    watch: WatchMetrics,
    process: ProcessMetrics,
    mirrored: MirroredMetrics,
}

/// The metrics of one port.
#[derive(Clone, Debug)]
pub struct PortMetrics {
    /// The open connections.
    pub connections: Gauge,
    /// Those of them that haven't completed their handshake or sent their first bytes.
    pub opening_connections: Gauge,
    /// Connections that were refused because too many others were open.
    pub refused_connections: Counter,
    /// TLS handshakes that one of the two sides refused.
    pub refused_handshakes: Counter,
}

/// The values that mirror the node's state; see [`Metrics::mirror`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct MetricsSnapshot {
    /// Whether a leader is known.
    pub has_leader: bool,
    /// Whether this member is the leader.
    pub is_leader: bool,
    /// Whether this member is a learner.
    pub is_learner: bool,
    /// This member's term.
    pub term: u64,
    /// The last entry in this member's log.
    pub last_entry: LogId,
    /// This member's commit index.
    pub commit_index: u64,
    /// This member's applied index.
    pub applied_index: u64,
    /// Bytes of keys and values in the store.
    pub db_bytes: u64,
    /// The size of the store's files.
    pub store_file_bytes: u64,
    /// Whether this member has caught up with its cluster.
    pub is_caught_up: bool,
    /// The value of `--quota-backend-bytes`.
    pub quota_bytes: u64,
    /// The number of leases.
    pub leases: u64,
    /// The cluster version; 0 if the node has no identity yet.
    pub cluster_version: u32,
    /// The revision of users and roles.
    pub auth_revision: u64,
    /// This member's slow score.
    pub score: i64,
    /// This member's fast score; 0 if it hasn't been judged yet.
    pub fast_score: i64,
    /// The Raft index of the ledger's newest batch.
    pub ledger_last_index: u64,
    /// The Raft index of the newest batch that is known to be exported.
    pub ledger_exported_index: u64,
    /// The number of batches that wait for export.
    pub ledger_pending: u64,
    /// Whether the export fails at the moment.
    pub ledger_is_failing: bool,
    /// The number of batches that were dropped before their export.
    pub ledger_lost: u64,
}

#[derive(Debug, Default)]
struct MirroredMetrics {
    has_leader: Gauge,
    is_leader: Gauge,
    is_learner: Gauge,
    term: Gauge,
    last_term: Gauge,
    last_index: Gauge,
    committed: Counter,
    applied: Counter,
    db_bytes: Gauge,
    store_file_bytes: Gauge,
    is_caught_up: Gauge,
    quota_bytes: Gauge,
    leases: Gauge,
    cluster_version: Gauge,
    auth_revision: Gauge,
    score: Gauge,
    fast_score: Gauge,
    ledger_last_index: Gauge,
    ledger_exported_index: Gauge,
    ledger_pending: Gauge,
    ledger_is_failing: Gauge,
    ledger_lost: Gauge,
}

#[derive(Debug, Default)]
struct TlsMetrics {
    days_left: Family<PortLabel, Gauge<f64, AtomicU64>>,
    reload_failing: Family<PortLabel, Gauge>,
    refused_handshakes: Family<PortLabel, Counter>,
}

#[derive(Debug, Default)]
struct WatchMetrics {
    streams: Gauge,
    watchers: Gauge,
    lagging: Gauge,
}

#[derive(Debug, Default)]
struct ProcessMetrics {
    resident_bytes: Gauge,
    open_files: Gauge,
    started: Gauge,
}

/// `client`, `client-http`, `peer`, `admin`, `metrics` or `probe`.
#[derive(Clone, PartialEq, Eq, Debug, Hash, EncodeLabelSet)]
struct PortLabel {
    port: &'static str,
}

#[derive(Clone, PartialEq, Eq, Debug, Hash, EncodeLabelSet)]
struct VerdictKindLabel {
    kind: VerdictKind,
}

/// The sign of a verdict's points.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
enum VerdictKind {
    Reward,
    Neutral,
    Penalty,
}

impl EncodeLabelValue for VerdictKind {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> Result<(), fmt::Error> {
        let name = match self {
            Self::Reward => "reward",
            Self::Neutral => "neutral",
            Self::Penalty => "penalty",
        };
        EncodeLabelValue::encode(&name, encoder)
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// Creates all metrics, with the value zero.
    #[must_use]
    pub fn new() -> Self {
        let mut metrics = Self {
            registry: Registry::default(),
            leader_changes: Counter::default(),
            // etcd's buckets: 1 ms to 8 s.
            wal_sync_seconds: Histogram::new(exponential_buckets(0.001, 2.0, 14)),
            dropped_messages: Counter::default(),
            malformed_messages: Counter::default(),
            refused_peers: Counter::default(),
            refused_snapshots: Counter::default(),
            disk_step_downs: Counter::default(),
            quota_compactions: Counter::default(),
            heartbeat_interval: Seconds::default(),
            election_timeout: Seconds::default(),
            verdict_points: Gauge::default(),
            verdicts: Family::default(),
            connections: Family::default(),
            opening_connections: Family::default(),
            refused_connections: Family::default(),
            pools: PoolFamilies::default(),
            tls: TlsMetrics::default(),
            watch: WatchMetrics::default(),
            process: ProcessMetrics::default(),
            mirrored: MirroredMetrics::default(),
        };
        for kind in [
            VerdictKind::Reward,
            VerdictKind::Neutral,
            VerdictKind::Penalty,
        ] {
            // Create the label values now, so that dashboards show zero instead of no data.
            drop(metrics.verdicts.get_or_create(&VerdictKindLabel { kind }));
        }
        let started = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        metrics.process.started.set(to_i64(started.as_secs()));
        metrics.register_counted();
        metrics.register_tls();
        metrics.pools.register(&mut metrics.registry);
        metrics.register_mirrored();
        metrics
    }

    fn register_counted(&mut self) {
        let Self {
            registry,
            process,
            watch,
            ..
        } = self;
        let build = Info::new(vec![("version", VERSION)]);
        registry.register("raftery_build", "The version of this program", build);
        let version = Gauge::<i64>::default();
        version.set(1);
        registry
            .sub_registry_with_label(("server_version".into(), ETCD_VERSION.into()))
            .register(
                "etcd_server_version",
                "The version of the etcd API that this program serves",
                version,
            );
        // The registry adds `_total` to counters' names.
        for (name, help, counter) in [
            (
                "etcd_server_leader_changes_seen",
                "Number of leader changes seen",
                &self.leader_changes,
            ),
            (
                "raftery_peer_messages_dropped",
                "Number of messages between members that were dropped because a queue was full",
                &self.dropped_messages,
            ),
            (
                "raftery_peer_messages_malformed",
                "Number of messages from members that violate the protocol",
                &self.malformed_messages,
            ),
            (
                "raftery_peers_refused",
                "Number of refused peer connections: from another cluster, for another member, or malformed",
                &self.refused_peers,
            ),
            (
                "raftery_snapshots_refused",
                "Number of snapshots not received: interrupted, truncated, or with a wrong checksum",
                &self.refused_snapshots,
            ),
            (
                "raftery_resignations",
                "Number of times that this member stepped down as leader because its disk stalled",
                &self.disk_step_downs,
            ),
            (
                "raftery_quota_compactions",
                "Number of times that this member, as leader, compacted to stay below the quota",
                &self.quota_compactions,
            ),
        ] {
            registry.register(name, help, counter.clone());
        }
        registry.register(
            "etcd_disk_wal_fsync_duration_seconds",
            "Duration of the syncs of the write-ahead log",
            self.wal_sync_seconds.clone(),
        );
        for (name, help, gauge) in [
            (
                "raftery_heartbeat_interval_seconds",
                "Interval between this member's heartbeats when it leads",
                &self.heartbeat_interval,
            ),
            (
                "raftery_election_timeout_seconds",
                "Shortest time without a heartbeat after which this member starts an election",
                &self.election_timeout,
            ),
        ] {
            registry.register(name, help, gauge.clone());
        }
        registry.register(
            "raftery_verdicts",
            "Number of verdicts on this member by kind",
            self.verdicts.clone(),
        );
        registry.register(
            "raftery_connections",
            "Number of open connections by port",
            self.connections.clone(),
        );
        registry.register(
            "raftery_connections_opening",
            "Number of connections that haven't completed their handshake or sent their first bytes, by port",
            self.opening_connections.clone(),
        );
        registry.register(
            "raftery_connections_refused",
            "Number of connections that were refused because too many others were open, by port",
            self.refused_connections.clone(),
        );
        for (name, help, gauge) in [
            (
                "raftery_verdict_points",
                "Points of the last verdict on this member",
                &self.verdict_points,
            ),
            (
                "process_resident_memory_bytes",
                "Resident memory size in bytes",
                &process.resident_bytes,
            ),
            (
                "process_open_fds",
                "Open file descriptors",
                &process.open_files,
            ),
            (
                "process_start_time_seconds",
                "Start time in seconds since 1970",
                &process.started,
            ),
            (
                "etcd_debugging_mvcc_watch_stream_total",
                "Number of open watch streams",
                &watch.streams,
            ),
            (
                "etcd_debugging_mvcc_watcher_total",
                "Number of watchers",
                &watch.watchers,
            ),
            (
                "etcd_debugging_mvcc_slow_watcher_total",
                "Number of watchers that read the history, because they started in the past or their clients are slow",
                &watch.lagging,
            ),
        ] {
            registry.register(name, help, gauge.clone());
        }
    }

    fn register_tls(&mut self) {
        let Self { registry, tls, .. } = self;
        registry.register(
            "raftery_tls_certificate_days_left",
            "Days until the certificate in use expires, by port; negative after that",
            tls.days_left.clone(),
        );
        registry.register(
            "raftery_tls_reload_failing",
            "1 while a TLS file can't be used and its previous content stays in use, by port",
            tls.reload_failing.clone(),
        );
        registry.register(
            "raftery_tls_handshakes_refused",
            "Number of refused TLS handshakes by port",
            tls.refused_handshakes.clone(),
        );
    }

    fn register_mirrored(&mut self) {
        let Self {
            registry, mirrored, ..
        } = self;
        for (name, help, counter) in [
            (
                "etcd_server_proposals_committed",
                "The commit index",
                &mirrored.committed,
            ),
            (
                "etcd_server_proposals_applied",
                "The applied index",
                &mirrored.applied,
            ),
        ] {
            registry.register(name, help, counter.clone());
        }
        for (name, help, gauge) in [
            (
                "etcd_server_has_leader",
                "1 if a leader is known",
                &mirrored.has_leader,
            ),
            (
                "etcd_server_is_leader",
                "1 if this member leads",
                &mirrored.is_leader,
            ),
            (
                "etcd_server_is_learner",
                "1 if this member is a learner",
                &mirrored.is_learner,
            ),
            ("raftery_term", "The term", &mirrored.term),
            (
                "raftery_log_last_term",
                "The term of the last entry in the log",
                &mirrored.last_term,
            ),
            (
                "raftery_log_last_index",
                "The index of the last entry in the log",
                &mirrored.last_index,
            ),
            (
                "etcd_mvcc_db_total_size_in_bytes",
                "Bytes of keys and values with their history",
                &mirrored.db_bytes,
            ),
            (
                "raftery_store_file_bytes",
                "Size of the store's files, including records that wait to be reclaimed",
                &mirrored.store_file_bytes,
            ),
            (
                "raftery_caught_up",
                "1 if this member has caught up with its cluster and keeps up, else 0",
                &mirrored.is_caught_up,
            ),
            (
                "etcd_server_quota_backend_bytes",
                "Bytes of keys and values at which puts are refused",
                &mirrored.quota_bytes,
            ),
            (
                "raftery_leases",
                "The leases that exist; a cluster may have 1,000,000",
                &mirrored.leases,
            ),
            (
                "raftery_cluster_version",
                "The cluster version: which kinds of log entries and scoring rules are in use",
                &mirrored.cluster_version,
            ),
            (
                "etcd_debugging_auth_revision",
                "The revision of users and roles",
                &mirrored.auth_revision,
            ),
            (
                "raftery_score",
                "This member's slow score, -1000 to 1000: its behaviour over a long time",
                &mirrored.score,
            ),
            (
                "raftery_fast_score",
                "This member's fast score, 1 to 100: how slow it is at present",
                &mirrored.fast_score,
            ),
            (
                "raftery_ledger_last_index",
                "Raft index of the newest batch of the ledger",
                &mirrored.ledger_last_index,
            ),
            (
                "raftery_ledger_exported_index",
                "Raft index of the newest batch that is known to be exported",
                &mirrored.ledger_exported_index,
            ),
            (
                "raftery_ledger_pending",
                "Number of ledger batches that wait for export",
                &mirrored.ledger_pending,
            ),
            (
                "raftery_ledger_export_failing",
                "1 while exporting the ledger fails",
                &mirrored.ledger_is_failing,
            ),
            (
                "raftery_ledger_lost",
                "Number of ledger batches that were dropped before their export",
                &mirrored.ledger_lost,
            ),
        ] {
            registry.register(name, help, gauge.clone());
        }
    }

    /// Counts a change of the leader.
    pub fn count_leader_change(&self) {
        self.leader_changes.inc();
    }

    pub(crate) fn count_quota_compaction(&self) {
        self.quota_compactions.inc();
    }

    /// Records the duration of a sync of the write-ahead log.
    pub fn observe_wal_sync(&self, took: Duration) {
        self.wal_sync_seconds.observe(took.as_secs_f64());
    }

    /// Counts that this member stepped down as leader because its disk stalled.
    pub fn count_disk_step_down(&self) {
        self.disk_step_downs.inc();
    }

    /// Sets the timers that this member uses.
    pub fn set_timers(&self, timers: Timers) {
        let Timers {
            heartbeat_interval,
            election_timeout,
        } = timers;
        self.heartbeat_interval
            .set(heartbeat_interval.as_secs_f64());
        self.election_timeout.set(election_timeout.as_secs_f64());
    }

    /// Counts a dropped message to or from another member.
    pub fn count_dropped_message(&self) {
        self.dropped_messages.inc();
    }

    /// Counts a message of another member that violates the protocol.
    pub fn count_malformed_message(&self) {
        self.malformed_messages.inc();
    }

    /// Counts a refused connection of a peer.
    pub fn count_refused_peer(&self) {
        self.refused_peers.inc();
    }

    /// Counts a snapshot that this member refused or couldn't receive.
    pub fn count_refused_snapshot(&self) {
        self.refused_snapshots.inc();
    }

    /// Sets the numbers of watchers.
    pub fn set_watchers(&self, counts: WatcherCounts) {
        let to_gauge = |count: usize| i64::try_from(count).unwrap_or(i64::MAX);
        self.watch.streams.set(to_gauge(counts.streams));
        self.watch.watchers.set(to_gauge(counts.watchers));
        self.watch.lagging.set(to_gauge(counts.lagging));
    }

    /// Returns the metrics of a port.
    #[must_use]
    pub fn port(&self, port: &'static str) -> PortMetrics {
        let label = PortLabel { port };
        PortMetrics {
            connections: self.connections.get_or_create_owned(&label),
            opening_connections: self.opening_connections.get_or_create_owned(&label),
            refused_connections: self.refused_connections.get_or_create_owned(&label),
            refused_handshakes: self.tls.refused_handshakes.get_or_create_owned(&label),
        }
    }

    /// Returns the metrics of a pool of this size.
    pub(crate) fn pool(&self, name: &'static str, size: u64) -> PoolMetrics {
        self.pools.of(name, to_i64(size))
    }

    /// Sets the state of a port's TLS files. `days_left` is `None` until the port has a certificate.
    pub fn set_tls(&self, port: &'static str, days_left: Option<f64>, is_reload_failing: bool) {
        let label = PortLabel { port };
        if let Some(days) = days_left {
            self.tls.days_left.get_or_create(&label).set(days);
        }
        self.tls
            .reload_failing
            .get_or_create(&label)
            .set(is_reload_failing.into());
    }

    /// Records a leader's verdict on this member.
    pub fn set_verdict(&self, points: i32) {
        self.verdict_points.set(points.into());
        let kind = match points {
            1.. => VerdictKind::Reward,
            0 => VerdictKind::Neutral,
            ..0 => VerdictKind::Penalty,
        };
        self.verdicts
            .get_or_create(&VerdictKindLabel { kind })
            .inc();
    }

    /// Sets the values that mirror the node's state.
    pub fn set_mirrored(&self, snapshot: &MetricsSnapshot) {
        let mirrored = &self.mirrored;
        mirrored.has_leader.set(snapshot.has_leader.into());
        mirrored.is_leader.set(snapshot.is_leader.into());
        mirrored.is_learner.set(snapshot.is_learner.into());
        mirrored.term.set(to_i64(snapshot.term));
        mirrored.last_term.set(to_i64(snapshot.last_entry.term.0));
        mirrored.last_index.set(to_i64(snapshot.last_entry.index.0));
        mirrored
            .committed
            .inner()
            .store(snapshot.commit_index, Ordering::Relaxed);
        mirrored
            .applied
            .inner()
            .store(snapshot.applied_index, Ordering::Relaxed);
        mirrored.db_bytes.set(to_i64(snapshot.db_bytes));
        mirrored
            .store_file_bytes
            .set(to_i64(snapshot.store_file_bytes));
        mirrored.is_caught_up.set(snapshot.is_caught_up.into());
        mirrored.quota_bytes.set(to_i64(snapshot.quota_bytes));
        mirrored.leases.set(to_i64(snapshot.leases));
        mirrored
            .cluster_version
            .set(snapshot.cluster_version.into());
        mirrored.auth_revision.set(to_i64(snapshot.auth_revision));
        mirrored.score.set(snapshot.score);
        mirrored.fast_score.set(snapshot.fast_score);
        mirrored
            .ledger_last_index
            .set(to_i64(snapshot.ledger_last_index));
        mirrored
            .ledger_exported_index
            .set(to_i64(snapshot.ledger_exported_index));
        mirrored.ledger_pending.set(to_i64(snapshot.ledger_pending));
        mirrored
            .ledger_is_failing
            .set(snapshot.ledger_is_failing.into());
        mirrored.ledger_lost.set(to_i64(snapshot.ledger_lost));
    }

    /// Returns all metrics in the Prometheus text format.
    #[must_use]
    pub fn encode(&self) -> String {
        self.process.update();
        let mut open_metrics = String::new();
        encode_registry(&mut open_metrics, &self.registry)
            .expect("writing to a string never fails");
        to_prometheus_text(&open_metrics)
    }
}

/// Converts the registry's OpenMetrics format to the Prometheus text format, which etcd uses and every
/// scraper can read. The differences: comments contain the full sample name, and info metrics are
/// gauges.
fn to_prometheus_text(open_metrics: &str) -> String {
    let mut text = String::with_capacity(open_metrics.len());
    let mut help = "";
    for line in open_metrics.lines() {
        if let Some(described) = line.strip_prefix("# HELP ") {
            help = described.split_once(' ').map_or("", |(_, help)| help);
        } else if let Some((name, kind)) = line
            .strip_prefix("# TYPE ")
            .and_then(|typed| typed.split_once(' '))
        {
            let (suffix, kind) = match kind {
                "counter" => ("_total", "counter"),
                "info" => ("_info", "gauge"),
                other => ("", other),
            };
            let _ = writeln!(text, "# HELP {name}{suffix} {help}");
            let _ = writeln!(text, "# TYPE {name}{suffix} {kind}");
        } else {
            let _ = writeln!(text, "{line}");
        }
    }
    text
}

impl ProcessMetrics {
    /// Reads the process's metrics from `/proc`. If that fails, the metrics keep their old values.
    fn update(&self) {
        if let Some(bytes) = resident_bytes() {
            self.resident_bytes.set(bytes);
        }
        if let Ok(files) = std::fs::read_dir("/proc/self/fd") {
            self.open_files
                .set(i64::try_from(files.count()).unwrap_or(i64::MAX));
        }
    }
}

fn resident_bytes() -> Option<i64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: i64 = line.trim().strip_suffix(" kB")?.trim().parse().ok()?;
    Some(kibibytes * 1024)
}

fn to_i64(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn has_line(text: &str, line: &str) -> bool {
        text.lines().any(|l| l == line)
    }

    #[test]
    fn names_are_those_of_etcd() {
        let metrics = Metrics::new();
        metrics.count_leader_change();
        metrics.observe_wal_sync(Duration::from_millis(3));
        metrics.set_mirrored(&MetricsSnapshot {
            has_leader: true,
            commit_index: 7,
            quota_bytes: 8 << 30,
            ..MetricsSnapshot::default()
        });
        let text = metrics.encode();
        for line in [
            "etcd_server_version{server_version=\"3.7.3\"} 1",
            "etcd_server_leader_changes_seen_total 1",
            "etcd_server_has_leader 1",
            "etcd_server_is_leader 0",
            "etcd_server_proposals_committed_total 7",
            "etcd_server_quota_backend_bytes 8589934592",
            "etcd_disk_wal_fsync_duration_seconds_count 1",
            "etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.004\"} 1",
        ] {
            assert!(has_line(&text, line), "{line} in\n{text}");
        }
        let resident = text
            .lines()
            .find_map(|l| l.strip_prefix("process_resident_memory_bytes "));
        assert!(
            resident
                .and_then(|bytes| bytes.parse::<i64>().ok())
                .is_some_and(|b| b > 0)
        );
    }

    #[test]
    fn a_parser_of_the_classic_text_format_reads_every_line() {
        let text = Metrics::new().encode();
        let mut typed = "";
        for line in text.lines() {
            if let Some(rest) = line.strip_prefix("# TYPE ") {
                let (name, kind) = rest.split_once(' ').expect("a name and a type");
                assert!(["counter", "gauge", "histogram"].contains(&kind), "{line}");
                typed = name;
            } else if !line.starts_with("# HELP ") {
                let name = line.split(['{', ' ']).next().expect("never empty");
                let parts = ["", "_bucket", "_sum", "_count"];
                let is_typed = parts.iter().any(|part| name == format!("{typed}{part}"));
                assert!(is_typed, "the type before it is of {typed}: {line}");
            }
        }
        for line in [
            "# TYPE etcd_server_leader_changes_seen_total counter",
            "# TYPE raftery_build_info gauge",
        ] {
            assert!(has_line(&text, line), "{line} in\n{text}");
        }
    }

    #[test]
    fn connections_are_counted_by_port() {
        let metrics = Metrics::new();
        metrics.port("client").connections.inc();
        metrics.port("client").connections.inc();
        metrics.port("peer").refused_connections.inc();
        let text = metrics.encode();
        for line in [
            "raftery_connections{port=\"client\"} 2",
            "raftery_connections{port=\"peer\"} 0",
            "raftery_connections_refused_total{port=\"peer\"} 1",
        ] {
            assert!(has_line(&text, line), "{line} in\n{text}");
        }
    }

    #[test]
    fn verdicts_are_counted_by_their_sign() {
        let metrics = Metrics::new();
        for points in [2, 1, 0, -3] {
            metrics.set_verdict(points);
        }
        let text = metrics.encode();
        for line in [
            "raftery_verdict_points -3",
            "raftery_verdicts_total{kind=\"reward\"} 2",
            "raftery_verdicts_total{kind=\"neutral\"} 1",
            "raftery_verdicts_total{kind=\"penalty\"} 1",
        ] {
            assert!(has_line(&text, line), "{line} in\n{text}");
        }
    }
}
