//! The amount of data, the sizes of the volumes, and the quota in each pod template.

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_plan::{
    ClusterView, Disk, Growth, MemoryPressure, Plan, QuotaResource, Space, largest_quota,
};

use super::{BAD_TEMPLATES, Driver, Model, NEW_IMAGES};

pub const GIB: u64 = 1 << 30;
/// `spec.storage.size`, which is applied again and again.
const SIZE_BYTES: u64 = 8 * GIB;

#[derive(Clone, Debug)]
pub struct Storage {
    pub live_bytes: u64,
    /// Clients overwrite their keys, so the history fills whatever the quota leaves.
    pub has_history: bool,
    /// The storage classes allow no expansion.
    pub is_fixed: bool,
    pub expansion_time: Duration,
    pub driver: Driver,
    /// The pod that was evicted for an expansion, by claim and size, since the status was last lost.
    pub(super) restarts: BTreeMap<(String, u64), String>,
    /// The quota for the template of the spec.
    pub quota_bytes: u64,
    /// What all members report about their memory.
    pub memory_pressure: Option<MemoryPressure>,
    quotas: BTreeMap<String, u64>,
}

impl Default for Storage {
    fn default() -> Self {
        Self {
            live_bytes: 0,
            has_history: false,
            is_fixed: false,
            expansion_time: Duration::from_secs(30),
            driver: Driver::Online,
            restarts: BTreeMap::new(),
            quota_bytes: 2 * GIB,
            memory_pressure: None,
            quotas: BTreeMap::new(),
        }
    }
}

impl Model {
    pub fn set_max_size(&mut self, max_bytes: u64) {
        self.edit(|spec| {
            spec.growth = Some(Growth {
                size_bytes: SIZE_BYTES,
                max_bytes,
                raises_quota: true,
            });
        });
    }

    /// Adds keys. Returns false if there is no leader, or no room.
    pub fn put(&mut self, bytes: u64) -> bool {
        let total = self.storage.live_bytes + bytes;
        let fits = self
            .leader_ordinal()
            .is_some_and(|at| total <= self.quota_at(at))
            && total <= self.room();
        if fits {
            self.storage.live_bytes = total;
        }
        fits
    }

    pub fn growth_warning(&self) -> Option<(&'static str, String)> {
        ClusterView::new(&self.spec, &self.observe(), self.notes.clone(), self.now).growth_warning()
    }

    /// Returns the size that the claim template should have.
    pub(super) fn new_claim_bytes(&self) -> u64 {
        self.notes
            .grown
            .fallback_bytes
            .unwrap_or(self.usual_claim_bytes())
    }

    pub(super) fn usual_claim_bytes(&self) -> u64 {
        // Without a maximum, only the members' claims tell how far they have grown.
        let claims = self.claims.values().map(|it| &it.object);
        let marked = claims.filter(|it| it.member.is_some() && self.spec.growth.is_none());
        let sizes = marked.filter_map(|it| it.size.capacity_bytes);
        sizes
            .chain(self.notes.grown.reached_bytes)
            .fold(SIZE_BYTES, u64::max)
    }

    /// Only a bound claim can be resized, and only to more than it has.
    pub(super) fn resize_claims(&mut self, plan: &Plan) {
        let bytes = plan.notes.grown.expansion_bytes().unwrap_or(SIZE_BYTES);
        for ordinal in 0..10 {
            let is_due = self.claims.get(&ordinal).is_some_and(|claim| {
                let (size, class) = (claim.object.size, claim.object.class.as_deref());
                let more = bytes.saturating_sub(size.requested_bytes);
                size.capacity_bytes.is_some_and(|it| it < bytes)
                    && size.requested_bytes != bytes
                    && !size.is_fixed
                    && self.admits(QuotaResource::Storage, class, more)
            });
            if is_due && bytes > SIZE_BYTES {
                self.check_spare_volume(bytes);
            }
            if is_due && let Some(claim) = self.claims.get_mut(&ordinal) {
                let size = &mut claim.object.size;
                (size.requested_bytes, claim.resized) = (bytes, self.now);
                claim.object.version.resource_version = self.rng.u32(..).to_string();
                // The patch of a claim has a precondition too, so a late one cannot undo this one.
                self.workload_version += 1;
            }
        }
    }

