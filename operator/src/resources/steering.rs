//! Scheduling preferences that the StatefulSet has while it creates the pod of a new member.
//!
//! They only add to the rules of the spec, and none is required. So they cannot block the pod of a
//! voter that is recreated at the same time. They are no part of the template's hash.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{
    Affinity, NodeSelectorRequirement, NodeSelectorTerm, Pod, PodAffinityTerm,
    PreferredSchedulingTerm, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement};
use kube::ResourceExt;
use raftery_plan::Steering;

use super::names::{HOSTNAME_LABEL, TEMPLATE_HASH_ANNOTATION, ZONE_LABEL};
use super::pod::pod_template;
use super::statefulset::template_annotation;
use crate::api::DesiredCluster;
use crate::template::Template;

/// A pod keeps its terms for life, and they also repel the pods that they name. So they exempt pods with this label,
/// which a steered pod has until it is scheduled.
const STEERED_LABEL: &str = "raftery.dev/steered";
const POD_NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";
const REVISION_LABEL: &str = "controller-revision-hash";
const WEIGHT_MAX: i32 = 100;

/// Adds the preferences, or removes them from a template that was taken from the live StatefulSet.
pub(crate) fn steer_pods(desired: &DesiredCluster, template: &Template, set: &mut StatefulSet) {
    let pod = &mut set.spec.template;
    let labels = (pod.metadata.get_or_insert_default().labels).get_or_insert_default();
    let affinity = &mut pod.spec.get_or_insert_default().affinity;
    if labels.remove(STEERED_LABEL).is_some() {
        *affinity = pod_template(desired, template)
            .spec
            .and_then(|it| it.affinity);
    }
    if let Some(steering) = &desired.steering {
        labels.insert(STEERED_LABEL.to_owned(), "true".to_owned());
        add_preferences(desired, steering, affinity.get_or_insert_default());
    }
}

/// Returns the labels that remove the traces of a temporary template from a scheduled pod.
pub(crate) fn settled_labels(
    desired: &DesiredCluster,
    set: Option<&StatefulSet>,
    pod: &Pod,
) -> Vec<(&'static str, Option<String>)> {
    if pod.spec.iter().all(|it| it.node_name.is_none()) || pod.metadata.deletion_timestamp.is_some()
    {
        return Vec::new();
    }
    let is_plain = desired.steering.is_none() && !desired.is_restoring();
    let revision = set
        .filter(|_| is_plain)
        .and_then(|set| revision_for(set, pod));
    let mut labels = vec![(STEERED_LABEL, None)];
    labels.extend(revision.map(|it| (REVISION_LABEL, Some(it))));
    labels
}

/// Unless the StatefulSet counts the pod as updated, the usual alerts report an unfinished rollout.
fn revision_for(set: &StatefulSet, pod: &Pod) -> Option<String> {
    let (status, labels) = (
        set.status.as_ref()?,
        set.spec.template.metadata.as_ref()?.labels.as_ref()?,
    );
    let is_current = status.observed_generation == set.metadata.generation
        && !labels.contains_key(STEERED_LABEL)
        && template_annotation(set, TEMPLATE_HASH_ANNOTATION)?
            == pod.annotations().get(TEMPLATE_HASH_ANNOTATION)?;
    status.update_revision.clone().filter(|_| is_current)
}

/// The terms name pods instead of Kubernetes nodes, because Karpenter ignores pods that select nodes by name.
fn add_preferences(desired: &DesiredCluster, steering: &Steering, affinity: &mut Affinity) {
    let mut avoided = vec![
        (HOSTNAME_LABEL, &steering.staying),
        // One term cannot have enough weight against the load of the nodes.
        (HOSTNAME_LABEL, &steering.on_full_nodes),
        (HOSTNAME_LABEL, &steering.on_full_nodes),
    ];
    if !steering.avoided_zones.is_empty() {
        avoided.push((ZONE_LABEL, &steering.staying));
        let other_zones = NodeSelectorRequirement {
            key: ZONE_LABEL.to_owned(),
            operator: "NotIn".to_owned(),
            values: Some(steering.avoided_zones.clone()),
        };
        let nodes = affinity.node_affinity.get_or_insert_default();
        let terms = &mut nodes.preferred_during_scheduling_ignored_during_execution;
        terms.get_or_insert_default().push(PreferredSchedulingTerm {
            weight: WEIGHT_MAX,
            preference: NodeSelectorTerm {
                match_expressions: Some(vec![other_zones]),
                match_fields: None,
            },
        });
    }
    let is_placed = LabelSelectorRequirement {
        key: STEERED_LABEL.to_owned(),
        operator: "DoesNotExist".to_owned(),
        values: None,
    };
    let apart = affinity.pod_anti_affinity.get_or_insert_default();
    let terms = &mut apart.preferred_during_scheduling_ignored_during_execution;
    for (key, ordinals) in avoided.into_iter().filter(|it| !it.1.is_empty()) {
        let names = LabelSelectorRequirement {
            key: POD_NAME_LABEL.to_owned(),
            operator: "In".to_owned(),
            values: Some(
                ordinals
                    .iter()
                    .map(|it| desired.goal.pod_name(*it))
                    .collect(),
            ),
        };
        terms.get_or_insert_default().push(WeightedPodAffinityTerm {
            weight: WEIGHT_MAX,
            pod_affinity_term: PodAffinityTerm {
                topology_key: key.to_owned(),
                label_selector: Some(LabelSelector {
                    match_expressions: Some(vec![names, is_placed.clone()]),
                    match_labels: None,
                }),
                ..PodAffinityTerm::default()
            },
        });
    }
}
