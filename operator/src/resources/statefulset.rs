//! StatefulSet `<name>`: runs the nodes and keeps their volumes. The operator's plan decides when a
//! pod may be deleted.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::{
    StatefulSet, StatefulSetPersistentVolumeClaimRetentionPolicy, StatefulSetSpec,
    StatefulSetUpdateStrategy,
};
use k8s_openapi::api::core::v1::{
    PersistentVolumeClaim, PersistentVolumeClaimSpec, VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::ResourceExt;

use super::names::{
    COMPONENT_NODE, RENDERED_ANNOTATION, TEMPLATE_HASH_ANNOTATION, claim_metadata, metadata,
    peers_service_name, pod_selector,
};
use super::pod::{DATA_VOLUME, pod_template};
use crate::api::{DesiredCluster, parse_bytes, with_unit};
use crate::template::{Template, fingerprint};

pub(crate) fn statefulset(
    desired: &DesiredCluster,
    template: &Template,
    replicas: u32,
    live: Option<&StatefulSet>,
) -> StatefulSet {
    // The claim templates are immutable. To change them, the operator recreates the StatefulSet.
    let claims = live.and_then(|live| live.spec.volume_claim_templates.clone());
    let set = StatefulSet {
        metadata: metadata(desired, desired.name().to_owned(), COMPONENT_NODE),
        spec: StatefulSetSpec {
            replicas: Some(i32::try_from(replicas).unwrap_or(i32::MAX)),
            service_name: Some(peers_service_name(desired.name())),
            selector: pod_selector(desired.name(), COMPONENT_NODE),
            // Start all pods in parallel, so that a broken pod does not prevent others from
            // starting.
            pod_management_policy: Some("Parallel".to_owned()),
            // The operator restarts the pods itself, because it checks first that the cluster can
            // tolerate it.
            update_strategy: Some(StatefulSetUpdateStrategy {
                type_: Some("OnDelete".to_owned()),
                ..StatefulSetUpdateStrategy::default()
            }),
            // Deleting the StatefulSet by accident must not delete data.
            persistent_volume_claim_retention_policy: Some(
                StatefulSetPersistentVolumeClaimRetentionPolicy {
                    when_deleted: Some("Retain".to_owned()),
                    when_scaled: Some("Retain".to_owned()),
                },
            ),
            template: pod_template(desired, template),
            volume_claim_templates: claims.or_else(|| Some(vec![claim_template(desired, None)])),
            ..StatefulSetSpec::default()
        },
        ..StatefulSet::default()
    };
    with_template_hash(set, &template.hash, live)
}

/// Returns an annotation of the pod template.
pub(crate) fn template_annotation<'a>(set: &'a StatefulSet, key: &str) -> Option<&'a str> {
    let annotations = set.spec.template.metadata.as_ref()?.annotations.as_ref()?;
    annotations.get(key).map(String::as_str)
}

/// Adds the hash of its inputs to the pod template. If another version of the operator has rendered
/// the same inputs differently, keeps that template: only it is known to work.
pub(super) fn with_template_hash(
    mut set: StatefulSet,
    hash: &str,
    live: Option<&StatefulSet>,
) -> StatefulSet {
    let metadata = set.spec.template.metadata.get_or_insert_default();
    metadata
        .annotations
        .get_or_insert_default()
        .insert(TEMPLATE_HASH_ANNOTATION.to_owned(), hash.to_owned());
    let mut rendered = fingerprint(&set.spec.template);
    if let Some(live) = live
        && template_annotation(live, TEMPLATE_HASH_ANNOTATION) == Some(hash)
        && let Some(known) = live.annotations().get(RENDERED_ANNOTATION)
        && *known != rendered
    {
        set.spec.template = live.spec.template.clone();
        rendered.clone_from(known);
    }
    set.annotations_mut()
        .insert(RENDERED_ANNOTATION.to_owned(), rendered);
    set
}

/// Returns whether writing a StatefulSet or Deployment with the same inputs leaves its pods running.
pub(crate) fn is_rendered_alike<K: ResourceExt>(wanted: &K, live: &K) -> bool {
    let [wanted, live] = [wanted, live].map(|it| it.annotations().get(RENDERED_ANNOTATION));
    live.is_none() || wanted == live
}

/// Returns the template for the members' claims. `grown_bytes` replaces the size of the spec.
pub(crate) fn claim_template(
    desired: &DesiredCluster,
    grown_bytes: Option<i64>,
) -> PersistentVolumeClaim {
    let storage = &desired.spec.storage;
    let size = grown_bytes.map_or_else(|| storage.size.text(), with_unit);
    let mut claim = PersistentVolumeClaim {
        metadata: claim_metadata(desired, DATA_VOLUME.to_owned(), COMPONENT_NODE),
        spec: Some(claim_spec(&size, storage.storage_class_name.clone())),
        ..PersistentVolumeClaim::default()
    };
    let rendered = fingerprint(&claim);
    claim
        .annotations_mut()
        .insert(RENDERED_ANNOTATION.to_owned(), rendered);
    claim
}

/// Returns whether a StatefulSet needs no other claim template. One that a webhook has changed still
/// has its fingerprint, and one of an earlier operator has none.
pub(crate) fn is_same_claim_template(
    live: &PersistentVolumeClaim,
    wanted: &PersistentVolumeClaim,
) -> bool {
    let settings = |claim: &PersistentVolumeClaim| {
        let spec = claim.spec.clone().unwrap_or_default();
        let requests = spec.resources.and_then(|resources| resources.requests);
        let size = requests.and_then(|requests| parse_bytes(&requests.get("storage")?.0));
        let mut annotations = claim.annotations().clone();
        annotations.remove(RENDERED_ANNOTATION);
        let labels = claim.labels().clone();
        (spec.storage_class_name, size, labels, annotations)
    };
    let rendered = live.annotations().get(RENDERED_ANNOTATION);
    rendered == wanted.annotations().get(RENDERED_ANNOTATION) || settings(live) == settings(wanted)
}

/// Returns the labels and annotations that an existing claim of this component should have.
pub(crate) fn wanted_claim_metadata(desired: &DesiredCluster, component: &str) -> ObjectMeta {
    claim_metadata(desired, String::new(), component)
}

pub(super) fn claim_spec(size: &str, class: Option<String>) -> PersistentVolumeClaimSpec {
    let requests: BTreeMap<String, Quantity> =
        [("storage".to_owned(), Quantity(size.to_owned()))].into();
    PersistentVolumeClaimSpec {
        access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
        storage_class_name: class,
        resources: Some(VolumeResourceRequirements {
            requests: Some(requests),
            ..VolumeResourceRequirements::default()
        }),
        ..PersistentVolumeClaimSpec::default()
    }
}
