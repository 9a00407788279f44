//! What a stored status is compared with: the members' pods, and the operator's Lease.

use std::collections::BTreeMap;

use jiff::Timestamp;
use raftery_console::Overview;
use serde::Deserialize;
use serde_json::Value;

use super::resource::RaftCluster;

/// Selects the pods of the members of all RaftClusters.
pub(super) const MEMBER_PODS: &str = "raftery.dev/component=node";
pub(super) const CLUSTER_LABEL: &str = "raftery.dev/cluster";
/// Annotation of the Lease with the namespaces that the operator watches. Empty means all.
const WATCHED_NAMESPACES: &str = "raftery.dev/watched-namespaces";

/// An object, or the reason why it could not be read.
pub(super) type Reading<T> = Result<T, String>;

pub(super) struct Evidence {
    /// The time of the API server, because the user's clock may be wrong.
    pub(super) now: Timestamp,
    pub(super) local_now: Timestamp,
    pub(super) pods: Reading<Vec<Pod>>,
    /// By `NAMESPACE/NAME`. `None` stands for a Lease that does not exist.
    pub(super) leases: BTreeMap<String, Reading<Option<Lease>>>,
    /// The diagnosis from the members' responses. Only `status` queries them, and only for a single RaftCluster.
    pub(super) diagnosis: Option<Reading<Overview>>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Pod {
    metadata: Metadata,
    status: PodStatus,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Lease {
    metadata: Metadata,
    spec: LeaseSpec,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    name: String,
    namespace: String,
    creation_timestamp: Option<Timestamp>,
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
    managed_fields: Vec<ManagedFields>,
}

/// The API server's record of the fields that a client has written, and of its last write.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ManagedFields {
    time: Option<Timestamp>,
    fields_v1: Value,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct PodStatus {
    conditions: Vec<PodCondition>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct PodCondition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
    last_transition_time: Option<Timestamp>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct LeaseSpec {
    holder_identity: Option<String>,
    renew_time: Option<Timestamp>,
}

impl Pod {
    pub(super) fn name(&self) -> &str {
        &self.metadata.name
    }

    pub(super) fn belongs_to(&self, cluster: &RaftCluster) -> bool {
        self.metadata.namespace == cluster.metadata.namespace
            && self.metadata.labels.get(CLUSTER_LABEL) == Some(&cluster.metadata.name)
    }

    pub(super) fn is_ready(&self) -> bool {
        self.readiness().is_some_and(|ready| ready.status == "True")
    }

    /// Returns when the pod last became ready or unready.
    pub(super) fn changed_at(&self) -> Option<Timestamp> {
        let changed = self
            .readiness()
            .and_then(|ready| ready.last_transition_time);
        changed.or(self.metadata.creation_timestamp)
    }

    fn readiness(&self) -> Option<&PodCondition> {
        self.status.conditions.iter().find(|c| c.kind == "Ready")
    }
}

impl Lease {
    /// Prefers the API server's record, because `renewTime` comes from the operator's clock.
    pub(super) fn renewed_at(&self) -> Option<Timestamp> {
        let writes = self.metadata.managed_fields.iter();
        let renewals = writes.filter(|write| !write.fields_v1["f:spec"]["f:renewTime"].is_null());
        let recorded = renewals.filter_map(|write| write.time).max();
        recorded.or(self.spec.renew_time)
    }

    /// Returns whether the last holder has ended in good order.
    pub(super) fn is_released(&self) -> bool {
        self.spec
            .holder_identity
            .as_deref()
            .is_none_or(str::is_empty)
    }

    pub(super) fn covers(&self, namespace: &str) -> bool {
        let list = self.metadata.annotations.get(WATCHED_NAMESPACES);
        list.is_none_or(|list| {
            list.split(',').all(str::is_empty) || list.split(',').any(|name| name == namespace)
        })
    }
}
