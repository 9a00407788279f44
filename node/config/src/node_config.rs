//! The validated configuration of a running node.

mod first_start;
mod validate;

use std::num::NonZeroU8;
use std::path::PathBuf;
use std::time::Duration;

pub use self::first_start::check_new_name;
use crate::auth::AuthConfig;
use crate::cluster_start::ClusterStart;
use crate::compaction::AutoCompaction;
use crate::discovery::SrvDiscovery;
use crate::durations::TimeSpan;
use crate::error::{ConfigError, HarmfulOverride};
use crate::import::ImportConfig;
use crate::listen_url::{ListenUrl, ListenUrls};
use crate::log::{LogConfig, LogOutput};
use crate::names::Names;
use crate::options::Options;
use crate::releases::UpgradeDelay;
use crate::tls::TlsConfig;
use crate::tls::given_path;
use crate::url::Urls;
use crate::values::{LogFormat, LogLevel, ShedClients};

const NAME_DEFAULT: &str = "default";
const CLIENT_PORT_DEFAULT: u16 = 2379;
const PEER_PORT_DEFAULT: u16 = 2380;
const ELECTION_TIMEOUT_DEFAULT: Duration = Duration::from_secs(1);
/// etcd's default: 2 GiB.
const QUOTA_BYTES_DEFAULT: u64 = 2 << 30;
/// The highest limit for requests, which etcd recommends, too. Members accept somewhat larger entries
/// from each other.
const REQUEST_BYTES_MAX: usize = 10 << 20;
/// The unit `M` of durations.
const MONTH: Duration = Duration::from_secs(2_630_016);

