//! Rolls back a change that stops the backup or a managed MongoDB.
//!
//! The notes keep the last settings that worked. They take the place of failed settings in the spec, so the rest of a
//! reconciliation, including a restore, sees the settings that are in force.

use std::time::Duration;

use k8s_openapi::jiff::{SignedDuration, Timestamp};
use raftery_status::names::reasons::ROLLOUT_FAILED;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::api::{DesiredCluster, OperatorNotes, Proven};
use crate::backup::{BackupPlan, Stage};
use crate::observe::{BackupPodState, ObservedMongodb};
use crate::resources::{has_same_hash, mongodb_statefulset};
use crate::status::{BackupInputs, Problem};
use crate::template::fingerprint;

/// A running backup counts as broken after errors for this long. Shorter ones usually pass by themselves.
pub(super) const BACKUP_BROKEN_AFTER: SignedDuration = SignedDuration::from_mins(5);

/// The change of one part of the spec.
pub(super) struct Change {
    field: &'static str,
    /// `None` if the spec lacks the part.
    wanted: Option<Value>,
    /// The fingerprint of these settings and the last request for a restart, which allows another try.
    attempt: String,
}

/// What the pod with the settings in force shows: `Ok` if it works, or why it has had its chance.
type Evidence = Option<Result<(), String>>;

impl Change {
    /// Returns the changes of the backup and of MongoDB, and undoes those in the spec that have failed.
    pub(super) fn begin(desired: &mut DesiredCluster, notes: &OperatorNotes) -> [Self; 2] {
        let (spec, restart) = (&mut desired.spec, desired.restart.as_ref());
        let managed = (spec.ledger.mongodb.as_mut()).and_then(|it| it.managed.as_mut());
        let resources = managed.map(|it| &mut it.resources);
        [
            Self::of(
                "spec.backup",
                spec.backup.as_mut(),
                notes.proven_backup.as_ref(),
                restart,
            ),
            Self::of(
                "spec.ledger.mongodb.managed.resources",
                resources,
                notes.proven_mongodb.as_ref(),
                restart,
            ),
        ]
    }

    fn of<T: Serialize + DeserializeOwned>(
        field: &'static str,
        mut settings: Option<&mut T>,
        note: Option<&Proven>,
        restart: Option<&String>,
    ) -> Self {
        let wanted = settings.as_ref().map(|it| json!(it));
        let attempt = fingerprint(&(&wanted, restart));
        let failed = note.filter(|it| it.failed.as_ref().is_some_and(|it| it.0 == attempt));
        if let Some((settings, note)) = settings.take().zip(failed)
            && let Ok(proven) = T::deserialize(&note.settings)
        {
            *settings = proven;
        }
        Self {
            field,
            wanted,
            attempt,
        }
    }

    /// Updates the note, and returns the problem to report while the change is rolled back.
    pub(super) fn finish(
        self,
        desired: &DesiredCluster,
        note: &mut Option<Proven>,
        evidence: Evidence,
    ) -> Option<Problem> {
        let Some(settings) = self.wanted else {
            *note = None;
            return None;
        };
        let known = note.take().map(|mut it| {
            it.failed.take_if(|failed| failed.0 != self.attempt);
            it
        });
        *note = match (known, evidence) {
            // The earlier settings are no better, so the spec applies again.
            (
                Some(Proven {
                    failed: Some(_), ..
                }),
                Some(Err(_)),
            ) => None,
            (
                Some(
                    known @ Proven {
                        failed: Some(_), ..
                    },
                ),
                _,
            ) => Some(known),
            (_, Some(Ok(()))) => Some(Proven {
                settings,
                failed: None,
            }),
            (Some(known), Some(Err(why))) if known.settings != settings => Some(Proven {
                failed: Some((self.attempt, why)),
                ..known
            }),
            (known, _) => known,
        };
        let (goal, (_, why)) = (&desired.goal, note.as_ref()?.failed.as_ref()?);
        Some(Problem {
            reason: ROLLOUT_FAILED,
            summary: format!("the last change of {} was rolled back: {why}", self.field),
            advice: format!(
                "The previous settings apply. Correct or undo the change with {}. To try it again unchanged, run {}.",
                goal.edit_command(),
                goal.kubectl(&format!("raftery restart {}", goal.name))
            ),
            stalls: true,
        })
    }
}

