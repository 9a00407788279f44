//! Writes the objects of the backup. Its contents are never touched.

use raftery_plan::certificates::Holder;

use super::writer::{Writer, worst};
use crate::backup::BackupPlan;
use crate::error::Error;
use crate::observe::{ObservedBackup, Owner};
use crate::resources::{
    COMPONENT_NODE, backup_deployment, backup_network_policy, needs_network_policy,
};

impl Writer<'_> {
    pub(crate) async fn apply_backup(
        &mut self,
        seen: &ObservedBackup,
        plan: &BackupPlan,
    ) -> Result<(), Error> {
        let (desired, live) = (self.desired, seen.deployment.as_ref());
        let workload = match plan {
            BackupPlan::Run(workload) => workload,
            BackupPlan::Wait(_) | BackupPlan::Hold { .. } => return Ok(()),
            // The Deployment comes last, because nothing is looked for once it is gone.
            BackupPlan::Remove => {
                self.remove_backup_certificate().await?;
                self.remove(seen.policy.as_deref()).await?;
                return self.remove(live).await;
            }
        };
        let policy = if needs_network_policy(desired) && !seen.has_foreign_policy {
            let policy = backup_network_policy(desired, self.objects.client.default_namespace());
            self.apply(seen.policy.as_deref(), policy).await
        } else {
            self.remove(seen.policy.as_deref()).await
        };
        let wanted = backup_deployment(desired, workload, seen.working_deployment());
        worst([self.apply(live, wanted).await, policy])
    }

    async fn remove_backup_certificate(&mut self) -> Result<(), Error> {
        if self.desired.uses_backup() {
            return Ok(());
        }
        let name = Holder::Backup.secret_name(self.desired.name());
        let secret = self.secrets.get(self.objects, &name).await?;
        self.secrets.forget(&name);
        let owner = Owner::new(self.desired, COMPONENT_NODE);
        self.remove(secret.as_deref().filter(|it| owner.owns(*it)))
            .await
    }
}
