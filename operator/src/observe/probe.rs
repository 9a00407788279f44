//! Asks the API server with a dry run whether it would admit the successor of a running pod.
//!
//! Admission rules change while a pod runs, and any copy of them is incomplete. So the operator's own checks decide
//! only if no dry run is possible. The exception is a full `ResourceQuota`, which the operator judges itself, because a
//! dry run also counts the running pod.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use k8s_openapi::api::core::v1::{Pod, PodSpec, PodTemplateSpec};
use kube::ResourceExt;
use serde_json::json;

use super::resource_quotas::why_not_fitting;
use super::topology::Size;
use crate::api::PodSettings;
use crate::error::{Error, format_error_chain};
use crate::kubernetes::{Objects, Pace};
use crate::resources::DATA_VOLUME;
use crate::template::fingerprint;

/// No pod is stopped because of an older answer.
const URGENT_AGE_MAX: Duration = Duration::from_secs(5);
const AGE_MAX: Duration = Duration::from_secs(300);
/// A refusal is reused for this many times its own duration, so that a webhook that hangs rarely delays healing.
const PAUSE_FACTOR: u32 = 6;
/// Controllers add these to the labels of a template.
const CONTROLLER_LABELS: [&str; 4] = [
    "statefulset.kubernetes.io/pod-name",
    "apps.kubernetes.io/pod-index",
    "controller-revision-hash",
    "pod-template-hash",
];
/// The API server's words for a missing permission, and for a webhook that has side effects.
const NO_DRY_RUN: [&str; 2] = ["cannot create resource", "does not support dry run"];

/// The result of a dry run.
#[derive(Clone, Default)]
pub(crate) struct Probe {
    /// Also set if the API server gave no verdict, but may give one later.
    pub(crate) refusal: Option<String>,
    /// Why the API server will never give a verdict.
    pub(crate) unavailable: Option<String>,
    /// The scheduling rules of the admitted pod. If the API server returned no pod, those of the
    /// template, with the tolerations that the running pod got.
    pub(crate) placement: Box<PodSettings>,
    pub(crate) requests: Size,
    took: Duration,
}

/// The recent results for one cluster, by the fingerprint of both pods.
#[derive(Default)]
pub(crate) struct Probes(HashMap<String, (Instant, Probe)>);

impl Probes {
    /// `is_urgent` tells that a pod is about to be stopped.
    pub(crate) async fn ask(
        &mut self,
        objects: Objects<'_>,
        template: &PodTemplateSpec,
        running: &Pod,
        pace: Pace,
        is_urgent: bool,
    ) -> Probe {
        let pod = successor(template, running);
        let key = fingerprint(&(&pod, running.uid()));
        self.0.retain(|_, (at, _)| at.elapsed() < AGE_MAX);
        if let Some((at, probe)) = self.0.get(&key) {
            // Many clusters may wait for the end of a refusal.
            let is_due = match probe.refusal {
                Some(_) => pace.is_due(&key, *at) && at.elapsed() >= probe.took * PAUSE_FACTOR,
                None => is_urgent,
            };
            if !is_due || at.elapsed() < URGENT_AGE_MAX {
                return probe.clone();
            }
        }
        let began = Instant::now();
        let mut probe = dry_run(objects, &pod, running).await;
        probe.took = began.elapsed();
        self.0.insert(key, (Instant::now(), probe.clone()));
        probe
    }
}

/// Returns the rules by which Kubernetes nodes are judged for this pod.
pub(crate) fn placement_of(pod: Option<&PodSpec>) -> Box<PodSettings> {
    Box::new(PodSettings {
        affinity: pod.and_then(|it| it.affinity.clone()),
        tolerations: pod.and_then(|it| it.tolerations.clone()),
        node_selector: pod.and_then(|it| it.node_selector.clone()),
        ..PodSettings::default()
    })
}

async fn dry_run(objects: Objects<'_>, pod: &Pod, running: &Pod) -> Probe {
    let mut probe = Probe {
        placement: placement_of(pod.spec.as_ref()),
        requests: Size::requested_by(pod.spec.as_ref()),
        ..Probe::default()
    };
    let granted = running.spec.iter().flat_map(|it| &it.tolerations).flatten();
    (probe.placement.tolerations.get_or_insert_default()).extend(granted.cloned());
    match objects.dry_run().create_and_read::<Pod>(json!(pod)).await {
        Ok(admitted) => {
            let spec: Option<PodSpec> = serde_json::from_value(admitted["spec"].clone()).ok();
            let spec = spec.as_ref().or(pod.spec.as_ref());
            (probe.placement, probe.requests) = (placement_of(spec), Size::requested_by(spec));
        }
        // Quotas are checked last, so everything else has admitted the pod.
        Err(Error::Api { message, .. }) if message.contains("exceeded quota: ") => {
            probe.refusal = why_not_fitting(objects, &message, pod, &running.name_any()).await;
        }
        Err(error) if matches!(&error, Error::Api { message, .. } if NO_DRY_RUN.iter().any(|it| message.contains(it))) =>
        {
            probe.unavailable = Some(format_error_chain(&error));
        }
        // A webhook that is down also keeps real pods from being created.
        Err(Error::Api { code, message, .. })
            if matches!(code, 400 | 403 | 422) || message.contains("webhook") =>
        {
            probe.refusal = Some(message);
        }
        Err(error) => {
            let error = format_error_chain(&error);
            probe.refusal = Some(format!(
                "its dry run got no verdict, and is repeated: {error}"
            ));
        }
    }
    probe
}

/// Returns the pod that the controller of `running` would create. Its name must be free, and stays
/// the same so that the text of a refusal does.
pub(crate) fn successor(template: &PodTemplateSpec, running: &Pod) -> Pod {
    let mut metadata = template.metadata.clone().unwrap_or_default();
    metadata.name = Some(format!("{}-dry-run", running.name_any()));
    let mut labels = running.labels().clone();
    labels.retain(|key, _| CONTROLLER_LABELS.contains(&key.as_str()));
    metadata.labels.get_or_insert_default().extend(labels);
    let owners = metadata
        .owner_references
        .insert(running.owner_references().to_vec());
    for owner in owners {
        // Setting it may need another permission.
        owner.block_owner_deletion = None;
    }
    let mut spec = template.spec.clone().unwrap_or_default();
    if let Some(live) = &running.spec {
        (spec.hostname, spec.subdomain) = (live.hostname.clone(), live.subdomain.clone());
        let volumes = spec.volumes.get_or_insert_default();
        if volumes.iter().all(|it| it.name != DATA_VOLUME) {
            let data = (live.volumes.iter().flatten()).filter(|it| it.name == DATA_VOLUME);
            volumes.extend(data.cloned());
        }
    }
    Pod {
        metadata,
        spec: Some(spec),
        status: None,
    }
}