/// The settings that may differ from node to node. Limits are checked where a client's request arrives,
/// so entries in the log can exceed the limits of some members.
///
/// Invariants, checked by [`NodeConfig::validate`]:
/// - the name is valid in `--initial-cluster`
/// - `1 ms <= heartbeat_interval`, `5 * heartbeat_interval <= election_timeout <= 50 s`
/// - clients and peers have URLs to reach this node, and each listen address is used once
/// - with a managed start, there is an admin service
/// - an admin service that is reachable from other machines uses TLS; the probe port does not
/// - the segment size is a multiple of 4096 bytes, from 1 MiB to 1 GiB
/// - the ledger's retention is unlimited, or from an hour to 68 years
///
/// A node without data must also pass [`NodeConfig::check_first_start`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeConfig {
    /// The member's name.
    pub name: String,
    /// The data directory. It is created if it doesn't exist.
    pub data_dir: PathBuf,
    /// The directory that contains the directory of the write-ahead log. `None`: the data directory.
    pub wal_dir: Option<PathBuf>,
    /// Addresses for clients: gRPC, and HTTP on the same port unless it has addresses of its own.
    pub listen_client_urls: Vec<ListenUrl>,
    /// Addresses for clients that use only HTTP. If empty, `listen_client_urls` serve HTTP, too.
    pub listen_client_http_urls: Vec<ListenUrl>,
    /// URLs under which clients reach this node.
    pub advertise_client_urls: Vec<String>,
    /// Addresses for other members.
    pub listen_peer_urls: Vec<ListenUrl>,
    /// URLs under which other members reach this node.
    pub initial_advertise_peer_urls: Vec<String>,
    /// Addresses for probes, metrics and the ledger. Disabled if empty.
    pub listen_metrics_urls: Vec<ListenUrl>,
    /// Addresses for `/livez`, `/readyz` and `/trafficz` alone. Disabled if empty.
    pub listen_probe_urls: Vec<ListenUrl>,
    /// Addresses of the admin service. Disabled if empty.
    pub listen_admin_urls: Vec<ListenUrl>,
    /// How a node without data becomes a member of a cluster.
    pub start: ClusterStart,
    /// If set, a node without data replaces the members in `start` by those that it finds in DNS.
    pub discovery: Option<SrvDiscovery>,
    /// Whether a node with data continues as the only member, under a new lineage.
    pub force_new_cluster: bool,
    /// The data with which a new cluster begins.
    pub import: ImportConfig,
    /// Time between a leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// Shortest time without a heartbeat before an election starts.
    pub election_timeout: Duration,
    /// Whether the heartbeat interval and the election timeout adapt to measured latencies. The
    /// configured values are then upper limits.
    pub adaptive_timers: bool,
    /// Whether a leader with slow links or a starved CPU hands over.
    pub leader_placement: bool,
    /// How the member sends its clients elsewhere while it is slow or behind.
    pub shed_clients: ShedClients,
    /// Whether a leader serves reads based on its followers' promises not to vote. Otherwise a
    /// majority confirms the leader for each read.
    pub lease_reads: bool,
    /// Size of the store, in logical bytes, at which writes that add data are rejected.
    pub quota_backend_bytes: u64,
    /// Size of the files of the log and the store, in bytes.
    pub segment_bytes: u64,
    /// Whether the user has chosen `segment_bytes`. Otherwise a small volume lowers it.
    pub is_segment_size_given: bool,
    /// The most operations in a client's transaction.
    pub max_txn_ops: usize,
    /// The largest request of a client, in bytes.
    pub max_request_bytes: usize,
    /// The largest response, in bytes.
    pub max_response_bytes: u64,
    /// The most keys that a transaction may read in one step.
    pub max_txn_keys: usize,
    /// The sum of the pools of memory that clients share; 0 if it follows from the container's limit.
    pub pool_memory_bytes: u64,
    /// The most concurrent requests and watches on a connection; further ones wait in the client. The limit
    /// bounds the memory for answers that the client doesn't read.
    pub max_concurrent_streams: u32,
    /// The shortest time between two pings of a client.
    pub grpc_keepalive_min_time: Duration,
    /// A client that has been silent for so long is asked whether it still lives. 0: never.
    pub grpc_keepalive_interval: Duration,
    /// Time in which a client must answer that. 0: it isn't asked.
    pub grpc_keepalive_timeout: Duration,
    /// Time between progress notifications on idle watches.
    pub watch_progress_notify_interval: Duration,
    /// Requests that take longer are logged.
    pub warning_unary_request_duration: Duration,
    /// Whether the warning about a slow request includes its key range.
    pub log_slow_request_keys: bool,
    /// Applied entries that take longer are logged.
    pub warning_apply_duration: Duration,
    /// Threads that serve clients and peers. `None`: chosen by the number of cores.
    pub runtime_threads: Option<NonZeroU8>,
    /// The old revisions that this node compacts while it leads.
    pub auto_compaction: Option<AutoCompaction>,
    /// Whether this node also compacts when the quota or the memory runs short. `None`: in quota mode, and while
    /// the cluster has quotas by prefix.
    pub auto_compaction_at_quota: Option<bool>,
    /// The most learners in the cluster.
    pub max_learners: usize,
    /// Whether a member can't be removed if the remaining ones couldn't form a quorum.
    pub strict_reconfig_check: bool,
    /// Time between comparisons of the members' data. `None`: they aren't compared.
    pub corrupt_check_time: Option<Duration>,
    /// Time between comparisons of the members' compacted data. `None`: it isn't compared.
    pub compact_hash_check_time: Option<Duration>,
    /// Whether etcd's API is served as JSON, too.
    pub enable_grpc_gateway: bool,
    /// The origins whose pages may send requests. `*` stands for all.
    pub cors: Vec<String>,
    /// The hosts that HTTP requests without TLS may name. Never empty; `*` stands for all.
    pub host_whitelist: Vec<String>,
    /// The settings of logins.
    pub auth: AuthConfig,
    /// The settings of the log.
    pub log: LogConfig,
    /// The TLS settings of the ports.
    pub tls: TlsConfig,
    /// File with the URI of the MongoDB to which the ledger is exported.
    pub ledger_mongodb_uri_file: Option<PathBuf>,
    /// Whether connections to MongoDB must use TLS. True if one of the next two files is set.
    pub ledger_mongodb_tls: bool,
    /// The CAs that sign MongoDB's certificate.
    pub ledger_mongodb_ca_file: Option<PathBuf>,
    /// The certificate and the key for connections to MongoDB.
    pub ledger_mongodb_cert_key_file: Option<PathBuf>,
    /// How long verdicts and intervals are kept in MongoDB. `None`: without limit.
    pub ledger_retention: Option<Duration>,
    /// The oldest documents are deleted when MongoDB's volume is nearly full.
    pub ledger_drop_oldest: bool,
    /// The probe port also serves `/metrics`.
    pub probe_metrics: bool,
    /// The trial period after an upgrade. `None`: the default, which holds only cluster versions above 10.
    pub upgrade_delay: Option<UpgradeDelay>,
    /// Whether a node without data of its own imports etcd's data in its data directory.
    pub import_in_place: bool,
    /// The highest cluster version that the node claims to support, in tests. `None`: the highest one
    /// that it does support.
    pub cluster_version_max: Option<u32>,
    /// In a playground, the file with the delay of each sync.
    pub playground_file: Option<PathBuf>,
    /// Messages about settings that are overridden, or that aren't used as they were given.
    pub warnings: Vec<String>,
    /// Variables that leave the data of the configuration file behind.
    pub harmful_overrides: Vec<HarmfulOverride>,
    /// Flags and variables that weaken the file's TLS, and are used because the member has run with them.
    pub kept_overrides: Vec<HarmfulOverride>,
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self::from_options(Options::default()).expect("the defaults are valid")
    }
}

