//! Applies the size, the metadata and `storage.whenDeleted` to existing volume claims, and notes on
//! them what has run.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::writer::{Writer, worst};
use crate::api::{DesiredCluster, WhenDeleted, parse_bytes};
use crate::error::Error;
use crate::kubernetes::{Cache, Objects, version_of};
use crate::observe::{claim_capacity, requested_bytes};
use crate::resources::statefulset::wanted_claim_metadata;
use crate::resources::{COMPONENT_MONGODB, COMPONENT_NODE, managed_mongodb_name, owner_reference};

impl Writer<'_> {
    /// Makes one change at a time. The owner comes first, because a resize may be refused forever.
    pub(super) async fn update_claim(
        &self,
        claim: &PersistentVolumeClaim,
        size: Option<&str>,
        (key, note): (&str, Option<&str>),
    ) -> Result<(), Error> {
        let patch = owner_patch(self.desired, claim)
            .or_else(|| note_patch(claim, key, note?))
            .or_else(|| metadata_patch(self.desired, claim))
            .or_else(|| size_patch(claim, size?));
        if let Some(patch) = patch.filter(|_| claim.metadata.deletion_timestamp.is_none()) {
            self.objects
                .patch::<PersistentVolumeClaim>(&claim.name_any(), &version_of(claim), patch)
                .await?;
        }
        Ok(())
    }
}

/// Removes the RaftCluster with this UID from the owners of its claims.
pub(crate) async fn disown_claims(
    objects: Objects<'_>,
    cache: &Cache,
    name: &str,
    uid: &str,
) -> Result<(), Error> {
    let mut results = Vec::new();
    for claim in cache.claims.of_cluster(objects.namespace, name) {
        if let Some(patch) = disown_patch(&claim, uid) {
            let result = objects
                .patch::<PersistentVolumeClaim>(&claim.name_any(), &version_of(&*claim), patch)
                .await;
            results.push(result.map(drop));
        }
    }
    worst(results)
}

/// Kubernetes deletes a claim together with its owners. Other owners stay.
fn owner_patch(desired: &DesiredCluster, claim: &PersistentVolumeClaim) -> Option<Value> {
    let mut owners = claim.owner_references().to_vec();
    let is_owned = owners.iter().any(|owner| owner.uid == desired.uid);
    match (desired.spec.storage.when_deleted, is_owned) {
        (WhenDeleted::Retain, _) => return disown_patch(claim, &desired.uid),
        (WhenDeleted::Delete, true) => return None,
        // Only one owner can be the controller, and the claim may already have one.
        (WhenDeleted::Delete, false) => owners.push(OwnerReference {
            controller: None,
            block_owner_deletion: None,
            ..owner_reference(desired)
        }),
    }
    Some(json!({"metadata": {"ownerReferences": owners}}))
}

fn disown_patch(claim: &PersistentVolumeClaim, uid: &str) -> Option<Value> {
    let owners = claim.owner_references();
    let others: Vec<_> = owners.iter().filter(|owner| owner.uid != uid).collect();
    (others.len() < owners.len()).then(|| json!({"metadata": {"ownerReferences": others}}))
}

fn note_patch(claim: &PersistentVolumeClaim, key: &str, note: &str) -> Option<Value> {
    let differs = claim
        .annotations()
        .get(key)
        .is_none_or(|known| known != note);
    differs.then(|| json!({"metadata": {"annotations": {key: note}}}))
}

/// Adds and changes labels and annotations, but removes none: others may have set them.
fn metadata_patch(desired: &DesiredCluster, claim: &PersistentVolumeClaim) -> Option<Value> {
    let is_for_mongodb = claim.name_any() == managed_mongodb_name(desired.name());
    let component = if is_for_mongodb {
        COMPONENT_MONGODB
    } else {
        COMPONENT_NODE
    };
    let wanted = wanted_claim_metadata(desired, component);
    let (labels, annotations) = (
        wanted.labels.unwrap_or_default(),
        wanted.annotations.unwrap_or_default(),
    );
    let lacks = |live: &BTreeMap<String, String>, wanted: &BTreeMap<String, String>| {
        wanted
            .iter()
            .any(|(key, value)| live.get(key) != Some(value))
    };
    (lacks(claim.labels(), &labels) || lacks(claim.annotations(), &annotations))
        .then(|| json!({"metadata": {"labels": labels, "annotations": annotations}}))
}

/// Only a bound claim can be resized. A request that the storage could not meet may be lowered
/// again, as long as it stays above the capacity.
fn size_patch(claim: &PersistentVolumeClaim, size: &str) -> Option<Value> {
    let bytes = parse_bytes(size)?;
    let differs = bytes > parse_bytes(claim_capacity(claim)?)? && bytes != requested_bytes(claim)?;
    differs.then(|| json!({"spec": {"resources": {"requests": {"storage": size}}}}))
}
