//! Reads the state of the MongoDB to which the ledger is exported.

mod failure;
mod placement;

use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use raftery_plan::Claim;
use raftery_plan::mongodb::image::{PodFailure, PodImages};
use raftery_plan::mongodb::stranded::Placement;

use super::blocking_object::{BlockingObject, Owner};
use super::claims::{observed_claim, volume_of};
use super::events::why_not_created;
use super::pod::has_condition;
use super::secrets::{Secrets, text_of};
use crate::api::DesiredCluster;
use crate::error::Error;
use crate::kubernetes::{Cache, Objects};
use crate::resources::mongodb::PREPARE_CONTAINER;
use crate::resources::{
    COMPONENT_MONGODB, MONGODB_IMAGE_ANNOTATION, claim_owner_reference, managed_mongodb_name,
    mongodb_ca_secret, mongodb_tls_secret_name, mongodb_uri_secret,
};

/// The Secret with the connection string, and the cluster's own objects of a managed MongoDB.
#[derive(Default)]
pub(crate) struct ObservedMongodb {
    /// While this object exists, the operator does not run MongoDB.
    pub(crate) blocking: Option<BlockingObject>,
    pub(crate) claim: Option<Arc<PersistentVolumeClaim>>,
    pub(crate) service: Option<Arc<Service>>,
    pub(crate) statefulset: Option<Arc<StatefulSet>>,
    /// The pod of that StatefulSet.
    pub(crate) pod: Option<Arc<Pod>>,
    /// Kubernetes refuses to create that pod.
    pub(crate) is_pod_refused: bool,
    /// Only read while that pod is not ready.
    pub(crate) placement: Option<Placement>,
    pub(crate) network_policy: Option<Arc<NetworkPolicy>>,
    /// The Secret with the passwords.
    pub(crate) secret: Option<Arc<Secret>>,
    pub(crate) tls_secret: Option<Arc<Secret>>,
    /// Why the CA of an external MongoDB is not available.
    pub(crate) missing_ca: Option<String>,
    pub(crate) has_secret: bool,
    /// The Secret contains the key with the connection string.
    pub(crate) has_uri: bool,
    /// The size of a nearly full file system. Members before 0.12.0 report it only in a text.
    pub(crate) full_volume_mib: Option<u64>,
}

impl ObservedMongodb {
    pub(crate) async fn read(
        objects: Objects<'_>,
        cache: &Cache,
        secrets: &mut Secrets,
        desired: &DesiredCluster,
    ) -> Result<Self, Error> {
        let (name, mut seen) = (managed_mongodb_name(desired.name()), Self::default());
        let mut secret = None;
        if let Some(uri) = mongodb_uri_secret(desired) {
            secret = secrets.get(objects, &uri.name).await?;
            seen.has_secret = secret.is_some();
            seen.has_uri = secret
                .as_ref()
                .is_some_and(|secret| text_of(secret, &uri.key).is_some());
        }
        let owner = Owner::new(desired, COMPONENT_MONGODB);
        if desired.spec.ledger.managed().is_some() {
            seen.claim = objects.find(&cache.claims, &name).await?;
            seen.service = objects.find(&cache.services, &name).await?;
            seen.statefulset = objects.find(&cache.statefulsets, &name).await?;
            seen.network_policy = objects.find(&cache.network_policies, &name).await?;
            let tls_name = mongodb_tls_secret_name(desired.name());
            seen.tls_secret = secrets.get(objects, &tls_name).await?;
            let uid = seen
                .claim
                .as_ref()
                .and_then(|claim| claim.uid())
                .unwrap_or_default();
            let mut claim_as_owner = Owner::new(desired, COMPONENT_MONGODB);
            claim_as_owner.reference = claim_owner_reference(&name, &uid);
            seen.blocking = claim_as_owner
                .check(secret.as_deref())
                .or(owner.check(seen.claim.as_deref()))
                .or(owner.check(seen.service.as_deref()))
                .or(owner.check(seen.statefulset.as_deref()))
                .or(owner.check(seen.network_policy.as_deref()))
                .or(owner.check(seen.tls_secret.as_deref()));
            // The Secret of a deleted PVC is about to go, and nothing tells the operator when it has.
            if let Some(secret) = secret.as_ref().filter(|_| seen.blocking.is_some()) {
                secrets.forget(&secret.name_any());
            }
            seen.secret = secret;
        } else {
            seen.claim = objects.cached(&cache.claims, &name);
            seen.service = objects.cached(&cache.services, &name);
            seen.statefulset = objects.cached(&cache.statefulsets, &name);
            seen.network_policy = objects.cached(&cache.network_policies, &name);
            if let Some(ca) = mongodb_ca_secret(desired) {
                seen.missing_ca = secrets.find_missing(objects, &ca.name, &[&ca.key]).await?;
            }
        }
        seen.claim.take_if(|claim| !owner.owns(&**claim));
        seen.service.take_if(|service| !owner.owns(&**service));
        seen.statefulset.take_if(|set| !owner.owns(&**set));
        seen.network_policy.take_if(|policy| !owner.owns(&**policy));
        let set_uid = seen.statefulset.as_ref().and_then(|set| set.uid());
        let pod = objects.cached(&cache.pods, &format!("{name}-0"));
        seen.pod = pod.filter(|pod| {
            let mut owners = pod.owner_references().iter();
            owners.any(|owner| Some(&owner.uid) == set_uid.as_ref())
        });
        if let (None, Some(set)) = (&seen.pod, &seen.statefulset)
            && set.spec.replicas != Some(0)
        {
            seen.is_pod_refused = why_not_created(objects, set).await.is_some();
        }
        if let Some(pod) = seen.pod.as_ref().filter(|pod| !has_condition(pod, "Ready"))
            && let Some(volume) = seen.claim.as_deref().and_then(volume_of)
        {
            seen.placement = Box::pin(placement::read(objects, pod, volume)).await;
        }
        Ok(seen)
    }

