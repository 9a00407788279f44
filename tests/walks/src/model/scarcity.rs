//! A ResourceQuota, a fixed pool of volumes, and storage classes that disappear.

use std::collections::{BTreeMap, BTreeSet};

use raftery_plan::{Pool, QuotaLimit, QuotaResource, Supply};

use super::Model;

/// By default, nothing is scarce.
#[derive(Clone, Debug, Default)]
pub struct Scarcity {
    /// `requests.storage` of the ResourceQuota.
    pub storage_bytes: Option<u64>,
    pub claims: Option<u64>,
    pub pods: Option<u64>,
    /// The limits on storage and claims only count this class.
    pub class: Option<String>,
    /// The size of the one claim that another cluster has in the namespace, or 0.
    pub neighbour_bytes: u64,
    /// The sizes of the free volumes, if nothing provisions any. A used one never returns.
    pub pool: Option<Vec<u64>>,
    /// The provisioner has no capacity for a larger new volume.
    pub volume_bytes_max: Option<u64>,
    /// Their volumes keep working.
    pub retired_classes: BTreeSet<String>,
}

impl Model {
    /// Returns whether `count` new members would get a pod and a volume of this size, once the
    /// claims and pods at the ordinals `deleted` are gone.
    pub fn could_provide(&self, deleted: &[u32], count: u32, bytes: u64) -> bool {
        let mut model = self.clone();
        model.claims.retain(|at, _| !deleted.contains(at));
        model.pods.retain(|at, _| !deleted.contains(at));
        let (class, count) = (self.new_class(), u64::from(count));
        model.admits(QuotaResource::Storage, Some(class), count * bytes)
            && model.admits(QuotaResource::Claims, Some(class), count)
            && model.admits(QuotaResource::Pods, None, count)
            && (0..count).all(|_| model.scarcity.take_volume(class, bytes))
    }

    pub(super) fn admits(&self, resource: QuotaResource, class: Option<&str>, more: u64) -> bool {
        (self.limit(resource)).is_none_or(|it| !it.covers(class) || it.used + more <= it.hard)
    }

    /// Returns whether the claim at this ordinal exists, or the StatefulSet may create it.
    pub(super) fn admits_claim(&self, ordinal: u32) -> bool {
        self.claims.contains_key(&ordinal)
            || self.statefulset.as_ref().is_some_and(|set| {
                let class = set.class.as_deref().or(Some("standard"));
                self.admits(QuotaResource::Storage, class, set.claim_bytes)
                    && self.admits(QuotaResource::Claims, class, 1)
            })
    }

    pub(super) fn admits_pod(&self) -> bool {
        self.admits(QuotaResource::Pods, None, 1)
            && (self.statefulset.iter())
                .all(|set| self.why_refused(&set.seen_template, [0; 2]).is_none())
    }

    pub(super) fn exceeds_quota(&self, replicas: u32) -> bool {
        let mut missing = (0..replicas).filter(|it| !self.pods.contains_key(it));
        missing.any(|ordinal| !self.admits_claim(ordinal) || !self.admits_pod())
    }

    /// Finds a volume for a claim whose pod has found a machine. Returns false if there is none.
    pub(super) fn provide_volume(&mut self, ordinal: u32) -> bool {
        let claim = &self.claims[&ordinal].object;
        let class = claim.class.as_deref().unwrap_or_default();
        !claim.is_unused || (self.scarcity).take_volume(class, claim.size.requested_bytes)
    }

    pub(super) fn observe_supply(&self) -> Supply {
        let (scarcity, class) = (&self.scarcity, self.new_class());
        let pool = if scarcity.has_class(class) {
            scarcity.pool.clone().map(|free_bytes| Pool {
                has_class: true,
                free_bytes,
                recycled_bytes: BTreeMap::new(),
            })
        } else {
            Some(Pool::default())
        };
        let resources = [
            QuotaResource::Storage,
            QuotaResource::Claims,
            QuotaResource::Pods,
        ];
        let refused = self.claims.iter().filter(|(_, it)| {
            it.object.is_unused && !scarcity.has_capacity(it.object.size.requested_bytes)
        });
        Supply {
            claim_bytes: self.usual_claim_bytes(),
            class: Some(class.to_owned()),
            pool,
            limits: resources.iter().filter_map(|it| self.limit(*it)).collect(),
            is_contended: false,
            refusals: (refused.map(|(at, _)| (*at, "ResourceExhausted".to_owned()))).collect(),
            expansions: self.observe_expansions(),
        }
    }

    /// Checks the expansion of a claim to this size.
    pub(super) fn check_spare_volume(&self, bytes: u64) {
        let Scarcity {
            storage_bytes,
            neighbour_bytes,
            ..
        } = self.scarcity;
        let members = u64::from(self.spec.replicas) * bytes + neighbour_bytes;
        self.require(
            storage_bytes.is_none_or(|hard| members + bytes.max(neighbour_bytes) <= hard),
            "growth never blocks a replacement",
        );
    }

    fn new_class(&self) -> &str {
        self.spec.storage_class.as_deref().unwrap_or("standard")
    }

    fn limit(&self, resource: QuotaResource) -> Option<QuotaLimit> {
        let Scarcity {
            class,
            neighbour_bytes,
            ..
        } = &self.scarcity;
        let sizes = (self.claims.values())
            .filter(|it| class.is_none() || it.object.class == *class)
            .map(|it| it.object.size.requested_bytes)
            .chain(Some(*neighbour_bytes).filter(|it| *it > 0));
        let (hard, used) = match resource {
            QuotaResource::Storage => (self.scarcity.storage_bytes?, sizes.sum()),
            QuotaResource::Claims => (self.scarcity.claims?, sizes.count() as u64),
            QuotaResource::Pods => (self.scarcity.pods?, self.pods.len() as u64),
        };
        Some(QuotaLimit {
            quota: "team".to_owned(),
            resource,
            class: class.clone().filter(|_| resource != QuotaResource::Pods),
            hard,
            used,
            neighbour_bytes: *neighbour_bytes,
        })
    }
}

impl Scarcity {
    fn has_class(&self, class: &str) -> bool {
        class != super::MISSING_CLASS && !self.retired_classes.contains(class)
    }

    fn has_capacity(&self, bytes: u64) -> bool {
        self.volume_bytes_max.is_none_or(|max| bytes <= max)
    }

    /// Kubernetes binds the smallest volume that fits.
    fn take_volume(&mut self, class: &str, bytes: u64) -> bool {
        self.has_class(class)
            && self.has_capacity(bytes)
            && self.pool.as_mut().is_none_or(|pool| {
                pool.sort_unstable();
                let fitting = pool.iter().position(|it| *it >= bytes);
                fitting.map(|index| pool.remove(index)).is_some()
            })
    }
}
