//! Tells whether new volumes can be had, before anything depends on them.

use crate::clients::format_bytes;
use crate::restore_state::Phase;
use crate::supply::{Pool, QuotaLimit, QuotaResource};
use crate::view::ClusterView;

/// Why new volumes or their pods cannot be had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortage {
    /// A clause for users, without a full stop.
    pub cause: String,
    /// Complete sentences, with the command.
    pub advice: String,
}

impl ClusterView<'_> {
    /// Returns how large each of `count` new PVCs can be, once the PVCs and pods at the ordinals
    /// `deleted` are gone. That is `u64::MAX` if no limit is known.
    ///
    /// # Errors
    /// If they cannot have `least_bytes` each, or their pods would be refused.
    pub fn room_for_claims(
        &self,
        deleted: &[u32],
        count: u32,
        least_bytes: u64,
    ) -> Result<u64, Shortage> {
        let supply = &self.observed.supply;
        if count == 0 {
            return Ok(u64::MAX);
        }
        let mut bytes = match &supply.pool {
            Some(pool) => self.room_in_pool(pool, deleted, count, least_bytes)?,
            None => u64::MAX,
        };
        for limit in (supply.limits.iter()).filter(|it| it.covers(supply.class.as_deref())) {
            let share = self.share_of(limit, deleted, count, least_bytes)?;
            if limit.resource == QuotaResource::Storage {
                bytes = bytes.min(share);
            }
        }
        Ok(bytes)
    }

    /// Returns whether a restore in place may soon depend on new volumes.
    pub fn may_replace_volumes(&self) -> bool {
        let (request, Some(note)) = (self.spec.restore.as_ref(), &self.notes.restore) else {
            return self.spec.restore.is_some() || self.observed.restore.copy.is_some();
        };
        let is_new =
            request.is_some_and(|it| it.key != note.request.key && !note.earlier.contains(&it.key));
        let is_confirmed = note.phase == Phase::Proven
            && !(note.request.is_dry_run && request.is_none_or(|it| it.is_dry_run));
        is_new
            || is_confirmed
            || matches!(note.phase, Phase::Proving | Phase::Fencing | Phase::Storing)
    }

    /// Checks that `count` pods can be created once those at the ordinals `deleted` are gone.
    ///
    /// # Errors
    /// If a ResourceQuota allows too few pods.
    pub fn room_for_pods(&self, deleted: &[u32], count: u32) -> Result<(), Shortage> {
        (self.observed.supply.limits.iter())
            .filter(|limit| limit.resource == QuotaResource::Pods && count > 0)
            .try_for_each(|limit| self.share_of(limit, deleted, count, 0).map(drop))
    }

    /// Returns the largest size that the tightest ResourceQuota allows for all members and a spare
    /// volume. The clusters of a namespace share the spare, since a replacement gives it back.
    pub(crate) fn affordable_size(&self) -> Option<(u64, &QuotaLimit)> {
        let supply = &self.observed.supply;
        let storage = supply
            .limits
            .iter()
            .filter(|it| it.resource == QuotaResource::Storage);
        let sizes = storage.filter_map(|limit| {
            // The quota may have stopped counting any other claim that the cache still shows.
            let own: Vec<u64> = (self.marked_claims())
                .filter(|(_, id)| self.notes.member(*id).is_some() && !self.is_removed(*id))
                .filter_map(|(ordinal, _)| self.claim(ordinal))
                .filter(|it| !it.terminating && limit.covers(it.class.as_deref()))
                .map(|it| it.size.requested_bytes)
                .collect();
            let others = own.iter().copied().fold(limit.used, u64::saturating_sub);
            let budget = limit.hard.saturating_sub(others);
            let slots = (u64::from(self.notes.size.unwrap_or(self.spec.replicas)) + 1)
                .max(own.len() as u64)
                .max(2);
            let beside_neighbour = budget.saturating_sub(limit.neighbour_bytes) / (slots - 1);
            let bytes = (budget / slots).min(beside_neighbour);
            (!own.is_empty() || limit.covers(supply.class.as_deref())).then_some((bytes, limit))
        });
        sizes.min_by_key(|(bytes, _)| *bytes)
    }

    pub(crate) fn advise_quota(&self, limit: &QuotaLimit) -> String {
        let edit = format!("edit resourcequota {}", limit.quota);
        format!("Raise the ResourceQuota with {}.", self.spec.kubectl(&edit))
    }

    /// Returns how much of a limit is left for each of `count` new members.
    fn share_of(
        &self,
        limit: &QuotaLimit,
        deleted: &[u32],
        count: u32,
        least_bytes: u64,
    ) -> Result<u64, Shortage> {
        let freed = deleted.iter().filter_map(|ordinal| {
            let claim = (self.claim(*ordinal)).filter(|it| limit.covers(it.class.as_deref()));
            match limit.resource {
                QuotaResource::Storage => claim.map(|it| it.size.requested_bytes),
                QuotaResource::Claims => claim.map(|_| 1),
                QuotaResource::Pods => self.pod(*ordinal).map(|_| 1),
            }
        });
        let free = (limit.hard).saturating_sub(freed.fold(limit.used, u64::saturating_sub));
        let share = free / u64::from(count);
        let lack = match limit.resource {
            QuotaResource::Storage if share < least_bytes => format!(
                "{} of storage, but the new PVCs need {}",
                format_bytes(free),
                format_bytes(least_bytes.saturating_mul(count.into()))
            ),
            QuotaResource::Claims if share == 0 => format!("room for {free} of {count} new PVCs"),
            QuotaResource::Pods if share == 0 => format!("room for {free} of {count} new pods"),
            QuotaResource::Storage | QuotaResource::Claims | QuotaResource::Pods => {
                return Ok(share);
            }
        };
        Err(Shortage {
            cause: format!("ResourceQuota {} leaves {lack}", limit.quota),
            advice: self.advise_quota(limit),
        })
    }

    fn room_in_pool(
        &self,
        pool: &Pool,
        deleted: &[u32],
        count: u32,
        least_bytes: u64,
    ) -> Result<u64, Shortage> {
        let recycled = deleted.iter().filter_map(|it| pool.recycled_bytes.get(it));
        let mut sizes: Vec<u64> = pool.free_bytes.iter().chain(recycled).copied().collect();
        sizes.retain(|bytes| *bytes >= least_bytes);
        sizes.sort_unstable();
        if let Some(index) = sizes.len().checked_sub(count as usize) {
            return Ok(sizes[index]);
        }
        let (class, remedy) = match &self.observed.supply.class {
            Some(name) if pool.has_class => (
                format!("the storage class {name} has no provisioner"),
                "Add PersistentVolumes",
            ),
            Some(name) => (
                format!("the storage class {name} does not exist"),
                "Create the class",
            ),
            None => (
                "there is no default storage class".to_owned(),
                "Mark a class as the default",
            ),
        };
        Err(Shortage {
            cause: format!(
                "{class}, and {} of {count} PersistentVolumes of at least {} are available",
                sizes.len(),
                format_bytes(least_bytes)
            ),
            advice: format!(
                "{remedy}, or change spec.storage.storageClassName with {}.",
                self.edit_command()
            ),
        })
    }
}