    /// A database that has run only accepts the password with which it was created.
    pub(crate) fn has_lost_its_password(&self) -> bool {
        !self.has_secret
            && self.claim.is_some()
            && (self.noted_image().is_some() || self.ready_image().is_some())
    }

    /// Returns the image that has run on the volume, according to its claim.
    pub(crate) fn noted_image(&self) -> Option<&String> {
        self.claim
            .as_ref()?
            .annotations()
            .get(MONGODB_IMAGE_ANNOTATION)
    }

    /// Returns the image in the StatefulSet, if the pod is ready with it.
    pub(crate) fn ready_image(&self) -> Option<String> {
        let set = self.statefulset.as_ref()?;
        let status = set.status.as_ref()?;
        let is_ready = status.observed_generation == set.metadata.generation
            && (status.updated_replicas, status.ready_replicas) == (Some(1), Some(1));
        let container = set.spec.template.spec.as_ref()?.containers.first()?;
        container.image.clone().filter(|_| is_ready)
    }

    /// Returns whether a pod is ready, with whichever template.
    pub(crate) fn has_ready_pod(&self) -> bool {
        let status = self
            .statefulset
            .as_ref()
            .and_then(|set| set.status.as_ref());
        status.is_some_and(|status| status.ready_replicas == Some(1))
            || self.pod.iter().any(|pod| has_condition(pod, "Ready"))
    }

    /// Returns the pod if it is not ready and its StatefulSet has a newer template.
    pub(crate) fn stuck_pod(&self) -> Option<&Pod> {
        let pod = self.pod.as_deref()?;
        (!self.is_pod_current()? && !has_condition(pod, "Ready")).then_some(pod)
    }

    /// Returns `None` until Kubernetes has noticed the StatefulSet's template.
    pub(crate) fn is_pod_current(&self) -> Option<bool> {
        let (set, pod) = (self.statefulset.as_ref()?, self.pod.as_ref()?);
        let status = set.status.as_ref();
        let status = status.filter(|it| it.observed_generation == set.metadata.generation)?;
        Some(pod.labels().get("controller-revision-hash")? == status.update_revision.as_ref()?)
    }

