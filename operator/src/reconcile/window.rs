//! Tells the planner about the next maintenance window, and separates the changes that must not wait for it.

use k8s_openapi::jiff::Timestamp;
use raftery_plan::restore::Phase;
use raftery_plan::{Notes, RolloutSlot};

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
    let pods = children.pods.values().map(|pod| template_of(pod));
    let running = Vec::from_iter(children.statefulset_template().into_iter().chain(pods));
    // A restore stops the writes, but it is no occasion to try the change that waits.
    let is_closed = snapshot.view(desired, notes).is_outside_window()
        || (desired.is_restoring() && desired.goal.next_window.is_some());
    let base = latest_begun(notes, &running).and_then(|it| children.templates.get(it));
    let Some(base) = base.filter(|_| is_closed) else {
        return wanted.clone();
    };
    let (old, new) = (&base.inputs, &wanted.inputs);
    let is_requested = (&old.restart, &old.rollout_restart) != (&new.restart, &new.rollout_restart);
    let has_begun = running.contains(&&*wanted.hash) || has_failed(notes, &wanted.hash);
    let urgent = Template::new(with_urgent_changes(old.clone(), new));
    // A dry run may still be confirmed.
    let handled = (desired.restore.iter())
        .find(|it| it.phase != Phase::Proven)
        .map(|it| &it.request.key);
    let restores = desired.is_restoring()
        || (desired.goal.restore.as_ref()).is_some_and(|it| Some(&it.key) != handled);
    // With a slot, or without a template to fall back to, the planner would take any template.
    let is_unguarded = notes.holds_slot() || notes.proven_template.is_none();
    let is_partial =
        !is_requested && !has_begun && (urgent.inputs != *old || is_unguarded || restores);
    desired.goal.is_template_urgent = is_requested || is_partial;
    match is_partial {
        true if urgent.inputs == *old => base.clone(),
        true => urgent,
        false => wanted.clone(),
    }
}

/// Returns the template of the last rollout that has begun and not failed. It is proven only some time after its first pod.
fn latest_begun<'a>(notes: &'a Notes, running: &[&'a str]) -> Option<&'a str> {
    let proven = notes.proven_template.as_deref();
    let is_newer = |it: &&str| match &notes.rollout {
        Some(RolloutSlot::Held { from }) => {
            it != from && Some(*it) != proven && !has_failed(notes, it)
        }
        Some(RolloutSlot::Wanted) | None => false,
    };
    let newer = running.iter().copied().find(is_newer);
    newer.or(proven).or(running.first().copied())
}

fn has_failed(notes: &Notes, template: &str) -> bool {
    notes
        .failed_rollout
        .iter()
        .any(|it| it.template == template)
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
    fn a_rollout_that_has_begun_is_not_taken_back() {
        for (proven, from, running, expected) in [
            (Some("a"), None, ["a", "a"], "a"),
            (Some("a"), Some("a"), ["a", "b"], "b"),
            (Some("b"), Some("a"), ["b", "a"], "b"),
            (Some("b"), Some("a"), ["a", "c"], "c"),
            (None, None, ["a", "a"], "a"),
        ] {
            let mut notes = Notes::default();
            notes.proven_template = proven.map(str::to_owned);
            notes.rollout = from.map(|it: &str| RolloutSlot::Held {
                from: it.to_owned(),
            });
            assert_eq!(
                latest_begun(&notes, &running),
                Some(expected),
                "{running:?}"
            );
        }
    }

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