fn log_of(options: &Options) -> LogConfig {
    let outputs = options.log_outputs.clone().filter(|it| !it.0.is_empty());
    LogConfig {
        level: options.log_level.unwrap_or(LogLevel::Info),
        format: options.log_format.unwrap_or(LogFormat::Json),
        outputs: outputs.map_or(vec![LogOutput::Stderr], |it| it.0),
        rotation: (options.enable_log_rotation == Some(true))
            .then(|| options.log_rotation_config_json.unwrap_or_default()),
    }
}

/// Returns the data directory. As in etcd, the default is named after the member, in the working directory.
pub(crate) fn data_dir_of(options: &Options) -> PathBuf {
    let name = options.name.as_deref().unwrap_or(NAME_DEFAULT);
    given_path(&options.data_dir).unwrap_or_else(|| format!("{name}.etcd").into())
}

/// As in etcd, an empty list of hosts permits all.
fn names_or_all(given: Option<Names>) -> Vec<String> {
    let given = given.filter(|names| !names.0.is_empty());
    given.map_or_else(|| vec!["*".to_owned()], |names| names.0)
}

impl NodeConfig {
    /// Fills in the defaults and validates the result.
    pub fn from_options(options: Options) -> Result<Self, ConfigError> {
        if options.listen_client_urls.is_some() && options.advertise_client_urls.is_none() {
            return Err(ConfigError::AdvertiseClientUrlsMissing);
        }
        let listen = |given: Option<ListenUrls>, port| {
            given.map_or(vec![ListenUrl::localhost(port)], |it| it.0)
        };
        let advertise = |given: Option<Urls>, port| {
            given.map_or(vec![ListenUrl::localhost(port).to_string()], |it| it.0)
        };
        let or_millis = |given: Option<TimeSpan>, millis| {
            given.map_or(Duration::from_millis(millis), |it| it.0)
        };
        let unless_zero = |given: Option<TimeSpan>| given.filter(|it| !it.0.is_zero());
        let name = options.name.as_deref().unwrap_or(NAME_DEFAULT).to_owned();
        let peer_urls = advertise(
            options.initial_advertise_peer_urls.clone(),
            PEER_PORT_DEFAULT,
        );
        let election_timeout = options
            .election_timeout
            .map_or(ELECTION_TIMEOUT_DEFAULT, |it| it.0);
        let mut warnings = Vec::new();
        let mut config = Self {
            tls: TlsConfig::from_options(&options)?,
            import: ImportConfig::from_options(&options)?,
            auth: AuthConfig::from_options(&options, &mut warnings)?,
            discovery: SrvDiscovery::from_options(&options, &mut warnings)?,
            start: ClusterStart::from_options(&options, &name, &peer_urls)?,
            log: log_of(&options),
            name,
            data_dir: data_dir_of(&options),
            wal_dir: given_path(&options.wal_dir),
            listen_client_urls: listen(options.listen_client_urls, CLIENT_PORT_DEFAULT),
            listen_client_http_urls: options.listen_client_http_urls.unwrap_or_default().0,
            advertise_client_urls: advertise(options.advertise_client_urls, CLIENT_PORT_DEFAULT),
            listen_peer_urls: listen(options.listen_peer_urls, PEER_PORT_DEFAULT),
            initial_advertise_peer_urls: peer_urls,
            listen_metrics_urls: options.listen_metrics_urls.unwrap_or_default().0,
            listen_probe_urls: options.listen_probe_urls.unwrap_or_default().0,
            listen_admin_urls: options.listen_admin_urls.unwrap_or_default().0,
            force_new_cluster: options.force_new_cluster.unwrap_or(false),
            heartbeat_interval: options
                .heartbeat_interval
                .map_or(Duration::from_millis(100), |it| it.0),
            election_timeout,
            // A user who changes the timeout has chosen which pauses a leader survives. Many templates spell out the default.
            adaptive_timers: (options.adaptive_timers)
                .unwrap_or(election_timeout == ELECTION_TIMEOUT_DEFAULT),
            leader_placement: options.leader_placement.unwrap_or(true),
            shed_clients: options.shed_clients.unwrap_or(ShedClients::Goaway),
            lease_reads: options.lease_reads.unwrap_or(false),
            quota_backend_bytes: match options.quota_backend_bytes {
                None | Some(0) => QUOTA_BYTES_DEFAULT,
                Some(bytes) => u64::try_from(bytes).unwrap_or(u64::MAX),
            },
            segment_bytes: options.segment_bytes.unwrap_or(64 << 20),
            is_segment_size_given: options.segment_bytes.is_some(),
            max_txn_ops: options.max_txn_ops.unwrap_or(128),
            max_request_bytes: options.max_request_bytes.unwrap_or(3 << 19),
            max_response_bytes: (options.max_response_bytes.filter(|bytes| *bytes > 0))
                .unwrap_or(1 << 30),
            max_txn_keys: options.max_txn_keys.unwrap_or(20_000),
            pool_memory_bytes: options.pool_memory_bytes.unwrap_or(0),
            // In etcd, 0 means no limit. Here, the limit bounds the memory.
            max_concurrent_streams: (options.max_concurrent_streams.filter(|count| *count > 0))
                .unwrap_or(2_048),
            grpc_keepalive_min_time: or_millis(options.grpc_keepalive_min_time, 5_000),
            grpc_keepalive_interval: or_millis(options.grpc_keepalive_interval, 60_000),
            grpc_keepalive_timeout: or_millis(options.grpc_keepalive_timeout, 20_000),
            watch_progress_notify_interval: or_millis(
                unless_zero(options.watch_progress_notify_interval),
                600_000,
            ),
            warning_unary_request_duration: or_millis(
                unless_zero(options.warning_unary_request_duration),
                300,
            ),
            log_slow_request_keys: options.log_slow_request_keys.unwrap_or(false),
            warning_apply_duration: or_millis(options.warning_apply_duration, 100),
            runtime_threads: options.runtime_threads,
            auto_compaction: AutoCompaction::from_options(
                options.auto_compaction_mode,
                options.auto_compaction_retention,
            )?,
            auto_compaction_at_quota: options.auto_compaction_at_quota,
            max_learners: options.max_learners.unwrap_or(1),
            strict_reconfig_check: options.strict_reconfig_check.unwrap_or(true),
            corrupt_check_time: unless_zero(options.corrupt_check_time).map(|it| it.0),
            compact_hash_check_time: (options
                .feature_gates
                .is_some_and(|it| it.compact_hash_check()))
            .then(|| or_millis(unless_zero(options.compact_hash_check_time), 60_000)),
            enable_grpc_gateway: options.enable_grpc_gateway.unwrap_or(true),
            cors: options.cors.unwrap_or_default().0,
            host_whitelist: names_or_all(options.host_whitelist),
            ledger_mongodb_tls: options.ledger_mongodb_tls == Some(true)
                || options.ledger_mongodb_ca_file.is_some()
                || options.ledger_mongodb_cert_key_file.is_some(),
            ledger_mongodb_uri_file: options.ledger_mongodb_uri_file,
            ledger_mongodb_ca_file: options.ledger_mongodb_ca_file,
            ledger_mongodb_cert_key_file: options.ledger_mongodb_cert_key_file,
            ledger_retention: (options.ledger_retention.map(|it| it.0)).filter(|it| !it.is_zero()),
            ledger_drop_oldest: options.ledger_drop_oldest.unwrap_or(false),
            probe_metrics: options.probe_metrics.unwrap_or(false),
            upgrade_delay: options.upgrade_delay,
            import_in_place: options.import_in_place.unwrap_or(true),
            cluster_version_max: options.test_cluster_version_max,
            playground_file: options.test_playground_file,
            warnings,
            harmful_overrides: Vec::new(),
            kept_overrides: Vec::new(),
        };
        if config.auto_compaction == Some(AutoCompaction::Quota)
            && config.auto_compaction_at_quota == Some(false)
        {
            let warning = "--auto-compaction-at-quota=false overrides --auto-compaction-mode=quota";
            config.warnings.push(warning.to_owned());
        }
        config.share_ports();
        config.cap_request_bytes();
        config.warn_of_months();
        config.warn_of_useless_origins();
        config.validate()?;
        Ok(config)
    }

