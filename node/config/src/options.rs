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
use crate::url::{InitialCluster, Urls};
use crate::values::{ClusterState, CompactionMode, LogFormat, LogLevel, ShedClients};

// Headings in the output of --help. Its texts are the comments of the fields below.
const MEMBER: &str = "Member";
const ADDRESSES: &str = "Addresses (http[s]://host:port or unix[s]://path, separated by commas; \
                         0.0.0.0 and [::] each serve IPv4 and IPv6)";
pub(crate) const TLS: &str =
    "TLS for https and unixs URLs (changed files take effect without a restart)";
const FORMING: &str = "Forming a cluster (used only while the node has no data)";
const CLIENTS: &str = "Limits for clients";
const HTTP: &str = "Clients that use HTTP";
const LOGINS: &str = "Logins (used once authentication is enabled)";
const CLUSTER: &str = "Work of the leader";
const LEDGER: &str = "Ledger";
const LOG: &str = "Log";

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
        /// Directory for the write-ahead log, for example on a disk of its own. The log is kept in its
        /// subdirectory "wal" [default: the data directory].
        wal_dir: PathBuf = "DIR",
        /// Time between a leader's heartbeats, in milliseconds or as 100ms [default: 100ms].
        heartbeat_interval: Interval = "TIME",
        /// Time without a heartbeat before an election, at least five heartbeat intervals [default:
        /// 1s].
        election_timeout: Interval = "TIME",
        /// Adapt the heartbeat interval and the election timeout to measured latencies, so that a lost
        /// leader is replaced sooner. The interval stays between 30ms and its configured value, the
        /// timeout between 200ms and its own. If false, the configured values are used [default: true].
        adaptive_timers: bool = SWITCH,
        /// Hand leadership over if this member's network or CPU makes it a far slower leader than
        /// another voter would be [default: true].
        leader_placement: bool = SWITCH,
        /// What this member does while its clients wait far longer than those of the others. goaway asks
        /// them to connect again, which moves clients behind a load balancer. hold also lets new gRPC
        /// connections wait, which moves clients that list all members, but stops those that know no
        /// other. off does neither [default: goaway].
        shed_clients: ShedClients = "MODE",
        /// Let the leader serve reads without asking a majority each time, based on its followers'
        /// promises not to vote. Saves a round trip, but may return old data if clocks drift by more
        /// than 1 % or a virtual machine is paused without noticing it [default: false].
        lease_reads: bool = SWITCH,
        /// Size of keys and values, including history, at which writes that add data are rejected until
        /// deletes and compaction have freed space; 0 means the default, a negative number no limit
        /// [default: 2147483648].
        #[arg(allow_negative_numbers = true)]
        quota_backend_bytes: i64 = "BYTES",
        /// Size of the files of the log and the store in bytes, from 1 MiB to 1 GiB. A member needs
        /// room for ten beside its data [default: 67108864, or 1/32 of a volume below 2 GiB].
        segment_bytes: u64 = "BYTES",
        /// Log a warning if applying entries takes longer than this [default: 100ms].
        warning_apply_duration: TimeSpan = "TIME",
        /// Threads that serve clients and peers. The log and the store have threads of their own
        /// [default: 1 on up to two cores, else one for each core, at most 4].
        runtime_threads: NonZeroU8 = "COUNT",
    }
    ADDRESSES {
        /// URLs to listen on for clients (gRPC and HTTP) [default: http://localhost:2379].
        listen_client_urls: ListenUrls = "URLS",
        /// URLs to listen on for clients that use only HTTP. If set, --listen-client-urls serve only
        /// gRPC [default: disabled].
        listen_client_http_urls: ListenUrls = "URLS",
        /// URLs under which clients reach this member; required with --listen-client-urls [default:
        /// http://localhost:2379].
        advertise_client_urls: Urls = "URLS",
        /// URLs to listen on for other members [default: http://localhost:2380].
        listen_peer_urls: ListenUrls = "URLS",
        /// URLs under which other members reach this one [default: http://localhost:2380].
        initial_advertise_peer_urls: Urls = "URLS",
        /// URLs to listen on for probes, metrics and the ledger [default: disabled].
        listen_metrics_urls: ListenUrls = "URLS",
        /// URLs to listen on for /livez and /readyz alone, which tell no reasons there; only http
        /// [default: disabled].
        listen_probe_urls: ListenUrls = "URLS",
        /// Also serve /metrics on --listen-probe-urls, to anyone who can connect; if no client URL has
        /// TLS, /health and /ledger, too [default: false].
        probe_metrics: bool = SWITCH,
        /// URLs to listen on for the admin service; http only on loopback [default: disabled].
        listen_admin_urls: ListenUrls = "URLS",
    }
    TLS {
        /// Certificate of the ports for clients and metrics [default with --managed: issued by the
        /// operator].
        cert_file: PathBuf = "FILE",
        /// Key of --cert-file.
        key_file: PathBuf = "FILE",
        /// Without --cert-file, use a self-signed certificate [default: false].
        auto_tls: bool = SWITCH,
        /// Require a trusted certificate from clients [default: false].
        client_cert_auth: bool = SWITCH,
        /// CAs that sign the certificates of clients; implies --client-cert-auth.
        trusted_ca_file: PathBuf = "FILE",
        /// List of revoked certificates of clients.
        client_crl_file: PathBuf = "FILE",
        /// Accept only clients whose certificate has one of these common names.
        client_cert_allowed_cn: Names = "NAMES",
        /// Accept only clients whose certificate is valid for one of these hosts.
        client_cert_allowed_hostname: Names = "NAMES",
        /// Certificate of the peer port [default with --managed: issued by the operator].
        peer_cert_file: PathBuf = "FILE",
        /// Key of --peer-cert-file.
        peer_key_file: PathBuf = "FILE",
        /// Certificate for connections to other members [default: that of the peer port].
        peer_client_cert_file: PathBuf = "FILE",
        /// Key of --peer-client-cert-file.
        peer_client_key_file: PathBuf = "FILE",
        /// Without --peer-cert-file, use a self-signed certificate. Connections are encrypted, but anyone
        /// can pose as a member [default: false].
        peer_auto_tls: bool = SWITCH,
        /// Require a trusted certificate from members that connect [default: false].
        peer_client_cert_auth: bool = SWITCH,
        /// CAs that sign the certificates of members; implies --peer-client-cert-auth.
        peer_trusted_ca_file: PathBuf = "FILE",
        /// List of revoked certificates of members.
        peer_crl_file: PathBuf = "FILE",
        /// Accept only members whose certificate has one of these common names.
        peer_cert_allowed_cn: Names = "NAMES",
        /// Accept only members whose certificate is valid for one of these hosts.
        peer_cert_allowed_hostname: Names = "NAMES",
        /// Accept members that connect from a host that their certificate doesn't name [default: false].
        peer_skip_client_san_verification: bool = SWITCH,
        /// Certificate of the admin port.
        admin_cert_file: PathBuf = "FILE",
        /// Key of --admin-cert-file.
        admin_key_file: PathBuf = "FILE",
        /// CAs that sign the operator's certificate, which must have the common name "raftery:operator".
        admin_trusted_ca_file: PathBuf = "FILE",
        /// Deprecated: no token is checked. With this flag, an admin URL without TLS serves only this
        /// machine.
        admin_token_file: PathBuf = "FILE",
        /// Lifetime of self-signed certificates [default: 1].
        self_signed_cert_validity: u32 = "YEARS",
        /// Lowest version: TLS1.2 or TLS1.3 [default: TLS1.2].
        tls_min_version: String = "VERSION",
        /// Highest version: TLS1.2 or TLS1.3 [default: TLS1.3].
        tls_max_version: String = "VERSION",
        /// Cipher suites of TLS 1.2, by Go's names [default: those with ECDHE and GCM or ChaCha20].
        cipher_suites: Names = "NAMES",
    }
    FORMING {
        /// The initial members with their peer URLs: NAME=URL,NAME=URL [default: only this member].
        initial_cluster: InitialCluster = "MEMBERS",
        /// Instead of --initial-cluster: find the members by the SRV records _etcd-server-ssl._tcp.DOMAIN
        /// and _etcd-server._tcp.DOMAIN.
        discovery_srv: String = "DOMAIN",
        /// Look up _etcd-server-ssl-NAME and _etcd-server-NAME instead.
        discovery_srv_name: String = "NAME",
        /// "new" to create a cluster, "existing" to join one that has added this member [default: new].
        initial_cluster_state: ClusterState = "STATE",
        /// Distinguishes clusters that were created with the same addresses [default: etcd-cluster].
        initial_cluster_token: String = "TOKEN",
        /// Wait for an operator to form the cluster through the admin service, and reject membership
        /// changes from clients.
        managed: bool = SWITCH,
        /// For a node with data whose cluster has lost its majority for good: continue with this member
        /// alone. Stop the other members first and delete their data. Has an effect only once, until
        /// the node was started without it.
        force_new_cluster: bool = SWITCH,
        /// Begin a new cluster with the data in this snapshot or data directory of etcd. Give the same
        /// to all members [default: etcd's data in --data-dir, if there is any].
        import_file: PathBuf = "PATH",
        /// Let a new cluster serve no client until `raftery import` has filled it.
        wait_for_import: bool = SWITCH,
        /// With an import or --force-new-cluster: raise the revision by this number and compact all
        /// history, so that watchers list again [default: 0].
        bump_revision: u64 = "COUNT",
        /// Import data without its users and roles. Every client can then use all keys.
        drop_users: bool = SWITCH,
    }
    CLIENTS {
        /// Most operations in a transaction [default: 128].
        max_txn_ops: usize = "COUNT",
        /// Largest request. Values above 10485760 (10 MiB) count as that [default: 1572864].
        max_request_bytes: usize = "BYTES",
        /// Largest response; 0 means the default [default: 1073741824].
        max_response_bytes: u64 = "BYTES",
        /// Most keys that a transaction may compare or read while other writes wait [default: 20000].
        max_txn_keys: usize = "COUNT",
        /// Memory for all requests, answers, watchers and connections of clients; 0 means a part of the
        /// container's memory limit, or generous pools if there is none [default: 0].
        pool_memory_bytes: u64 = "BYTES",
        /// Most concurrent requests and watches on one connection; further ones wait in the client; 0
        /// means the default [default: 2048].
        max_concurrent_streams: u32 = "COUNT",
        /// Close the connection of a client that sends pings more often than this [default: 5s].
        grpc_keepalive_min_time: TimeSpan = "TIME",
        /// Ask a silent client after this time whether it still lives; 0 for never [default: 1m].
        grpc_keepalive_interval: TimeSpan = "TIME",
        /// Close the connection if that isn't answered in this time; 0 for never [default: 20s].
        grpc_keepalive_timeout: TimeSpan = "TIME",
        /// Time between progress notifications on idle watches [default: 10m].
        watch_progress_notify_interval: TimeSpan = "TIME",
        /// Log a warning if a request takes longer than this; 0 means the default [default: 300ms].
        warning_unary_request_duration: TimeSpan = "TIME",
    }
    HTTP {
        /// Serve etcd's API as JSON under /v3/ [default: true].
        enable_grpc_gateway: bool = SWITCH,
        /// Origins whose pages a browser lets read the answers, separated by commas; * or nothing for all
        /// [default: *].
        cors: Names = "ORIGINS",
        /// Host names, without a port, that HTTP requests without TLS may have in their Host header; * or
        /// nothing for all [default: *].
        host_whitelist: Names = "HOSTS",
    }
    LOGINS {
        /// Kind of tokens: simple, or jwt,sign-method=RS256,priv-key=FILE[,pub-key=FILE][,ttl=5m]
        /// [default: simple].
        auth_token: String = "KIND",
        /// Lifetime of simple tokens; 0 means the default [default: 300].
        auth_token_ttl: u32 = "SECONDS",
        /// Cost of new password hashes, from 4 to 31. Each step doubles the time of a login [default: 10].
        bcrypt_cost: u32 = "COST",
    }
    CLUSTER {
        /// Compact old revisions automatically: those that were replaced so long ago (5 for hours, or
        /// 30m), or all but so many of the newest ones (1000); 0 for never [default: 0].
        auto_compaction_retention: CompactionRetention = "TIME|COUNT",
        /// Meaning of --auto-compaction-retention: periodic or revision. Or quota, without a retention:
        /// compact the older half of the history when the quota is nearly reached [default: periodic].
        auto_compaction_mode: CompactionMode = "MODE",
        /// Most learners in the cluster [default: 1].
        max_learners: usize = "COUNT",
        /// Refuse to remove a member if the remaining ones could not form a majority [default: true].
        strict_reconfig_check: bool = SWITCH,
        /// Time between comparisons of all members' data; 0 for never [default: 0].
        corrupt_check_time: TimeSpan = "TIME",
        /// Time between comparisons of compacted data, with --feature-gates=CompactHashCheck=true
        /// [default: 1m].
        compact_hash_check_time: TimeSpan = "TIME",
        /// etcd's features, as NAME=BOOL,NAME=BOOL. Only CompactHashCheck has an effect.
        feature_gates: FeatureGates = "FEATURES",
    }
    LEDGER {
        /// File with the URI of the MongoDB to which the ledger is exported [default: no export].
        ledger_mongodb_uri_file: PathBuf = "FILE",
        /// Connect to MongoDB with TLS, and refuse a URI that turns TLS or verification off [default:
        /// false].
        ledger_mongodb_tls: bool = SWITCH,
        /// CAs that sign MongoDB's certificate; implies --ledger-mongodb-tls [default: public CAs].
        ledger_mongodb_ca_file: PathBuf = "FILE",
        /// File with the certificate and the key for connections to MongoDB; implies
        /// --ledger-mongodb-tls.
        ledger_mongodb_cert_key_file: PathBuf = "FILE",
        /// How long verdicts and measured intervals are kept in MongoDB, for example 720h; at least 1h,
        /// or 0 for no limit [default: 0].
        ledger_retention: Interval = "TIME",
        /// When MongoDB's volume is nearly full, delete this cluster's oldest verdicts and intervals
        /// instead of stopping the export [default: false].
        ledger_drop_oldest: bool = SWITCH,
    }
    LOG {
        /// Lowest level that is logged: debug, info, warn or error [default: info].
        log_level: LogLevel = "LEVEL",
        /// Format of log lines: json or console [default: json].
        log_format: LogFormat = "FORMAT",
        /// Where lines are written: stderr, stdout and paths of files, separated by commas [default:
        /// stderr].
        log_outputs: LogOutputs = "OUTPUTS",
        /// Rotate the log file. There must be exactly one in --log-outputs [default: false].
        enable_log_rotation: bool = SWITCH,
        /// Size in MiB, age in days and number of rotated files, of which 0 means no limit [default:
        /// {"maxsize": 100, "maxage": 0, "maxbackups": 0}].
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

fn flag_of(field: &str) -> String {
    field.replace('_', "-")
}

/// Returns a flag's variable: `ETCD_DATA_DIR` for `data-dir`.
pub(crate) fn variable_of(flag: &str) -> String {
    format!("ETCD_{}", flag.replace('-', "_").to_ascii_uppercase())
}

#[cfg(test)]
mod options_test;
