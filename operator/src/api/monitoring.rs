//! `spec.monitoring`, and the defaults that the operator's flags give it.

use std::collections::BTreeMap;

use clap::ArgAction;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::metadata::Labels;
use super::tls::SecretRef;

/// How Prometheus finds and scrapes the cluster.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct MonitoringSpec {
    /// Whether the operator writes the PodMonitor `<name>`. Default: monitoring.enabled of the
    /// operator's chart.
    pub(crate) enabled: Option<bool>,
    /// Labels of the PodMonitor, by which a Prometheus selects it. They are merged with
    /// monitoring.labels of the chart.
    pub(crate) labels: Option<Labels>,
    /// Secret with tls.crt and tls.key for Prometheus. Needed with tls.clientCASecretRef: a
    /// certificate of that CA with the common name raftery:monitoring. Default: `<name>-monitoring`.
    pub(crate) client_secret_ref: Option<SecretRef>,
}

/// The defaults for monitoring, from the operator's flags.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct MonitoringDefaults {
    /// Write a PodMonitor for each RaftCluster, unless its spec.monitoring.enabled is false.
    #[arg(long, value_name = "BOOL", env = "RAFTERY_POD_MONITORS", action = ArgAction::Set,
          default_value_t = false, num_args = 0..=1, require_equals = true,
          default_missing_value = "true")]
    pub(crate) pod_monitors: bool,

    /// Labels of all PodMonitors, such as {"release":"prometheus"}.
    #[arg(long, value_name = "JSON", env = "RAFTERY_POD_MONITOR_LABELS", value_parser = parse_labels)]
    pub(crate) pod_monitor_labels: Option<BTreeMap<String, String>>,

    /// Monitored clusters without spec.network.monitoring admit the pods of this namespace to their
    /// metrics.
    #[arg(long, value_name = "NAMESPACE", env = "RAFTERY_PROMETHEUS_NAMESPACE")]
    pub(crate) prometheus_namespace: Option<String>,
}

fn parse_labels(text: &str) -> serde_json::Result<BTreeMap<String, String>> {
    serde_json::from_str(text)
}
