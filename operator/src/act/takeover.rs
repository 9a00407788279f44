//! Writes the objects of a cluster that is being taken over.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod, Secret, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::ResourceExt;
use raftery_plan::takeover::Object;
use serde_json::json;

use crate::api::DesiredCluster;
use crate::error::Error;
use crate::kubernetes::Objects;
use crate::resources::mongodb::with_setup_keys;
use crate::resources::{
    COMPONENT_MONGODB, COMPONENT_NODE, OLD_RELEASE, TAKEN_OVER_ANNOTATION, managed_mongodb_name,
    selector_labels,
};

/// Adds the labels by which the operator finds and recognises an object. No selector changes, so the
/// old members and their clients notice nothing.
pub(crate) async fn label_old_object(
    objects: Objects<'_>,
    desired: &DesiredCluster,
    object: &Object,
) -> Result<(), Error> {
    let (name, version) = (&object.name, &object.version);
    let is_of_mongodb = *name == managed_mongodb_name(desired.name());
    let component = if is_of_mongodb {
        COMPONENT_MONGODB
    } else {
        COMPONENT_NODE
    };
    let labels = selector_labels(desired.name(), component);
    let mut patch = json!({"metadata": {"labels": labels}});
    match &*object.kind {
        "Service" => objects.patch::<Service>(name, version, patch).await?,
        "PodDisruptionBudget" => {
            let patched = objects.patch::<PodDisruptionBudget>(name, version, patch);
            patched.await?
        }
        "PersistentVolumeClaim" => {
            patch["metadata"]["annotations"] = json!({TAKEN_OVER_ANNOTATION: OLD_RELEASE});
            let patched = objects.patch::<PersistentVolumeClaim>(name, version, patch);
            patched.await?
        }
        // The operator has no right to patch Secrets.
        "Secret" => {
            let Some(mut secret) = objects.get::<Secret>(name).await? else {
                return Ok(());
            };
            secret.metadata.resource_version = Some(version.resource_version.clone());
            secret.labels_mut().extend(labels);
            if is_of_mongodb {
                secret = with_setup_keys(desired, &secret);
            }
            return objects.replace(&secret).await;
        }
        kind => unreachable!("no {kind} is observed as unlabelled"),
    };
    Ok(())
}

/// Kubernetes then deletes its pods, all at once.
pub(crate) async fn delete_old_statefulset(
    objects: Objects<'_>,
    set: &Object,
) -> Result<(), Error> {
    let deleted = objects.delete::<StatefulSet>(&set.name, &set.version, None);
    deleted.await
}

pub(crate) async fn delete_old_pod(objects: Objects<'_>, pod: &Object) -> Result<(), Error> {
    objects.delete::<Pod>(&pod.name, &pod.version, None).await
}
