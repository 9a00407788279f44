//! Recognises a cluster of the release e2a9e84, and reads its objects. They lack the label by which
//! the cache selects, so they come from the API server.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use raftery_plan::{Machine, MachineState, takeover};

use super::blocking_object::{BlockingObject, Owner};
use super::children::{PODS_MAX, own_config_maps};
use super::claims::volume_of;
use super::machine;
use super::pod::{has_condition, node_name, template_of};
use crate::api::{DesiredCluster, V0_4, is_at_least};
use crate::error::Error;
use crate::kubernetes::{Cache, Object, Objects, version_of};
use crate::resources::{
    COMPONENT_MONGODB, COMPONENT_NODE, LABEL_CLUSTER, TAKEN_OVER_ANNOTATION,
    TEMPLATE_HASH_ANNOTATION, VERSION_ANNOTATION, admin_secret_name, claim_owner_reference,
    client_service_name, managed_mongodb_name, old_selector_labels, peers_service_name,
    stored_template, template_annotation,
};

/// Where the objects of a cluster come from.
pub(crate) enum Origin {
    /// This release or one since c1f489c created them, or there are none.
    Current,
    /// The StatefulSet or the volumes are those of an old cluster.
    Old,
    /// The pods run a template from after a takeover. The UIDs of the claims are given by ordinal.
    TakenOver(BTreeMap<u32, String>),
}

/// The objects of an old cluster.
#[derive(Default)]
pub(crate) struct OldCluster {
    /// Without the fields that depend on the spec and on the certificates.
    pub(crate) observed: takeover::Observed,
    /// The first object of somebody else that has a name which the members need.
    pub(crate) blocking: Option<BlockingObject>,
    pub(crate) claims: Vec<PersistentVolumeClaim>,
    pub(crate) node_image: Option<String>,
    pub(crate) mongodb_image: Option<String>,
    pub(crate) ready_pods: i32,
    /// The ready pods of the members and of MongoDB.
    pub(crate) working: Vec<Pod>,
}

impl Origin {
    pub(crate) async fn read(
        objects: Objects<'_>,
        cache: &Cache,
        desired: &DesiredCluster,
    ) -> Result<Self, Error> {
        let (goal, owner) = (&desired.goal, Owner::new(desired, COMPONENT_NODE));
        let claim = |ordinal| objects.cached(&cache.claims, &goal.claim_name(ordinal));
        if runs_taken_over_template(objects, cache, desired) {
            let uids = (0..PODS_MAX).filter_map(|ordinal| Some((ordinal, claim(ordinal)?.uid()?)));
            return Ok(Self::TakenOver(uids.collect()));
        }
        let set = objects.find(&cache.statefulsets, desired.name()).await?;
        if set.is_some_and(|set| has_old_selector(&set) && owner.owns_old(&*set)) {
            return Ok(Self::Old);
        }
        if claim(0).is_some_and(|claim| !is_old_claim(&claim)) {
            return Ok(Self::Current);
        }
        let claims = read_claims(objects, cache, desired).await?;
        let mut own = claims.values().filter(|claim| owner.owns_old(*claim));
        Ok(if own.any(is_old_claim) {
            Self::Old
        } else {
            Self::Current
        })
    }
}

impl OldCluster {
    pub(crate) async fn read(
        objects: Objects<'_>,
        cache: &Cache,
        desired: &DesiredCluster,
    ) -> Result<Self, Error> {
        let (name, owner) = (desired.name(), Owner::new(desired, COMPONENT_NODE));
        let mut old = Self::default();
        if let Some(set) = objects.get::<StatefulSet>(name).await? {
            if owner.owns_old(&set) {
                old.node_image = image_of(&set).filter(|_| has_old_selector(&set));
                old.observed.statefulsets.push(identify(&set));
            } else {
                old.blocking = owner.check(Some(&set));
            }
        }
        let labels = old_selector_labels(name, COMPONENT_NODE);
        let pods = objects.list::<Pod>(&labels).await?;
        let claims = read_claims(objects, cache, desired).await?;
        for pod in pods.iter().filter(|pod| is_of_statefulset(pod, name)) {
            if let Some(ordinal) = desired.goal.ordinal_of(&pod.name_any()) {
                old.ready_pods += i32::from(has_condition(pod, "Ready"));
                old.observed.pods.push(takeover::Pod {
                    object: identify(pod),
                    deadline: pod.metadata.deletion_timestamp.as_ref().map(|at| at.0),
                    machine: machine_of(objects, pod, claims.get(&ordinal)).await?,
                });
            }
        }
        old.add_working(pods, name);
        for (ordinal, claim) in claims {
            if old.admit(&owner, Some(&claim)) {
                let uid = claim.uid().unwrap_or_default();
                old.observed.claims.insert(ordinal, uid);
                old.claims.push(claim);
            }
        }
        let is_converted = |claim: &PersistentVolumeClaim| {
            let version = claim.annotations().get(VERSION_ANNOTATION);
            version.is_some_and(|version| is_at_least(version, V0_4))
        };
        let runs_nothing = old.observed.statefulsets.is_empty() && old.observed.pods.is_empty();
        old.observed.is_converted = runs_nothing && old.claims.iter().any(is_converted);
        for service in [peers_service_name(name), client_service_name(name)] {
            old.admit(&owner, objects.get::<Service>(&service).await?.as_ref());
        }
        let admin = objects.get::<Secret>(&admin_secret_name(name)).await?;
        old.admit(&owner, admin.as_ref());
        let budget = objects.get::<PodDisruptionBudget>(name).await?;
        let is_relevant = |budget: &&PodDisruptionBudget| {
            desired.spec.disruption_budget || owner.owns_old(*budget)
        };
        old.admit(&owner, budget.as_ref().filter(is_relevant));
        old.read_mongodb(objects, desired).await?;
        Ok(old)
    }

