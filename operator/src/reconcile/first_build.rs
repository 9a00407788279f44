//! Leaves a cluster of the build e2a9e84 alone, and keeps the ways of access of one that was migrated.

use super::pass::Pass;
use crate::api::{ClientAccess, DesiredCluster, OperatorNotes};
use crate::error::Error;
use crate::observe::Origin;
use crate::status::Problem;

/// The note of a migrated cluster. The operator 0.12.0 writes and reads it, too.
pub(super) const MIGRATED: &str = "Done";

impl Pass<'_> {
    /// Returns the spec with the settings that it inherits, or why no object may be written.
    pub(super) async fn check_origin(
        &self,
        mut desired: DesiredCluster,
    ) -> Result<Result<DesiredCluster, Problem>, Error> {
        let notes = &self.status.operator;
        let origin = if is_migrated(notes) {
            Origin::Migrated
        } else if notes.planner().members.is_empty() {
            Origin::read(self.objects, self.cache, &desired).await?
        } else {
            // A leader has responded, and members of that build never respond to this operator.
            Origin::Current
        };
        match origin {
            Origin::Current => {}
            Origin::FirstBuild => return Ok(Err(Problem::first_build())),
            // Others may have the permission to annotate a claim, so that must not open the cluster.
            Origin::MigratedVolumes if let Some(fields) = unset_access(&desired) => {
                return Ok(Err(self.invalid_spec(format!(
                    "the volumes come from the build e2a9e84, so no member starts until the spec says \
                     who may connect, and how: set {fields}"
                ))));
            }
            Origin::MigratedVolumes | Origin::Migrated => inherit_access(&mut desired),
        }
        Ok(Ok(desired))
    }
}

pub(super) fn is_migrated(notes: &OperatorNotes) -> bool {
    notes.takeover.as_deref() == Some(MIGRATED)
}

/// Gives the fields that the owner has not set the values with which the build e2a9e84 ran.
pub(super) fn inherit_access(desired: &mut DesiredCluster) {
    (desired.is_taken_over, desired.inherited_access) = (true, unset_access(desired));
    // A CA for clients asks for their certificates.
    if desired.tls.client_ca_secret.is_none() {
        let access = &mut desired.spec.client_access;
        access.get_or_insert(ClientAccess::Plaintext);
    }
    desired.spec.plain_metrics.get_or_insert(true);
    if let Some(mongodb) = &mut desired.spec.ledger.mongodb {
        mongodb.require_tls.get_or_insert(false);
    }
}

/// Lists the fields that a migrated cluster would inherit, each with its inherited value.
fn unset_access(desired: &DesiredCluster) -> Option<String> {
    let spec = &desired.spec;
    let inherits_mongodb_tls = spec.ledger.mongodb.iter().any(|it| {
        it.uri_secret_ref.is_some() && it.ca_secret_ref.is_none() && it.require_tls.is_none()
    });
    let fields = [
        (
            spec.client_access.is_none() && desired.tls.client_ca_secret.is_none(),
            "spec.clientAccess (so far Plaintext)",
        ),
        (
            spec.plain_metrics.is_none(),
            "spec.plainMetrics (so far true)",
        ),
        (
            spec.network.clients.is_none(),
            "spec.network.clients (so far everybody)",
        ),
        (
            spec.network.monitoring.is_none(),
            "spec.network.monitoring (so far everybody)",
        ),
        (
            inherits_mongodb_tls,
            "spec.ledger.mongodb.requireTLS (so far false)",
        ),
    ];
    let unset = Vec::from_iter(fields.into_iter().filter(|it| it.0).map(|it| it.1));
    (!unset.is_empty()).then(|| unset.join(", "))
}
