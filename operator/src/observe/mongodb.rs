//! Reads the state of the MongoDB to which the ledger is exported.

use std::sync::Arc;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::ResourceExt;

use super::blocking_object::{BlockingObject, Owner};
use super::secrets::{Secrets, text_of};
use crate::api::DesiredCluster;
use crate::error::Error;
use crate::kubernetes::{Cache, Objects};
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
    pub(crate) network_policy: Option<Arc<NetworkPolicy>>,
    pub(crate) tls_secret: Option<Arc<Secret>>,
    /// Why the CA of an external MongoDB is not available.
    pub(crate) missing_ca: Option<String>,
    pub(crate) has_secret: bool,
    /// The Secret contains the key with the connection string.
    pub(crate) has_uri: bool,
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
}
