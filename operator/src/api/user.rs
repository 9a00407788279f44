//! The `RaftUser` resource. The doc comments below become the descriptions in the CRD.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::{CustomResource, KubeSchema, ResourceExt};
use raftery_plan::teams;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use sha2::{Digest, Sha256};

use super::patterns::{DNS_LABEL, KEY_PREFIX};

/// The access that the user asks for.
#[allow(
    clippy::duplicated_attributes,
    reason = "several columns have the same type"
)]
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "raftery.dev",
    version = "v1alpha1",
    kind = "RaftUser",
    namespaced,
    status = "RaftUserStatus",
    derive = "PartialEq",
    doc = "Access to a RaftCluster for the applications of one namespace. The operator writes a Secret of the same name.",
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].status"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].reason"
    ),
    printcolumn(
        name = "Cluster",
        type_ = "string",
        json_path = ".spec.clusterRef.name"
    ),
    printcolumn(name = "Prefix", type_ = "string", json_path = ".status.prefix"),
    printcolumn(
        name = "Age",
        type_ = "date",
        json_path = ".metadata.creationTimestamp"
    ),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type==\"Ready\")].message",
        priority = 1
    )
)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RaftUserSpec {
    /// The RaftCluster. Its spec.auth.raftUsers must admit the namespace of this object.
    pub(crate) cluster_ref: ClusterRef,
    /// Prefixes of the keys that the user may read and watch. Each must begin with the prefix of the
    /// namespace. Without read and write, the user may read and write that whole prefix.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 16), inner(length(max = 256), regex(pattern = KEY_PREFIX)))]
    pub(crate) read: Vec<String>,
    /// Prefixes of the keys that the user may write and delete. This does not include reading them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 16), inner(length(max = 256), regex(pattern = KEY_PREFIX)))]
    pub(crate) write: Vec<String>,
}

/// A RaftCluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ClusterRef {
    /// Its name.
    #[schemars(length(min = 1, max = 40), regex(pattern = DNS_LABEL))]
    pub(crate) name: String,
    /// Its namespace. Default: that of the RaftUser.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63), regex(pattern = DNS_LABEL))]
    namespace: Option<String>,
}

/// The access that the user has.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct RaftUserStatus {
    /// The generation of the spec that this status describes.
    pub(crate) observed_generation: Option<i64>,
    /// The prefix of the namespace, while the user has access.
    pub(crate) prefix: Option<String>,
    /// The name of the user in the cluster, as its logs and its console show it.
    pub(crate) user_name: Option<String>,
    /// The installation of the operator that serves this object.
    pub(crate) installation: Option<String>,
    /// Ready: the user has the permissions of the spec, and its Secret is up to date.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub(crate) conditions: Vec<Condition>,
}

impl RaftUser {
    /// Returns the namespace and the name of its RaftCluster.
    pub(crate) fn cluster(&self) -> (&str, &str) {
        let ClusterRef { name, namespace } = &self.spec.cluster_ref;
        let namespace = namespace.as_ref().or(self.metadata.namespace.as_ref());
        (namespace.map_or("", String::as_str), name)
    }

    /// The API server chooses the UID, so an old certificate never names a later object.
    pub(crate) fn user_name(&self) -> String {
        let id = hex::encode(&Sha256::digest(self.uid().unwrap_or_default())[..8]);
        teams::user_name(&self.namespace().unwrap_or_default(), &id)
    }
}
