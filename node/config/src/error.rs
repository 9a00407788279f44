//! Errors of the configuration. Every message fits one line and contains the invalid value.

use std::path::PathBuf;
use std::time::Duration;

use humantime::format_duration;

/// A variable or a flag that overrides the configuration file, and thereby does harm.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "{origin} overrides {key} of --config-file={} and {harm}; remove {origin}, or make the file agree with it",
    .file.display()
)]
pub struct HarmfulOverride {
    pub(crate) origin: String,
    /// The name of the setting.
    pub key: String,
    pub(crate) file: PathBuf,
    pub(crate) harm: String,
}

/// A value that can't be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    /// Not a URL of the form `http[s]://host:port` or `unix[s]://path`.
    #[error("{url:?} is not of the form {}: {why}", if .url.trim().starts_with("unix") { "unix[s]://path" } else { "http[s]://host:port" })]
    Url {
        /// The text that isn't a valid URL.
        url: String,
        /// The defect of the URL.
        why: &'static str,
    },
    /// Not a URL to listen on.
    #[error("cannot listen on {url:?}: {why}")]
    ListenUrl {
        /// The text that isn't a URL to listen on.
        url: String,
        /// The defect of the URL.
        why: &'static str,
    },
    /// An empty list of URLs.
    #[error("at least one URL is required")]
    NoUrl,
    /// An element of `--initial-cluster` without a name.
    #[error("{0:?} is not of the form name=http://host:port")]
    InitialMember(String),
    /// Not a duration.
    #[error("{0:?} is neither a number of milliseconds (100) nor a duration (100ms)")]
    Interval(String),
    /// Not a duration with a unit.
    #[error("{0:?} is not a duration such as 5s or 10m")]
    TimeSpan(String),
    /// Not a retention for automatic compaction.
    #[error("{0:?} is neither a number nor a duration such as 30m")]
    CompactionRetention(String),
    /// An element of `--feature-gates` without a value.
    #[error("{0:?} is not of the form name=true")]
    FeatureGate(String),
    /// Not the JSON of etcd's log rotation.
    #[error("{text:?} is not of the form {{\"maxsize\": 100}}: {why}")]
    LogRotation {
        /// The text that isn't valid.
        text: String,
        /// The parser's error.
        why: String,
    },
    /// Not one of the valid values.
    #[error("{given:?} is not one of {known}")]
    Choice {
        /// The text that isn't valid.
        given: String,
        /// The valid texts, separated by commas.
        known: &'static str,
    },
}

