//! `spec.podTemplate`: the part of a pod that users can set.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, LocalObjectReference, PodSecurityContext, SecurityContext, Toleration,
    TopologySpreadConstraint,
};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use super::metadata::{IS_FREE_LABEL, RESERVED_LABELS};
use super::patterns::OBJECT_NAME;

/// Settings for the members' pods.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct PodTemplate {
    /// Labels and annotations of the pods.
    #[serde(default)]
    pub(crate) metadata: PodMetadata,
    /// A subset of a pod's spec. A managed MongoDB also uses tolerations, nodeSelector,
    /// imagePullSecrets and securityContext. The backup pod uses all but affinity,
    /// topologySpreadConstraints and schedulerName.
    #[serde(default)]
    pub(crate) spec: PodSettings,
}

/// Labels and annotations of the pods.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[x_kube(
    validation = Rule::new(format!("!has(self.labels) || self.labels.all(k, {IS_FREE_LABEL})"))
        .message(format!("spec.podTemplate.metadata.labels {RESERVED_LABELS}").as_str()),
    validation = Rule::new("!has(self.annotations) || self.annotations.all(k, !k.startsWith('raftery.dev/'))")
        .message("spec.podTemplate.metadata.annotations must not begin with raftery.dev/: the operator sets these annotations")
)]
pub(crate) struct PodMetadata {
    /// Additional labels for the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("maxProperties" = 64))]
    pub(crate) labels: Option<BTreeMap<String, String>>,
    /// Additional annotations for the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("maxProperties" = 64))]
    pub(crate) annotations: Option<BTreeMap<String, String>>,
}

/// A subset of a pod's spec.
#[skip_serializing_none]
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PodSettings {
    /// Affinity rules for scheduling the pods. Without podAntiAffinity, the pods prefer different
    /// Kubernetes nodes.
    pub(crate) affinity: Option<Affinity>,
    /// How pods are spread over the Kubernetes cluster. Default: preferably over zones.
    /// An empty list disables the default.
    #[schemars(length(max = 16))]
    pub(crate) topology_spread_constraints: Option<Vec<TopologySpreadConstraint>>,
    /// Tolerations of the pods.
    #[schemars(length(max = 64))]
    pub(crate) tolerations: Option<Vec<Toleration>>,
    /// Labels that a Kubernetes node must have to run the pods.
    #[schemars(extend("maxProperties" = 64))]
    pub(crate) node_selector: Option<BTreeMap<String, String>>,
    /// Priority class of the pods.
    #[schemars(length(min = 1, max = 253))]
    pub(crate) priority_class_name: Option<String>,
    /// Secrets used to pull the images.
    #[schemars(length(max = 16))]
    pub(crate) image_pull_secrets: Option<Vec<LocalObjectReference>>,
    /// Security context of the pods. It replaces the default user and group IDs: set runAsUser, or
    /// leave the IDs out on a platform that assigns them. fsGroup defaults to runAsUser.
    /// runAsNonRoot and seccompProfile keep their restricted defaults unless they are set.
    pub(crate) security_context: Option<PodSecurityContext>,
    /// Security context of the members' container. Fields that it leaves out keep their restricted
    /// defaults. It cannot add privileges, and all capabilities are always dropped.
    #[x_kube(
        validation = Rule::new("!(has(self.privileged) && self.privileged) && !(has(self.allowPrivilegeEscalation) && self.allowPrivilegeEscalation) && !(has(self.capabilities) && has(self.capabilities.add) && self.capabilities.add.size() > 0) && !(has(self.procMount) && self.procMount != 'Default') && !has(self.windowsOptions)")
            .message("must not add privileges: privileged, allowPrivilegeEscalation, capabilities.add, procMount and windowsOptions are not allowed")
    )]
    pub(crate) container_security_context: Option<SecurityContext>,
    /// Service account of the pods. It must exist. Its token is not mounted, because the pods do
    /// not use the Kubernetes API. Default: default.
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub(crate) service_account_name: Option<String>,
    /// Scheduler of the pods. Default: that of Kubernetes.
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub(crate) scheduler_name: Option<String>,
    /// Runtime class of the pods.
    #[schemars(length(min = 1, max = 253), regex(pattern = OBJECT_NAME))]
    pub(crate) runtime_class_name: Option<String>,
    /// When the members' image is pulled. Default: IfNotPresent.
    #[schemars(extend("enum" = ["Always", "IfNotPresent", "Never"]))]
    pub(crate) image_pull_policy: Option<String>,
}
