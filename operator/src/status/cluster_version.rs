//! `status.clusterVersion`, and the advice for a feature that waits for the end of an upgrade's trial.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use raftery_config::oldest_release;
use raftery_proto::upgrade::Trial;

use super::inputs::StatusInputs;
use crate::api::{ClusterVersionStatus, TrialStatus};

/// Each observation computes a slightly different end, which is not worth a write.
const END_TOLERANCE: SignedDuration = SignedDuration::from_secs(30);

/// Without a leader, the last status stays.
pub(super) fn status(
    inputs: &StatusInputs<'_>,
    previous: Option<&ClusterVersionStatus>,
    now: Timestamp,
) -> Option<ClusterVersionStatus> {
    let Some(versions) = inputs.snapshot.leaders_versions(inputs.view) else {
        return previous.cloned();
    };
    let previous = previous.and_then(|it| it.trial.as_ref()?.ends_at.as_ref());
    Some(ClusterVersionStatus {
        current: versions.cluster_version.into(),
        oldest_release: oldest_release(versions.cluster_version).to_owned(),
        trial: versions.trial.as_ref().map(|trial| TrialStatus {
            next: trial.next_version.into(),
            ends_at: end(trial, previous, now),
        }),
    })
}

fn end(trial: &Trial, previous: Option<&Time>, now: Timestamp) -> Option<Time> {
    let remaining = Duration::from_millis(trial.remaining_ms?);
    let end = Timestamp::from_second(now.checked_add(remaining).ok()?.as_second()).ok()?;
    let is_close = |Time(known): &&Time| {
        known.duration_since(end).abs() < END_TOLERANCE || (remaining.is_zero() && *known <= end)
    };
    Some(previous.filter(is_close).cloned().unwrap_or(Time(end)))
}

/// Returns the message for a feature that waits for a higher cluster version.
pub(super) fn awaiting_version(inputs: &StatusInputs<'_>) -> String {
    let (goal, versions) = (
        &inputs.desired.goal,
        inputs.snapshot.leaders_versions(inputs.view),
    );
    if versions.is_none_or(|it| it.trial.is_none()) {
        return "waiting for a higher cluster version, which needs all members to be reachable"
            .to_owned();
    }
    format!(
        "waiting for the end of the trial period after the upgrade; to end it now, run {}",
        goal.kubectl(&format!("raftery upgrade {} --finalize", goal.name))
    )
}
