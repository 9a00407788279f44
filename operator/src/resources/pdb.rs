//! PodDisruptionBudget `<name>`: draining Kubernetes nodes never costs the cluster its quorum.
//!
//! The operator evicts voters instead of deleting them, and a voter is ready only if it can serve a linearizable read.
//! So the budget also keeps a rollout and a drain together from taking the quorum.

use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

use super::names::{COMPONENT_NODE, metadata, pod_selector};
use crate::api::DesiredCluster;

/// Returns the PodDisruptionBudget. It requires a fixed number of pods. `maxUnavailable` would not
/// work, because Kubernetes would calculate it from the pods that are left.
pub(crate) fn pdb(desired: &DesiredCluster, min_available: u32) -> PodDisruptionBudget {
    let quorum = i32::try_from(min_available).unwrap_or(i32::MAX);
    PodDisruptionBudget {
        metadata: metadata(desired, desired.name().to_owned(), COMPONENT_NODE),
        spec: Some(PodDisruptionBudgetSpec {
            min_available: Some(IntOrString::Int(quorum)),
            selector: Some(pod_selector(desired.name(), COMPONENT_NODE)),
            unhealthy_pod_eviction_policy: (desired.spec.unhealthy_pod_eviction_policy)
                .map(|policy| format!("{policy:?}")),
            ..PodDisruptionBudgetSpec::default()
        }),
        ..PodDisruptionBudget::default()
    }
}
