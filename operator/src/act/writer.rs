//! Writes the objects of one cluster.

use std::collections::{BTreeMap, HashMap};

use k8s_openapi::api::core::v1::{Pod, Secret};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use raftery_plan::ObjectVersion;
use serde::Serialize;
use serde_json::json;
use tracing::info;

use super::apply::apply;
use crate::api::DesiredCluster;
use crate::error::Error;
use crate::kubernetes::{Object, Objects, version_of};
use crate::observe::{Secrets, Snapshot};
use crate::template::fingerprint;

/// Length of a password in bytes.
const SECRET_BYTES: usize = 32;
/// The minute since the Unix epoch in which a controller was last made to retry.
const RETRIED_ANNOTATION: &str = "raftery.dev/retried-in-minute";

/// For each kind and name, a version that is known to match the desired state with this
/// fingerprint. It saves comparing them again, and patching values that the API server normalises.
pub(crate) type Applied = HashMap<String, (ObjectVersion, String)>;

/// What the writes of one reconciliation need.
pub(crate) struct Writer<'a> {
    pub(crate) objects: Objects<'a>,
    pub(crate) desired: &'a DesiredCluster,
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) applied: &'a mut Applied,
    pub(crate) secrets: &'a mut Secrets,
}

impl Writer<'_> {
    /// Makes the controller of a workload whose pods are refused try again each minute. By itself it
    /// waits for up to 17 minutes, even if a quota has been raised since.
    pub(super) async fn retry_creation<K: Object>(&self, live: &K) {
        let minute = (Timestamp::now().as_second() / 60).to_string();
        if live.annotations().get(RETRIED_ANNOTATION) != Some(&minute) {
            let patch = json!({"metadata": {"annotations": {RETRIED_ANNOTATION: minute}}});
            let (name, version) = (live.name_any(), version_of(live));
            // A conflict means another change, which has the same effect.
            self.objects.patch::<K>(&name, &version, patch).await.ok();
        }
    }

    pub(super) async fn apply<K: Object + Serialize>(
        &mut self,
        live: Option<&K>,
        wanted: K,
    ) -> Result<(), Error> {
        let object = format!("{} {}", K::kind(&()), wanted.name_any());
        let (before, state) = (live.map(version_of), fingerprint(&wanted));
        if let Some((version, known)) = self.applied.get(&object)
            && before.as_ref() == Some(version)
            && *known == state
        {
            return Ok(());
        }
        let version = Box::pin(apply(self.objects, live, wanted)).await?;
        if before.as_ref() != Some(&version) {
            info!(object, "applied a Kubernetes object");
        }
        self.applied.insert(object, (version, state));
        Ok(())
    }

    /// A label without a value is removed.
    pub(super) async fn label_pod(
        &self,
        pod: &Pod,
        labels: Vec<(&str, Option<String>)>,
    ) -> Result<(), Error> {
        let changes: BTreeMap<_, _> = labels
            .into_iter()
            .filter(|(key, value)| pod.labels().get(*key) != value.as_ref())
            .collect();
        if changes.is_empty() {
            return Ok(());
        }
        let patch = json!({"metadata": {"labels": changes}});
        let (name, version) = (pod.name_any(), version_of(pod));
        self.objects
            .patch::<Pod>(&name, &version, patch)
            .await
            .map(drop)
    }

    pub(super) async fn create_secret(&mut self, secret: Secret) -> Result<(), Error> {
        self.secrets.forget(&secret.name_any());
        self.objects.create::<Secret>(json!(secret)).await.map(drop)
    }

    /// Deletes an object that is no longer needed.
    pub(super) async fn remove<K: Object>(&self, live: Option<&K>) -> Result<(), Error> {
        match live.filter(|live| live.meta().deletion_timestamp.is_none()) {
            Some(live) => {
                self.objects
                    .delete::<K>(&live.name_any(), &version_of(live), None)
                    .await
            }
            None => Ok(()),
        }
    }
}

/// Combines the results of independent writes. A conflict must not hide a real error.
pub(super) fn worst(results: impl IntoIterator<Item = Result<(), Error>>) -> Result<(), Error> {
    let errors = results.into_iter().filter_map(Result::err);
    errors.min_by_key(Error::is_conflict).map_or(Ok(()), Err)
}

pub(super) fn random_hex() -> Result<String, Error> {
    let mut bytes = [0; SECRET_BYTES];
    getrandom::fill(&mut bytes).map_err(Error::Random)?;
    Ok(hex::encode(bytes))
}
