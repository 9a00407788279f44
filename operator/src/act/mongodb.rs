//! Runs a managed MongoDB.

use std::time::SystemTime;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::ResourceExt;
use raftery_plan::mongodb::{Plan, growth};
use serde_json::json;

use super::writer::{Writer, random_hex, worst};
use crate::api::{ManagedMongodb, parse_bytes, with_unit};
use crate::error::Error;
use crate::kubernetes::version_of;
use crate::observe::ObservedMongodb;
use crate::resources::mongodb::{has_other_class, with_current_uris};
use crate::resources::{
    MONGODB_IMAGE_ANNOTATION, is_mongodb_tls_current, mongodb_claim, mongodb_network_policy,
    mongodb_secret, mongodb_service, mongodb_statefulset, mongodb_tls_secret, needs_network_policy,
    owner_reference, write_set_account,
};

impl Writer<'_> {
    /// Writes the objects of a managed MongoDB. If it is no longer managed, deletes them but keeps
    /// its data and its Secrets. Unless it `may_restart`, its pod and its certificates stay as they are.
    pub(crate) async fn apply_mongodb(
        &mut self,
        seen: &ObservedMongodb,
        plan: &Plan,
        may_restart: bool,
    ) -> Result<(), Error> {
        let managed = self.desired.spec.ledger.managed();
        let mut claim_result = Ok(());
        if let Some(claim) = seen.claim.as_deref() {
            if seen.blocking.is_none()
                && seen.is_claim_unused()
                && managed.is_some_and(|managed| has_other_class(claim, managed))
            {
                // The class of a claim is immutable. The next reconciliation creates a new one.
                return self.remove(Some(claim)).await;
            }
            let size = managed.map(|managed| wanted_size(managed, plan));
            let ready_image = seen.ready_image();
            let note = (MONGODB_IMAGE_ANNOTATION, ready_image.as_deref());
            claim_result = self.update_claim(claim, size.as_deref(), note).await;
        }
        // A resize may be refused forever, and must not hold up the rest.
        let result = match managed {
            Some(_) if seen.blocking.is_some() => Ok(()),
            Some(managed) => self.run_mongodb(seen, managed, plan, may_restart).await,
            None => worst([
                self.remove(seen.service.as_deref()).await,
                self.remove(seen.statefulset.as_deref()).await,
                self.remove(seen.network_policy.as_deref()).await,
            ]),
        };
        worst([result, claim_result, self.label_mongodb_secrets().await])
    }

    async fn run_mongodb(
        &mut self,
        seen: &ObservedMongodb,
        managed: &ManagedMongodb,
        plan: &Plan,
        may_restart: bool,
    ) -> Result<(), Error> {
        let desired = self.desired;
        let claim = match seen.claim.as_deref() {
            Some(claim) => version_of(claim),
            None => {
                let claim = json!(mongodb_claim(desired, managed));
                self.objects.create::<PersistentVolumeClaim>(claim).await?
            }
        };
        if let Some(live) = seen.secret.as_deref() {
            self.replace_if_changed(live, &with_current_uris(desired, live))
                .await?;
        } else if !seen.has_lost_its_password() {
            let secret = mongodb_secret(desired, &claim.uid, &random_hex()?, &random_hex()?);
            self.create_secret(secret).await?;
        }
        let tls = self.keep_mongodb_tls(seen, may_restart).await?;
        let (service, set) = (seen.service.as_deref(), seen.statefulset.as_deref());
        let policy = seen.network_policy.as_deref();
        // A MongoDB whose first start was interrupted is ready, but has no users.
        let working = set.filter(|_| seen.has_ready_pod() && !self.snapshot.is_export_denied);
        let mut wanted = mongodb_statefulset(desired, managed, plan, &tls, working);
        write_set_account(&mut wanted, set, !seen.is_pod_refused);
        let policy = if needs_network_policy(desired) {
            self.apply(policy, mongodb_network_policy(desired)).await
        } else {
            self.remove(policy).await
        };
        let service = self.apply(service, mongodb_service(desired)).await;
        if !may_restart {
            return worst([policy, service]);
        }
        let restarts = plan.volume == Some(growth::Step::RestartPod);
        let restarted = seen.pod.as_deref().filter(|_| restarts);
        let workload = self.apply(set, wanted).await;
        if let Some(set) = set.filter(|_| seen.is_pod_refused) {
            self.retry_creation(set).await;
        }
        worst([
            policy,
            service,
            workload,
            // Some versions of Kubernetes never replace a pod that is not ready.
            self.remove(seen.stuck_pod().or(restarted)).await,
        ])
    }

    async fn replace_if_changed(&mut self, live: &Secret, wanted: &Secret) -> Result<(), Error> {
        if wanted != live {
            self.secrets.forget(&wanted.name_any());
            self.objects.replace(wanted).await?;
        }
        Ok(())
    }

    /// Issues new certificates if they are due. Returns the Secret that is in place.
    async fn keep_mongodb_tls(
        &mut self,
        seen: &ObservedMongodb,
        may_restart: bool,
    ) -> Result<Secret, Error> {
        let Some(live) = seen.tls_secret.as_deref() else {
            let secret = mongodb_tls_secret(self.desired)?;
            self.create_secret(secret.clone()).await?;
            return Ok(secret);
        };
        let mut secret = live.clone();
        if secret.owner_references().is_empty() {
            secret
                .owner_references_mut()
                .push(owner_reference(self.desired));
        }
        let needs_short_name = self.snapshot.children.uses_short_mongodb_name(self.desired);
        // The running pod would refuse clients that have the new certificates.
        if may_restart
            && !is_mongodb_tls_current(self.desired, live, needs_short_name, SystemTime::now())
        {
            let new = mongodb_tls_secret(self.desired)?;
            secret.annotations_mut().extend(new.annotations().clone());
            secret.data = new.data;
        }
        self.replace_if_changed(live, &secret).await?;
        Ok(secret)
    }
}

/// Returns the size to request, unless the volume is larger already.
fn wanted_size(managed: &ManagedMongodb, plan: &Plan) -> String {
    let size = managed.storage.size.text();
    match plan.volume {
        Some(growth::Step::Expand(bytes)) if Some(bytes.cast_signed()) > parse_bytes(&size) => {
            with_unit(bytes.cast_signed())
        }
        _ => size,
    }
}
