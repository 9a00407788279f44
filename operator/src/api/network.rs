//! `spec.network`: who may connect to the members.

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Who may connect to the members.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct NetworkSpec {
    /// Who may connect to the client port, 2379. Default: all pods in the namespace of the
    /// RaftCluster. An empty list admits nobody.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub(crate) clients: Option<Vec<NetworkPolicyPeer>>,
    /// Who may connect to the metrics port, 2383, and with spec.plainMetrics to port 2381. Default:
    /// all pods in the namespace of the RaftCluster, and if it is monitored, those in
    /// monitoring.prometheusNamespace of the operator's chart. An empty list admits nobody.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub(crate) monitoring: Option<Vec<NetworkPolicyPeer>>,
}