    /// Objects of others block nothing here, because the members do not need MongoDB.
    async fn read_mongodb(
        &mut self,
        objects: Objects<'_>,
        desired: &DesiredCluster,
    ) -> Result<(), Error> {
        let name = managed_mongodb_name(desired.name());
        let mut owner = Owner::new(desired, COMPONENT_MONGODB);
        let blocking = self.blocking.take();
        let set = objects.get::<StatefulSet>(&name).await?;
        if let Some(set) = set.filter(|set| has_old_selector(set) && owner.owns_old(set)) {
            self.mongodb_image = image_of(&set);
            // The members go last, so that their outage does not include this step.
            self.observed.statefulsets.insert(0, identify(&set));
        }
        if self.mongodb_image.is_some() {
            let labels = old_selector_labels(desired.name(), COMPONENT_MONGODB);
            self.add_working(objects.list::<Pod>(&labels).await?, &name);
        }
        self.admit(&owner, objects.get::<Service>(&name).await?.as_ref());
        if let Some(claim) = objects.get::<PersistentVolumeClaim>(&name).await?
            && self.admit(&owner, Some(&claim))
        {
            owner.reference = claim_owner_reference(&name, &claim.uid().unwrap_or_default());
            self.admit(&owner, objects.get::<Secret>(&name).await?.as_ref());
            self.claims.push(claim);
        }
        self.blocking = blocking;
        Ok(())
    }

    fn add_working(&mut self, pods: Vec<Pod>, set: &str) {
        let works = |pod: &Pod| is_of_statefulset(pod, set) && has_condition(pod, "Ready");
        self.working.extend(pods.into_iter().filter(works));
    }

    /// Returns whether an object exists and belongs to the cluster. Notes what it still needs.
    fn admit<K: Object>(&mut self, owner: &Owner, object: Option<&K>) -> bool {
        let Some(own) = object.filter(|object| owner.owns_old(*object)) else {
            self.blocking = self.blocking.take().or(owner.check(object));
            return false;
        };
        if !own.labels().contains_key(LABEL_CLUSTER) {
            self.observed.unlabelled.push(identify(own));
        }
        true
    }
}

/// Returns whether the release e2a9e84 created a StatefulSet.
pub(crate) fn has_old_selector(set: &StatefulSet) -> bool {
    let labels = set.spec.selector.match_labels.as_ref();
    labels.is_some_and(|labels| !labels.contains_key(LABEL_CLUSTER))
}

/// The annotation lets a new RaftCluster on these volumes keep the old ways of access. It has no
/// effect without the owner's request, because others may have the right to annotate a claim.
fn is_old_claim(claim: &PersistentVolumeClaim) -> bool {
    !claim.labels().contains_key(LABEL_CLUSTER)
        || claim.annotations().contains_key(TAKEN_OVER_ANNOTATION)
}

fn runs_taken_over_template(objects: Objects<'_>, cache: &Cache, desired: &DesiredCluster) -> bool {
    let set = objects.cached(&cache.statefulsets, desired.name());
    let pods: Vec<_> = (0..PODS_MAX)
        .filter_map(|ordinal| objects.cached(&cache.pods, &desired.goal.pod_name(ordinal)))
        .collect();
    let in_set = set
        .as_ref()
        .and_then(|set| template_annotation(set, TEMPLATE_HASH_ANNOTATION));
    let is_used =
        |hash: &str| in_set == Some(hash) || pods.iter().any(|pod| template_of(pod) == hash);
    own_config_maps(cache, desired)
        .iter()
        .filter_map(|map| stored_template(desired.name(), map))
        .any(|template| template.inputs.taken_over.is_some() && is_used(&template.hash))
}

/// Returns the members' claims by ordinal. Those with the old labels are current.
async fn read_claims(
    objects: Objects<'_>,
    cache: &Cache,
    desired: &DesiredCluster,
) -> Result<BTreeMap<u32, PersistentVolumeClaim>, Error> {
    let labels = old_selector_labels(desired.name(), COMPONENT_NODE);
    let listed = objects.list::<PersistentVolumeClaim>(&labels).await?;
    let find = |ordinal| {
        let name = desired.goal.claim_name(ordinal);
        let old = listed.iter().find(|claim| claim.name_any() == name);
        let cached = objects.cached(&cache.claims, &name);
        Some((ordinal, old.or(cached.as_deref())?.clone()))
    };
    Ok((0..PODS_MAX).filter_map(find).collect())
}

async fn machine_of(
    objects: Objects<'_>,
    pod: &Pod,
    claim: Option<&PersistentVolumeClaim>,
) -> Result<Option<Machine>, Error> {
    let Some(node) = node_name(pod) else {
        return Ok(None);
    };
    let machine = machine::by_name(objects.client, node).await?;
    let mut cordoned = None;
    if let (MachineState::Ready(_), Some(volume)) = (machine.state, claim.and_then(volume_of)) {
        cordoned = Box::pin(machine::cordoned(objects.client, node, volume)).await?;
    }
    Ok(cordoned.or(Some(machine)))
}

fn is_of_statefulset(pod: &Pod, name: &str) -> bool {
    let owners = pod.owner_references().iter();
    owners
        .filter(|owner| owner.controller == Some(true))
        .all(|owner| owner.kind == "StatefulSet" && owner.name == name)
}

fn image_of(set: &StatefulSet) -> Option<String> {
    let container = set.spec.template.spec.as_ref()?.containers.first()?;
    container.image.clone()
}

fn identify<K: Object>(object: &K) -> takeover::Object {
    takeover::Object {
        kind: K::kind(&()).into_owned(),
        name: object.name_any(),
        version: version_of(object),
    }
}
