//! NetworkPolicies `<name>`, `<name>-mongodb` and `<name>-backup`: who may connect to which port.

use std::collections::BTreeSet;

use k8s_openapi::api::networking::v1::{
    NetworkPolicy, NetworkPolicyIngressRule, NetworkPolicyPeer, NetworkPolicyPort,
    NetworkPolicySpec,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::core::{Expression, Selector};

use super::names::{
    ADMIN_PORT, BACKUP_PORT, CLIENT_PORT, COMPONENT_BACKUP, COMPONENT_MONGODB, COMPONENT_NODE,
    FENCED_PORT, LABEL_NAME, METRICS_PORT, MONGODB_PORT, PEER_PORT, PROBES_PORT,
    RENDERED_ANNOTATION, backup_name, managed_mongodb_name, metadata, pod_selector,
};
use crate::api::DesiredCluster;
use crate::template::fingerprint;

const NAMESPACE_LABEL: &str = "kubernetes.io/metadata.name";

/// Returns false for a cluster that was taken over, until its spec has a rule. It had no policy, and
/// even one that admits everybody would override the stricter policies of its namespace.
pub(crate) fn needs_network_policy(desired: &DesiredCluster) -> bool {
    let network = &desired.spec.network;
    !desired.is_taken_over || network.clients.is_some() || network.monitoring.is_some()
}

/// Returns the policy of the members. `teams` are the namespaces with an admitted RaftUser.
pub(crate) fn network_policy(
    desired: &DesiredCluster,
    operator_namespace: &str,
    teams: &BTreeSet<String>,
) -> NetworkPolicy {
    let network = &desired.spec.network;
    let admit = |port, peers: &Option<Vec<_>>| admit(desired, port, peers.as_deref());
    let monitoring = monitoring_peers(desired);
    let backup = pods(pod_selector(desired.name(), COMPONENT_BACKUP));
    // The kubelet's probes still arrive: Kubernetes always admits a pod's own node.
    let probes = if desired.has_plain_metrics() {
        admit(PROBES_PORT, &monitoring)
    } else {
        Some(rule(PROBES_PORT, None))
    };
    let rules = [
        Some(rule(PEER_PORT, Some(vec![members(desired)]))),
        probes,
        Some(rule(ADMIN_PORT, Some(vec![operator(operator_namespace)]))),
        admit(CLIENT_PORT, &network.clients),
        admit(METRICS_PORT, &monitoring),
        desired
            .is_fenced()
            .then(|| rule(FENCED_PORT, Some(vec![backup.clone()]))),
        (desired.uses_backup()).then(|| rule(CLIENT_PORT, Some(vec![backup]))),
        (!teams.is_empty()).then(|| rule(CLIENT_PORT, Some(vec![pods_in_any(teams)]))),
    ];
    let mut rules = Vec::from_iter(rules.into_iter().flatten());
    // Only the metrics tell the data from its history.
    if desired.goal.growth.is_some_and(|it| it.raises_quota) {
        let plain = desired.has_plain_metrics().then_some(PROBES_PORT);
        for port in plain.into_iter().chain([METRICS_PORT]) {
            rules.push(rule(port, Some(vec![operator(operator_namespace)])));
        }
    }
    policy(desired, desired.name().to_owned(), COMPONENT_NODE, rules)
}

pub(crate) fn mongodb_network_policy(desired: &DesiredCluster) -> NetworkPolicy {
    let rules = vec![rule(MONGODB_PORT, Some(vec![members(desired)]))];
    let name = managed_mongodb_name(desired.name());
    policy(desired, name, COMPONENT_MONGODB, rules)
}

pub(crate) fn backup_network_policy(
    desired: &DesiredCluster,
    operator_namespace: &str,
) -> NetworkPolicy {
    let mut rules = vec![rule(BACKUP_PORT, Some(vec![operator(operator_namespace)]))];
    rules.extend(admit(
        desired,
        BACKUP_PORT,
        monitoring_peers(desired).as_deref(),
    ));
    policy(
        desired,
        backup_name(desired.name()),
        COMPONENT_BACKUP,
        rules,
    )
}

/// Returns `spec.network.monitoring`, or the default of a monitored cluster. One that was taken over
/// admits everybody by default.
fn monitoring_peers(desired: &DesiredCluster) -> Option<Vec<NetworkPolicyPeer>> {
    let namespace = desired.monitoring_defaults.prometheus_namespace.as_deref();
    let namespace = namespace
        .filter(|name| !name.is_empty() && desired.is_monitored() && !desired.is_taken_over);
    let default = namespace.map(|name| vec![pods(LabelSelector::default()), pods_in(name)]);
    desired.spec.network.monitoring.clone().or(default)
}

/// Returns the rule for a field of `spec.network`.
fn admit(
    desired: &DesiredCluster,
    port: u16,
    peers: Option<&[NetworkPolicyPeer]>,
) -> Option<NetworkPolicyIngressRule> {
    if desired.is_taken_over && peers.is_none() {
        return Some(rule(port, None));
    }
    let peers = peers.map_or_else(|| vec![pods(LabelSelector::default())], <[_]>::to_vec);
    // A rule with an empty list would admit everybody.
    (!peers.is_empty()).then(|| rule(port, Some(peers)))
}

fn policy(
    desired: &DesiredCluster,
    name: String,
    component: &str,
    rules: Vec<NetworkPolicyIngressRule>,
) -> NetworkPolicy {
    let mut metadata = metadata(desired, name, component);
    // Additional fields in a live object are no drift. Without the fingerprint, removing a selector
    // from a peer would therefore have no effect.
    let annotations = metadata.annotations.get_or_insert_default();
    annotations.insert(RENDERED_ANNOTATION.to_owned(), fingerprint(&rules));
    NetworkPolicy {
        metadata,
        spec: Some(NetworkPolicySpec {
            pod_selector: Some(pod_selector(desired.name(), component)),
            policy_types: Some(vec!["Ingress".to_owned()]),
            ingress: Some(rules),
            egress: None,
        }),
    }
}

/// Without `from`, the rule admits everybody.
fn rule(port: u16, from: Option<Vec<NetworkPolicyPeer>>) -> NetworkPolicyIngressRule {
    NetworkPolicyIngressRule {
        from,
        ports: Some(vec![NetworkPolicyPort {
            port: Some(IntOrString::Int(port.into())),
            protocol: Some("TCP".to_owned()),
            end_port: None,
        }]),
    }
}

/// The operator's pods are recognised by their namespace, and by a label that the chart sets.
fn operator(namespace: &str) -> NetworkPolicyPeer {
    NetworkPolicyPeer {
        pod_selector: Some(labelled(LABEL_NAME, "raftery-operator")),
        ..pods_in(namespace)
    }
}

fn pods_in(namespace: &str) -> NetworkPolicyPeer {
    NetworkPolicyPeer {
        namespace_selector: Some(labelled(NAMESPACE_LABEL, namespace)),
        ..NetworkPolicyPeer::default()
    }
}

fn pods_in_any(namespaces: &BTreeSet<String>) -> NetworkPolicyPeer {
    let names = Expression::In(NAMESPACE_LABEL.to_owned(), namespaces.clone());
    NetworkPolicyPeer {
        namespace_selector: Some(Selector::from(names).into()),
        ..NetworkPolicyPeer::default()
    }
}

fn members(desired: &DesiredCluster) -> NetworkPolicyPeer {
    pods(pod_selector(desired.name(), COMPONENT_NODE))
}

fn pods(selector: LabelSelector) -> NetworkPolicyPeer {
    NetworkPolicyPeer {
        pod_selector: Some(selector),
        ..NetworkPolicyPeer::default()
    }
}

fn labelled(key: &str, value: &str) -> LabelSelector {
    LabelSelector {
        match_labels: Some([(key.to_owned(), value.to_owned())].into()),
        ..LabelSelector::default()
    }
}
