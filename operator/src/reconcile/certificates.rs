//! Keeps the certificates of a cluster up to date. A failure here never ends the reconciliation.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use k8s_openapi::jiff::Timestamp;
use kube::Resource;
use raftery_plan::certificates::{self, Plan, Settings, Step};
use serde_json::json;
use tracing::info;

use super::first_build::{inherit_access, is_migrated};
use super::memory::{is_due, record};
use super::pass::Pass;
use crate::act::Issuer;
use crate::api::{DesiredCluster, RaftCluster};
use crate::error::Error;
use crate::events;
use crate::observe::{Credentials, Snapshot, has_old_selector};

/// Returns how long certificates may go unchecked. It leaves several attempts for each renewal.
pub(super) fn check_interval(desired: &DesiredCluster) -> Duration {
    desired.tls.certificate_lifetime / 12
}

impl Pass<'_> {
    pub(super) async fn read_credentials(
        &mut self,
        desired: &DesiredCluster,
    ) -> Result<Arc<Credentials>, Error> {
        let (memory, users) = (&mut self.memory, &self.status.operator.users);
        memory.secrets.forget_older_than(check_interval(desired));
        memory.credentials = memory
            .credentials
            .refresh(
                self.objects,
                self.cache,
                &mut memory.secrets,
                desired,
                users,
            )
            .await?;
        Ok(Arc::clone(&memory.credentials))
    }

    /// Plans with the credentials that were read last, and forgets failures that no longer matter.
    pub(super) fn plan_certificates(
        &mut self,
        desired: &DesiredCluster,
        snapshot: &Snapshot,
    ) -> Plan {
        let settings = Settings {
            lifetime: desired.tls.certificate_lifetime,
            overlap: desired.tls.ca_overlap,
            rotate: desired.tls.rotate_ca.clone(),
        };
        let credentials = &self.memory.credentials;
        let observed = snapshot.certificates(desired, credentials, &self.status.notes());
        let mut plan = certificates::plan(&desired.goal, &settings, &observed, Timestamp::now());
        if credentials.blocker.is_some() {
            plan.steps.clear();
        }
        self.memory
            .certificate_failures
            .retain(|step, _| plan.steps.contains(step));
        plan
    }

    /// Returns whether any step was taken.
    pub(super) async fn keep_certificates(
        &mut self,
        desired: &DesiredCluster,
        snapshot: &Snapshot,
        plan: &Plan,
    ) -> bool {
        let Some(first) = self.due_steps(plan).into_iter().next() else {
            return false;
        };
        let mut taken = Box::pin(self.take_current_steps(desired, snapshot)).await;
        // The first pods should find the Secret that they mount.
        if matches!(taken.as_deref(), Ok([Step::CreateCa])) {
            taken = Box::pin(self.take_current_steps(desired, snapshot)).await;
        }
        taken
            .map_err(|error| self.record_step(first, Err(error)))
            .is_ok_and(|taken| !taken.is_empty())
    }

    /// Certificates must not expire because of a mistake outside `spec.tls`.
    pub(super) async fn keep_certificates_of_invalid_spec(&mut self) -> Result<(), Error> {
        let Some(mut desired) = self.cluster.0.as_ref().ok().and_then(with_tls_only) else {
            return Ok(());
        };
        if is_migrated(&self.status.operator) {
            inherit_access(&mut desired);
        }
        let credentials = self.read_credentials(&desired).await?;
        (self.context.teams).publish(self.cluster.meta(), None, self.issuing(&desired));
        let snapshot = Snapshot::read(
            self.objects,
            self.cache,
            credentials,
            &desired,
            &self.status.notes(),
        )
        .await?;
        let set = snapshot.children.statefulset.as_deref();
        if set.is_some_and(|set| !has_old_selector(set)) {
            let plan = self.plan_certificates(&desired, &snapshot);
            self.keep_certificates(&desired, &snapshot, &plan).await;
        }
        Ok(())
    }

    /// Reads the Secrets and plans again: a bundle from outdated CAs could lock the members out.
    async fn take_current_steps(
        &mut self,
        desired: &DesiredCluster,
        snapshot: &Snapshot,
    ) -> Result<Vec<Step>, Error> {
        self.memory.answers.forget_all();
        self.memory.secrets.forget_all();
        let credentials = self.read_credentials(desired).await?;
        let plan = self.plan_certificates(desired, snapshot);
        let steps = self.due_steps(&plan);
        self.context.lease.check()?;
        let issuer = Issuer {
            objects: self.objects,
            desired,
            snapshot,
            credentials: &credentials,
        };
        let results = join_all(steps.iter().map(|step| issuer.take(step.clone()))).await;
        let mut taken = Vec::new();
        for (step, result) in steps.into_iter().zip(results) {
            if !matches!(step, Step::Issue { .. }) {
                self.memory.secrets.forget_all();
            }
            if result.is_ok() {
                let summary = step.describe(&desired.goal);
                info!(step = step.kind(), "{summary}");
                self.context.metrics.count_step(step.kind());
                self.events.push(events::normal(step.kind(), &summary));
                taken.push(step.clone());
            }
            self.record_step(step, result);
        }
        Ok(taken)
    }

    fn due_steps(&self, plan: &Plan) -> Vec<Step> {
        let failures = &self.memory.certificate_failures;
        let steps = plan.steps.iter();
        steps
            .filter(|step| is_due(failures.get(*step).and_then(Option::as_ref)))
            .cloned()
            .collect()
    }

    fn record_step(&mut self, step: Step, result: Result<(), Error>) {
        record(
            self.memory.certificate_failures.entry(step).or_default(),
            result,
        );
    }
}

/// Returns the part of the spec on which the Secrets depend. It is paused, so the Secrets of the noted
/// users are renewed, and none is deleted.
fn with_tls_only(cluster: &RaftCluster) -> Option<DesiredCluster> {
    let (backup, bootstrap) = (cluster.spec.backup.clone(), cluster.spec.bootstrap.clone());
    let spec = json!({
        "paused": true,
        "ignoreDefaults": cluster.spec.ignore_defaults,
        "tls": cluster.spec.tls,
        "clientAccess": cluster.spec.client_access,
        "clientService": cluster.spec.client_service,
        "clientSecret": cluster.spec.client_secret,
        "inheritedMetadata": cluster.spec.inherited_metadata,
    });
    let defaults = cluster
        .status
        .as_ref()
        .map(|it| it.operator.defaults.clone());
    let mut cluster = RaftCluster {
        metadata: cluster.metadata.clone(),
        spec: serde_json::from_value(spec).ok()?,
        status: None,
    };
    (cluster.spec.backup, cluster.spec.bootstrap) = (backup, bootstrap);
    DesiredCluster::with_defaults(&cluster, defaults.unwrap_or_default()).ok()
}
