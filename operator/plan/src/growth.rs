//! Lets the volumes grow before they are full, and a default quota with them.
//!
//! Sizes double, because clouds allow only a few expansions of a volume a day. The quota follows
//! the volumes that members really have, so a volume that fails to grow never fills up. A node reads
//! its quota when it starts, so the quota only rises when the data needs it.

use std::time::Duration;

use crate::clients::format_bytes;
use crate::notes::Grown;
use crate::observed::{ClaimSize, Space};
use crate::spec::Growth;
use crate::view::ClusterView;

const MIB: u64 = 1 << 20;
/// A node makes its segments so small that a volume holds this many, from 1 MiB to 64 MiB each.
pub const SEGMENTS_PER_VOLUME: u64 = 32;
/// Segments that the log, the reserve and the store need beside the data.
const SEGMENTS_BESIDE_DATA: u64 = 10;
/// History fills any quota and takes memory, so a large volume is not handed out at once.
const QUOTA_PER_DATA_MAX: u64 = 8;
/// An expansion that takes longer is reported.
const EXPANSION_TIME: Duration = Duration::from_secs(600);

/// Returns how much data a volume holds. The file system takes up to a sixteenth of it, and the
/// store twice the size of its data. Default quotas are part of the template's hash, so a change of
/// this formula would restart the pods of existing clusters.
pub fn largest_quota(volume_bytes: u64) -> u64 {
    let segment_bytes = (volume_bytes / SEGMENTS_PER_VOLUME).clamp(MIB, 64 * MIB);
    (volume_bytes - volume_bytes / 16).saturating_sub(SEGMENTS_BESIDE_DATA * segment_bytes) / 2
}

