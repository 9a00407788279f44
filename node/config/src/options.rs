//! The optional settings, as given by flags, variables or a file.

use std::num::NonZeroU8;
use std::path::PathBuf;

use serde::Serialize;
use serde::de::MapAccess;

use crate::compaction::CompactionRetention;
use crate::durations::{Interval, TimeSpan};
use crate::features::FeatureGates;
use crate::file_value::next_value;
use crate::listen_url::ListenUrls;
use crate::log::{LogOutputs, LogRotation};
use crate::names::Names;
use crate::releases::UpgradeDelay;
use crate::url::{InitialCluster, Urls};
use crate::values::{ClusterState, CompactionMode, LogFormat, LogLevel, ShedClients};

// Headings in the output of --help. Its texts are the comments of the fields below.
const MEMBER: &str = "Member";
const ADDRESSES: &str = "Addresses (http[s]://host:port or unix[s]://path, separated by commas; \
                         0.0.0.0 and [::] each serve IPv4 and IPv6)";
pub(crate) const TLS: &str =
    "TLS for https and unixs URLs (changed files take effect without a restart)";
const FORMING: &str = "Bootstrap (used only while the node has no data)";
const CLIENTS: &str = "Client limits";
const HTTP: &str = "HTTP clients";
const LOGINS: &str = "Authentication (used once it is enabled)";
const CLUSTER: &str = "Compaction, membership and corruption checks";
const LEDGER: &str = "Ledger export";
const LOG: &str = "Logging";

/// The value name of settings that are on or off. A flag without a value means true.
pub(crate) const SWITCH: &str = "BOOL";