/// Settings that are invalid, or that contradict each other.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The settings of an import are impossible.
    #[error("{0}")]
    Import(&'static str),
    /// `--auth-token` can't be parsed.
    #[error("--auth-token: {0}")]
    AuthToken(String),
    /// Two settings list the first members.
    #[error("--discovery-srv and --initial-cluster exclude each other; remove one of them")]
    DiscoveryAndInitialCluster,
    /// A setting has characters that DNS doesn't permit.
    #[error("--{flag}={name:?} is not a DNS name, such as example.com")]
    DnsName {
        /// Name of the flag.
        flag: &'static str,
        /// Its value.
        name: String,
    },
    /// A name that isn't valid in `--initial-cluster`.
    #[error("--name={0:?} must not be empty nor contain '=', ',' or white space")]
    Name(String),
    /// A name that only an existing member may keep.
    #[error(
        "the name {0:?} of a new member must not contain white space, control characters, quotes, backslashes, \
         backticks, '$', '=' or ','; choose another name"
    )]
    NewName(String),
    /// An empty list of URLs.
    #[error("--{flag} requires at least one URL")]
    NoUrl {
        /// Name of the flag that has no URL.
        flag: &'static str,
    },
    /// The pools would be too small for single requests.
    #[error("--pool-memory-bytes={0} must be 0 or at least {min}", min = crate::POOL_MEMORY_BYTES_MIN)]
    PoolMemoryBytes(u64),
    /// Responses could become larger than etcd's clients accept.
    #[error(
        "--max-response-bytes={bytes} must be at most {bytes_max}, the limit of etcd's clients"
    )]
    ResponseBytes {
        /// The configured size in bytes.
        bytes: u64,
        /// The largest valid size in bytes.
        bytes_max: u64,
    },
    /// A number of revisions is given as a duration.
    #[error(
        "--auto-compaction-retention={} must be a number of revisions with \
         --auto-compaction-mode=revision",
        format_duration(*.0)
    )]
    RevisionRetention(Duration),
    /// A retention is given in the mode that takes none.
    #[error(
        "--auto-compaction-mode=quota takes no --auto-compaction-retention; remove the retention, \
         or use the mode periodic or revision"
    )]
    QuotaRetention,
    /// There is no log file that could be rotated, or there are several.
    #[error("--enable-log-rotation requires exactly one file in --log-outputs, which has {files}")]
    LogRotation {
        /// Number of files in `--log-outputs`.
        files: usize,
    },
    /// A heartbeat interval of less than a millisecond.
    #[error("--heartbeat-interval={} must be at least 1ms", format_duration(*.0))]
    HeartbeatTooShort(Duration),
    /// Fewer than five heartbeats fit into the election timeout, so a few lost ones would cause an
    /// election.
    #[error(
        "--election-timeout={} must be at least five times --heartbeat-interval={}",
        format_duration(*.election), format_duration(*.heartbeat)
    )]
    ElectionTimeoutTooShort {
        /// `--election-timeout`.
        election: Duration,
        /// `--heartbeat-interval`.
        heartbeat: Duration,
    },
    /// The election timeout is above etcd's limit.
    #[error("--election-timeout={} must be at most 50s", format_duration(*.0))]
    ElectionTimeoutTooLong(Duration),
    /// The retention is too short to be useful, or longer than MongoDB supports.
    #[error("--ledger-retention={} must be 0 (no limit), or from 1h to 68years", format_duration(*.0))]
    Retention(Duration),
    /// The segment size is out of range or not a multiple of 4096 bytes.
    #[error(
        "--segment-bytes={0} must be a multiple of 4096 from 1048576 (1 MiB) to 1073741824 (1 GiB)"
    )]
    SegmentBytes(u64),
    /// Without `--advertise-client-urls`, clients would be sent to the default URL, on which
    /// nothing listens.
    #[error("--advertise-client-urls is required when --listen-client-urls is set")]
    AdvertiseClientUrlsMissing,
    /// `--initial-cluster` doesn't contain this node.
    #[error("--name={name:?} is not in --initial-cluster (which has {known:?})")]
    NotInInitialCluster {
        /// `--name`.
        name: String,
        /// The names in `--initial-cluster`.
        known: Vec<String>,
    },
    /// This node advertises other peer URLs than `--initial-cluster` contains for it, so the other
    /// members couldn't reach it.
    #[error(
        "--initial-advertise-peer-urls={} differs from {name}'s entry in --initial-cluster, {}{}",
        .advertised.join(","), .listed.join(","),
        .failed_lookup.as_ref().map(|why| format!(" (cannot look up {why})")).unwrap_or_default()
    )]
    PeerUrlsDiffer {
        /// `--name`.
        name: String,
        /// `--initial-advertise-peer-urls`.
        advertised: Vec<String>,
        /// This node's URLs in `--initial-cluster`.
        listed: Vec<String>,
        /// A host whose addresses are unknown, and why.
        failed_lookup: Option<String>,
    },
    /// Variables override the configuration file and do harm.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join(". "))]
    Overrides(Vec<HarmfulOverride>),
    /// Two members have the same URL.
    #[error("--initial-cluster contains {url} for both {first:?} and {second:?}")]
    PeerUrlTwice {
        /// The URL that both members have.
        url: String,
        /// Name of the first member with the URL.
        first: String,
        /// Name of the second member with the URL.
        second: String,
    },
    /// The same address is configured twice.
    #[error("--{first} and --{second} both listen on {url}")]
    ListenUrlTwice {
        /// The URL that is configured twice.
        url: String,
        /// Name of the first flag with the URL.
        first: &'static str,
        /// The second flag; may be the same one.
        second: &'static str,
    },
    /// A managed node has no admin service, through which the operator would assign its identity.
    #[error("--managed requires --listen-admin-urls, where the operator assigns the identity")]
    ManagedWithoutAdmin,
    /// A managed node has a flag for creating or joining a cluster. The operator does that instead.
    #[error("--{flag} can't be used with --managed: the operator forms the cluster")]
    ManagedAndStatic {
        /// Name of the flag that `--managed` excludes.
        flag: &'static str,
    },
    /// Other machines reach the admin service without TLS. Anyone could remove members.
    #[error(
        "--listen-admin-urls={url} is reachable from other hosts: use https:// with --admin-cert-file, \
         --admin-key-file and --admin-trusted-ca-file"
    )]
    AdminWithoutTls {
        /// The URL of the admin service.
        url: String,
    },
    /// Only some of the TLS settings of the admin port are given.
    #[error(
        "--admin-cert-file, --admin-key-file, --admin-trusted-ca-file and an https:// URL in \
         --listen-admin-urls must be set together"
    )]
    AdminTlsIncomplete,
    /// The probe port is for clients without certificates.
    #[error(
        "--listen-probe-urls={0} must use http://; for probes with TLS, use --listen-metrics-urls"
    )]
    ProbesWithTls(String),
    /// An https URL has no certificate.
    #[error(
        "{url} needs a certificate: set --{prefix}cert-file and --{prefix}key-file, or --{prefix}auto-tls"
    )]
    CertificateMissing {
        /// The URL to listen on.
        url: String,
        /// The beginning of the port's flags.
        prefix: &'static str,
    },
    /// A certificate without its key, or a key without its certificate.
    #[error("--{prefix}cert-file and --{prefix}key-file must be set together")]
    CertificateOrKeyMissing {
        /// The beginning of the two flags.
        prefix: &'static str,
    },
    /// A flag restricts certificates that nobody is asked for.
    #[error("--{flag} requires --{prefix}trusted-ca-file: without it, anyone may connect")]
    NoClientCertificates {
        /// Name of the flag that would have no effect.
        flag: String,
        /// The beginning of the port's flags.
        prefix: &'static str,
    },
    /// Members would refuse each other's self-signed certificates.
    #[error(
        "--peer-auto-tls can't be used with --peer-client-cert-auth or --peer-trusted-ca-file, since \
         no CA signs its certificates: set --peer-cert-file and --peer-key-file instead"
    )]
    SelfSignedPeersVerified,
    /// The lifetime of self-signed certificates is out of range.
    #[error("--self-signed-cert-validity={0} must be from 1 to 1000 years")]
    SelfSignedValidity(u32),
}

