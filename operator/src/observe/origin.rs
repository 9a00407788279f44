//! Recognises the objects and the volumes of the build e2a9e84.

use k8s_openapi::api::apps::v1::StatefulSet;
use kube::ResourceExt;

use super::blocking_object::{Owner, has_labels};
use super::children::{PODS_MAX, own_config_maps};
use super::pod::template_of;
use crate::api::DesiredCluster;
use crate::error::Error;
use crate::kubernetes::{Cache, Objects};
use crate::resources::{
    COMPONENT_NODE, LABEL_CLUSTER, TAKEN_OVER_ANNOTATION, TEMPLATE_HASH_ANNOTATION, app_labels,
    stored_template, template_annotation,
};

/// Where the objects of a cluster come from.
pub(crate) enum Origin {
    /// A later release created them, or there are none.
    Current,
    /// The StatefulSet or the volumes are as the build e2a9e84 left them.
    FirstBuild,
    /// The volumes come from that build and have the current labels, but no pod template is theirs.
    MigratedVolumes,
    /// The pod template is that of a migrated cluster.
    Migrated,
}

impl Origin {
    pub(crate) async fn read(
        objects: Objects<'_>,
        cache: &Cache,
        desired: &DesiredCluster,
    ) -> Result<Self, Error> {
        if runs_migrated_template(objects, cache, desired) {
            return Ok(Self::Migrated);
        }
        let (name, owner) = (desired.name(), Owner::new(desired, COMPONENT_NODE));
        let set = objects.find(&cache.statefulsets, name).await?;
        if set.is_some_and(|set| has_old_selector(&set) && owner.owns(&*set)) {
            return Ok(Self::FirstBuild);
        }
        let first = desired.goal.claim_name(0);
        let Some(claim) = objects.find(&cache.claims, &first).await? else {
            return Ok(Self::Current);
        };
        let is_unlabelled = !claim.labels().contains_key(LABEL_CLUSTER)
            && has_labels(&*claim, &app_labels(name, COMPONENT_NODE));
        Ok(if is_unlabelled {
            Self::FirstBuild
        } else if owner.owns(&*claim) && claim.annotations().contains_key(TAKEN_OVER_ANNOTATION) {
            Self::MigratedVolumes
        } else {
            Self::Current
        })
    }
}

/// Returns whether the build e2a9e84 created a StatefulSet.
pub(crate) fn has_old_selector(set: &StatefulSet) -> bool {
    let labels = set.spec.selector.match_labels.as_ref();
    labels.is_some_and(|labels| !labels.contains_key(LABEL_CLUSTER))
}

fn runs_migrated_template(objects: Objects<'_>, cache: &Cache, desired: &DesiredCluster) -> bool {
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
