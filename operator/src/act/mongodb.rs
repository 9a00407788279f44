//! Runs a managed MongoDB.

use std::time::SystemTime;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Secret};
use kube::ResourceExt;
use serde_json::json;

use super::writer::{Writer, random_hex, worst};
use crate::error::Error;
use crate::kubernetes::version_of;
use crate::observe::ObservedMongodb;
use crate::resources::{
    MONGODB_IMAGE_ANNOTATION, is_mongodb_tls_current, mongodb_claim, mongodb_network_policy,
    mongodb_secret, mongodb_service, mongodb_statefulset, mongodb_tls_secret, owner_reference,
};

impl Writer<'_> {
    /// Writes the objects of a managed MongoDB. If it is no longer managed, deletes them but keeps
    /// its data and its Secrets.
    pub(crate) async fn apply_mongodb(
        &mut self,
        seen: &ObservedMongodb,
        image: &str,
    ) -> Result<(), Error> {
        let desired = self.desired;
        let (service, set) = (seen.service.as_deref(), seen.statefulset.as_deref());
        let policy = seen.network_policy.as_deref();
        if let Some(claim) = &seen.claim {
            self.update_claim(
                claim,
                None,
                (MONGODB_IMAGE_ANNOTATION, seen.ready_image().as_deref()),
            )
            .await?;
        }
        let Some(managed) = desired.spec.ledger.managed() else {
            return worst([
                self.remove(service).await,
                self.remove(set).await,
                self.remove(policy).await,
            ]);
        };
        if seen.blocking.is_some() {
            return Ok(());
        }
        let claim = match seen.claim.as_deref() {
            Some(claim) => version_of(claim),
            None => {
                let claim = json!(mongodb_claim(desired, managed));
                self.objects.create::<PersistentVolumeClaim>(claim).await?
            }
        };
        if !seen.has_secret && !seen.has_lost_its_password() {
            let secret = mongodb_secret(desired, &claim.uid, &random_hex()?, &random_hex()?);
            self.create_secret(secret).await?;
        }
        let tls = self.keep_mongodb_tls(seen.tls_secret.as_deref()).await?;
        worst([
            self.apply(policy, mongodb_network_policy(desired)).await,
            self.apply(service, mongodb_service(desired)).await,
            self.apply(set, mongodb_statefulset(desired, managed, image, &tls, set))
                .await,
        ])
    }

    /// Issues new certificates if they are due. Returns the Secret that is in place.
    async fn keep_mongodb_tls(&mut self, live: Option<&Secret>) -> Result<Secret, Error> {
        let Some(live) = live else {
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
        if !is_mongodb_tls_current(self.desired, live, SystemTime::now()) {
            let new = mongodb_tls_secret(self.desired)?;
            secret.annotations_mut().extend(new.annotations().clone());
            secret.data = new.data;
        }
        if secret != *live {
            self.secrets.forget(&secret.name_any());
            self.objects.replace(&secret).await?;
        }
        Ok(secret)
    }
}