    pub(super) fn run_storage(&mut self) {
        let storage = &mut self.storage;
        for (ordinal, claim) in self
            .claims
            .iter_mut()
            .filter(|(_, it)| it.machine.is_some())
        {
            let size = &mut claim.object.size;
            let retired = &self.scarcity.retired_classes;
            size.is_fixed = storage.is_fixed
                || self.scarcity.pool.is_some()
                || claim.object.class.iter().any(|it| retired.contains(it));
            let due = claim.resized + storage.expansion_time;
            let is_done = match storage.driver {
                Driver::Online => due <= self.now,
                Driver::AtStart => self
                    .pods
                    .get(ordinal)
                    .is_some_and(|it| it.object.created > due),
                Driver::NeverFinishes => false,
            };
            if size.capacity_bytes.is_none() || is_done {
                size.capacity_bytes = Some(size.requested_bytes);
            }
        }
        if self.spec.growth.is_none() && storage.quotas.contains_key(&self.spec.template) {
            return;
        }
        storage.quota_bytes = storage
            .quota_bytes
            .max(self.notes.grown.quota_bytes.unwrap_or(0));
        // Another quota makes another template, except where the name stands for a behaviour.
        let (template, quota) = (&mut self.spec.template, storage.quota_bytes);
        if !BAD_TEMPLATES.contains(&&**template) && !NEW_IMAGES.contains(&&**template) {
            while storage.quotas.get(template).is_some_and(|it| *it != quota) {
                template.push('+');
            }
        }
        storage.quotas.insert(template.clone(), quota);
    }

    pub(super) fn space(&self, ordinal: u32) -> Space {
        let is_full = |ordinal| self.claims.get(&ordinal).is_some_and(|claim| claim.is_full);
        let quota_bytes = self.quota_at(ordinal);
        let with_history = u64::from(self.storage.has_history) * (quota_bytes / 10 * 9);
        let data_bytes = self.storage.live_bytes.max(with_history);
        let disk = self.claims.get(&ordinal).map(|claim| {
            let total_bytes = claim.object.size.capacity_bytes.unwrap_or(0) / 16 * 15;
            let used = if claim.is_full {
                total_bytes
            } else {
                data_bytes / 2 * 3
            };
            Disk {
                free_bytes: total_bytes.saturating_sub(used),
                total_bytes,
                is_full: claim.is_full || self.leader_ordinal().is_some_and(is_full),
            }
        });
        Space {
            data_bytes: self.raft.alarm.map_or(data_bytes, |_| quota_bytes),
            quota_bytes,
            disk,
            compacted_for_quota: 0,
            memory_pressure: self.storage.memory_pressure,
        }
    }

    /// Checks a plan at the moment at which it is made.
    pub(super) fn check_growth(&self, plan: &Plan) {
        let (known, next) = (self.notes.grown, plan.notes.grown);
        self.require(
            next.quota_bytes >= known.quota_bytes,
            "the quota never falls",
        );
        let Some(growth) = self.spec.growth else {
            return self.require(
                plan.workload.is_none() || next.requested_bytes.is_none(),
                "volumes only grow if the spec says so",
            );
        };
        if let Some(quota) = next.quota_bytes.filter(|it| Some(*it) > known.quota_bytes) {
            self.require(quota <= self.room(), "the quota fits the smallest volume");
            let present = self
                .leader_ordinal()
                .map_or(u64::MAX, |at| self.quota_at(at));
            self.require(
                self.storage.live_bytes > present / 2,
                "history alone restarts no pod",
            );
        }
        self.require(
            next.requested_bytes <= Some(growth.max_bytes),
            "no volume grows beyond the maximum",
        );
        self.require(
            next.requested_bytes >= known.requested_bytes
                && next.reached_bytes >= known.reached_bytes,
            "the size in the spec shrinks nothing",
        );
        let before = known.requested_bytes.unwrap_or(SIZE_BYTES);
        let is_limited = self.scarcity.storage_bytes.is_some();
        let step = if is_limited { before / 4 } else { before };
        // After the status was lost, the notes catch up with the claims. That expands nothing.
        let is_known = |bytes: u64| {
            let mut sizes = self.claims.values().map(|it| it.object.size);
            bytes == before || sizes.all(|it| it.requested_bytes == bytes)
        };
        self.require(
            (next.requested_bytes)
                .is_none_or(|it| is_known(it) || it >= growth.max_bytes.min(before + step)),
            "volumes grow in large steps",
        );
    }

    /// Returns whether the data can double, or the status says why not.
    pub(crate) fn has_room_or_warns(&self) -> bool {
        let quota = self.leader_ordinal().map_or(0, |at| self.quota_at(at));
        self.storage.live_bytes * 2 <= quota.min(self.room()) || self.growth_warning().is_some()
    }

    fn quota_at(&self, ordinal: u32) -> u64 {
        let pod = self.pods.get(&ordinal);
        let known = pod.and_then(|pod| self.storage.quotas.get(&pod.object.template));
        known.copied().unwrap_or(self.storage.quota_bytes)
    }

    /// Returns how much data the smallest volume of a member holds.
    fn room(&self) -> u64 {
        let members = self
            .raft
            .members
            .iter()
            .filter(|(id, _)| self.has_disk(**id));
        let sizes =
            members.filter_map(|(_, it)| self.claims[&it.ordinal].object.size.capacity_bytes);
        sizes.min().map_or(0, largest_quota)
    }
}
