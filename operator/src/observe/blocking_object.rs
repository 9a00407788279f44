//! Checks whether an existing object belongs to a RaftCluster.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;
use raftery_plan::Blocker;

use crate::api::DesiredCluster;
use crate::kubernetes::Object;
use crate::resources::{owner_reference, selector_labels};

/// What identifies the objects of one component of a RaftCluster.
pub(crate) struct Owner {
    pub(crate) reference: OwnerReference,
    pub(crate) labels: BTreeMap<String, String>,
}

/// An existing Kubernetes object with a name that the RaftCluster needs, which the operator must
/// not overwrite.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BlockingObject {
    kind: String,
    name: String,
    problem: BlockingReason,
}

/// Why the operator must not overwrite an existing object.
#[derive(Clone, Debug, PartialEq, Eq)]
enum BlockingReason {
    /// The object has another owner.
    Foreign,
    /// The object has no owner, and lacks these labels, which would identify it as part of the
    /// RaftCluster.
    Unlabelled(BTreeMap<String, String>),
    /// The object belongs to a deleted RaftCluster of the same name. Kubernetes' garbage collector
    /// is about to delete it.
    LeftOver,
}

impl Owner {
    pub(crate) fn new(desired: &DesiredCluster, component: &str) -> Self {
        Self {
            reference: owner_reference(desired),
            labels: selector_labels(desired.name(), component),
        }
    }

    /// Returns why an object does not belong to this owner. One without an owner belongs to it if
    /// it has its labels: it was retained, orphaned, or restored from a backup.
    pub(crate) fn check<K: Object>(&self, object: Option<&K>) -> Option<BlockingObject> {
        let (object, owner) = (object?, &self.reference);
        let owners = object.owner_references();
        let has_labels = has_labels(object, &self.labels);
        if owners.iter().any(|known| known.uid == owner.uid) || (owners.is_empty() && has_labels) {
            return None;
        }
        let is_namesake = |known: &OwnerReference| {
            (&known.api_version, &known.kind, &known.name)
                == (&owner.api_version, &owner.kind, &owner.name)
        };
        let problem = if owners.iter().any(is_namesake) {
            BlockingReason::LeftOver
        } else if owners.is_empty() {
            BlockingReason::Unlabelled(self.labels.clone())
        } else {
            BlockingReason::Foreign
        };
        Some(BlockingObject::new(object, problem))
    }

    /// Like `check`, for an object that the members' claims may have kept after their RaftCluster
    /// was deleted. `claims` are the ones with the label of the cluster.
    pub(super) fn check_retained<K: Object>(
        &self,
        object: Option<&K>,
        claims: &[Arc<PersistentVolumeClaim>],
    ) -> Option<BlockingObject> {
        let (blocking, object) = (self.check(object)?, object?);
        let (owners, own) = (object.owner_references(), &self.reference);
        let is_known = |it: &OwnerReference| {
            it.kind == "PersistentVolumeClaim" || (&it.kind, &it.name) == (&own.kind, &own.name)
        };
        if !has_labels(object, &self.labels) || !owners.iter().all(is_known) {
            return Some(blocking);
        }
        let is_kept = claims.iter().any(|claim| {
            self.owns(&**claim)
                && owners
                    .iter()
                    .any(|it| Some(&it.uid) == claim.metadata.uid.as_ref())
        });
        (!is_kept).then(|| BlockingObject::new(object, BlockingReason::LeftOver))
    }

    pub(crate) fn owns<K: Object>(&self, object: &K) -> bool {
        self.check(Some(object)).is_none()
    }
}

pub(super) fn has_labels<K: Object>(object: &K, labels: &BTreeMap<String, String>) -> bool {
    let mut labels = labels.iter();
    labels.all(|(key, value)| object.labels().get(key) == Some(value))
}

impl BlockingObject {
    pub(super) fn foreign<K: Object>(object: &K) -> Self {
        Self::new(object, BlockingReason::Foreign)
    }

    pub(crate) fn is_left_over(&self) -> bool {
        self.problem == BlockingReason::LeftOver
    }

    fn new<K: Object>(object: &K, problem: BlockingReason) -> Self {
        Self {
            kind: K::kind(&()).into_owned(),
            name: object.name_any(),
            problem,
        }
    }
}

impl From<BlockingObject> for Blocker {
    fn from(object: BlockingObject) -> Self {
        if object.is_left_over() {
            Self::LeftOver(object.to_string())
        } else {
            Self::NameTaken(object.to_string())
        }
    }
}

impl fmt::Display for BlockingObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, name, .. } = self;
        match &self.problem {
            BlockingReason::Foreign => write!(
                f,
                "{kind} {name} exists, but belongs to somebody else. The operator does not change \
                 it. Remove it, or choose another name for the RaftCluster"
            ),
            BlockingReason::Unlabelled(labels) => {
                write!(
                    f,
                    "{kind} {name} exists without an owner. The operator does not change it. If it \
                     belongs to this RaftCluster, set these labels:"
                )?;
                for (key, value) in labels {
                    write!(f, " {key}={value}")?;
                }
                f.write_str(". Otherwise choose another name for the RaftCluster")
            }
            BlockingReason::LeftOver => write!(
                f,
                "waiting for Kubernetes to delete {kind} {name}, which belongs to a deleted \
                 RaftCluster"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::core::v1::Secret;
    use serde_json::json;

    fn problem(metadata: serde_json::Value) -> Option<BlockingReason> {
        let secret = Secret {
            metadata: serde_json::from_value(metadata).unwrap(),
            ..Secret::default()
        };
        let owner = Owner {
            reference: serde_json::from_value(owner("demo", "new")).unwrap(),
            labels: labels("demo"),
        };
        owner.check(Some(&secret)).map(|object| object.problem)
    }

    fn labels(instance: &str) -> BTreeMap<String, String> {
        [("instance".to_owned(), instance.to_owned())].into()
    }

    fn owner(name: &str, uid: &str) -> serde_json::Value {
        json!({"apiVersion": "raftery.dev/v1alpha1", "kind": "RaftCluster", "name": name, "uid": uid})
    }

    #[test]
    fn objects_belong_to_a_cluster_by_owner_uid_or_by_labels_without_owner() {
        let (ours, theirs) = (labels("demo"), labels("shop"));
        let none = json!([]);
        let (new, old) = (json!([owner("demo", "new")]), json!([owner("demo", "old")]));
        let other = json!([owner("demo-mongodb", "x")]);
        let shared = json!([owner("shop", "x"), owner("demo", "new")]);
        for (labels, owners, expected) in [
            (&ours, &none, None),
            (
                &theirs,
                &none,
                Some(BlockingReason::Unlabelled(ours.clone())),
            ),
            (&ours, &new, None),
            (&theirs, &new, None),
            (&ours, &old, Some(BlockingReason::LeftOver)),
            (&ours, &other, Some(BlockingReason::Foreign)),
            (&ours, &shared, None),
        ] {
            let metadata = json!({"name": "x", "labels": labels, "ownerReferences": owners});
            assert_eq!(problem(metadata.clone()), expected, "{metadata}");
        }
    }
}