    fn share_ports(&mut self) {
        let lists = [
            &mut self.listen_client_urls,
            &mut self.listen_client_http_urls,
            &mut self.listen_peer_urls,
            &mut self.listen_metrics_urls,
            &mut self.listen_probe_urls,
            &mut self.listen_admin_urls,
        ];
        let urls: Vec<&mut ListenUrl> = lists.into_iter().flatten().collect();
        let addresses: Vec<_> = urls.iter().filter_map(|url| url.tcp_address()).collect();
        for url in urls {
            url.make_room_for(&addresses);
        }
    }

    fn cap_request_bytes(&mut self) {
        if self.max_request_bytes > REQUEST_BYTES_MAX {
            self.warnings.push(format!(
                "--max-request-bytes={} is more than members accept from each other; requests of \
                 more than {REQUEST_BYTES_MAX} bytes are refused",
                self.max_request_bytes
            ));
            self.max_request_bytes = REQUEST_BYTES_MAX;
        }
    }

    fn warn_of_useless_origins(&mut self) {
        for origin in self.cors.iter().filter(|origin| *origin != "*") {
            if (origin.split_once("://")).is_none_or(|(_, host)| host.contains(['/', '*'])) {
                self.warnings.push(format!(
                    "--cors: {origin:?} matches no page; an origin looks like https://example.com:8443"
                ));
            }
        }
    }

    /// Durations have more units here than in etcd, which refuses `5M`. It was probably meant as `5m`.
    fn warn_of_months(&mut self) {
        let retention = match self.auto_compaction {
            Some(AutoCompaction::Periodic(period)) => Some(period),
            Some(AutoCompaction::Revision(_) | AutoCompaction::Quota) | None => None,
        };
        for (flag, span) in [
            ("auto-compaction-retention", retention),
            ("corrupt-check-time", self.corrupt_check_time),
            ("compact-hash-check-time", self.compact_hash_check_time),
            (
                "grpc-keepalive-interval",
                Some(self.grpc_keepalive_interval),
            ),
            (
                "watch-progress-notify-interval",
                Some(self.watch_progress_notify_interval),
            ),
        ] {
            let seconds = span.unwrap_or_default().as_secs();
            if seconds > 0 && seconds.is_multiple_of(MONTH.as_secs()) {
                let count = seconds / MONTH.as_secs();
                self.warnings.push(format!(
                    "--{flag}={count}M is measured in months; for minutes, write {count}m"
                ));
            }
        }
    }
}

#[cfg(test)]
mod node_config_test;