/// Declares the settings: for each heading in the output of --help the fields with their type and the
/// name of their value.
macro_rules! options {
    ($($heading:ident {$(
        $(#[$attribute:meta])* $field:ident: $type:ident = $value_name:expr,
    )*})*) => {
        /// The settings given by flags, variables or a file. The fields have the same names in all three.
        /// Settings that weren't given are `None`.
        #[derive(Clone, PartialEq, Eq, Debug, Default, clap::Args, Serialize)]
        #[serde(rename_all = "kebab-case")]
        pub struct Options {$($(
            $(#[$attribute])*
            #[arg(long, value_name = $value_name, help_heading = $heading)]
            #[serde(skip_serializing_if = "Option::is_none")]
            pub $field: Option<$type>,
        )*)*}

        impl Options {
            /// Fills the missing settings from `other`.
            #[must_use]
            pub fn or(self, other: Self) -> Self {
                Self {$($($field: self.$field.or(other.$field),)*)*}
            }

            /// Returns the flags of the settings that both have, with different values.
            pub(crate) fn differing(&self, other: &Self) -> Vec<String> {
                let mut flags = Vec::new();
                $($(if matches!((&self.$field, &other.$field), (Some(a), Some(b)) if a != b) {
                    flags.push(flag_of(stringify!($field)));
                })*)*
                flags
            }

            /// Removes the setting of `flag`. Returns true if it was given.
            pub(crate) fn remove(&mut self, flag: &str) -> bool {
                $($(if flag == flag_of(stringify!($field)) {
                    return self.$field.take().is_some();
                })*)*
                false
            }

            /// Sets the field of `flag` to the next value of a file. Returns false, and reads nothing, if
            /// there is no such field.
            pub(crate) fn read_value<'de, A: MapAccess<'de>>(
                &mut self,
                flag: &str,
                map: &mut A,
            ) -> Result<bool, A::Error> {
                $($(if flag == flag_of(stringify!($field)) {
                    self.$field = next_value(map)?;
                    return Ok(true);
                })*)*
                Ok(false)
            }
        }
    };
}

options! {
    MEMBER {
        /// Name of this member, unique in the cluster [default: default].
        name: String = "NAME",
        /// Data directory [default: NAME.etcd].
        data_dir: PathBuf = "DIR",
        /// Directory for the write-ahead log (WAL), for example on a dedicated disk. The WAL is kept in its
        /// subdirectory "wal" [default: the data directory].
        wal_dir: PathBuf = "DIR",
        /// Time between the leader's heartbeats, as a number of milliseconds or a duration such as 100ms [default:
        /// 100ms].
        heartbeat_interval: Interval = "TIME",
        /// Time without a heartbeat after which a follower starts an election. It must be at least five heartbeat
        /// intervals [default: 1s].
        election_timeout: Interval = "TIME",
        /// Adapt the heartbeat interval and the election timeout to the measured latency, for a faster failover.
        /// The interval stays between 30ms and its configured value, and the timeout between 200ms and its
        /// configured value. If false, the configured values are used [default: true with the default election
        /// timeout].
        adaptive_timers: bool = SWITCH,
        /// Transfer leadership if this member's network or CPU makes it a much slower leader than another voting
        /// member would be [default: true].
        leader_placement: bool = SWITCH,
        /// Load shedding while this member's request latency is much higher than that of the others. goaway asks
        /// clients to reconnect, which moves clients behind a load balancer. hold also delays new gRPC connections,
        /// which moves clients that list all endpoints, but blocks clients that have no other endpoint. off does
        /// neither [default: goaway].
        shed_clients: ShedClients = "MODE",
        /// Let the leader serve linearizable reads under a leader lease, without contacting a quorum each time.
        /// This saves a round trip, but can return stale data if clocks drift by more than 1 % or a virtual machine
        /// is paused without noticing it [default: false].
        lease_reads: bool = SWITCH,
        /// Storage quota for keys and values, including old revisions. At the quota, writes that add data are
        /// rejected until deletes and a compaction have freed space. 0 means the default, and a negative number
        /// means no limit [default: 2147483648].
        #[arg(allow_negative_numbers = true)]
        quota_backend_bytes: i64 = "BYTES",
        /// Size of the segment files of the WAL and the store, from 1 MiB to 1 GiB. A member needs disk space for
        /// ten segments in addition to its data [default: 67108864, or less with a small volume or memory limit].
        segment_bytes: u64 = "BYTES",
        /// Log a warning if applying entries takes longer than this [default: 100ms].
        warning_apply_duration: TimeSpan = "TIME",
        /// Number of threads that serve clients and peers. The WAL and the store have their own threads [default: 1
        /// on up to two cores, otherwise one for each core, at most 4].
        runtime_threads: NonZeroU8 = "COUNT",
        /// Trial period after an upgrade: a duration, or never. The cluster keeps its cluster version, so that the
        /// upgrade can be rolled back, until each member has run the new release for this long. `raftery upgrade
        /// --finalize` ends the trial early. No trial holds a cluster version up to 10 [default: 24h].
        upgrade_delay: UpgradeDelay = "TIME",
    }
    ADDRESSES {
        /// URLs to listen on for clients (gRPC and HTTP) [default: http://localhost:2379].
        listen_client_urls: ListenUrls = "URLS",
        /// URLs to listen on for clients that use only HTTP. If set, --listen-client-urls serve only
        /// gRPC [default: disabled].
        listen_client_http_urls: ListenUrls = "URLS",
        /// Client URLs that this member advertises. Required with --listen-client-urls [default:
        /// http://localhost:2379].
        advertise_client_urls: Urls = "URLS",
        /// URLs to listen on for peer traffic [default: http://localhost:2380].
        listen_peer_urls: ListenUrls = "URLS",
        /// Peer URLs that this member advertises to the other members [default: http://localhost:2380].
        initial_advertise_peer_urls: Urls = "URLS",
        /// URLs to listen on for health checks, metrics and the ledger [default: disabled].
        listen_metrics_urls: ListenUrls = "URLS",
        /// URLs to listen on for liveness and readiness probes. They serve only /livez, /readyz and /trafficz,
        /// without details, and must use http [default: disabled].
        listen_probe_urls: ListenUrls = "URLS",
        /// Also serve /metrics on --listen-probe-urls, without authentication. If no client URL uses TLS, also
        /// serve /health and /ledger there [default: false].
        probe_metrics: bool = SWITCH,
        /// URLs to listen on for the admin service, which the operator uses. http is allowed only on a loopback
        /// address [default: disabled].
        listen_admin_urls: ListenUrls = "URLS",
    }
    TLS {
        /// Server certificate of the client and metrics ports [default with --managed: issued by the operator].
        cert_file: PathBuf = "FILE",
        /// Private key of --cert-file.
        key_file: PathBuf = "FILE",
        /// Use a self-signed certificate if --cert-file is not set [default: false].
        auto_tls: bool = SWITCH,
        /// Require a trusted client certificate (mTLS) [default: false].
        client_cert_auth: bool = SWITCH,
        /// CA certificates for verifying clients. Implies --client-cert-auth.
        trusted_ca_file: PathBuf = "FILE",
        /// Certificate revocation list (CRL) for clients.
        client_crl_file: PathBuf = "FILE",
        /// Accept only clients whose certificate has one of these common names.
        client_cert_allowed_cn: Names = "NAMES",
        /// Accept only clients whose certificate is valid for one of these hosts.
        client_cert_allowed_hostname: Names = "NAMES",
        /// Certificate of the peer port [default with --managed: issued by the operator].
        peer_cert_file: PathBuf = "FILE",
        /// Private key of --peer-cert-file.
        peer_key_file: PathBuf = "FILE",
        /// Client certificate for connections to other members [default: the certificate of the peer port].
        peer_client_cert_file: PathBuf = "FILE",
        /// Private key of --peer-client-cert-file.
        peer_client_key_file: PathBuf = "FILE",
        /// Use a self-signed certificate if --peer-cert-file is not set. Connections are encrypted, but anyone can
        /// impersonate a member [default: false].
        peer_auto_tls: bool = SWITCH,
        /// Require a trusted client certificate from peers (mTLS) [default: false].
        peer_client_cert_auth: bool = SWITCH,
        /// CA certificates for verifying peers. Implies --peer-client-cert-auth.
        peer_trusted_ca_file: PathBuf = "FILE",
        /// Certificate revocation list (CRL) for peers.
        peer_crl_file: PathBuf = "FILE",
        /// Accept only peers whose certificate has one of these common names.
        peer_cert_allowed_cn: Names = "NAMES",
        /// Accept only peers whose certificate is valid for one of these hosts.
        peer_cert_allowed_hostname: Names = "NAMES",
        /// Do not check a peer's address against the subject alternative names of its certificate [default: false].
        peer_skip_client_san_verification: bool = SWITCH,
        /// Certificate of the admin port.
        admin_cert_file: PathBuf = "FILE",
        /// Private key of --admin-cert-file.
        admin_key_file: PathBuf = "FILE",
        /// CA certificates for verifying the operator, whose certificate must have the common name
        /// "raftery:operator".
        admin_trusted_ca_file: PathBuf = "FILE",
        /// Validity period of self-signed certificates [default: 1].
        self_signed_cert_validity: u32 = "YEARS",
        /// Minimum TLS version: TLS1.2 or TLS1.3 [default: TLS1.2].
        tls_min_version: String = "VERSION",
        /// Maximum TLS version: TLS1.2 or TLS1.3 [default: TLS1.3].
        tls_max_version: String = "VERSION",
        /// Cipher suites for TLS 1.2, with the names that Go uses [default: those with ECDHE and GCM or ChaCha20].
        cipher_suites: Names = "NAMES",
    }
    FORMING {
        /// The initial members with their peer URLs: NAME=URL,NAME=URL [default: only this member].
        initial_cluster: InitialCluster = "MEMBERS",
        /// Discover the initial members through the DNS SRV records _etcd-server-ssl._tcp.DOMAIN and
        /// _etcd-server._tcp.DOMAIN, instead of --initial-cluster.
        discovery_srv: String = "DOMAIN",
        /// Suffix for --discovery-srv, which then looks up _etcd-server-ssl-NAME and _etcd-server-NAME.
        discovery_srv_name: String = "NAME",
        /// "new" to bootstrap a cluster, or "existing" to join a cluster to which this member was added [default:
        /// new].
        initial_cluster_state: ClusterState = "STATE",
        /// Token that distinguishes clusters that were bootstrapped with the same addresses [default:
        /// etcd-cluster].
        initial_cluster_token: String = "TOKEN",
        /// Wait for the operator to bootstrap the cluster through the admin service, and reject membership changes
        /// from clients.
        managed: bool = SWITCH,
        /// Disaster recovery after a permanent loss of the quorum: continue as a one-member cluster with this
        /// member's data, an import, or etcd's data directory. Stop the other members and delete their data first.
        /// The flag takes effect only once, until the node has been started without it.
        force_new_cluster: bool = SWITCH,
        /// Bootstrap the cluster from this etcd snapshot or etcd data directory. Give all members the same data
        /// [default: etcd's data in --data-dir, if there is any].
        import_file: PathBuf = "PATH",
        /// Import etcd's data if --data-dir contains it. If false, the node refuses to start on etcd's data
        /// [default: true, but false in the image for kubeadm].
        import_in_place: bool = SWITCH,
        /// Reject client requests to a new cluster until `raftery import` has loaded its data.
        wait_for_import: bool = SWITCH,
        /// With an import or --force-new-cluster, raise the revision by this number and compact all history, so
        /// that watchers list their keys again [default: 0].
        bump_revision: u64 = "COUNT",
        /// Import data without its users and roles. Every client can then read and write all keys.
        drop_users: bool = SWITCH,
    }
    CLIENTS {
        /// Maximum number of operations in a transaction [default: 128].
        max_txn_ops: usize = "COUNT",
        /// Maximum size of a request. Larger values are reduced to 10485760 (10 MiB) [default: 1572864].
        max_request_bytes: usize = "BYTES",
        /// Maximum size of a response. 0 means the default [default: 1073741824].
        max_response_bytes: u64 = "BYTES",
        /// Maximum number of keys that a transaction may compare or read while it blocks other writes [default:
        /// 20000].
        max_txn_keys: usize = "COUNT",
        /// Memory for the requests, responses, watchers and connections of all clients. 0 means a part of the
        /// container's memory limit, or large fixed pools if there is no limit [default: 0].
        pool_memory_bytes: u64 = "BYTES",
        /// Maximum number of concurrent requests and watch streams on one connection. Further ones wait in the
        /// client. 0 means the default [default: 2048].
        max_concurrent_streams: u32 = "COUNT",
        /// Close the connection of a client that sends keepalive pings more often than this [default: 5s].
        grpc_keepalive_min_time: TimeSpan = "TIME",
        /// Send a keepalive ping after a connection has been idle for this time. 0 disables pings [default: 1m].
        grpc_keepalive_interval: TimeSpan = "TIME",
        /// Close a connection if its keepalive ping gets no response within this time. 0 disables pings [default:
        /// 20s].
        grpc_keepalive_timeout: TimeSpan = "TIME",
        /// Time between progress notifications on idle watches [default: 10m].
        watch_progress_notify_interval: TimeSpan = "TIME",
        /// Log a warning about requests that take longer than this, and list them in the console. 0 means the
        /// default [default: 300ms].
        warning_unary_request_duration: TimeSpan = "TIME",
        /// Include the key range in the warning about a slow request. Values are never logged [default:
        /// false].
        log_slow_request_keys: bool = SWITCH,
    }
    HTTP {
        /// Serve etcd's API as JSON under /v3/ [default: true].
        enable_grpc_gateway: bool = SWITCH,
        /// Origins of the web pages that may send requests (CORS), separated by commas. * allows all [default: none].
        cors: Names = "ORIGINS",
        /// Host names, without a port, that HTTP requests without TLS may have in their Host header. * or an empty
        /// value allows all [default: *].
        host_whitelist: Names = "HOSTS",
    }
    LOGINS {
        /// Type of authentication tokens: simple, or jwt,sign-method=RS256,priv-key=FILE[,pub-key=FILE][,ttl=5m]
        /// [default: simple].
        auth_token: String = "KIND",
        /// Lifetime of simple tokens. 0 means the default [default: 300].
        auth_token_ttl: u32 = "SECONDS",
        /// bcrypt cost of new password hashes, from 4 to 31. Each step doubles the time that authentication takes
        /// [default: 10].
        bcrypt_cost: u32 = "COST",
    }
    CLUSTER {
        /// History that automatic compaction keeps: a duration in periodic mode (30m, or 5 for five hours), or a
        /// number of revisions in revision mode (1000). 0 disables it [default: 0].
        auto_compaction_retention: CompactionRetention = "TIME|COUNT",
        /// Mode of automatic compaction: periodic, revision or quota. quota takes no retention, and compacts the
        /// older half of the history when the quota or the memory runs short [default: periodic].
        auto_compaction_mode: CompactionMode = "MODE",
        /// Compact the older half of the history when the quota or the memory runs short, even if the retention
        /// would keep it. With a retention, quotas by prefix need this flag [default: true in quota mode and while
        /// the cluster has quotas by prefix].
        auto_compaction_at_quota: bool = SWITCH,
        /// Maximum number of learners in the cluster [default: 1].
        max_learners: usize = "COUNT",
        /// Reject the removal of a member if the remaining members could not form a quorum [default: true].
        strict_reconfig_check: bool = SWITCH,
        /// Time between corruption checks, which compare the data of all members. 0 disables them [default: 0].
        corrupt_check_time: TimeSpan = "TIME",
        /// Time between corruption checks of compacted data, with --feature-gates=CompactHashCheck=true [default:
        /// 1m].
        compact_hash_check_time: TimeSpan = "TIME",
        /// etcd's feature gates, as NAME=BOOL,NAME=BOOL. Only CompactHashCheck has an effect. InitialCorruptCheck is
        /// always on, and --experimental-initial-corrupt-check is accepted as its older name.
        feature_gates: FeatureGates = "FEATURES",
    }
    LEDGER {
        /// File with the URI of the MongoDB deployment to which the ledger is exported [default: no export].
        ledger_mongodb_uri_file: PathBuf = "FILE",
        /// Connect to MongoDB with TLS, and reject a URI that disables TLS or certificate verification [default:
        /// false].
        ledger_mongodb_tls: bool = SWITCH,
        /// CA certificates for verifying MongoDB. Implies --ledger-mongodb-tls [default: public CAs].
        ledger_mongodb_ca_file: PathBuf = "FILE",
        /// File with the client certificate and the private key for MongoDB. Implies --ledger-mongodb-tls.
        ledger_mongodb_cert_key_file: PathBuf = "FILE",
        /// Retention of verdicts and measured intervals in MongoDB, for example 720h. It must be at least 1h, or 0
        /// for no limit [default: 0].
        ledger_retention: Interval = "TIME",
        /// When MongoDB's volume is nearly full, delete this cluster's oldest verdicts and intervals
        /// instead of stopping the export [default: false].
        ledger_drop_oldest: bool = SWITCH,
    }
    LOG {
        /// Minimum log level: debug, info, warn or error [default: info].
        log_level: LogLevel = "LEVEL",
        /// Format of log lines: json or console [default: json].
        log_format: LogFormat = "FORMAT",
        /// Log destinations, separated by commas: stderr, stdout or file paths [default: stderr].
        log_outputs: LogOutputs = "OUTPUTS",
        /// Rotate the log file. --log-outputs must contain exactly one file [default: false].
        enable_log_rotation: bool = SWITCH,
        /// Log rotation limits: the size in MiB, the age in days and the number of rotated files. An age or a
        /// number of 0 means no limit [default: {"maxsize": 100, "maxage": 0, "maxbackups": 0}].
        log_rotation_config_json: LogRotation = "JSON",
        /// Only for tests: the highest cluster version that the node claims to support [default: the
        /// highest one that it does support]. A node that claims a later version than it knows behaves
        /// as at the latest one that it knows. Refused unless RAFTERY_ALLOW_TEST_FLAGS=1.
        #[arg(hide = true)]
        test_cluster_version_max: u32 = "VERSION",
        /// Only for `raftery playground`: the node ends with its parent process, and each sync of its log takes longer
        /// by the milliseconds in this file. Refused unless RAFTERY_ALLOW_TEST_FLAGS=1.
        #[arg(hide = true)]
        test_playground_file: PathBuf = "FILE",
    }
}

impl Options {
    /// Returns the settings as YAML. Fields have a fixed order, so equal options give equal text.
    #[must_use]
    pub fn to_yaml(&self) -> String {
        serde_yaml::to_string(self).expect("text, numbers and booleans always serialise")
    }
}

pub(crate) fn flag_of(field: &str) -> String {
    field.replace('_', "-")
}

/// Returns a flag's variable: `ETCD_DATA_DIR` for `data-dir`.
pub(crate) fn variable_of(flag: &str) -> String {
    format!("ETCD_{}", flag.replace('-', "_").to_ascii_uppercase())
}

#[cfg(test)]
mod options_test;
