//! Settings that the containers of the nodes, of MongoDB and of the backup share.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Capabilities, LimitRangeItem, PodSecurityContext, ResourceRequirements, SeccompProfile,
    SecurityContext, VolumeMount,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use crate::api::parse_millis;

/// Adds requests, because pods without any are the first to be killed when memory is short.
/// Kubernetes itself derives the request of a resource that has a limit.
pub(super) fn with_default_requests(
    resources: Option<ResourceRequirements>,
    memory: &str,
    limit_ranges: &[LimitRangeItem],
) -> ResourceRequirements {
    let mut resources = resources.unwrap_or_default();
    for (name, amount) in [("cpu", "50m"), ("memory", memory)] {
        if amount_of(&resources.limits, name).is_none()
            && let Some(amount) = default_request(name, amount, limit_ranges)
        {
            let requests = resources.requests.get_or_insert_default();
            requests.entry(name.to_owned()).or_insert(amount);
        }
    }
    resources
}

/// Returns `None` if a LimitRange supplies the request. Kubernetes derives that default from any
/// bound for containers, but not from those for pods.
fn default_request(name: &str, own: &str, limit_ranges: &[LimitRangeItem]) -> Option<Quantity> {
    let of_type = |type_: &'static str| limit_ranges.iter().filter(move |item| item.type_ == type_);
    let is_supplied = of_type("Container")
        .flat_map(|item| [&item.default_request, &item.default, &item.min, &item.max])
        .any(|amounts| amount_of(amounts, name).is_some());
    if is_supplied {
        return None;
    }
    of_type("Pod")
        .filter_map(|item| amount_of(&item.min, name).cloned())
        .chain([Quantity(own.to_owned())])
        .max_by_key(|amount| parse_millis(&amount.0))
}

fn amount_of<'a>(
    amounts: &'a Option<BTreeMap<String, Quantity>>,
    name: &str,
) -> Option<&'a Quantity> {
    amounts.as_ref()?.get(name)
}

pub(super) fn mount(volume: &str, path: &str, read_only: bool) -> VolumeMount {
    VolumeMount {
        name: volume.to_owned(),
        mount_path: path.to_owned(),
        read_only: read_only.then_some(true),
        ..VolumeMount::default()
    }
}

/// The pod settings that the Pod Security Standard "restricted" requires.
/// A `custom` context replaces the user and group IDs: if it names no user, the platform may assign
/// them, and would refuse ours.
pub(super) fn pod_security(user: i64, custom: Option<PodSecurityContext>) -> PodSecurityContext {
    let mut context = custom.unwrap_or_else(|| PodSecurityContext {
        run_as_user: Some(user),
        run_as_group: Some(user),
        fs_group: Some(user),
        ..PodSecurityContext::default()
    });
    // Without a group, the user could not write to the volume.
    context.fs_group = context.fs_group.or(context.run_as_user);
    if context.run_as_user != Some(0) {
        context.run_as_non_root.get_or_insert(true);
    }
    context
        .fs_group_change_policy
        .get_or_insert_with(|| "OnRootMismatch".to_owned());
    context
        .seccomp_profile
        .get_or_insert_with(|| SeccompProfile {
            type_: "RuntimeDefault".to_owned(),
            ..SeccompProfile::default()
        });
    context
}

/// The container settings that the Pod Security Standard "restricted" requires.
pub(super) fn container_security() -> SecurityContext {
    SecurityContext {
        allow_privilege_escalation: Some(false),
        capabilities: Some(Capabilities {
            drop: Some(vec!["ALL".to_owned()]),
            ..Capabilities::default()
        }),
        ..SecurityContext::default()
    }
}
