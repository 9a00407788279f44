//! The node's configuration. The operator writes it and the node reads it, both with this crate.
//!
//! - [`Options`] contains the settings as the user gave them; all fields are optional. Flags,
//!   `ETCD_*` variables and the YAML file (`--config-file`) are all parsed into it, and the
//!   operator writes its ConfigMap with [`Options::to_yaml`].
//! - [`NodeConfig`] contains the validated settings of a running node, with defaults filled in.
//! - Other settings of etcd are accepted without effect, or refused where that would be unsafe.
//!
//! Flags take precedence over variables, variables over the file, and the file over the defaults. Each
//! override becomes one of [`NodeConfig::warnings`] or [`NodeConfig::harmful_overrides`].
//!
//! ```text
//! argv ──┐
//! ETCD_* ├─> Options ──or──> Options ──> NodeConfig (validate)
//! file ──┘
//! ```
//!
//! This crate contains only settings that may differ between nodes. Settings that all members share
//! are replicated and changed by log entries.

mod auth;
mod cluster_start;
mod compaction;
mod discovery;
mod durations;
mod error;
mod features;
mod file;
mod file_value;
mod import;
mod listen_url;
mod log;
mod names;
mod node_config;
mod old_settings;
mod old_urls;
mod options;
mod other_settings;
mod overrides;
mod parse;
mod releases;
mod remedy;
mod tls;
mod url;
mod values;
mod weakening;
mod yaml_limits;

pub use auth::{AuthConfig, JwtConfig, TokenKind};
pub use cluster_start::ClusterStart;
pub use compaction::{AutoCompaction, CompactionRetention};
pub use discovery::SrvDiscovery;
pub use durations::{Interval, TimeSpan};
pub use error::{ConfigError, HarmfulOverride, UsageError, ValueError};
pub use features::FeatureGates;
pub use import::ImportConfig;
pub use listen_url::{ListenAddress, ListenUrl, ListenUrls};
pub use log::{LogConfig, LogOutput, LogOutputs, LogRotation};
pub use names::Names;
pub use node_config::{NodeConfig, check_new_name};
pub use old_urls::modernize_url;
pub use options::Options;
pub use parse::{Invocation, parse};
pub use releases::{UpgradeDelay, oldest_release};
pub use remedy::{BUMP_FLAG, FORCED_LINEAGE_FILE, Remedy, SET_ASIDE_FILE, shell_path, shell_quote};
pub use tls::{
    CertificateFiles, CertificateSource, OPERATOR_COMMON_NAME, PortTlsConfig, TlsConfig,
};
pub use url::{InitialCluster, Urls, has_tls, host_of, parse_url, socket_of};
pub use values::{ClusterState, CompactionMode, LogFormat, LogLevel, ShedClients};

/// The version of etcd that clients see in `/version`, `Status.version` and `--version`. They use it to
/// decide which features they may use, so it consists of plain digits.
pub const ETCD_VERSION: &str = "3.7.3";

/// etcd's minor version, which `/version` returns as the cluster's version.
pub const ETCD_CLUSTER_VERSION: &str = "3.7.0";

/// The smallest sum of the pools of memory that clients share.
pub const POOL_MEMORY_BYTES_MIN: u64 = 16 << 20;

/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
