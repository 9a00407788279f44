//! Finds the defaults of a cluster whose status is lost, or whose RaftCluster was created again.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::ResourceExt;

use super::blocking_object::Owner;
use super::claims::{member_of, volume_of};
use crate::api::{ClusterDefaults, DesiredCluster};
use crate::error::Error;
use crate::kubernetes::{Cache, Objects};
use crate::resources::{COMPONENT_NODE, DEFAULTS_ANNOTATION, selector_labels};

/// Returns `None` for a new cluster. A claim that never had a volume doesn't make a cluster old: it
/// may be left from an attempt with a wrong storage class.
pub(crate) async fn read_recorded_defaults(
    objects: Objects<'_>,
    cache: &Cache,
    desired: &DesiredCluster,
) -> Result<Option<ClusterDefaults>, Error> {
    let (name, owner) = (desired.name(), Owner::new(desired, COMPONENT_NODE));
    let labels = selector_labels(name, COMPONENT_NODE);
    let mut claims = objects.list::<PersistentVolumeClaim>(&labels).await?;
    claims.retain(|claim| {
        let is_leaving = claim.metadata.deletion_timestamp.is_some()
            || owner.check(Some(claim)).is_some_and(|it| it.is_left_over());
        !is_leaving && (member_of(claim).is_some() || volume_of(claim).is_some())
    });
    let set = objects.find(&cache.statefulsets, name).await?;
    if let Some(set) = set.filter(|set| owner.owns(&**set)) {
        claims.extend(set.spec.volume_claim_templates.iter().flatten().cloned());
    }
    let noted =
        (claims.iter()).find_map(|it| Some((it, it.annotations().get(DEFAULTS_ANNOTATION)?)));
    let Some((claim, text)) = noted else {
        return Ok((!claims.is_empty()).then(ClusterDefaults::default));
    };
    serde_json::from_str(text)
        .map(Some)
        .map_err(|error| Error::Request {
            what: format!(
                "parse the annotation {DEFAULTS_ANNOTATION} of PVC {}",
                claim.name_any()
            ),
            source: error.into(),
        })
}
