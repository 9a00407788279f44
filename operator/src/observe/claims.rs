//! Reads volume claims, and compares them and their template with the spec.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use raftery_plan::{Claim, ClaimSize, ClaimTemplate, Expansion, MemberId};

use super::pod::describe;
use crate::api::{DesiredCluster, parse_bytes};
use crate::kubernetes::version_of;
use crate::resources::MEMBER_ID_ANNOTATION;
use crate::resources::statefulset::is_same_claim_template;

pub(super) fn observed_claim(claim: &PersistentVolumeClaim) -> Claim {
    let has_source = |spec: &&k8s_openapi::api::core::v1::PersistentVolumeClaimSpec| {
        spec.data_source.is_some() || spec.data_source_ref.is_some() || spec.selector.is_some()
    };
    Claim {
        version: version_of(claim),
        terminating: claim.metadata.deletion_timestamp.is_some(),
        member: member_of(claim),
        created: created(claim),
        size: ClaimSize {
            requested_bytes: requested_bytes(claim).map_or(0, i64::unsigned_abs),
            capacity_bytes: claim_capacity(claim)
                .and_then(parse_bytes)
                .map(i64::unsigned_abs),
            is_fixed: false,
        },
        class: class_of(claim).cloned(),
        is_unused: volume_of(claim).is_none() && claim.spec.iter().find(has_source).is_none(),
    }
}

/// Returns `None` unless the claim requests more than its volume has.
pub(super) fn observed_expansion(claim: &PersistentVolumeClaim) -> Option<Expansion> {
    if parse_bytes(claim_capacity(claim)?)? >= requested_bytes(claim)? {
        return None;
    }
    let status = claim.status.as_ref()?;
    let find = |type_: &str| {
        let mut conditions = status.conditions.iter().flatten();
        conditions.find(|it| it.type_ == type_ && it.status == "True")
    };
    // The driver has given up on such a size.
    let mut states = status.allocated_resource_statuses.iter().flatten();
    let verdict = states.find_map(|(_, it)| it.ends_with("Infeasible").then_some(it));
    let error = find("ControllerResizeError").or_else(|| find("NodeResizeError"));
    let error = error.map(|it| describe(verdict.unwrap_or(&it.type_), it.message.as_deref()));
    let pending = find("FileSystemResizePending").filter(|_| verdict.is_none());
    Some(Expansion {
        pending_since: pending.and_then(|it| Some(it.last_transition_time.as_ref()?.0)),
        error: error.or_else(|| verdict.cloned()),
    })
}

pub(super) fn observed_template(
    set: &StatefulSet,
    wanted: &PersistentVolumeClaim,
) -> ClaimTemplate {
    let live = set.spec.volume_claim_templates.iter().flatten().next();
    if set.metadata.deletion_timestamp.is_some() {
        ClaimTemplate::Leaving
    } else if live.is_some_and(|live| is_same_claim_template(live, wanted)) {
        ClaimTemplate::Current(created(set))
    } else {
        ClaimTemplate::Outdated(version_of(set))
    }
}

/// Returns the size of a member's volume if it is larger than the spec asks for, because somebody
/// else has grown it or the spec was lowered. A volume that leaves its storage class does not count.
pub(crate) fn grown_bytes(desired: &DesiredCluster, claim: &PersistentVolumeClaim) -> Option<i64> {
    let class = desired.goal.storage_class.as_ref();
    // The storage may give more than a claim asks for, or less than it asks for later.
    let bytes = parse_bytes(claim_capacity(claim)?)?.min(requested_bytes(claim)?);
    let stays = class.is_none() || class == class_of(claim);
    (stays && bytes > desired.spec.storage.size.bytes()?).then_some(bytes)
}

pub(super) fn member_of(claim: &PersistentVolumeClaim) -> Option<MemberId> {
    claim.annotations().get(MEMBER_ID_ANNOTATION)?.parse().ok()
}

/// Returns the name of the PersistentVolume to which a claim is bound.
pub(super) fn volume_of(claim: &PersistentVolumeClaim) -> Option<&str> {
    let name = claim.spec.as_ref()?.volume_name.as_deref();
    name.filter(|name| !name.is_empty())
}

pub(crate) fn claim_capacity(claim: &PersistentVolumeClaim) -> Option<&str> {
    Some(&claim.status.as_ref()?.capacity.as_ref()?.get("storage")?.0)
}

pub(crate) fn requested_bytes(claim: &PersistentVolumeClaim) -> Option<i64> {
    let requests = claim.spec.as_ref()?.resources.as_ref()?.requests.as_ref()?;
    parse_bytes(&requests.get("storage")?.0)
}

fn class_of(claim: &PersistentVolumeClaim) -> Option<&String> {
    claim.spec.as_ref()?.storage_class_name.as_ref()
}

fn created(object: &impl ResourceExt) -> Timestamp {
    let time = object.creation_timestamp();
    time.map_or(Timestamp::UNIX_EPOCH, |at| at.0)
}
