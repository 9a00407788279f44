//! Observes and plans the backup of a cluster. A failure here never ends the reconciliation.

use raftery_plan::certificates::Holder;

use super::memory::{is_due, record};
use super::pass::Pass;
use crate::api::{BackupJob, DesiredCluster, ImportPhase, Release};
use crate::backup::{self, Members, Stage};
use crate::observe::{ObservedBackup, Snapshot};
use crate::status::{BACKUP_CURRENT, BackupInputs, backup_status};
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
        let members = Members {
            stage: Stage::of(desired, snapshot, &self.status),
            release,
            access: inputs.client_access.unwrap_or_default(),
            certificate: snapshot.credentials.observed.limited.get(&Holder::Backup),
        };
        let image = &self.context.images.node_image;
        BackupInputs {
            stage: members.stage,
            status: backup_status(desired, seen.as_ref(), self.status.backup.as_ref()),
            planned: seen.map(|seen| (backup::plan(desired, &seen, &members, image), seen)),
        }
    }
}
