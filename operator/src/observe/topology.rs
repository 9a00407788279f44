//! Tells which Kubernetes nodes are being drained, and which could take the pod of a member.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{
    Node, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PodSpec, Taint,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::ResourceExt;
use raftery_plan::Place;

use super::node_labels::{LabelPool, Labels};
use crate::api::{PodSettings, parse_millis};
use crate::resources::{HOSTNAME_LABEL, ZONE_LABEL};

const CORDON_TAINT: &str = "node.kubernetes.io/unschedulable";
/// A cordon, Karpenter since and before 1.0, and the Cluster Autoscaler. Its taint for mere
/// candidates is `DeletionCandidateOfClusterAutoscaler`.
const DRAIN_TAINTS: [&str; 4] = [
    CORDON_TAINT,
    "karpenter.sh/disrupted",
    "karpenter.sh/disruption",
    "ToBeDeletedByClusterAutoscaler",
];
/// More than a cluster has voters, so that a zone with a free node always offers one.
const PLACES_PER_ZONE_MAX: usize = 10;

/// By name.
pub(super) type Nodes = BTreeMap<String, NodeTraits>;

/// Thousandths of a core and of a byte. They are 0 if they are unknown.
#[derive(Clone, Copy, Default, PartialEq)]
pub(crate) struct Size([i64; 2]);

impl Size {
    const RESOURCES: [&str; 2] = ["cpu", "memory"];

    /// Kubernetes takes the limit for a missing request.
    pub(super) fn requested_by(pod: Option<&PodSpec>) -> Self {
        Self(Self::RESOURCES.map(|name| {
            let containers = pod.iter().flat_map(|it| &it.containers);
            let amounts = containers.flat_map(|it| &it.resources).filter_map(|it| {
                amount(it.requests.as_ref(), name).or(amount(it.limits.as_ref(), name))
            });
            amounts.fold(0, i64::saturating_add)
        }))
    }
}

fn amount(amounts: Option<&BTreeMap<String, Quantity>>, name: &str) -> Option<i64> {
    Some(parse_millis(&amounts?.get(name)?.0).unwrap_or(i64::MAX))
}

/// The parts of a Node that decide which pods it takes.
#[derive(Clone, PartialEq)]
pub(super) struct NodeTraits {
    labels: Labels,
    /// Those that keep pods away. Kubernetes also taints nodes that are not ready.
    taints: Vec<Taint>,
    allocatable: Size,
    is_deleted: bool,
}

impl NodeTraits {
    pub(super) fn of(node: &Node) -> Self {
        Self::sharing(node, &mut LabelPool::default())
    }

    /// Shares each label with the other nodes of the `pool` that have it.
    pub(super) fn sharing(node: &Node, pool: &mut LabelPool) -> Self {
        let spec = node.spec.clone().unwrap_or_default();
        let mut taints = spec.taints.unwrap_or_default();
        taints.retain(|it| it.effect != "PreferNoSchedule");
        taints.extend((spec.unschedulable == Some(true)).then(|| Taint {
            key: CORDON_TAINT.to_owned(),
            effect: "NoSchedule".to_owned(),
            ..Taint::default()
        }));
        let allocatable = node.status.as_ref().and_then(|it| it.allocatable.as_ref());
        Self {
            labels: pool.share(node.labels()),
            taints,
            allocatable: Size(Size::RESOURCES.map(|it| amount(allocatable, it).unwrap_or(0))),
            is_deleted: node.metadata.deletion_timestamp.is_some(),
        }
    }

    pub(super) fn is_draining(&self) -> bool {
        self.is_deleted || self.drain_taints().next().is_some()
    }

    fn drain_taints(&self) -> impl Iterator<Item = &Taint> {
        (self.taints.iter()).filter(|it| DRAIN_TAINTS.contains(&&*it.key))
    }

    /// Ignores what only the scheduler can judge: resources, volumes and other pods.
    pub(super) fn takes(&self, name: &str, pod: &PodSettings) -> bool {
        !self.is_draining()
            && self.taints.iter().all(|it| tolerates(pod, it))
            && self.is_selected(name, pod)
    }

    /// Returns whether the pod would fit if the node were empty.
    pub(super) fn is_large_enough(&self, requests: Size) -> bool {
        let mut amounts = self.allocatable.0.into_iter().zip(requests.0);
        amounts.all(|(has, needs)| has == 0 || needs <= has)
    }

    /// Evaluates the node selector and the required node affinity of a pod.
    pub(super) fn is_selected(&self, name: &str, pod: &PodSettings) -> bool {
        let affinity = pod
            .affinity
            .as_ref()
            .and_then(|it| it.node_affinity.as_ref());
        let required = affinity.and_then(|it| {
            it.required_during_scheduling_ignored_during_execution
                .as_ref()
        });
        (pod.node_selector.iter().flatten()).all(|(key, it)| self.labels.get(key) == Some(it))
            && required.is_none_or(|it| self.matches(name, it))
    }

    /// Evaluates the required node affinity of a pod or of a PersistentVolume.
    pub(super) fn matches(&self, name: &str, selector: &NodeSelector) -> bool {
        let label = |key: &str| self.labels.get(key).map(String::as_str);
        let matches = |term: &NodeSelectorTerm| {
            (term.match_expressions.iter().flatten()).all(|it| holds(it, label(&it.key)))
                && (term.match_fields.iter().flatten()).all(|it| holds(it, Some(name)))
        };
        selector.node_selector_terms.iter().any(matches)
    }
}