/// Why the node can't start with its arguments. The process exits with code 2.
#[derive(Debug, thiserror::Error)]
pub enum UsageError {
    /// An unknown flag.
    #[error("unknown flag {flag}{}; see --help", .like.as_ref().map(|l| format!(" (did you mean {l}?)")).unwrap_or_default())]
    UnknownFlag {
        /// The unknown flag.
        flag: String,
        /// A similar flag that exists.
        like: Option<String>,
    },
    /// An argument where a flag was expected.
    #[error("{0:?} is not a flag; see --help")]
    NotAFlag(String),
    /// A flag or variable without a value.
    #[error("{origin} requires a value")]
    MissingValue {
        /// The flag or variable without a value.
        origin: String,
    },
    /// A value that can't be parsed.
    #[error("{origin}: {why}")]
    BadValue {
        /// The flag or variable with the invalid value.
        origin: String,
        /// What is wrong, including the value.
        why: String,
    },
    /// The file given by `--config-file` can't be read.
    #[error("--config-file={}: {error}", path.display())]
    ReadFile {
        /// Path of the configuration file.
        path: PathBuf,
        /// The operating system's error.
        error: std::io::Error,
    },
    /// The file given by `--config-file` is invalid.
    #[error("--config-file={}: {error}{hint}", path.display())]
    ParseFile {
        /// Path of the configuration file.
        path: PathBuf,
        /// The parser's error, with field, line and column.
        error: serde_yaml::Error,
        /// A likely cause that the parser doesn't name, or nothing.
        hint: String,
    },
    /// A flag that is only for tests, outside of a test.
    #[error("--{flag} can make a cluster unusable and is only for tests, which set {variable}=1")]
    TestFlag {
        /// Name of the flag.
        flag: &'static str,
        /// The variable that permits it.
        variable: &'static str,
    },
    /// The file given by `--config-file` has an unknown key.
    #[error("--config-file={}: unknown key {key:?}; the keys are the flags in --help", path.display())]
    UnknownKey {
        /// Path of the configuration file.
        path: PathBuf,
        /// The unknown key.
        key: String,
    },
    /// The file has etcd's key for the bump of a forced recovery.
    #[error(
        "--config-file={}: force-new-cluster-bump-amount is not supported; rename it to bump-revision",
        .0.display()
    )]
    BumpAmount(PathBuf),
    /// The file has a key that etcd has renamed. Ignoring it, as etcd does, would leave a port open.
    #[error(
        "--config-file={}: {key} no longer exists; rename it to trusted-ca-file, or remove it if \
         the port needs no client certificates",
        path.display()
    )]
    OldCaFile {
        /// Path of the configuration file.
        path: PathBuf,
        /// The key, with its section.
        key: String,
    },
    /// A setting of etcd that this node can't obey yet, and that isn't safe to ignore.
    #[error("{origin} is not supported yet: this version has no {feature}")]
    Unsupported {
        /// The flag, the variable, or the file with the key.
        origin: String,
        /// What the setting requires.
        feature: &'static str,
    },
    /// Settings that are invalid, or that contradict each other.
    #[error(transparent)]
    Config(#[from] ConfigError),
}