    /// Returns the images in the StatefulSet, unless it is scaled to zero.
    pub(crate) fn applied_images(&self) -> Option<PodImages> {
        let set = (self.statefulset.as_ref()).filter(|set| set.spec.replicas != Some(0))?;
        let pod = set.spec.template.spec.as_ref()?;
        let mut init = pod.init_containers.iter().flatten();
        let preparer = init.find(|container| container.name == PREPARE_CONTAINER);
        Some(PodImages {
            server: pod.containers.first()?.image.clone()?,
            preparer: preparer.and_then(|container| container.image.clone()),
        })
    }

    /// Returns why a container of the current template fails. Those of a deleted pod are killed.
    pub(crate) fn container_failure(&self) -> Option<PodFailure> {
        let pod = self.pod.as_ref()?;
        let is_starting = pod.metadata.deletion_timestamp.is_none() && !has_condition(pod, "Ready");
        let counts = is_starting && self.is_pod_current()?;
        failure::first_container_failure(pod.status.as_ref().filter(|_| counts)?)
    }

    pub(crate) fn observed_claim(&self) -> Option<Claim> {
        self.claim.as_deref().map(observed_claim)
    }

    /// Returns how long the file system has waited for its expansion, if the pod is older than that.
    pub(crate) fn awaits_restart_for(&self, now: Timestamp) -> Option<Duration> {
        let conditions = self.claim.as_ref()?.status.as_ref()?.conditions.as_ref()?;
        let pending = (conditions.iter())
            .find(|it| it.type_ == "FileSystemResizePending" && it.status == "True")?;
        let since = pending.last_transition_time.as_ref()?.0;
        let is_older = self.pod.as_ref()?.creation_timestamp()?.0 < since;
        Duration::try_from(now.duration_since(since))
            .ok()
            .filter(|_| is_older)
    }

    /// Returns why the pod does not run, unless it is ready or merely starting.
    pub(crate) fn pod_failure(&self) -> Option<String> {
        let pod = self.pod.as_ref().filter(|pod| !has_condition(pod, "Ready"));
        failure::describe_failure(pod?.status.as_ref()?)
    }

    /// Returns whether the claim has never had a volume, and names none to get data from.
    pub(crate) fn is_claim_unused(&self) -> bool {
        let spec = self.claim.as_ref().and_then(|claim| claim.spec.as_ref());
        self.noted_image().is_none()
            && spec.is_some_and(|spec| {
                spec.volume_name.as_deref().is_none_or(str::is_empty)
                    && spec.data_source.is_none()
                    && spec.data_source_ref.is_none()
                    && spec.selector.is_none()
            })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn only_an_outdated_pod_that_is_not_ready_is_stuck() {
        for (revision, ready, generation, is_stuck) in [
            ("old", "False", 2, true),
            ("old", "True", 2, false),
            ("new", "False", 2, false),
            ("old", "False", 3, false),
        ] {
            let set = json!({"metadata": {"generation": generation},
                "spec": {"selector": {}, "template": {}},
                "status": {"replicas": 1, "observedGeneration": 2, "updateRevision": "new"}});
            let pod = json!({"metadata": {"labels": {"controller-revision-hash": revision}},
                "status": {"conditions": [{"type": "Ready", "status": ready}]}});
            let seen = ObservedMongodb {
                statefulset: Some(Arc::new(from_value(set).unwrap())),
                pod: Some(Arc::new(from_value(pod).unwrap())),
                ..ObservedMongodb::default()
            };
            assert_eq!(seen.stuck_pod().is_some(), is_stuck, "{revision} {ready}");
        }
    }

    #[test]
    fn a_claim_that_may_hold_data_is_in_use() {
        let is_unused = |annotations: Value, spec: Value| {
            let claim = json!({"metadata": {"annotations": annotations}, "spec": spec});
            let seen = ObservedMongodb {
                claim: Some(Arc::new(from_value(claim).unwrap())),
                ..ObservedMongodb::default()
            };
            seen.is_claim_unused()
        };
        let snapshot = json!({"kind": "VolumeSnapshot", "name": "backup"});
        assert!(is_unused(json!({}), json!({"storageClassName": "fsat"})));
        assert!(!is_unused(json!({}), json!({"volumeName": "pv-1"})));
        assert!(!is_unused(json!({}), json!({"dataSource": snapshot})));
        let has_run = json!({MONGODB_IMAGE_ANNOTATION: "mongo:8"});
        assert!(!is_unused(has_run, json!({})));
    }
}
