//! `spec.clientService`: how clients reach the cluster.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::metadata::Labels;
use super::patterns::{CIDR, CLIENT_URL, QUALIFIED_NAME};

/// The Service for clients.
#[skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new("!has(self.annotations) || self.annotations.all(k, !k.startsWith('raftery.dev/'))")
        .message("spec.clientService.annotations must not begin with raftery.dev/: the operator sets these annotations"),
    validation = Rule::new("self.type != 'ClusterIP' || (!has(self.nodePort) && !has(self.externalTrafficPolicy))")
        .message("spec.clientService.nodePort and spec.clientService.externalTrafficPolicy require the type NodePort or LoadBalancer"),
    validation = Rule::new("self.type == 'LoadBalancer' || (!has(self.loadBalancerSourceRanges) && !has(self.loadBalancerClass))")
        .message("spec.clientService.loadBalancerSourceRanges and spec.clientService.loadBalancerClass require the type LoadBalancer"),
    validation = Rule::new("self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' || (has(self.loadBalancerClass) == has(oldSelf.loadBalancerClass) && (!has(self.loadBalancerClass) || self.loadBalancerClass == oldSelf.loadBalancerClass))")
        .message("spec.clientService.loadBalancerClass cannot change while the type is LoadBalancer: change the type to ClusterIP first")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ClientService {
    /// Type of the Service. For clients outside Kubernetes, also set advertisedURLs and
    /// spec.network.clients.
    #[serde(default, rename = "type")]
    pub(crate) type_: ServiceType,
    /// The client URLs in the member list, such as that of a load balancer. `{pod}` stands for the
    /// name of the member's pod. The operator adds the hosts to the certificates that it issues.
    /// Default: the pod's DNS name. A change restarts the pods one at a time.
    #[serde(
        default,
        rename = "advertisedURLs",
        skip_serializing_if = "Vec::is_empty"
    )]
    #[schemars(with = "Vec<String>", length(max = 8), inner(length(max = 200), regex(pattern = CLIENT_URL)))]
    pub(crate) advertised_urls: Vec<AdvertisedUrl>,
    /// Additional labels for the Service.
    pub(crate) labels: Option<Labels>,
    /// Additional annotations for the Service.
    #[schemars(extend("maxProperties" = 64))]
    pub(crate) annotations: Option<BTreeMap<String, String>>,
    /// Port on the Kubernetes nodes, for the types NodePort and LoadBalancer. Default: a free one.
    #[schemars(range(min = 1, max = 65535))]
    pub(crate) node_port: Option<i32>,
    /// Local keeps the addresses of clients outside Kubernetes. Default: Cluster.
    #[schemars(extend("enum" = ["Cluster", "Local"]))]
    pub(crate) external_traffic_policy: Option<String>,
    /// Ranges of addresses that the load balancer admits. Default: all.
    #[schemars(length(max = 128), inner(length(max = 43), regex(pattern = CIDR)))]
    pub(crate) load_balancer_source_ranges: Option<Vec<String>>,
    /// The implementation of the load balancer. Default: that of the Kubernetes cluster.
    #[schemars(length(max = 253), regex(pattern = QUALIFIED_NAME))]
    pub(crate) load_balancer_class: Option<String>,
    /// Whether this Service and the members' DNS names have both IPv4 and IPv6 addresses. Default:
    /// SingleStack, in the first family of the Kubernetes cluster.
    #[schemars(extend("enum" = ["SingleStack", "PreferDualStack", "RequireDualStack"]))]
    pub(crate) ip_family_policy: Option<String>,
}

/// A text that matches [`CLIENT_URL`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct AdvertisedUrl(String);

impl AdvertisedUrl {
    pub(crate) fn of_pod(&self, pod: &str) -> String {
        let url = self.0.trim_end_matches('/').to_ascii_lowercase();
        url.replace("{pod}", pod)
    }

    pub(crate) fn host_of_pod(&self, pod: &str) -> Option<String> {
        let url = self.of_pod(pod);
        let (host, _port) = url.split_once("://")?.1.rsplit_once(':')?;
        Some(host.trim_matches(['[', ']']).to_owned())
    }
}

/// Type of a Service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) enum ServiceType {
    #[default]
    ClusterIP,
    NodePort,
    LoadBalancer,
}
