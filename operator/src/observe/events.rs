//! Finds the problems that Kubernetes only reports in events.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim, Pod};
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, ResourceExt};
use raftery_plan::{Container, WaitingFor};
use tracing::warn;

use super::pod::{describe, has_condition};
use crate::error::format_error_chain;
use crate::kubernetes::Objects;
use crate::resources::DATA_VOLUME;

/// Returns why a StatefulSet cannot create a pod.
pub(super) async fn why_not_created(objects: Objects<'_>, set: &StatefulSet) -> Option<String> {
    let event = last_event(objects, &set.uid()?).await?;
    let reason = event.reason.filter(|reason| reason == "FailedCreate")?;
    Some(describe(&reason, event.message.as_deref()))
}

/// Returns what a scheduled pod waits for. `volume` is the name of its PersistentVolume.
pub(super) async fn why_not_started(
    objects: Objects<'_>,
    pod: &Pod,
    volume: Option<&str>,
) -> Option<Container> {
    if has_condition(pod, "PodReadyToStartContainers") {
        return None;
    }
    let event = last_event(objects, &pod.uid()?).await?;
    let (reason, message) = (event.reason?, event.message?);
    let lacks = classify(&reason, &message, volume)?;
    Some(Container::Waiting(lacks, describe(&reason, Some(&message))))
}

/// Returns the last event of a PVC that has this reason. Each retry adds events with other reasons.
pub(super) async fn last_message(
    objects: Objects<'_>,
    claim: &PersistentVolumeClaim,
    reason: &str,
) -> Option<String> {
    let mut events = list_events(objects, &claim.uid()?).await?;
    events.retain(|it| it.reason.as_deref() == Some(reason));
    let event = events.into_iter().max_by_key(last_seen)?;
    Some(describe(reason, event.message.as_deref()))
}

/// Another disk would not help a pod that cannot mount a Secret or a ConfigMap.
fn classify(reason: &str, message: &str, volume: Option<&str>) -> Option<WaitingFor> {
    let unmounted = message
        .split_once("unmounted volumes=[")
        .and_then(|(_, rest)| rest.split_once(']'));
    let names_data = volume.is_some_and(|name| message.contains(&format!("volume {name:?}")))
        || unmounted.is_some_and(|(names, _)| names.split(' ').any(|name| name == DATA_VOLUME));
    match reason {
        "FailedMount" | "FailedAttachVolume" if names_data => Some(WaitingFor::Volume),
        "FailedMount" | "FailedAttachVolume" | "FailedCreatePodSandBox" => Some(WaitingFor::Other),
        _ => None,
    }
}

async fn last_event(objects: Objects<'_>, uid: &str) -> Option<Event> {
    list_events(objects, uid)
        .await?
        .into_iter()
        .max_by_key(last_seen)
}

/// Events are not reliable anyway, so a failure to list them does not stop healing.
async fn list_events(objects: Objects<'_>, uid: &str) -> Option<Vec<Event>> {
    let api: Api<Event> = Api::namespaced(objects.client.clone(), objects.namespace);
    let events = api
        .list(&ListParams::default().fields(&format!("involvedObject.uid={uid}")))
        .await;
    let events =
        events.inspect_err(|error| warn!(error = format_error_chain(error), "cannot list events"));
    Some(events.ok()?.items)
}

fn last_seen(event: &Event) -> Option<Timestamp> {
    let series = event
        .series
        .as_ref()
        .and_then(|series| series.last_observed_time.as_ref());
    let precise = series.or(event.event_time.as_ref()).map(|at| at.0);
    precise.max(event.last_timestamp.as_ref().map(|at| at.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_data_volume_counts_as_a_missing_volume() {
        for (message, lacks) in [
            (r#"SetUp failed for volume "pv-1" : no"#, WaitingFor::Volume),
            (r#"SetUp failed for volume "etc" : no"#, WaitingFor::Other),
            ("unmounted volumes=[etc data]", WaitingFor::Volume),
            (
                "unmounted volumes=[etc], unattached volumes=[data]",
                WaitingFor::Other,
            ),
        ] {
            assert_eq!(
                classify("FailedMount", message, Some("pv-1")),
                Some(lacks),
                "{message}"
            );
        }
        assert_eq!(classify("Pulling", "", None), None);
    }
}
