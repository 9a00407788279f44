//! Expands the volume of a managed MongoDB when the leader warns that it is nearly full.

use std::time::Duration;

use crate::clients::format_bytes;
use crate::observed::{ClaimSize, LedgerExport};
use crate::supply::{QuotaLimit, QuotaResource};
use crate::view::ClusterView;

const MIB: u64 = 1 << 20;
/// The leader's warning and its error about space have the size of the file system after these words.
const SHORT_OF_SPACE: &str = "MongoDB's volume of ";
/// A kubelet that can expand a mounted file system has done so by then.
const ONLINE_RESIZE_TIMEOUT: Duration = Duration::from_secs(300);

/// A volume that may grow.
#[derive(Clone, Debug, Default)]
pub struct Inputs {
    /// The sizes of its PVC.
    pub claim: ClaimSize,
    /// `managed.storage.maxSize`.
    pub max_bytes: u64,
    /// The result of [`full_file_system_bytes`].
    pub full_bytes: Option<u64>,
    /// The room in the ResourceQuotas after a member's replacement. `None` means no limit.
    pub spare_bytes: Option<u64>,
    /// How long the PVC has had the condition `FileSystemResizePending`, if the pod is older.
    pub awaits_restart_for: Option<Duration>,
}

/// The next action for the volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Request this many bytes.
    Expand(u64),
    /// Delete the pod, because the file system only grows when it is mounted.
    RestartPod,
    /// Report why the volume does not grow.
    Report(String),
}

/// Returns the size of MongoDB's file system if the leader reports that it is nearly full.
pub fn full_file_system_bytes(export: &LedgerExport) -> Option<u64> {
    [&export.error, &export.warning].iter().find_map(|text| {
        let (mebibytes, _) = text.split_once(SHORT_OF_SPACE)?.1.split_once(" MiB")?;
        mebibytes.parse::<u64>().ok()?.checked_mul(MIB)
    })
}

/// Returns the bytes that the ResourceQuotas can spare for a PVC of this storage class, or `None`
/// if none limits it. The members' missing PVCs come first, and one replacement in the namespace.
pub fn spare_bytes(
    view: &ClusterView<'_>,
    limits: &[QuotaLimit],
    class: Option<&str>,
) -> Option<u64> {
    let claims = || view.observed.ordinals.values().flat_map(|seen| &seen.claim);
    let sizes = claims().map(|claim| claim.size.requested_bytes);
    let member_bytes = sizes.fold(view.observed.supply.claim_bytes, u64::max);
    let missing = u64::from(view.spec.replicas).saturating_sub(claims().count() as u64);
    let member_class = (view.spec.storage_class.as_deref())
        .or_else(|| claims().find_map(|claim| claim.class.as_deref()));
    let spare = |limit: &QuotaLimit| {
        let counts_members = member_class.is_none() || limit.covers(member_class);
        let own = if counts_members { member_bytes } else { 0 };
        let needs = [
            limit.used,
            own.saturating_mul(missing),
            own.max(limit.neighbour_bytes),
        ];
        needs.into_iter().fold(limit.hard, u64::saturating_sub)
    };
    (limits.iter())
        .filter(|limit| limit.resource == QuotaResource::Storage && limit.covers(class))
        .map(spare)
        .min()
}

/// Doubles the size, as far as the limits allow.
pub fn plan(inputs: &Inputs) -> Option<Step> {
    if inputs.awaits_restart_for >= Some(ONLINE_RESIZE_TIMEOUT) {
        return Some(Step::RestartPod);
    }
    let (full, capacity) = (inputs.full_bytes?, inputs.claim.capacity_bytes?);
    let requested = inputs.claim.requested_bytes;
    // Such a report is from before the last expansion.
    if full < capacity / 4 * 3 {
        return None;
    }
    let wanted = capacity.saturating_mul(2).min(inputs.max_bytes);
    let allowed = requested.saturating_add(inputs.spare_bytes.unwrap_or(u64::MAX)) / MIB * MIB;
    let obstacle = if requested > capacity {
        let size = format_bytes(requested);
        format!("has not been expanded to {size} yet; if this lasts, read the events of its PVC")
    } else if full > capacity {
        "shares a larger file system, so an expansion would add no space".to_owned()
    } else if wanted <= capacity {
        "has reached spec.ledger.mongodb.managed.storage.maxSize".to_owned()
    } else if inputs.claim.is_fixed {
        "cannot grow, because its storage class does not allow volume expansion".to_owned()
    } else if allowed <= capacity {
        "cannot grow, because the ResourceQuota must keep room to replace a member. Raise the quota"
            .to_owned()
    } else {
        return Some(Step::Expand(wanted.min(allowed)));
    };
    Some(Step::Report(format!("MongoDB's volume {obstacle}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nearly_full() -> Inputs {
        Inputs {
            claim: ClaimSize {
                requested_bytes: 1024 * MIB,
                capacity_bytes: Some(1024 * MIB),
                is_fixed: false,
            },
            max_bytes: 8192 * MIB,
            full_bytes: Some(974 * MIB),
            ..Inputs::default()
        }
    }

    #[test]
    fn a_nearly_full_volume_grows_within_its_limits() {
        type Case = (fn(&mut Inputs), &'static str);
        let cases: [Case; 13] = [
            (|_| {}, "to 2048"),
            (|it| it.max_bytes = 1500 * MIB, "to 1500"),
            (|it| it.spare_bytes = Some(500 * MIB + 1), "to 1524"),
            (|it| it.spare_bytes = Some(0), "ResourceQuota"),
            (|it| it.max_bytes = 1024 * MIB, "maxSize"),
            (|it| it.claim.is_fixed = true, "storage class"),
            (|it| it.claim.requested_bytes *= 2, "expanded to 2Gi yet"),
            (|it| it.full_bytes = Some(9000 * MIB), "shares"),
            (|it| it.full_bytes = Some(512 * MIB), "nothing"),
            (|it| it.full_bytes = None, "nothing"),
            (|it| it.claim.capacity_bytes = None, "nothing"),
            (|it| it.awaits_restart_for = Some(Duration::ZERO), "to 2048"),
            (|it| it.awaits_restart_for = Some(Duration::MAX), "restart"),
        ];
        for (change, expected) in cases {
            let mut inputs = nearly_full();
            change(&mut inputs);
            let found = match plan(&inputs) {
                Some(Step::Expand(bytes)) => format!("to {}", bytes / MIB),
                Some(Step::RestartPod) => "restart".to_owned(),
                Some(Step::Report(text)) => text,
                None => "nothing".to_owned(),
            };
            assert!(found.contains(expected), "{found}: {inputs:?}");
        }
    }

    #[test]
    fn the_leader_names_the_size_of_a_full_volume() {
        let paused =
            "the export pauses until there is room: MongoDB's volume of 20 MiB is nearly full";
        let warned = "MongoDB's volume of 10 MiB has room for less than 2 MiB of documents";
        for (error, warning, bytes) in [
            (paused, warned, Some(20 * MIB)),
            ("", warned, Some(10 * MIB)),
            ("connection refused", "", None),
        ] {
            let export = LedgerExport {
                error: error.to_owned(),
                warning: warning.to_owned(),
                ..LedgerExport::default()
            };
            assert_eq!(full_file_system_bytes(&export), bytes);
        }
    }
}
