//! The sections of the spec that release e2a9e84 had, and that have other names today. They have no
//! defaults, so the API server never adds them. Only [`super::fold`] reads them.

mod points;

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, LocalObjectReference, ResourceRequirements, Toleration, TopologySpreadConstraint,
};
use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use super::duration::DurationText;
use super::metadata::{IS_FREE_LABEL, RESERVED_LABELS};
use super::options::timer_rules;
use points::Points;

/// Deprecated: use spec.options.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = timer_rules("spec.raft").ratio,
    validation = timer_rules("spec.raft").heartbeat_min,
    validation = timer_rules("spec.raft").election_max
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DeprecatedRaft {
    /// Deprecated: use spec.options.heartbeatInterval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) heartbeat_interval: Option<DurationText>,
    /// Deprecated: use spec.options.electionTimeout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) election_timeout: Option<DurationText>,
    /// Deprecated: use spec.options.adaptiveTimers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) adaptive: Option<bool>,
}

/// Deprecated: use spec.scoring.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = DurationText::rule("spec.behaviour.window", "100ms", "60s"),
    validation = DurationText::rule("spec.behaviour.floor", "1ms", "10s"),
    validation = DurationText::rule("spec.behaviour.halfLife", "10s", "720h"),
    validation = DurationText::rule("spec.behaviour.recovery", "1s", "1h")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DeprecatedBehaviour {
    /// Deprecated: use spec.scoring.window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) window: Option<DurationText>,
    /// Deprecated: use spec.scoring.slowRatio.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 2, max = 100))]
    pub(super) slow_ratio: Option<i32>,
    /// Deprecated: use spec.scoring.floor.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) floor: Option<DurationText>,
    /// Deprecated: use spec.scoring.halfLife.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) half_life: Option<DurationText>,
    /// Deprecated: use spec.scoring.recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) recovery: Option<DurationText>,
    /// Deprecated and ignored: the points for verdicts are fixed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) points: Option<Points>,
}

/// Deprecated: use spec.resources and spec.podTemplate.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new(format!("!has(self.labels) || self.labels.all(k, {IS_FREE_LABEL})"))
        .message(format!("spec.pod.labels {RESERVED_LABELS}").as_str()),
    validation = Rule::new("!has(self.annotations) || self.annotations.all(k, !k.startsWith('raftery.dev/'))")
        .message("spec.pod.annotations must not begin with raftery.dev/: the operator sets these annotations")
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DeprecatedPod {
    /// Deprecated: use spec.resources.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) resources: Option<ResourceRequirements>,
    /// Deprecated: use spec.podTemplate.spec.affinity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) affinity: Option<Affinity>,
    /// Deprecated: use spec.podTemplate.spec.topologySpreadConstraints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub(super) topology_spread_constraints: Option<Vec<TopologySpreadConstraint>>,
    /// Deprecated: use spec.podTemplate.spec.tolerations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub(super) tolerations: Option<Vec<Toleration>>,
    /// Deprecated: use spec.podTemplate.spec.nodeSelector.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("maxProperties" = 64))]
    pub(super) node_selector: Option<BTreeMap<String, String>>,
    /// Deprecated: use spec.podTemplate.spec.priorityClassName.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub(super) priority_class_name: Option<String>,
    /// Deprecated: use spec.podTemplate.spec.imagePullSecrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    pub(super) image_pull_secrets: Option<Vec<LocalObjectReference>>,
    /// Deprecated: use spec.podTemplate.metadata.labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("maxProperties" = 64))]
    pub(super) labels: Option<BTreeMap<String, String>>,
    /// Deprecated: use spec.podTemplate.metadata.annotations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("maxProperties" = 64))]
    pub(super) annotations: Option<BTreeMap<String, String>>,
}
