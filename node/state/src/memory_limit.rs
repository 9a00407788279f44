//! Decides by the memory of the stored state which writes are refused, and when history is compacted.
//!
//! ```text
//! 0 ──── half: compact ──── new keys ── overwrites ── imports ──── deletes ──── limit
//!                           └──────────── working memory ────────────┘  └ idle process and reserves
//! ```
//!
//! All members hold the same index, so the kernel would kill all of them together, and again at each start. The memory
//! of clients doesn't count here, or lists would cause compactions, which cause more lists. Overwrites are accepted for
//! longer than new keys, because Kubernetes updates objects in order to delete them, and writes `compact_rev_key` in
//! order to compact. No alarm is raised: NOSPACE fails health checks, and tells people and tools to look at the disk.
//!
//! These thresholds assume that the rest of a process is small. Where a voter measures otherwise, they move down.

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_raft::{Instant, MemberId, Membership};

use crate::import::{ImportError, ImportSource};
use crate::memory_shares::MemoryShares;
use crate::stored_memory::{Growth, MemoryNeed, StoredMemory};

/// A compaction must free this fraction (1/20) of the limit: a tenth of the size at which it is due.
const COMPACTION_FRACTION: u64 = 20;
/// After a compaction, one write is admitted for so many bytes of the limit.
const BYTES_PER_GRACE_WRITE: u64 = 32 << 10;
/// A member's writes in flight may take this fraction (1/8) of the free memory, since the others also admit writes.
const IN_FLIGHT_FRACTION: u64 = 8;
/// The limit of an unreachable voter counts for so long, which covers a restart.
const ABSENCE_MAX: Duration = Duration::from_secs(60);

/// The lowest memory limit among the voters, and the sizes that follow from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryLimit {
    /// The limit of the container.
    pub bytes: u64,
    /// Whether the leader compacts history to free memory.
    pub compacts: bool,
}

/// The result of the memory check for a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryVerdict {
    /// It is proposed.
    Admit,
    /// It waits for a compaction, or for the writes in flight.
    Wait,
    /// The state is too large.
    Full,
    /// It deletes too many keys at once.
    DeletesTooMuch,
    /// The state is small enough, but the process of a voter has too little memory left.
    ProcessFull,
}

impl MemoryLimit {
    /// Returns the size of the state from which on such writes are refused.
    #[must_use]
    pub fn bytes_max(self, growth: Growth) -> u64 {
        MemoryShares::of(self.bytes).stored_max(growth)
    }

    /// Decides about a write. `in_flight_bytes` is the need of those that this member has admitted, but not applied.
    #[must_use]
    pub fn judge(
        self,
        stored: StoredMemory,
        in_flight_bytes: u64,
        need: MemoryNeed,
    ) -> MemoryVerdict {
        self.judge_by(
            |growth| self.bytes_max(growth),
            stored,
            in_flight_bytes,
            need,
        )
    }

    /// Like [`MemoryLimit::judge`], if the fullest process of a voter has `free_bytes` left.
    #[must_use]
    pub fn judge_measured(
        self,
        free_bytes: u64,
        stored: StoredMemory,
        in_flight_bytes: u64,
        need: MemoryNeed,
    ) -> MemoryVerdict {
        let capacity = stored.bytes.saturating_add(free_bytes);
        let max = |growth| match growth {
            // A refusal would end the import, whose size was checked beforehand.
            Growth::Import => self.bytes_max(growth),
            Growth::Create | Growth::Overwrite | Growth::Cleanup => {
                let kept_free = MemoryShares::of(self.bytes).free_min(growth);
                (self.bytes_max(growth)).min(capacity.saturating_sub(kept_free))
            }
        };
        match self.judge_by(max, stored, in_flight_bytes, need) {
            verdict @ (MemoryVerdict::Admit | MemoryVerdict::Wait) => verdict,
            _ => match self.judge(stored, 0, need) {
                MemoryVerdict::Admit | MemoryVerdict::Wait => MemoryVerdict::ProcessFull,
                refusal => refusal,
            },
        }
    }

    /// Returns true if new keys and leases are refused.
    #[must_use]
    pub fn is_full(self, stored: StoredMemory) -> bool {
        self.judge(stored, 0, MemoryNeed::CREATE) == MemoryVerdict::Full
    }

