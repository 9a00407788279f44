//! Command-line flags.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{ArgAction, Parser};

use crate::api::{DefaultsFlags, MonitoringDefaults};
use crate::images::Images;

/// Kubernetes operator for RaftCluster resources.
#[derive(Clone, Debug, Parser)]
#[command(name = "raftery-operator", version)]
pub struct Args {
    #[command(flatten)]
    pub(crate) images: Images,

    #[command(flatten)]
    pub(crate) monitoring: MonitoringDefaults,

    #[command(flatten)]
    pub(crate) defaults: DefaultsFlags,

    /// How many RaftClusters may restart their pods for a change at the same time; 0 for no limit.
    /// A failed rollout counts until it is corrected or undone. Self-healing is not subject to this
    /// limit.
    #[arg(
        long,
        value_name = "COUNT",
        env = "RAFTERY_MAX_CONCURRENT_ROLLOUTS",
        default_value_t = 0
    )]
    pub(crate) max_concurrent_rollouts: usize,

    /// Namespaces to watch, separated by commas. Default: all namespaces.
    #[arg(
        long,
        value_name = "NAMESPACES",
        env = "RAFTERY_WATCH_NAMESPACES",
        value_delimiter = ','
    )]
    pub watch_namespaces: Vec<String>,

    /// Address to serve /livez, /healthz and /readyz on.
    #[arg(long, value_name = "ADDRESS", default_value = "0.0.0.0:8080")]
    pub http_address: SocketAddr,

    /// Address to serve /metrics on.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:8081")]
    pub metrics_address: SocketAddr,

    /// Also serve /metrics on --http-address, without TLS.
    #[arg(long, value_name = "BOOL", env = "RAFTERY_METRICS_ON_PROBE_PORT", action = ArgAction::Set,
          default_value_t = false, num_args = 0..=1, require_equals = true,
          default_missing_value = "true")]
    pub metrics_on_probe_port: bool,

    /// Directory with tls.crt, tls.key and ca.crt. /metrics then uses TLS, and requires a client
    /// certificate from that CA. The files are reloaded when they change.
    #[arg(long, value_name = "DIR")]
    pub metrics_tls_dir: Option<PathBuf>,

    /// Name of the Lease for leader election between the operator's replicas.
    #[arg(long, value_name = "NAME", default_value = "raftery-operator")]
    pub lease_name: String,

    /// Namespace of the Lease [default: the operator's own].
    #[arg(long, value_name = "NAMESPACE", env = "POD_NAMESPACE")]
    pub lease_namespace: Option<String>,

    /// Duration of the Lease in seconds: how long another replica waits before it takes over from
    /// one that stopped responding.
    #[arg(long, value_name = "SECONDS", default_value_t = 15,
          value_parser = clap::value_parser!(u64).range(6..=3600))]
    pub lease_seconds: u64,

    /// Name of this replica [default: a random one].
    #[arg(long, value_name = "NAME", env = "POD_NAME")]
    pub identity: Option<String>,

    /// Log filter: a level, or a list of levels by module.
    #[arg(
        long,
        value_name = "FILTER",
        env = "RAFTERY_LOG",
        default_value = "info"
    )]
    pub log: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespaces_come_separated_by_commas() {
        let args = Args::try_parse_from([
            "raftery-operator",
            "--node-image=node:1",
            "--watch-namespaces=a,b",
        ])
        .unwrap();
        assert_eq!(args.watch_namespaces, ["a", "b"]);
    }

    #[test]
    fn metrics_are_on_the_probe_port_only_on_request() {
        for (flag, is_on) in [
            ("--log=info", false),
            ("--metrics-on-probe-port", true),
            ("--metrics-on-probe-port=true", true),
            ("--metrics-on-probe-port=false", false),
        ] {
            let args = Args::try_parse_from(["raftery-operator", "--node-image=node", flag]);
            assert_eq!(args.unwrap().metrics_on_probe_port, is_on, "{flag}");
        }
    }

    #[test]
    fn labels_of_pod_monitors_are_a_json_object_of_texts() {
        let parse = |labels: &str| {
            let flag = format!("--pod-monitor-labels={labels}");
            Args::try_parse_from(["raftery-operator", "--node-image=node", &flag])
        };
        let labels = parse(r#"{"a":"b,c=d"}"#)
            .unwrap()
            .monitoring
            .pod_monitor_labels;
        assert_eq!(labels.unwrap()["a"], "b,c=d");
        assert_eq!(parse("a=b").unwrap_err().exit_code(), 2);
    }

    #[test]
    fn the_node_image_must_be_named() {
        let error = Args::try_parse_from(["raftery-operator"]).unwrap_err();
        assert_eq!(error.exit_code(), 2);
    }
}
