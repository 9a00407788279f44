//! `status.storage`, `status.alarms`, and the condition `StorageFits`: nothing suggests that the
//! cluster will run out of space.

use kube::ResourceExt;
use raftery_plan::{Alarm, ClusterView, Disk, Space, format_bytes};
use raftery_status::names::reasons::MEMORY_NEARLY_FULL;

use super::conditions::ConditionValue;
use super::inputs::StatusInputs;
use crate::api::{
    AlarmStatus, AlarmType, QUOTA_BYTES_DEFAULT, StorageStatus, fitting_quota, largest_quota,
};
use crate::observe::grown_bytes;

/// Members compact before the data reaches this part of the quota, if that frees enough.
const NEARLY_FULL_PERCENT: u64 = 95;

/// Without a leader, the last figures stay.
pub(super) fn storage(
    view: &ClusterView<'_>,
    previous: Option<&StorageStatus>,
) -> Option<StorageStatus> {
    let Some(leader) = view.leader else {
        return previous.cloned();
    };
    let space = leader.identity.space?;
    let compactions = spaces(view).map(|(_, space)| space.compacted_for_quota);
    Some(StorageStatus {
        data_bytes: to_integer(space.data_bytes),
        quota_bytes: to_integer(space.quota_bytes),
        disk_free_bytes: disks(view).map(|(_, disk)| free_bytes(disk)).min(),
        compacted_for_quota: compactions
            .chain(previous.and_then(|known| known.compacted_for_quota))
            .filter(|revision| *revision > 0)
            .max(),
    })
}

pub(super) fn disk_free_bytes(view: &ClusterView<'_>, ordinal: u32) -> Option<i64> {
    disks(view).find_map(|(other, disk)| (other == ordinal).then(|| free_bytes(disk)))
}

/// Without a leader, the last alarms stay.
pub(super) fn alarms(view: &ClusterView<'_>, previous: &[AlarmStatus]) -> Vec<AlarmStatus> {
    let Some(leader) = view.leader else {
        return previous.to_vec();
    };
    let describe = |alarm: &Alarm| {
        let (type_, id) = match *alarm {
            Alarm::NoSpace(id) => (AlarmType::Nospace, id),
            Alarm::Corrupt(id) => (AlarmType::Corrupt, id),
        };
        let mut members = view.members.iter().map(|placed| placed.member);
        let member = members.find(|member| Some(member.id) == id);
        AlarmStatus {
            type_: type_.into(),
            member: member.map(|member| member.name.clone()),
        }
    };
    leader.identity.alarms.iter().map(describe).collect()
}

pub(super) fn condition(inputs: &StatusInputs<'_>) -> ConditionValue {
    let warning = find_nearly_full(inputs)
        .or_else(|| find_memory_pressure(inputs.view))
        .or_else(|| find_large_quota(inputs))
        .or_else(|| find_larger_volume(inputs));
    let goal = &inputs.desired.goal;
    let edit = goal.edit_command();
    // A growth that fails is the cause of the other warnings, but a full volume is more urgent.
    if let Some((reason, message)) = inputs.view.growth_warning()
        && !matches!(warning, Some(("DiskFull", _)))
    {
        return ConditionValue::no(reason, message);
    }
    match warning {
        Some((reason, message)) => ConditionValue::no(reason, format!("{message} with {edit}.")),
        None if inputs.view.leader.is_none() => {
            ConditionValue::unknown("NoLeader", "no leader reports the size of the data")
        }
        None => ConditionValue::yes("Fits", "the quota fits the volumes"),
    }
}

