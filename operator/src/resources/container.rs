//! Settings that the containers of the nodes and of MongoDB share.

use k8s_openapi::api::core::v1::{
    Capabilities, PodSecurityContext, ResourceRequirements, SeccompProfile, SecurityContext,
    VolumeMount,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

/// Adds requests, because pods without any are the first to be killed when memory is short.
/// Kubernetes itself derives the request of a resource that has a limit.
pub(super) fn with_default_requests(
    resources: Option<ResourceRequirements>,
    memory: &str,
) -> ResourceRequirements {
    let mut resources = resources.unwrap_or_default();
    for (name, amount) in [("cpu", "50m"), ("memory", memory)] {
        let limits = resources.limits.as_ref();
        if limits.is_none_or(|limits| !limits.contains_key(name)) {
            let requests = resources.requests.get_or_insert_default();
            requests
                .entry(name.to_owned())
                .or_insert_with(|| Quantity(amount.to_owned()));
        }
    }
    resources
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
/// A `custom` context replaces the user and group IDs.
pub(super) fn pod_security(user: i64, custom: Option<PodSecurityContext>) -> PodSecurityContext {
    let mut context = custom.unwrap_or_else(|| PodSecurityContext {
        run_as_user: Some(user),
        run_as_group: Some(user),
        fs_group: Some(user),
        ..PodSecurityContext::default()
    });
    context.run_as_non_root.get_or_insert(true);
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