/// Returns whether the node affinity of a volume names this node, so that no future node could use the volume.
pub(super) fn is_pinned(selector: &NodeSelector, node: &str) -> bool {
    let terms = selector.node_selector_terms.iter();
    let mut rules = terms.flat_map(|it| {
        it.match_expressions
            .iter()
            .chain(&it.match_fields)
            .flatten()
    });
    rules.any(|it| it.key == HOSTNAME_LABEL || it.values.iter().flatten().any(|it| it == node))
}

/// Returns the draining nodes that these pods should leave. A successor that tolerates the drain
/// could land on the same node again and again.
pub(super) fn nodes_to_leave(nodes: &Nodes, pod: &PodSettings) -> BTreeSet<String> {
    let draining = nodes.iter().filter(|(_, node)| {
        node.is_deleted || node.drain_taints().any(|taint| !tolerates(pod, taint))
    });
    draining.map(|(name, _)| name.clone()).collect()
}

pub(super) fn place_of(nodes: &Nodes, name: &str, pod: &PodSettings) -> Option<Place> {
    let zone = nodes.get(name)?.labels.get(ZONE_LABEL);
    Some(Place {
        node: name.to_owned(),
        zone: zone.filter(|_| spans_zones(pod)).cloned(),
    })
}

/// Returns some nodes of each zone that admit these pods.
pub(super) fn schedulable(nodes: &Nodes, pod: &PodSettings) -> Vec<Place> {
    let (mut counts, mut places) = (BTreeMap::new(), Vec::new());
    for (name, node) in nodes {
        let count = counts.entry(node.labels.get(ZONE_LABEL)).or_insert(0);
        if *count < PLACES_PER_ZONE_MAX && node.takes(name, pod) {
            *count += 1;
            places.extend(place_of(nodes, name, pod));
        }
    }
    places
}

/// An empty list turns the default spread over zones off.
fn spans_zones(pod: &PodSettings) -> bool {
    !(pod.topology_spread_constraints.as_ref()).is_some_and(Vec::is_empty)
}

fn tolerates(pod: &PodSettings, taint: &Taint) -> bool {
    pod.tolerations.iter().flatten().any(|it| {
        let [key, effect, operator, value, tainted] =
            [&it.key, &it.effect, &it.operator, &it.value, &taint.value]
                .map(|it| it.as_deref().unwrap_or_default());
        (key.is_empty() || key == taint.key)
            && (effect.is_empty() || effect == taint.effect)
            && (operator == "Exists" || value == tainted)
    })
}

fn holds(rule: &NodeSelectorRequirement, value: Option<&str>) -> bool {
    let values = rule.values.as_deref().unwrap_or_default();
    let is_listed = values.iter().any(|it| Some(&**it) == value);
    let numbers = || {
        Some((
            value?.parse::<i64>().ok()?,
            values.first()?.parse::<i64>().ok()?,
        ))
    };
    match &*rule.operator {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers().is_some_and(|(own, bound)| own > bound),
        "Lt" => numbers().is_some_and(|(own, bound)| own < bound),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    fn tainted(key: &str, effect: &str) -> Value {
        json!({"spec": {"taints": [{"key": key, "effect": effect, "value": "17"}]}})
    }

    #[test]
    fn nodes_are_left_or_offered_by_their_taints_and_labels() {
        let (plain, tolerant) = (json!({}), json!({"tolerations": [{"operator": "Exists"}]}));
        let labelled = json!({"metadata": {"labels": {"disks": "2"}}});
        let requires = |operator: &str| {
            let term = json!({"matchExpressions": [{"key": "disks", "operator": operator, "values": ["1"]}]});
            json!({"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [term]}}}})
        };
        #[rustfmt::skip]
        let table = [
            (json!({"spec": {"unschedulable": true}}), &plain, (1, 0)),
            (tainted("karpenter.sh/disrupted", "NoSchedule"), &plain, (1, 0)),
            (tainted("karpenter.sh/disrupted", "NoSchedule"), &tolerant, (0, 0)),
            (tainted("ToBeDeletedByClusterAutoscaler", "NoSchedule"), &plain, (1, 0)),
            (tainted("DeletionCandidateOfClusterAutoscaler", "PreferNoSchedule"), &plain, (0, 1)),
            (json!({"metadata": {"deletionTimestamp": "2026-01-01T00:00:00Z"}}), &plain, (1, 0)),
            (tainted("gpu", "NoSchedule"), &plain, (0, 0)),
            (tainted("gpu", "NoSchedule"), &json!({"tolerations": [{"key": "gpu", "value": "17"}]}), (0, 1)),
            (labelled.clone(), &json!({"nodeSelector": {"disks": "1"}}), (0, 0)),
            (labelled.clone(), &requires("In"), (0, 0)),
            (labelled, &requires("Gt"), (0, 1)),
        ];
        for (node, pod, expected) in table {
            let traits = NodeTraits::of(&from_value(node.clone()).unwrap());
            let nodes = Nodes::from([("a".to_owned(), traits)]);
            let settings = from_value(pod.clone()).unwrap();
            let left = nodes_to_leave(&nodes, &settings).len();
            assert_eq!(
                (left, schedulable(&nodes, &settings).len()),
                expected,
                "{node} {pod}"
            );
        }
    }
}