    /// Returns true if users should act before keys are refused. The alert `RafteryMemoryNearlyFull` has the same rule.
    #[must_use]
    pub fn is_nearly_full(self, stored: StoredMemory) -> bool {
        let max = self.bytes_max(Growth::Create);
        stored.live_bytes > max / 4 * 3 || stored.bytes > max / 10 * 9
    }

    /// Returns how much memory the leader should free now: that of the older half of the history.
    #[must_use]
    pub fn bytes_to_free(self, stored: StoredMemory) -> Option<u64> {
        let half = stored.bytes.saturating_sub(stored.live_bytes) / 2;
        let is_due = stored.bytes >= (self.bytes / 2).min(self.bytes_max(Growth::Create))
            && half >= self.bytes / COMPACTION_FRACTION;
        let is_possible = self.compacts && !stored.is_sweeping && stored.uncompacted_writes > 0;
        (is_due && is_possible).then_some(half)
    }

    /// Returns true if a member with this limit must sweep before it applies more entries. The member that has admitted
    /// them may have swept already.
    #[must_use]
    pub fn awaits_sweep(self, stored: StoredMemory) -> bool {
        stored.is_sweeping && stored.bytes >= self.bytes_max(Growth::Create)
    }

    /// Checks before an import that it may fit.
    ///
    /// # Errors
    /// [`ImportError::NoMemory`].
    pub fn check_import(self, source: &ImportSource) -> Result<(), ImportError> {
        let fits = source.memory_bytes_min() <= self.bytes_max(Growth::Import);
        fits.then_some(()).ok_or(ImportError::NoMemory(self.bytes))
    }

    /// `max` returns the size of the state from which on a kind of write is refused.
    fn judge_by(
        self,
        max: impl Fn(Growth) -> u64,
        stored: StoredMemory,
        in_flight_bytes: u64,
        need: MemoryNeed,
    ) -> MemoryVerdict {
        let (max, highest) = (max(need.growth), max(Growth::Cleanup));
        let refusal = if !self.has_room(stored, need.growth, max, highest) {
            MemoryVerdict::Full
        } else if need.range_bytes > highest.saturating_sub(stored.bytes).max(self.bytes / 256) {
            MemoryVerdict::DeletesTooMuch
        } else {
            let share = max.saturating_sub(stored.bytes) / IN_FLIGHT_FRACTION + self.bytes / 1_024;
            return match in_flight_bytes <= share {
                true => MemoryVerdict::Admit,
                false => MemoryVerdict::Wait,
            };
        };
        let may_shrink = stored.is_sweeping || self.bytes_to_free(stored).is_some();
        match may_shrink && stored.live_bytes < max {
            true => MemoryVerdict::Wait,
            false => refusal,
        }
    }

    /// A compaction keeps the tombstones of its own revision. Only a later write lets the next one free them, so some
    /// writes pass after each compaction, however large the history still is.
    fn has_room(self, stored: StoredMemory, growth: Growth, max: u64, highest: u64) -> bool {
        let has_grace = stored.uncompacted_writes <= self.bytes / BYTES_PER_GRACE_WRITE;
        stored.bytes < max
            || match growth {
                Growth::Create => {
                    let is_safe = stored.bytes < highest || stored.uncompacted_writes == 0;
                    has_grace && is_safe && stored.live_bytes < max
                }
                Growth::Overwrite | Growth::Cleanup => has_grace,
                Growth::Import => false,
            }
    }
}

/// The memory limits that the voters have reported lately.
#[derive(Debug, Default)]
pub struct VoterLimits(BTreeMap<MemberId, (u64, Instant)>);

impl VoterLimits {
    /// Returns the lowest limit and its voter. `reported` returns `None` for an unreachable member, and 0 for one
    /// without a limit. A voter that stays away must not stop the writes of the others.
    pub fn lowest(
        &mut self,
        now: Instant,
        membership: &Membership,
        reported: impl Fn(MemberId) -> Option<u64>,
    ) -> Option<(u64, MemberId)> {
        let seen = |id| Some((id, (reported(id)?, now)));
        self.0.extend(membership.members().filter_map(seen));
        self.0.retain(|id, (bytes, at)| {
            *bytes > 0 && membership.is_voter(*id) && now.since(*at) <= ABSENCE_MAX
        });
        self.0.iter().map(|(id, (bytes, _))| (*bytes, *id)).min()
    }
}

#[cfg(test)]
#[path = "memory_limit_test.rs"]
mod tests;
