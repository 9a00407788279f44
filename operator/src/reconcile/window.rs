//! Tells the planner about the next maintenance window, and separates the changes that must not wait for it.

use k8s_openapi::jiff::Timestamp;
use raftery_plan::Notes;

use crate::api::{DesiredCluster, InvalidSpec, QUOTA_BYTES_DEFAULT};
use crate::observe::{Snapshot, template_of};
use crate::template::{Inputs, Template};

/// Invalid windows never open.
pub(super) fn find_next(desired: &mut DesiredCluster, now: Timestamp) -> Result<(), InvalidSpec> {
    let windows = (desired.spec.maintenance.as_ref()).filter(|_| !desired.skips_queue);
    let next = windows.map_or(Ok(None), |it| it.next_window(now));
    desired.goal.next_window = next.clone().unwrap_or(Some(Timestamp::MAX));
    next.map(drop)
}

/// Returns the template for the planner. Outside the windows, it has only the urgent part of a change, so that nothing
/// else is rolled out along with it.
pub(super) fn defer(
    desired: &mut DesiredCluster,
    snapshot: &Snapshot,
    notes: &Notes,
    wanted: &Template,
) -> Template {
    let children = &snapshot.children;
    let proven = notes
        .proven_template
        .as_ref()
        .and_then(|it| children.templates.get(it));
    let Some(proven) = proven.filter(|_| snapshot.view(desired, notes).is_outside_window()) else {
        return wanted.clone();
    };
    let (old, new) = (&proven.inputs, &wanted.inputs);
    let is_requested = (&old.restart, &old.rollout_restart) != (&new.restart, &new.rollout_restart);
    let mut running =
        (children.pods.values().map(|pod| template_of(pod))).chain(children.statefulset_template());
    let has_begun = running.any(|it| it == wanted.hash)
        || notes
            .failed_rollout
            .as_ref()
            .is_some_and(|it| it.template == wanted.hash);
    let urgent = Template::new(with_urgent_changes(old.clone(), new));
    // A rollout that is under way has a slot, with which the planner would take any template.
    let is_partial = !is_requested && !has_begun && (urgent.inputs != *old || notes.holds_slot());
    desired.goal.is_template_urgent = is_requested || is_partial;
    match is_partial {
        true if urgent.inputs == *old => proven.clone(),
        true => urgent,
        false => wanted.clone(),
    }
}

/// Takes over a higher quota, other certificates, and whatever tightens access.
fn with_urgent_changes(mut old: Inputs, new: &Inputs) -> Inputs {
    let quota = |it: &Inputs| it.quota_bytes.unwrap_or(QUOTA_BYTES_DEFAULT);
    if quota(new) > quota(&old) {
        old.quota_bytes = new.quota_bytes;
    }
    // The client Secrets and the backup follow `spec.clientAccess` at once, so even a looser one cannot wait.
    if new.client_access != old.client_access {
        old.advertised_urls.clone_from(&new.advertised_urls);
    }
    Inputs {
        client_access: new.client_access,
        client_ca_secret: new.client_ca_secret.clone(),
        peer_secret: new.peer_secret.clone(),
        server_secret: new.server_secret.clone(),
        plain_metrics: old.plain_metrics.and(new.plain_metrics),
        skips_peer_addresses: old.skips_peer_addresses.and(new.skips_peer_addresses),
        mongodb_tls_optional: old.mongodb_tls_optional.and(new.mongodb_tls_optional),
        ..old
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, from_value, json};

    use super::*;

    #[test]
    fn only_urgent_changes_pass_a_closed_window() {
        let inputs = |value: &Value| from_value::<Inputs>(value.clone()).unwrap();
        let (none, tls) = (json!({}), json!({"clientAccess": "TLS"}));
        for (old, new, expected) in [
            (
                &none,
                json!({"image": "b", "quotaBytes": 1_u64 << 40}),
                json!({"quotaBytes": 1_u64 << 40}),
            ),
            (&none, json!({"quotaBytes": 1}), none.clone()),
            (
                &none,
                json!({"clientAccess": "TLS", "plainMetrics": true}),
                tls.clone(),
            ),
            (
                &tls,
                json!({"image": "b", "clientCaSecret": "a"}),
                json!({"clientCaSecret": "a"}),
            ),
            (
                &json!({"plainMetrics": true}),
                json!({"serverSecret": "a"}),
                json!({"serverSecret": "a"}),
            ),
        ] {
            assert_eq!(
                with_urgent_changes(inputs(old), &inputs(&new)),
                inputs(&expected),
                "{old} {new}"
            );
        }
    }
}
