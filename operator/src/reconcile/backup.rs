//! Observes and plans the backup of a cluster. A failure here never ends the reconciliation.

use k8s_openapi::jiff::Timestamp;
use raftery_plan::backup_stop::{Backup, Outcome, Stop};
use raftery_plan::certificates::Holder;
use raftery_status::names::conditions::BACKUP_CURRENT;

use super::memory::{is_due, record};
use super::pass::Pass;
use crate::api::{BackupJob, BackupStatus, DesiredCluster, ImportPhase, Release};
use crate::backup::{self, Members, Stage};
use crate::observe::{ObservedBackup, Snapshot};
use crate::status::{BackupInputs, backup_status, may_be_reconnecting};
use crate::template::Inputs;

impl Pass<'_> {
    /// Returns `None` if the cluster has no backup, or if its objects could not be read.
    pub(super) async fn read_backup(&mut self, desired: &DesiredCluster) -> Option<ObservedBackup> {
        let status = &self.status;
        let is_imported = (status.import.as_ref()).map_or(status.backup.is_some(), |it| {
            it.phase == ImportPhase::Finished
        });
        let restore = BackupJob::restore(&desired.spec).filter(|_| !is_imported);
        let jobs = Vec::from_iter(BackupJob::run(&desired.spec).into_iter().chain(restore));
        // The condition is written before the Deployment, and stays until that is gone.
        if jobs.is_empty() && status.condition(BACKUP_CURRENT).is_none() {
            self.memory.backup_failure = None;
            return None;
        }
        let memory = &mut self.memory;
        if !is_due(memory.backup_failure.as_ref()) {
            return None;
        }
        let jobs = Vec::from_iter(jobs.into_iter().flatten());
        let (secrets, silence) = (&mut memory.secrets, &mut memory.backup_silence);
        let seen = ObservedBackup::read(self.objects, self.cache, secrets, silence, desired, &jobs);
        let seen = Box::pin(seen).await;
        seen.map_err(|error| record(&mut memory.backup_failure, Err(error)))
            .ok()
    }

    /// `release` has reached all members, and `inputs` are those that they should have.
    pub(super) fn plan_backup(
        &self,
        desired: &DesiredCluster,
        snapshot: &Snapshot,
        seen: Option<ObservedBackup>,
        release: &Release,
        inputs: &Inputs,
    ) -> BackupInputs {
        let (stage, notes) = (
            Stage::of(desired, snapshot, &self.status),
            self.status.notes(),
        );
        let view = snapshot.view(desired, &notes);
        let mut status = backup_status(desired, seen.as_ref(), self.status.backup.as_ref());
        let backup = summarize(desired, seen.as_ref(), status.as_ref());
        let stop = Stop::next(self.status.operator.backup_stop, &view, backup)
            .filter(|_| stage == Stage::Serving && desired.goal.has_backup);
        if let Some(status) = &mut status {
            let outcome = stop.and_then(|stop| stop.outcome(backup.revision));
            status.stopped_at_revision = outcome.and(stop).and_then(|stop| stop.revision);
            status.complete = match outcome {
                Some(Outcome::Complete) => Some(true),
                Some(Outcome::Incomplete) => Some(false),
                Some(Outcome::Unconfirmed(_)) | None => None,
            };
        }
        let members = Members {
            stage,
            is_stopped: desired.goal.replicas == 0
                && view.volume_kept_by_pod().is_none()
                && stop.is_none_or(|stop| !stop.keeps_pod(backup)),
            release,
            access: inputs.client_access.unwrap_or_default(),
            certificate: snapshot.credentials.observed.limited.get(&Holder::Backup),
        };
        let image = &self.context.images.node_image;
        BackupInputs {
            stage,
            status,
            stop,
            may_be_reconnecting: may_be_reconnecting(snapshot, &self.status, Timestamp::now()),
            planned: seen.map(|seen| (backup::plan(desired, &seen, &members, image), seen)),
            ..BackupInputs::default()
        }
    }
}

fn summarize(
    desired: &DesiredCluster,
    seen: Option<&ObservedBackup>,
    status: Option<&BackupStatus>,
) -> Backup {
    let mut backup = Backup {
        revision: status.and_then(|it| it.revision),
        ..Backup::default()
    };
    if let Some(Ok(job)) = BackupJob::run(&desired.spec)
        && let Some(report) = seen.and_then(|seen| seen.report_on(&job.url))
    {
        backup.is_current = report.is_current();
        backup.can_flush = true;
    }
    backup
}
