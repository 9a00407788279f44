//! Runs a managed MongoDB.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde_json::json;

use super::writer::{Writer, random_hex, worst};
use crate::error::Error;
use crate::kubernetes::version_of;
use crate::observe::ObservedMongodb;
use crate::resources::{
    MONGODB_IMAGE_ANNOTATION, mongodb_claim, mongodb_secret, mongodb_service, mongodb_statefulset,
};

impl Writer<'_> {
    /// Writes the objects of a managed MongoDB. If it is no longer managed, deletes them but keeps
    /// its data.
    pub(crate) async fn apply_mongodb(
        &mut self,
        seen: &ObservedMongodb,
        image: &str,
    ) -> Result<(), Error> {
        let desired = self.desired;
        let (service, set) = (seen.service.as_deref(), seen.statefulset.as_deref());
        if let Some(claim) = &seen.claim {
            self.update_claim(
                claim,
                None,
                (MONGODB_IMAGE_ANNOTATION, seen.ready_image().as_deref()),
            )
            .await?;
        }
        let Some(managed) = desired.spec.ledger.managed() else {
            return worst([self.remove(service).await, self.remove(set).await]);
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
        self.apply(service, mongodb_service(desired)).await?;
        self.apply(set, mongodb_statefulset(desired, managed, image, set))
            .await
    }
}
