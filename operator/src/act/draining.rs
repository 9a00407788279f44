//! Takes a member out of the client Service before it is removed from the cluster.
//!
//! A removed member exits at once, while its pod is still ready, so no `preStop` hook runs. New pods get the label from
//! their template. So the Service has its endpoints even while no operator runs.

use k8s_openapi::api::core::v1::{Pod, Service};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use raftery_plan::Step;

use super::writer::Writer;
use crate::error::Error;
use crate::resources::{DRAIN_SECONDS, LABEL_SERVES};

/// A member returns to the Service if its removal is no longer planned after this time.
const RETURN_SECONDS: u64 = 30;

impl Writer<'_> {
    /// Returns whether clients no longer reach the member that this step removes. Starts to make it so.
    pub(super) async fn drain(&self, step: &Step) -> Result<bool, Error> {
        let (children, observed) = (&self.snapshot.children, &self.snapshot.observed);
        let serving = removed_by(step).filter(|ordinal| {
            (observed.ordinals.get(ordinal))
                .is_some_and(|it| it.node.is_some() && it.pod.iter().any(|pod| pod.ready))
        });
        let Some(pod) = serving.and_then(|ordinal| children.pods.get(&ordinal)) else {
            return Ok(true);
        };
        if !self.can_drain() {
            return Ok(true);
        }
        if let Some(seconds) = seconds_outside(pod) {
            return Ok(seconds > DRAIN_SECONDS.unsigned_abs());
        }
        let now = Timestamp::now().as_second().to_string();
        self.label_pod(pod, vec![(LABEL_SERVES, Some(now))]).await?;
        Ok(false)
    }

    /// Lets the Service select by the label, if all pods have it.
    pub(super) fn with_draining(&self, mut service: Service) -> Service {
        let selector = service.spec.iter_mut().flat_map(|it| &mut it.selector);
        for selector in selector.filter(|_| self.can_drain()) {
            selector.insert(LABEL_SERVES.to_owned(), "true".to_owned());
        }
        service
    }

    /// The pods of an earlier operator get the label with their next rollout.
    fn can_drain(&self) -> bool {
        let children = &self.snapshot.children;
        let template = (children.statefulset.as_ref())
            .and_then(|set| set.spec.template.metadata.as_ref()?.labels.as_ref());
        template.is_some_and(|labels| labels.contains_key(LABEL_SERVES))
            && (children.pods.values()).all(|pod| pod.labels().contains_key(LABEL_SERVES))
    }
}

/// Returns the label that puts a pod back into the Service, if the planned step leaves its member in the cluster.
pub(super) fn returning_label(
    ordinal: u32,
    pod: &Pod,
    step: Option<&Step>,
) -> Option<(&'static str, Option<String>)> {
    (seconds_outside(pod)? >= RETURN_SECONDS && step.and_then(removed_by) != Some(ordinal))
        .then(|| (LABEL_SERVES, Some("true".to_owned())))
}

fn removed_by(step: &Step) -> Option<u32> {
    (step.ordinal()).filter(|_| matches!(step, Step::Remove { .. } | Step::Swap { .. }))
}

fn seconds_outside(pod: &Pod) -> Option<u64> {
    let since: i64 = pod.labels().get(LABEL_SERVES)?.parse().ok()?;
    Some(Timestamp::now().as_second().abs_diff(since))
}
