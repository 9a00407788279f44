//! Reads the Kubernetes objects of a cluster, and sorts out those of others.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use raftery_plan::Notes;

use super::blocking_object::{BlockingObject, Owner};
use super::claims::{grown_bytes, member_of};
use crate::api::DesiredCluster;
use crate::error::Error;
use crate::kubernetes::{Cache, Object, Objects};
use crate::resources::mongodb::member_uri_secret;
use crate::resources::statefulset::claim_template;
use crate::resources::{
    COMPONENT_NODE, DATA_VOLUME, LABEL_CLUSTER, LABEL_HAS_DATA, TEMPLATE_HASH_ANNOTATION,
    client_service_name, config_map_name, peers_service_name, stored_template, template_annotation,
};
use crate::template::Template;

/// Nine members, and one more during a replacement.
pub(super) const PODS_MAX: u32 = 10;

/// The objects that belong to a cluster, apart from Secrets and MongoDB.
#[derive(Default)]
pub(crate) struct Children {
    pub(crate) statefulset: Option<Arc<StatefulSet>>,
    pub(crate) peers_service: Option<Arc<Service>>,
    pub(crate) client_service: Option<Arc<Service>>,
    pub(crate) budget: Option<Arc<PodDisruptionBudget>>,
    pub(crate) network_policy: Option<Arc<NetworkPolicy>>,
    /// A NetworkPolicy of somebody else has the name. The members can run without their own.
    pub(crate) foreign_policy: Option<BlockingObject>,
    /// By the hash in their name.
    pub(crate) config_maps: BTreeMap<String, Arc<ConfigMap>>,
    /// The intact templates in those ConfigMaps, by hash.
    pub(crate) templates: BTreeMap<String, Template>,
    /// By ordinal. Only pods that the StatefulSet controls.
    pub(crate) pods: BTreeMap<u32, Arc<Pod>>,
    /// By ordinal.
    pub(crate) claims: BTreeMap<u32, Arc<PersistentVolumeClaim>>,
    /// The size to which the operator has grown a volume, which may be gone by now.
    pub(crate) reached_bytes: Option<i64>,
    /// The size of new claims while the usual one cannot be had.
    pub(crate) fallback_bytes: Option<i64>,
    /// Some pods have no owner: the StatefulSet was deleted, and its successor will adopt them.
    pub(crate) has_orphans: bool,
    /// The first object of somebody else that has a name which the cluster needs.
    pub(crate) blocking: Option<BlockingObject>,
}

impl Children {
    /// Returns whether a template reaches the managed MongoDB by its name without a namespace.
    pub(crate) fn uses_short_mongodb_name(&self, desired: &DesiredCluster) -> bool {
        let short_uri = member_uri_secret(desired, true);
        (self.templates.values()).any(|template| template.inputs.mongodb_uri == short_uri)
    }

    pub(super) async fn read(
        objects: Objects<'_>,
        cache: &Cache,
        desired: &DesiredCluster,
        notes: &Notes,
    ) -> Result<Self, Error> {
        let (name, owner) = (desired.name(), Owner::new(desired, COMPONENT_NODE));
        let mut own = Self {
            reached_bytes: notes.grown.reached_bytes.map(u64::cast_signed),
            fallback_bytes: notes.grown.fallback_bytes.map(u64::cast_signed),
            ..Self::default()
        };
        own.statefulset = own.admit(&owner, objects.find(&cache.statefulsets, name).await?);
        let peers = objects
            .find(&cache.services, &peers_service_name(name))
            .await?;
        own.peers_service = own.admit(&owner, peers);
        let client = objects
            .find(&cache.services, &client_service_name(name))
            .await?;
        own.client_service = own.admit(&owner, client);
        let policy = objects.find(&cache.network_policies, name).await?;
        match owner.check(policy.as_deref()) {
            Some(object) if !object.is_left_over() => own.foreign_policy = Some(object),
            _ => own.network_policy = own.admit(&owner, policy),
        }
        own.budget = if desired.spec.disruption_budget {
            own.admit(&owner, objects.find(&cache.budgets, name).await?)
        } else {
            objects
                .cached(&cache.budgets, name)
                .filter(|budget| owner.owns(&**budget))
        };
        let prefix = config_map_name(name, "");
        for map in own_config_maps(cache, desired) {
            own.add_config_map(name, &map.name_any()[prefix.len()..], &map);
        }
        for ordinal in 0..PODS_MAX {
            if let Some(pod) = objects.cached(&cache.pods, &desired.goal.pod_name(ordinal))
                && mounts_claim(&pod, &desired.goal.claim_name(ordinal))
            {
                own.add_pod(ordinal, pod);
            }
            // A backup tool may add itself to the owners of a member's claim.
            if let Some(claim) = objects.cached(&cache.claims, &desired.goal.claim_name(ordinal))
                && (owner.owns(&*claim)
                    || member_of(&claim).is_some_and(|id| notes.member(id).is_some()))
            {
                own.claims.insert(ordinal, claim);
            }
        }
        Ok(own)
    }

    /// Asks the API server for a ConfigMap that the cache does not have.
    pub(crate) async fn find_config_map(
        &mut self,
        objects: Objects<'_>,
        desired: &DesiredCluster,
        hash: &str,
    ) -> Result<(), Error> {
        if self.config_maps.contains_key(hash) {
            return Ok(());
        }
        let map = objects.get(&config_map_name(desired.name(), hash)).await?;
        if let Some(map) = self.admit(&Owner::new(desired, COMPONENT_NODE), map.map(Arc::new)) {
            self.add_config_map(desired.name(), hash, &map);
        }
        Ok(())
    }