/// Returns the smallest volume that holds this much data, in whole MiB.
pub fn volume_for(data_bytes: u64) -> u64 {
    let (mut low, mut high) = (2 * SEGMENTS_PER_VOLUME, u64::MAX / MIB);
    while low < high {
        let middle = low.midpoint(high);
        if largest_quota(middle * MIB) < data_bytes {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low * MIB
}

impl ClusterView<'_> {
    /// Returns whether the plan depends on [`crate::Observed::live_bytes`].
    pub fn wants_live_bytes(&self) -> bool {
        let room = self.smallest_volume().map_or(u64::MAX, largest_quota);
        self.spec.growth.is_some_and(|growth| growth.raises_quota)
            && (self.space()).is_some_and(|it| it.data_bytes > it.quota_bytes.min(room) / 2)
    }

    /// Returns why the cluster may run out of space in spite of `spec.storage.maxSize`: a reason for
    /// the condition `StorageFits`, and a message with the command.
    pub fn growth_warning(&self) -> Option<(&'static str, String)> {
        let (growth, grown, edit) = (self.spec.growth?, self.notes.grown, self.edit_command());
        if let Some(ordinal) = self.fixed_volume(growth) {
            let message = format!(
                "the storage class of PVC {} does not allow volume expansion, so \
                 spec.storage.maxSize has no effect. Set allowVolumeExpansion in the class if its \
                 driver supports that, or change spec.storage.storageClassName with {edit}.",
                self.spec.claim_name(ordinal)
            );
            return Some(("CannotGrow", message));
        }
        let waited = grown.expanding_since.map(|since| self.time_since(since));
        if let Some(ordinal) = self
            .expanding_volume()
            .filter(|_| waited >= Some(EXPANSION_TIME))
        {
            let claim = self.spec.claim_name(ordinal);
            let message = format!(
                "PVC {claim} has not been expanded to {}. Read its events with {}.",
                format_bytes(grown.requested_bytes?),
                self.spec.kubectl(&format!("describe pvc {claim}"))
            );
            return Some(("GrowthStuck", message));
        }
        let is_held_up = self.notes.failed_rollout.is_some() || self.lacks_slot();
        if growth.raises_quota && is_held_up && grown.quota_bytes > Some(self.space()?.quota_bytes)
        {
            let message = format!(
                "the quota cannot be raised to {} while another change of the pods has failed or \
                 is queued. Correct or undo that change with {edit}.",
                format_bytes(grown.quota_bytes?)
            );
            return Some(("QuotaPending", message));
        }
        let largest = growth.max_bytes.max(self.smallest_volume()?);
        self.is_tight(growth, largest).then(|| {
            let message = format!(
                "more than half of the usable space in volumes of {} is used, and they may not \
                 be expanded further. Delete keys, or raise spec.storage.maxSize with {edit}.",
                format_bytes(largest)
            );
            ("MaxSizeReached", message)
        })
    }

    pub(crate) fn refresh_growth(&mut self) {
        let known = self.notes.grown;
        let Some(growth) = self.spec.growth else {
            self.notes.grown = Grown {
                quota_bytes: known.quota_bytes,
                ..Grown::default()
            };
            return;
        };
        // The claims tell what lost notes had. The storage may give more than a claim asks for.
        let sizes = || self.volumes().map(|(_, size)| size);
        let reached = sizes().filter_map(|it| Some(it.capacity_bytes?.min(it.requested_bytes)));
        let asked = sizes()
            .map(|size| size.requested_bytes)
            .chain(known.requested_bytes);
        let requested = self.next_size(growth, asked.fold(growth.size_bytes, u64::max));
        let is_grown = |bytes: &u64| *bytes > growth.size_bytes;
        self.notes.grown = Grown {
            requested_bytes: Some(requested.min(growth.max_bytes)).filter(is_grown),
            reached_bytes: reached.chain(known.reached_bytes).max().filter(is_grown),
            quota_bytes: self.next_quota(growth).or(known.quota_bytes),
            expanding_since: None,
        };
        self.notes.grown.expanding_since =
            (self.expanding_volume()).map(|_| known.expanding_since.unwrap_or(self.now));
    }

    /// The data is compared with the size that was `asked` for, so a slow expansion causes no second one.
    fn next_size(&self, growth: Growth, asked: u64) -> u64 {
        let mut size = asked.max(self.smallest_volume().unwrap_or(0)).max(MIB);
        if self.fixed_volume(growth).is_some() || !self.is_tight(growth, size) {
            return asked;
        }
        while size < growth.max_bytes && self.is_tight(growth, size) {
            size = size.saturating_mul(2);
        }
        // A small last step would cost an expansion and a restart for little room.
        if size.saturating_add(size / 2) > growth.max_bytes {
            return growth.max_bytes;
        }
        size
    }

    fn next_quota(&self, growth: Growth) -> Option<u64> {
        let space = self.space().filter(|_| growth.raises_quota)?;
        let quota = space
            .quota_bytes
            .max(self.notes.grown.quota_bytes.unwrap_or(0));
        let data = self.lasting_bytes(space);
        let room = largest_quota(self.smallest_volume()?);
        let next = room.min(data.saturating_mul(QUOTA_PER_DATA_MAX)) / MIB * MIB;
        (data > quota / 2 && next > quota).then_some(next)
    }

    /// Returns whether the data takes half of what volumes of this size hold, or files two thirds of one.
    fn is_tight(&self, growth: Growth, volume_bytes: u64) -> bool {
        let room = largest_quota(volume_bytes);
        let has_much_data = self.space().is_some_and(|space| {
            if growth.raises_quota {
                self.lasting_bytes(space) > room / 2
            } else {
                space.data_bytes > room / 2 && space.quota_bytes > room
            }
        });
        let mut used = self.volumes().filter_map(|(ordinal, size)| {
            let disk = self.node(ordinal)?.identity.as_ref()?.space?.disk?;
            // A volume that is only a directory reports the whole disk that it shares.
            let is_own = disk.total_bytes <= size.capacity_bytes?;
            is_own.then(|| disk.total_bytes.saturating_sub(disk.free_bytes))
        });
        has_much_data || used.any(|bytes| bytes > volume_bytes / 3 * 2)
    }

    fn lasting_bytes(&self, space: Space) -> u64 {
        self.observed.live_bytes.unwrap_or(space.data_bytes)
    }

    /// Returns the time that a deadline adds for copying or hashing the data: a second for 10 MiB. The files may be
    /// twice as large and be read twice, with half of a rented volume's speed.
    pub(crate) fn time_for_data(&self) -> Duration {
        Duration::from_secs(self.space().map_or(0, |it| it.data_bytes / (10 << 20)))
    }

    fn space(&self) -> Option<Space> {
        self.leader?.identity.space
    }

    /// Returns `None` unless the volume of each member is known.
    fn smallest_volume(&self) -> Option<u64> {
        let members = self.members.iter().filter(|_| self.knows_members());
        let claims = members.map(|it| {
            self.claim(it.ordinal)
                .filter(|claim| claim.member == Some(it.member.id))
        });
        claims.map(|claim| claim?.size.capacity_bytes).min()?
    }

    fn fixed_volume(&self, growth: Growth) -> Option<u32> {
        let mut small = self.volumes_below(growth.max_bytes);
        small.find_map(|(ordinal, size)| size.is_fixed.then_some(ordinal))
    }

    fn expanding_volume(&self) -> Option<u32> {
        let (ordinal, _) = self
            .volumes_below(self.notes.grown.requested_bytes?)
            .next()?;
        Some(ordinal)
    }

    fn volumes_below(&self, bytes: u64) -> impl Iterator<Item = (u32, ClaimSize)> {
        (self.volumes()).filter(move |(_, size)| size.capacity_bytes.is_some_and(|it| it < bytes))
    }

    fn volumes(&self) -> impl Iterator<Item = (u32, ClaimSize)> {
        (self.marked_claims()).filter_map(|(ordinal, _)| Some((ordinal, self.claim(ordinal)?.size)))
    }
}
