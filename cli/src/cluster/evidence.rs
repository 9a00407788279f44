//! What a stored status is compared with: the members' pods, and the operator's Lease.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::api::coordination::v1::LeaseSpec;
use k8s_openapi::api::core::v1::PodCondition;
use kube::api::ObjectMeta;
use raftery_diagnosis::Overview;
use raftery_status::names::annotations::WATCHED_NAMESPACES;
use serde::Deserialize;

use super::resource::RaftCluster;

/// Selects the pods of the members of all RaftClusters.
pub(super) const MEMBER_PODS: &str = "raftery.dev/component=node";
pub(super) const CLUSTER_LABEL: &str = "raftery.dev/cluster";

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
    metadata: ObjectMeta,
    status: PodStatus,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Lease {
    metadata: ObjectMeta,
    spec: LeaseSpec,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct PodStatus {
    conditions: Vec<PodCondition>,
}

impl Pod {
    pub(super) fn name(&self) -> &str {
        self.metadata.name.as_deref().unwrap_or_default()
    }

    pub(super) fn belongs_to(&self, cluster: &RaftCluster) -> bool {
        let labels = self.metadata.labels.as_ref();
        self.metadata.namespace.as_ref() == Some(&cluster.metadata.namespace)
            && labels.and_then(|it| it.get(CLUSTER_LABEL)) == Some(&cluster.metadata.name)
    }

    pub(super) fn is_ready(&self) -> bool {
        self.readiness().is_some_and(|ready| ready.status == "True")
    }

    /// Returns when the pod last became ready or unready.
    pub(super) fn changed_at(&self) -> Option<Timestamp> {
        let ready = self.readiness();
        let changed = ready.and_then(|it| it.last_transition_time.as_ref());
        Some(changed.or(self.metadata.creation_timestamp.as_ref())?.0)
    }

    fn readiness(&self) -> Option<&PodCondition> {
        self.status.conditions.iter().find(|c| c.type_ == "Ready")
    }
}

impl Lease {
    /// Prefers the API server's record, because `renewTime` comes from the operator's clock.
    pub(super) fn renewed_at(&self) -> Option<Timestamp> {
        let writes = self.metadata.managed_fields.iter().flatten();
        let renewals = writes.filter_map(|write| {
            write.fields_v1.as_ref()?.0.pointer("/f:spec/f:renewTime")?;
            Some(write.time.as_ref()?.0)
        });
        let claimed = self.spec.renew_time.as_ref().map(|it| it.0);
        renewals.max().or(claimed)
    }

    /// Returns whether the last holder has ended in good order.
    pub(super) fn is_released(&self) -> bool {
        self.spec
            .holder_identity
            .as_deref()
            .is_none_or(str::is_empty)
    }

    pub(super) fn covers(&self, namespace: &str) -> bool {
        let annotations = self.metadata.annotations.as_ref();
        let list = annotations.and_then(|it| it.get(WATCHED_NAMESPACES));
        list.is_none_or(|list| {
            list.split(',').all(str::is_empty) || list.split(',').any(|name| name == namespace)
        })
    }
}
