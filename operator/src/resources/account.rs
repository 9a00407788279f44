//! Writes the service account of a pod template so that it can be removed again.
//!
//! The API server copies `serviceAccountName` to the deprecated `serviceAccount`, and back if only
//! the first is removed. Templates of earlier operators may therefore have an account that the spec
//! has given up. It may carry a cloud identity, so it stays until the next change.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PodTemplateSpec;

use super::names::TEMPLATE_HASH_ANNOTATION;

/// Sets both fields. If `wanted` has no account, that of `live` is removed unless the caller `keeps` it.
pub(super) fn write_account(
    wanted: &mut PodTemplateSpec,
    live: Option<&PodTemplateSpec>,
    keeps: bool,
) {
    let present = live.and_then(|it| it.spec.as_ref()?.service_account_name.clone());
    let present = present.filter(|name| !name.is_empty());
    // An absent field would leave the live one as it is.
    let other = present.map(|name| if keeps { name } else { String::new() });
    let pod = wanted.spec.get_or_insert_default();
    pod.service_account = pod.service_account_name.take().or(other);
    pod.service_account_name.clone_from(&pod.service_account);
}

/// `creates_pods` tells that Kubernetes admits the pods of the live StatefulSet.
pub(crate) fn write_set_account(
    wanted: &mut StatefulSet,
    live: Option<&StatefulSet>,
    creates_pods: bool,
) {
    let (wanted, live) = (&mut wanted.spec.template, live.map(|it| &it.spec.template));
    let keeps = creates_pods && live.is_some_and(|it| has_same_hash(it, wanted));
    write_account(wanted, live, keeps);
}

/// Returns whether two templates were rendered from the same inputs.
pub(crate) fn has_same_hash(one: &PodTemplateSpec, other: &PodTemplateSpec) -> bool {
    let [one, other] = [one, other].map(|template| {
        let annotations = template.metadata.as_ref()?.annotations.as_ref()?;
        annotations.get(TEMPLATE_HASH_ANNOTATION)
    });
    one == other
}