    /// Returns the first of these ordinals whose claim or pod belongs to somebody else. The
    /// StatefulSet would mount such a claim because of its name.
    pub(crate) async fn find_taken_ordinal(
        &self,
        objects: Objects<'_>,
        cache: &Cache,
        desired: &DesiredCluster,
        ordinals: impl Iterator<Item = u32>,
    ) -> Result<Option<(u32, BlockingObject)>, Error> {
        for ordinal in ordinals {
            if !self.claims.contains_key(&ordinal) {
                let claim = objects
                    .find(&cache.claims, &desired.goal.claim_name(ordinal))
                    .await?;
                if let Some(taken) = Owner::new(desired, COMPONENT_NODE).check(claim.as_deref()) {
                    return Ok(Some((ordinal, taken)));
                }
            }
            if !self.pods.contains_key(&ordinal)
                && let Some(pod) = objects
                    .find(&cache.pods, &desired.goal.pod_name(ordinal))
                    .await?
                && (is_foreign(&pod, desired.name())
                    || !mounts_claim(&pod, &desired.goal.claim_name(ordinal)))
            {
                return Ok(Some((ordinal, BlockingObject::foreign(&*pod))));
            }
        }
        Ok(None)
    }

    /// Returns the template for new claims.
    pub(crate) fn claim_template(&self, desired: &DesiredCluster) -> PersistentVolumeClaim {
        claim_template(
            desired,
            self.fallback_bytes.or(self.grown_claim_bytes(desired)),
        )
    }

    pub(super) fn usual_claim_bytes(&self, desired: &DesiredCluster) -> u64 {
        let bytes = self
            .grown_claim_bytes(desired)
            .or(desired.spec.storage.size.bytes());
        bytes.map_or(0, i64::unsigned_abs)
    }

    /// New claims are as large as the largest volume of a member.
    fn grown_claim_bytes(&self, desired: &DesiredCluster) -> Option<i64> {
        let marked = self
            .claims
            .values()
            .filter(|claim| member_of(claim).is_some());
        let grown = marked.filter_map(|claim| grown_bytes(desired, claim)).max();
        let kept = desired.kept_room().and_then(|room| room.grown_bytes);
        let grown = grown.max(self.reached_bytes).max(kept);
        grown.filter(|it| Some(*it) > desired.spec.storage.size.bytes())
    }

    /// Returns whether the client Service only leads to pods with the label for data.
    pub(crate) fn selects_by_data(&self) -> bool {
        let spec = self
            .client_service
            .as_ref()
            .and_then(|service| service.spec.as_ref());
        let selector = spec.and_then(|spec| spec.selector.as_ref());
        selector.is_some_and(|selector| selector.contains_key(LABEL_HAS_DATA))
    }

    /// Returns the hash of the template that the StatefulSet holds.
    pub(crate) fn statefulset_template(&self) -> Option<&str> {
        template_annotation(self.statefulset.as_ref()?, TEMPLATE_HASH_ANNOTATION)
    }

    /// Returns the object if it belongs to the cluster. Otherwise notes that it is in the way.
    fn admit<K: Object>(&mut self, owner: &Owner, object: Option<Arc<K>>) -> Option<Arc<K>> {
        let Some(blocking) = owner.check(object.as_deref()) else {
            return object;
        };
        self.blocking.get_or_insert(blocking);
        None
    }

    fn add_config_map(&mut self, cluster: &str, hash: &str, map: &Arc<ConfigMap>) {
        self.config_maps.insert(hash.to_owned(), Arc::clone(map));
        if let Some(template) = stored_template(cluster, map) {
            self.templates.insert(hash.to_owned(), template);
        }
    }

    fn add_pod(&mut self, ordinal: u32, pod: Arc<Pod>) {
        let set = self
            .statefulset
            .as_ref()
            .and_then(|set| set.metadata.uid.as_ref());
        let owners = pod.owner_references();
        self.has_orphans |= owners.is_empty();
        if owners
            .iter()
            .any(|owner| owner.controller == Some(true) && Some(&owner.uid) == set)
        {
            self.pods.insert(ordinal, pod);
        }
    }
}

pub(super) fn own_config_maps(cache: &Cache, desired: &DesiredCluster) -> Vec<Arc<ConfigMap>> {
    let prefix = config_map_name(desired.name(), "");
    let owner = Owner::new(desired, COMPONENT_NODE);
    let mut maps = cache
        .config_maps
        .of_cluster(desired.namespace(), desired.name());
    maps.retain(|map| map.name_any().starts_with(&prefix) && owner.owns(&**map));
    maps
}

/// Kubernetes deletes the pods of an earlier StatefulSet, or lets the current one adopt them.
fn is_foreign(pod: &Pod, cluster: &str) -> bool {
    let mut owners = pod.owner_references().iter();
    pod.labels()
        .get(LABEL_CLUSTER)
        .is_none_or(|name| name != cluster)
        || owners.any(|owner| {
            owner.controller == Some(true) && (owner.kind != "StatefulSet" || owner.name != cluster)
        })
}

/// A StatefulSet adopts any pod with its labels. The disk of one that mounts something else would be
/// taken for the claim.
fn mounts_claim(pod: &Pod, claim: &str) -> bool {
    let mut volumes = pod.spec.iter().flat_map(|spec| &spec.volumes).flatten();
    volumes.any(|volume| {
        let source = volume.persistent_volume_claim.as_ref();
        volume.name == DATA_VOLUME && source.is_some_and(|source| source.claim_name == claim)
    })
}
