//! Lets the volumes grow before they are full, and a default quota with them.
//!
//! Sizes double, because clouds allow only a few expansions of a volume a day. The quota follows
//! the volumes that members really have, so a volume that fails to grow never fills up. A node reads
//! its quota when it starts, so the quota only rises when the data needs it.
//!
//! Volumes never shrink, so they only take as much of a ResourceQuota as leaves room for a replacement.
//! A cluster can only use as much as its smallest volume holds, so an expansion of some members would gain nothing.

use std::time::Duration;

use crate::clients::format_bytes;
use crate::notes::Grown;
use crate::observed::{ClaimSize, Space};
use crate::spec::Growth;
use crate::supply::Expansion;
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

/// Rounds a size that a limit dictates. Cloud block storage comes in whole GiB.
pub(crate) fn round_down(bytes: u64) -> u64 {
    let unit = if bytes >= 4096 * MIB { 1024 * MIB } else { MIB };
    bytes / unit * unit
}

impl ClusterView<'_> {
    /// Returns whether the plan would expand a volume under the limits that were observed.
    pub fn expands_volumes(&self) -> bool {
        self.spec.growth.is_some_and(|growth| {
            let size = self.granted_size(growth);
            self.has_request_below(size) && size <= self.allowed_size()
        })
    }

    /// Returns whether the plan depends on [`crate::Observed::live_bytes`].
    pub fn wants_live_bytes(&self) -> bool {
        let room = self.smallest_volume().map_or(u64::MAX, largest_quota);
        self.spec.growth.is_some_and(|growth| growth.raises_quota)
            && (self.space()).is_some_and(|it| it.data_bytes > it.quota_bytes.min(room) / 2)
    }

    /// Returns why the cluster may run out of space in spite of `spec.storage.maxSize`: a reason for
    /// the condition `StorageFits`, and a message with the command.
    pub fn growth_warning(&self) -> Option<(&'static str, String)> {
        let Some(growth) = self.spec.growth else {
            return self.report_stuck_expansion();
        };
        let (grown, edit) = (self.notes.grown, self.edit_command());
        if let Some(ordinal) = self.fixed_volume(growth) {
            let message = format!(
                "the storage class of PVC {} does not allow volume expansion, so \
                 spec.storage.maxSize has no effect. Set allowVolumeExpansion in the class if its \
                 driver supports that, or change spec.storage.storageClassName with {edit}.",
                self.spec.claim_name(ordinal)
            );
            return Some(("CannotGrow", message));
        }
        if let Some(warning) = self
            .report_resource_quota(growth)
            .or_else(|| self.report_stuck_expansion())
        {
            return Some(warning);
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

    fn report_resource_quota(&self, growth: Growth) -> Option<(&'static str, String)> {
        let (affordable, limit) = self.affordable_size()?;
        let wanted = self
            .next_size(growth, self.asked_size(growth))
            .min(growth.max_bytes);
        (wanted > affordable && self.has_request_below(wanted)).then(|| {
            let message = format!(
                "the volumes are not expanded to {}, because ResourceQuota {} only has room for \
                 all members and one replacement at {} each. {}",
                format_bytes(wanted),
                limit.quota,
                format_bytes(affordable),
                self.advise_quota(limit)
            );
            ("ResourceQuotaReached", message)
        })
    }

    fn report_stuck_expansion(&self) -> Option<(&'static str, String)> {
        let waited = self.time_since(self.notes.grown.expanding_since?);
        let (ordinal, bytes) = self
            .expanding_volume()
            .filter(|_| waited >= EXPANSION_TIME)?;
        let cause = match self.observed.supply.expansions.get(&ordinal) {
            Some(Expansion {
                error: Some(error), ..
            }) => format!(": {}", error.trim_end_matches('.')),
            Some(Expansion {
                pending_since: Some(_),
                ..
            }) => {
                ": it has the condition FileSystemResizePending, so its pod must restart".to_owned()
            }
            Some(_) | None => String::new(),
        };
        let claim = self.spec.claim_name(ordinal);
        let message = format!(
            "PVC {claim} has not been expanded to {}{cause}. Read its events with {}.",
            format_bytes(bytes),
            self.spec.kubectl(&format!("describe pvc {claim}"))
        );
        Some(("GrowthStuck", message))
    }

    pub(crate) fn refresh_growth(&mut self) {
        let known = self.notes.grown;
        self.notes.grown = match self.spec.growth {
            Some(growth) => self.next_notes(growth),
            None => Grown {
                requested_bytes: None,
                reached_bytes: None,
                is_held: false,
                ..known
            },
        };
        self.notes.grown.expanding_since =
            (self.expanding_volume()).map(|_| known.expanding_since.unwrap_or(self.now));
    }

    fn next_notes(&self, growth: Growth) -> Grown {
        let (known, requested) = (self.notes.grown, self.granted_size(growth));
        // The claims tell what lost notes had. The storage may give more than a claim asks for.
        let reached = self
            .volumes()
            .filter_map(|(_, it)| Some(it.capacity_bytes?.min(it.requested_bytes)));
        let is_grown = |bytes: &u64| *bytes > growth.size_bytes;
        Grown {
            requested_bytes: Some(requested).filter(is_grown),
            reached_bytes: reached.chain(known.reached_bytes).max().filter(is_grown),
            quota_bytes: self.next_quota(growth).or(known.quota_bytes),
            is_held: requested > self.allowed_size() && self.has_request_below(requested),
            ..known
        }
    }

    /// Returns the next size, or the part of it that is allowed if that is worth an expansion.
    fn granted_size(&self, growth: Growth) -> u64 {
        let asked = self.asked_size(growth);
        let wanted = self.next_size(growth, asked).min(growth.max_bytes);
        match self.allowed_size() {
            allowed if allowed >= wanted => wanted,
            allowed if round_down(allowed) >= asked.saturating_add(asked / 4) => {
                round_down(allowed)
            }
            _ => asked.min(wanted),
        }
    }

    fn allowed_size(&self) -> u64 {
        if self.observed.supply.is_contended {
            return 0;
        }
        self.affordable_size().map_or(u64::MAX, |(bytes, _)| bytes)
    }

    fn asked_size(&self, growth: Growth) -> u64 {
        let requests = self.volumes().map(|(_, size)| size.requested_bytes);
        requests
            .chain(self.notes.grown.requested_bytes)
            .fold(growth.size_bytes, u64::max)
    }

    /// Claims without a member count too, because they are expanded like the others.
    fn has_request_below(&self, bytes: u64) -> bool {
        let claims = self.observed.ordinals.values().flat_map(|it| &it.claim);
        claims.map(|it| it.size).any(|size| {
            !size.is_fixed
                && size
                    .capacity_bytes
                    .is_some_and(|it| it.max(size.requested_bytes) < bytes)
        })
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

    pub(crate) fn space(&self) -> Option<Space> {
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

    /// Returns a volume that is smaller than it should be, and the size that it should have.
    fn expanding_volume(&self) -> Option<(u32, u64)> {
        self.volumes().find_map(|(ordinal, size)| {
            let bytes = self
                .notes
                .grown
                .expansion_bytes()
                .unwrap_or(size.requested_bytes);
            (size.capacity_bytes? < bytes).then_some((ordinal, bytes))
        })
    }

    fn volumes_below(&self, bytes: u64) -> impl Iterator<Item = (u32, ClaimSize)> {
        (self.volumes()).filter(move |(_, size)| size.capacity_bytes.is_some_and(|it| it < bytes))
    }

    fn volumes(&self) -> impl Iterator<Item = (u32, ClaimSize)> {
        (self.marked_claims()).filter_map(|(ordinal, _)| Some((ordinal, self.claim(ordinal)?.size)))
    }
}
