//! Writes the objects of the backup. Its contents are never touched.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use raftery_plan::certificates::Holder;
use serde_json::json;

use super::writer::{Writer, worst};
use crate::backup::BackupPlan;
use crate::error::Error;
use crate::kubernetes::version_of;
use crate::observe::{ObservedBackup, Owner};
use crate::resources::{
    BackupWorkload, COMPONENT_NODE, ORDER_ANNOTATION, ORDER_RESTARTS_ANNOTATION, backup_deployment,
    backup_network_policy, needs_network_policy, write_backup_account,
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
        let mut wanted = backup_deployment(desired, workload, seen.working_deployment());
        let creates_pods = seen.creation_failure().is_none();
        write_backup_account(desired, workload, &mut wanted, live, creates_pods);
        let order = self.pass_order(seen, workload).await;
        let deployment = self.apply(live, wanted).await;
        if let Some(live) = live.filter(|_| !creates_pods) {
            self.retry_creation(live).await;
        }
        worst([deployment, policy, order])
    }

    /// Gives a running pod its order, or takes that away.
    async fn pass_order(
        &self,
        seen: &ObservedBackup,
        workload: &BackupWorkload,
    ) -> Result<(), Error> {
        let (Some(pod), Some(object)) = (&seen.pod, &seen.pod_object) else {
            return Ok(());
        };
        let order = (workload.live_order.as_ref()).map(|it| workload.order_text(self.desired, it));
        if object.annotations().get(ORDER_ANNOTATION) == order.as_ref()
            || pod.template != workload.hash(self.desired)
        {
            return Ok(());
        }
        let restarts = order.as_ref().map(|_| pod.restarts.to_string());
        let annotations = json!({ORDER_ANNOTATION: order, ORDER_RESTARTS_ANNOTATION: restarts});
        let patch = json!({"metadata": {"annotations": annotations}});
        let version = version_of(&**object);
        (self.objects.patch::<Pod>(&pod.name, &version, patch).await).map(drop)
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
