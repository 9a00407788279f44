//! The remaining capacity of the namespace and the storage. These types draw no conclusions.

use std::collections::BTreeMap;

use jiff::Timestamp;

/// The limits on new and larger volumes. What was not read, or cannot be read, limits nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Supply {
    /// The size of new PVCs if nothing is scarce.
    pub claim_bytes: u64,
    /// The storage class of new PVCs: that of the spec, or else the default class.
    pub class: Option<String>,
    /// Set if nothing provisions volumes of that class.
    pub pool: Option<Pool>,
    /// The entries of the namespace's ResourceQuotas.
    pub limits: Vec<QuotaLimit>,
    /// `limits` may be incomplete: another cluster is expanding its volumes, or a request has failed.
    pub is_contended: bool,
    /// Why the storage has no capacity for a new PVC, by ordinal.
    pub refusals: BTreeMap<u32, String>,
    /// The PVCs that request more than they have, by ordinal.
    pub expansions: BTreeMap<u32, Expansion>,
}

/// The existing PersistentVolumes of a storage class without a provisioner.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pool {
    /// The StorageClass object exists.
    pub has_class: bool,
    /// The size of each available volume.
    pub free_bytes: Vec<u64>,
    /// The size of each volume that becomes available again when its PVC is deleted, by ordinal.
    pub recycled_bytes: BTreeMap<u32, u64>,
}

/// One entry of a ResourceQuota.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuotaLimit {
    /// The name of the ResourceQuota.
    pub quota: String,
    /// What it counts.
    pub resource: QuotaResource,
    /// Set if it only counts the PVCs of one storage class.
    pub class: Option<String>,
    /// The most that the namespace may use.
    pub hard: u64,
    /// It exceeds `hard` if the quota was lowered.
    pub used: u64,
    /// The largest PVC that it counts among the members of other clusters.
    pub neighbour_bytes: u64,
}

/// What an entry of a ResourceQuota counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuotaResource {
    /// The bytes that PVCs request.
    Storage,
    /// The number of PVCs.
    Claims,
    /// The number of pods.
    Pods,
}

/// What Kubernetes reports about an unfinished expansion.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expansion {
    /// Since when the PVC has had the condition `FileSystemResizePending`.
    pub pending_since: Option<Timestamp>,
    /// The CSI driver's error.
    pub error: Option<String>,
}

impl QuotaLimit {
    /// Returns whether the entry applies to PVCs of this storage class.
    pub fn covers(&self, class: Option<&str>) -> bool {
        self.class.is_none() || self.class.as_deref() == class
    }
}