/// `is_served` tells that the members have a leader, so that errors are not theirs.
pub(super) fn of_backup(
    desired: &DesiredCluster,
    backup: &BackupInputs,
    is_served: bool,
) -> Evidence {
    let is_routine = backup.stage == Stage::Serving && !desired.is_restoring();
    let (plan, seen) = backup.planned.as_ref().filter(|_| is_routine)?;
    let (pod, created) = (
        seen.pod.as_ref()?,
        seen.pod_object
            .as_ref()?
            .metadata
            .creation_timestamp
            .as_ref()?,
    );
    let age = Timestamp::now().duration_since(created.0);
    let has_had_time = is_old(created.0, desired.goal.patience());
    match (plan, &pod.state) {
        // For example, a Secret of the earlier settings was deleted.
        (BackupPlan::Hold { message, .. }, BackupPodState::Failing(_)) => {
            Some(Err(message.clone()))
        }
        (BackupPlan::Run(workload), _) if pod.template != workload.hash(desired) => None,
        (BackupPlan::Run(_), BackupPodState::Reports(report)) if report.is_current() => {
            Some(Ok(()))
        }
        (BackupPlan::Run(_), BackupPodState::Reports(report)) => {
            let has_lasted = is_served && !backup.may_be_reconnecting && age >= BACKUP_BROKEN_AFTER;
            report
                .errors
                .first()
                .filter(|_| has_lasted)
                .map(|it| Err(it.to_string()))
        }
        (BackupPlan::Run(_), BackupPodState::Failing(why)) if has_had_time => {
            Some(Err(format!("pod {} does not run: {why}", pod.name)))
        }
        _ => None,
    }
}

/// A new image has a trial of its own.
pub(super) fn of_mongodb(
    desired: &DesiredCluster,
    seen: Option<&ObservedMongodb>,
    plan: &raftery_plan::mongodb::Plan,
) -> Evidence {
    let (managed, seen) = desired.spec.ledger.managed().zip(seen)?;
    let (set, pod) = (seen.statefulset.as_deref()?, seen.pod.as_deref()?);
    let wanted = mongodb_statefulset(
        desired,
        managed,
        plan,
        seen.tls_secret.as_deref()?,
        Some(set),
    );
    if !has_same_hash(&wanted.spec.template, &set.spec.template) || !seen.is_pod_current()? {
        return None;
    }
    if seen.ready_image().is_some() {
        return Some(Ok(()));
    }
    let has_had_time = is_old(
        pod.metadata.creation_timestamp.as_ref()?.0,
        desired.goal.patience(),
    );
    seen.pod_failure().filter(|_| has_had_time).map(Err)
}

fn is_old(created: Timestamp, patience: Duration) -> bool {
    Timestamp::now() >= created + patience
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_returns_to_settings_that_still_work() {
        let (works, fails) = (Some(Ok(())), Some(Err("no pod".to_owned())));
        let mut notes = OperatorNotes::default();
        // Each row has the URL in the spec, the URL in force, what its pod shows, and whether that is a rollback.
        for (wanted, in_force, evidence, is_rolled_back) in [
            ("s3://a", "s3://a", &fails, false),
            ("s3://a", "s3://a", &works, false),
            ("s3://a", "s3://a", &fails, false),
            ("s3://b", "s3://b", &None, false),
            ("s3://b", "s3://b", &fails, true),
            ("s3://b", "s3://a", &works, true),
            ("s3://c", "s3://c", &fails, true),
            ("s3://c", "s3://a", &fails, false),
            ("s3://c", "s3://c", &fails, false),
        ] {
            let mut desired = DesiredCluster::example(json!({"backup": {"url": wanted}})).unwrap();
            let [change, _] = Change::begin(&mut desired, &notes);
            let problem = change.finish(&desired, &mut notes.proven_backup, evidence.clone());
            let url = desired.spec.backup.as_ref().and_then(|it| it.url());
            assert_eq!(
                (url, problem.is_some()),
                (Some(in_force), is_rolled_back),
                "{wanted}"
            );
        }
    }
}
