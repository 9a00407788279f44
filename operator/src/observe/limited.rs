//! Reads the Secrets of the users, of the monitoring and of the backup.

use std::collections::BTreeMap;
use std::sync::Arc;

use k8s_openapi::api::core::v1::Secret;
use raftery_plan::certificates::Holder;

use super::secrets::Secrets;
use crate::api::DesiredCluster;
use crate::error::format_error_chain;
use crate::kubernetes::Objects;

/// A Secret if it exists, or why it could not be read.
pub(super) type Reading = Result<Option<Arc<Secret>>, String>;

/// Reads the Secrets that the spec asks for, and those that remain of the `noted` users.
pub(super) async fn read(
    objects: Objects<'_>,
    secrets: &mut Secrets,
    desired: &DesiredCluster,
    noted: &[String],
) -> BTreeMap<Holder, Reading> {
    let goal = &desired.goal;
    let issues = desired.tls.client_ca_secret.is_none();
    let users = goal.users.iter().flatten().cloned().map(Holder::User);
    let backup = desired.uses_backup().then_some(Holder::Backup);
    let wanted = (users.chain([Holder::Monitoring]).chain(backup)).filter(|_| issues);
    // A paused cluster renews these Secrets instead of deleting them, which needs the operator's CA.
    let former = noted
        .iter()
        .filter(|name| !goal.has_user(name) && (issues || !goal.paused))
        .map(|name| (Holder::User(name.clone()), false));
    let holders: Vec<_> = wanted.map(|holder| (holder, true)).chain(former).collect();
    let mut all = BTreeMap::new();
    for (holder, is_wanted) in holders {
        let reading = secrets.get(objects, &holder.secret_name(&goal.name)).await;
        if is_wanted || !matches!(reading, Ok(None)) {
            all.insert(holder, reading.map_err(|error| format_error_chain(&error)));
        }
    }
    all
}
