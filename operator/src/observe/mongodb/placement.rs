//! Finds out whether the pod of a managed MongoDB can reach its volume.

use std::time::Duration;

use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use raftery_plan::mongodb::stranded::Placement;
use raftery_plan::{Container, WaitingFor};
use tracing::debug;

use crate::error::Error;
use crate::kubernetes::Objects;
use crate::observe::pod::node_name;
use crate::observe::{events, machine};

/// These requests only improve a message, and must not delay the healing of members.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Kubernetes may take six minutes to detach a healthy volume from another node.
const MOUNT_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

/// `volume` is the name of the PersistentVolume. Returns `None` if a request fails.
pub(super) async fn read(objects: Objects<'_>, pod: &Pod, volume: &str) -> Option<Placement> {
    let result = tokio::time::timeout(TIMEOUT, try_read(objects, pod, volume))
        .await
        .ok()?;
    result
        .inspect_err(|error| debug!(%error, "cannot locate the volume of MongoDB"))
        .ok()
}

async fn try_read(objects: Objects<'_>, pod: &Pod, name: &str) -> Result<Placement, Error> {
    let mut placement = Placement::default();
    if let Some(node) = node_name(pod) {
        placement.pod = Some(machine::by_name(objects.client, node).await?);
        let age = (pod.creation_timestamp()).map(|at| Timestamp::now().duration_since(at.0));
        if age >= Some(MOUNT_TIMEOUT)
            && let Some(Container::Waiting(WaitingFor::Volume, why)) =
                events::why_not_started(objects, pod, Some(name)).await
        {
            placement.volume_error = Some(why);
        }
    }
    match machine::read_volume(objects.client, name).await? {
        Some(volume) => placement.volume = machine::of_volume(objects.client, volume).await?,
        None => placement.volume_error = Some(format!("PersistentVolume {name} no longer exists")),
    }
    Ok(placement)
}
