//! Makes new PVCs smaller while one of the usual size cannot be had.
//!
//! The size of the smallest member's volume costs the cluster nothing. Anything below that is only
//! better than a missing voter. Such a volume is expanded like any other once there is room.

use std::time::Duration;

use crate::growth::{round_down, volume_for};
use crate::view::ClusterView;

/// A ResourceQuota still counts a deleted PVC for a moment.
const NORMAL_WAIT: Duration = Duration::from_secs(30);
/// After a refusal, Kubernetes tries other nodes and zones.
const PROVISIONER_WAIT: Duration = Duration::from_secs(120);

impl ClusterView<'_> {
    /// Returns whether a pod has waited for a new volume for longer than usual.
    pub fn lacks_volume(&self) -> bool {
        self.time_without_volume() >= NORMAL_WAIT
    }

    pub(crate) fn refresh_fallback(&mut self) {
        if self.observed.statefulset.is_none() {
            return;
        }
        let has_data = self.notes.founded || self.restored_bytes().is_some();
        if !has_data || self.ordinals_without_volume().next().is_none() {
            (
                self.notes.grown.lacking_since,
                self.notes.grown.fallback_bytes,
            ) = (None, None);
            return;
        }
        self.notes.grown.lacking_since.get_or_insert(self.now);
        if self.lacks_volume()
            && let Some(sizes) = self.acceptable_sizes()
        {
            let usual = self.observed.supply.claim_bytes;
            self.notes.grown.fallback_bytes = self.choose_size(sizes).filter(|it| *it < usual);
        }
    }

    /// Returns sentences about a shortage that keeps this ordinal from getting a PVC or its volume.
    pub(crate) fn advise_shortage(&self, ordinal: u32) -> Option<String> {
        self.ordinals_without_volume().find(|it| *it == ordinal)?;
        let supply = &self.observed.supply;
        if let Some(refusal) = supply.refusals.get(&ordinal) {
            return Some(format!(
                "Add capacity to the storage, which reports: {refusal}. "
            ));
        }
        let shortage = self
            .room_for_claims(&[ordinal], 1, supply.claim_bytes)
            .err()?;
        Some(format!(
            "There is no room for a new member: {}. {} ",
            shortage.cause, shortage.advice
        ))
    }

    /// Returns the sizes to try, from the usual one down to the least.
    fn acceptable_sizes(&self) -> Option<[u64; 4]> {
        let usual = self.observed.supply.claim_bytes;
        if let Some(bytes) = self.restored_bytes() {
            return Some([usual, usual, usual, volume_for(bytes).min(usual)]);
        }
        let space = self.space()?;
        let volumes = self
            .members
            .iter()
            .filter_map(|it| self.claim(it.ordinal)?.size.capacity_bytes);
        let smallest = volumes.fold(usual, u64::min);
        if !self.has_lost_voter() {
            return Some([usual, smallest, smallest, smallest]);
        }
        let for_quota = volume_for(space.quota_bytes.max(space.data_bytes)).min(smallest);
        let for_data = volume_for(space.data_bytes.saturating_add(space.data_bytes / 4));
        Some([
            usual,
            smallest,
            for_quota,
            for_data.clamp(for_quota / 4, for_quota),
        ])
    }

    /// Returns a size with which as many of the waiting pods as possible get a volume.
    fn choose_size(&self, [preferred @ .., least]: [u64; 4]) -> Option<u64> {
        let supply = &self.observed.supply;
        let is_refused = |ordinal: &u32| {
            supply.refusals.contains_key(ordinal) && self.time_without_volume() >= PROVISIONER_WAIT
        };
        let waiting: Vec<u32> = (self.ordinals_without_volume())
            .filter(|it| self.claim(*it).is_none() || supply.pool.is_some() || is_refused(it))
            .collect();
        let known = self.notes.grown.fallback_bytes;
        if waiting.is_empty() {
            return known;
        }
        let mut counts = (1..=u32::try_from(waiting.len()).ok()?).rev();
        let room = counts.find_map(|count| self.room_for_claims(&waiting, count, least).ok())?;
        let refused = (waiting.iter().filter(|it| is_refused(it)))
            .filter_map(|it| Some(self.claim(*it)?.size.requested_bytes))
            .min();
        // A provisioner does not tell how much it has left, so each attempt is clearly smaller.
        let (room, last) = match refused {
            Some(bytes) => (room.min(bytes - bytes / 16), least),
            None => (room, round_down(room).max(least)),
        };
        // Each change recreates the StatefulSet, so the size does not follow the data closely.
        let known = known.filter(|it| *it >= least - least / 16);
        let mut sizes = known.into_iter().chain(preferred).chain([last]);
        sizes.find(|it| *it <= room).or(known).or(Some(least))
    }

    /// Tells healing from a scale-up, which can wait for volumes of the right size.
    fn has_lost_voter(&self) -> bool {
        // Recreating the StatefulSet hides the leader for a moment, which restarts the timers.
        let has_begun = self.notes.grown.fallback_bytes.is_some();
        let is_lost = |voter| self.is_dead(voter) || (has_begun && !self.is_heard(voter));
        let live: u32 = self.voters().map(|it| u32::from(!is_lost(it))).sum();
        let has_removed = self
            .leader
            .is_some_and(|it| !it.identity.removed.is_empty());
        live < self.spec.replicas
            && (!self.notes.replacements.is_empty()
                || (has_removed && live + 1 == self.spec.replicas)
                || live < self.voter_count())
    }

    fn restored_bytes(&self) -> Option<u64> {
        let note = self.notes.restore.as_ref().filter(|it| it.refounds())?;
        Some(note.room.data_bytes_max.unsigned_abs())
    }

    fn ordinals_without_volume(&self) -> impl Iterator<Item = u32> {
        (0..self.pods_requested()).filter(|at| self.claim(*at).is_none_or(|it| it.is_unused))
    }

    fn time_without_volume(&self) -> Duration {
        (self.notes.grown.lacking_since).map_or(Duration::ZERO, |since| self.time_since(since))
    }
}