/// A reason, and a message that ends with what to change.
type Warning = (&'static str, String);

fn find_nearly_full(inputs: &StatusInputs<'_>) -> Option<Warning> {
    let (view, goal) = (inputs.view, &inputs.desired.goal);
    if let Some((ordinal, _)) = disks(view).find(|(ordinal, _)| view.has_full_disk(*ordinal)) {
        let name = goal.pod_name(ordinal);
        let message = format!("the volume of {name} is full. Raise spec.storage.size");
        return Some(("DiskFull", message));
    }
    // A local volume reports the whole disk that it shares. It has room while all of it would fit.
    let size = inputs.desired.spec.storage.size.bytes();
    let size = size.map_or(u64::MAX, i64::unsigned_abs);
    let low = disks(view).find(|(_, disk)| disk.free_bytes < size.min(disk.total_bytes / 20));
    if let Some((ordinal, _)) = low {
        let name = goal.pod_name(ordinal);
        let message = format!("the volume of {name} is nearly full. Raise spec.storage.size");
        return Some(("NearlyFull", message));
    }
    let space = view.leader?.identity.space?;
    let limit = space.quota_bytes / 100 * NEARLY_FULL_PERCENT;
    (limit > 0 && space.data_bytes >= limit).then(|| {
        let quota = format_bytes(space.quota_bytes);
        let message = format!(
            "the data has nearly reached the quota of {quota}. Delete keys and compact, or raise \
             spec.storage.quota"
        );
        ("NearlyFull", message)
    })
}

fn find_memory_pressure(view: &ClusterView<'_>) -> Option<Warning> {
    let limit = format_bytes(view.leader?.identity.space?.memory_pressure?.limit_bytes);
    let raise = match view.leader?.identity.open {
        true => "Delete keys and compact, or raise",
        false => "Raise",
    };
    let message = format!(
        "the keys have nearly reached the memory limit of {limit}. {raise} spec.resources.limits.memory"
    );
    Some((MEMORY_NEARLY_FULL, message))
}

fn find_large_quota(inputs: &StatusInputs<'_>) -> Option<Warning> {
    let storage = &inputs.desired.spec.storage;
    let template = inputs
        .snapshot
        .children
        .templates
        .get(&inputs.desired.goal.template)?;
    let quota = template.inputs.quota_bytes.unwrap_or(QUOTA_BYTES_DEFAULT);
    let (field, size) =
        (storage.max_size.as_ref()).map_or(("size", &storage.size), |max| ("maxSize", max));
    let claims = inputs.snapshot.children.claims.values();
    let grown = claims.map(|claim| grown_bytes(inputs.desired, claim)).min();
    if storage.quota_fits(quota) || grown.flatten().map(largest_quota) >= Some(quota) {
        return None;
    }
    let fitting = fitting_quota(size.bytes().unwrap_or_default()).unsigned_abs();
    // A quota below the data would end all writes.
    let other_way = if spaces(inputs.view).any(|(_, space)| space.data_bytes >= fitting) {
        String::new()
    } else {
        format!(", or set spec.storage.quota to {}", format_bytes(fitting))
    };
    let message = format!(
        "volumes of {} can be full before the data reaches the quota of {}. Raise \
         spec.storage.{field}{other_way}",
        size.text(),
        format_bytes(quota.unsigned_abs()),
    );
    Some(("QuotaTooLarge", message))
}

fn find_larger_volume(inputs: &StatusInputs<'_>) -> Option<Warning> {
    let size = &inputs.desired.spec.storage.size;
    let claims = inputs.snapshot.children.claims.values();
    let grown = claims.filter_map(|claim| Some((grown_bytes(inputs.desired, claim)?, claim)));
    let max = inputs.desired.spec.storage.max_bytes();
    let grown = grown.filter(|(bytes, _)| Some(*bytes) > max);
    let (bytes, claim) = grown.max_by_key(|(bytes, _)| *bytes)?;
    let message = format!(
        "PVC {} has {}, more than spec.storage.size ({}). Volumes never shrink, and new ones are \
         as large. Correct spec.storage.size",
        claim.name_any(),
        format_bytes(bytes.unsigned_abs()),
        size.text()
    );
    Some(("VolumeLarger", message))
}

fn spaces(view: &ClusterView<'_>) -> impl Iterator<Item = (u32, Space)> {
    let identities = view.identities();
    identities.filter_map(|(ordinal, own)| Some((ordinal, own.space?)))
}

fn disks(view: &ClusterView<'_>) -> impl Iterator<Item = (u32, Disk)> {
    spaces(view).filter_map(|(ordinal, space)| Some((ordinal, space.disk?)))
}

/// Rounds down by at most 1.6 %, so that an idle cluster causes no writes of the status.
fn free_bytes(disk: Disk) -> i64 {
    let shift = disk
        .free_bytes
        .checked_ilog2()
        .unwrap_or(0)
        .saturating_sub(6);
    to_integer(disk.free_bytes >> shift << shift)
}

fn to_integer(bytes: u64) -> i64 {
    bytes.try_into().unwrap_or(i64::MAX)
}
