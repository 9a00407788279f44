//! What clients get from a cluster: why it refuses their writes, and who can serve their reads.

use crate::decision::Obstacle;
use crate::observed::{Alarm, Identity, MemoryPressure, Space};
use crate::view::ClusterView;

/// Why a cluster refuses writes although its members run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// `QuotaExceeded`, `DiskFull`, `MemoryFull` or `Corrupt`.
    pub obstacle: Obstacle,
    /// The cause. It has no numbers that change all the time.
    pub summary: String,
    /// What a user can do, with the commands.
    pub advice: String,
}

impl ClusterView<'_> {
    /// Returns why clients cannot write, apart from the lack of a leader.
    pub fn refusal(&self) -> Option<Refusal> {
        self.refusal_for_corruption()
            .or_else(|| self.refusal_for_disks())
            .or_else(|| self.refusal_for_quota())
            .or_else(|| self.refusal_for_memory())
    }

    /// Returns whether there is a [`Self::refusal`]. Its advice depends on the maintenance window, which depends on this.
    pub(crate) fn refuses_writes(&self) -> bool {
        self.is_corrupt()
            || self.full_disks().is_some()
            || self.space_at_quota().is_some()
            || self.full_memory().is_some()
    }

    /// Returns whether the node at this ordinal runs, and has data that clients may read.
    pub fn has_readable_data(&self, ordinal: u32) -> bool {
        let own = self.node(ordinal).and_then(|node| node.identity.as_ref());
        own.is_some_and(|own| {
            own.open
                && own.moved_from.is_none()
                && own.quarantined.is_none()
                && !self.is_left_behind(own)
                && own.own_record().is_some_and(|record| !record.is_learner)
                && !own.alarms.contains(&Alarm::Corrupt(Some(own.member_id)))
        })
    }

    /// Returns whether the alarm CORRUPT is active. No pod is ready then.
    pub(crate) fn is_corrupt(&self) -> bool {
        let is_corrupt = |alarm: &Alarm| matches!(alarm, Alarm::Corrupt(_));
        self.leader
            .is_some_and(|leader| leader.identity.alarms.iter().any(is_corrupt))
    }

    /// Returns whether the volume at this ordinal is full. A node also refuses data if the disks of
    /// others are, so free space tells them apart. A quota of the file system may leave much of it.
    pub fn has_full_disk(&self, ordinal: u32) -> bool {
        let is_low = |own: &Identity| {
            let disk = own.space.and_then(|space| space.disk);
            disk.is_some_and(|disk| disk.is_full && disk.free_bytes < disk.total_bytes / 4)
        };
        let knows_cause = self.identities().any(|(_, own)| is_low(own));
        let own = self.node(ordinal).and_then(|node| node.identity.as_ref());
        own.is_some_and(|own| is_low(own) || (own.refuses_data() && !knows_cause))
    }

    pub(crate) fn advise_growth(&self) -> String {
        if self.spec.growth.is_some() {
            let describe = self
                .spec
                .kubectl(&format!("describe raftcluster {}", self.spec.name));
            return match self.growth_warning() {
                Some((_, message)) => format!("Growth has stopped: {message}"),
                None => format!("The volumes grow up to spec.storage.maxSize; see {describe}."),
            };
        }
        format!(
            "Raise spec.storage.size with {}; the storage class must allow volumes to grow.",
            self.edit_command()
        )
    }

    fn refusal_for_corruption(&self) -> Option<Refusal> {
        let alarms = &self.leader.filter(|_| self.is_corrupt())?.identity.alarms;
        let disarm = self.etcdctl("alarm disarm");
        let differing = self
            .voters()
            .find(|voter| alarms.contains(&Alarm::Corrupt(Some(voter.member.id))));
        let (cause, advice) = match differing {
            Some(voter) => (
                format!("{voter} has data that differs from the majority"),
                format!(
                    "Replace it with {}. When it is removed, run {disarm}.",
                    self.replace_command(voter.ordinal)
                ),
            ),
            None if alarms.contains(&Alarm::Corrupt(None)) => (
                "no majority of the members has the same data".to_owned(),
                format!(
                    "Compare them with {}, replace those whose data is wrong, and run {disarm}.",
                    self.etcdctl("endpoint hashkv --cluster")
                ),
            ),
            None => (
                "the member whose data differed has been removed, but the alarm is not cleared \
                 automatically"
                    .to_owned(),
                format!("Run {disarm}."),
            ),
        };
        Some(Refusal {
            obstacle: Obstacle::Corrupt,
            summary: format!("all writes are refused because of the alarm CORRUPT: {cause}"),
            advice,
        })
    }

    /// Returns the pods with full volumes, if those stop all writes.
    fn full_disks(&self) -> Option<Vec<String>> {
        let voters = || self.notes.members.iter().filter(|note| !note.is_learner);
        let full: Vec<String> = voters()
            .filter(|note| self.has_full_disk(note.ordinal))
            .map(|note| self.spec.pod_name(note.ordinal))
            .collect();
        let stops_leader = self
            .leader
            .is_some_and(|leader| leader.identity.refuses_data());
        let stops_majority = !full.is_empty() && full.len() * 2 >= voters().count();
        (stops_leader || stops_majority).then_some(full)
    }

    fn refusal_for_disks(&self) -> Option<Refusal> {
        let full = self.full_disks()?;
        let names = if full.is_empty() {
            "a member".to_owned()
        } else {
            full.join(", ")
        };
        Some(Refusal {
            obstacle: Obstacle::DiskFull,
            summary: format!(
                "writes are refused because of the alarm NOSPACE: the volume of {names} is full"
            ),
            advice: self.advise_growth(),
        })
    }

    fn space_at_quota(&self) -> Option<Space> {
        let own = self.leader?.identity;
        let has_alarm = |member| own.alarms.contains(&Alarm::NoSpace(member));
        own.space
            .filter(|_| has_alarm(Some(own.member_id)) || has_alarm(None))
    }

    fn refusal_for_quota(&self) -> Option<Refusal> {
        let space = self.space_at_quota()?;
        let quota = space.quota_bytes;
        // The leader's own alarm begins at most a sixteenth below the quota.
        if space.data_bytes < quota / 2 {
            return Some(Refusal {
                obstacle: Obstacle::QuotaExceeded,
                summary:
                    "writes are refused because of the alarm NOSPACE, although the data is far \
                          below the quota"
                        .to_owned(),
                advice: format!(
                    "If a client has raised it, run {}.",
                    self.etcdctl("alarm disarm")
                ),
            });
        }
        let raise = if self.spec.growth.is_some_and(|growth| growth.raises_quota) {
            self.advise_growth()
        } else {
            let edit = self.edit_command();
            format!("Raise spec.storage.quota, and spec.storage.size if necessary, with {edit}.")
        };
        Some(Refusal {
            obstacle: Obstacle::QuotaExceeded,
            summary: format!(
                "writes are refused because of the alarm NOSPACE: the data has reached the quota \
                 of {}",
                format_bytes(quota)
            ),
            advice: format!(
                "{raise} Or delete keys, and compact to the current revision with {}.",
                self.etcdctl("compact REVISION")
            ),
        })
    }

    /// Each voter judges its own index, whose size differs slightly from the others'.
    fn full_memory(&self) -> Option<MemoryPressure> {
        let of_voter = |ordinal| {
            self.node(ordinal)?
                .identity
                .as_ref()?
                .space?
                .memory_pressure
        };
        let mut pressures = self.voters().filter_map(|voter| of_voter(voter.ordinal));
        pressures.find(|it| it.is_full && self.leader.is_some())
    }

    fn refusal_for_memory(&self) -> Option<Refusal> {
        let full = self.full_memory()?;
        let next = match self.leader?.identity.open {
            true => format!(
                "Or delete keys, and compact to the current revision with {}.",
                self.etcdctl("compact REVISION")
            ),
            false => "If an import has failed, repeat it afterwards.".to_owned(),
        };
        Some(Refusal {
            obstacle: Obstacle::MemoryFull,
            summary: format!(
                "new keys and leases are refused: a member has reached the memory limit of {}",
                format_bytes(full.limit_bytes)
            ),
            advice: format!(
                "Raise spec.resources.limits.memory with {}. {next}",
                self.edit_command()
            ),
        })
    }

    /// Returns an etcdctl command, with the command that prints its settings for this cluster.
    pub fn etcdctl(&self, arguments: &str) -> String {
        let env = self
            .spec
            .kubectl(&format!("raftery env {}", self.spec.name));
        format!("`etcdctl {arguments}` ({env} prints its settings)")
    }
}

/// Returns a size as Kubernetes writes it, rounded down to a tenth of its unit.
pub fn format_bytes(bytes: u64) -> String {
    let units = [(40, "Ti"), (30, "Gi"), (20, "Mi"), (10, "Ki")];
    let Some((shift, unit)) = units.into_iter().find(|(shift, _)| bytes >> shift > 0) else {
        return bytes.to_string();
    };
    match (bytes >> shift, ((bytes % (1 << shift)) * 10) >> shift) {
        (whole, 0) => format!("{whole}{unit}"),
        (whole, tenths) => format!("{whole}.{tenths}{unit}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_written_in_the_largest_unit() {
        let sizes = [8, 16 << 20, 3 << 29, u64::MAX].map(format_bytes);
        assert_eq!(sizes, ["8", "16Mi", "1.5Gi", "16777215.9Ti"]);
    }
}
