//! The division of a member's memory limit.
//!
//! ```text
//! limit = stored state + the rest of the process + headroom + clients
//! ```
//!
//! The stored state comes first, because a member must apply every committed entry. The buffers live on the headroom.
//! Clients get what is left.

use crate::stored_memory::Growth;

const MIB: u64 = 1 << 20;
/// What the stored state always leaves for an idle process: [`MemoryShares::UNCOUNTED_BYTES_MIN`] and a few clients.
const IDLE_BYTES: u64 = MemoryShares::UNCOUNTED_BYTES_MIN + 4 * MIB;
/// The reserves of clients and the allocator's waste take 1/32 of the limit, up to this.
const RESERVE_BYTES_MAX: u64 = 128 * MIB;
/// The log and the buffers take 1/8 of the limit under load, up to this.
const WORKING_BYTES_MAX: u64 = 192 * MIB;
/// From this limit on, the default sizes of the buffers fit.
const AMPLE_LIMIT_BYTES: u64 = 2 << 30;
/// Below this limit, there is no room for the memory that is freed within a second, which is up to 200 MiB.
const TIGHT_LIMIT_BYTES: u64 = 1 << 30;
/// A delete of all keys takes up to 1/5 of the limit. More than this is not kept free for it.
const DELETE_BYTES_MAX: u64 = 48 * MIB;
/// A hash or a snapshot of a full store takes about this fraction (1/48) of the limit.
const HASH_FRACTION: u64 = 48;
/// The log's buffers stop shrinking below a limit of 128 MiB, and an import fills them.
const IMPORT_BYTES_MIN: u64 = 12 * MIB;

/// The sizes that follow from a memory limit, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryShares {
    limit: u64,
}

impl MemoryShares {
    /// The least that is set aside for memory that nobody counts: stacks, buffers, the log, and the allocator's waste.
    pub const UNCOUNTED_BYTES_MIN: u64 = 16 * MIB;

    /// Divides a limit. `u64::MAX` stands for none.
    #[must_use]
    pub fn of(limit: u64) -> Self {
        Self { limit }
    }

    /// Returns the size of the stored state from which on such writes are refused.
    #[must_use]
    pub fn stored_max(self, growth: Growth) -> u64 {
        let limit = self.limit;
        let reserve = IDLE_BYTES + self.reserve();
        let highest = limit.saturating_sub(reserve).max(limit / 2);
        let room = ((limit / 8).min(WORKING_BYTES_MAX))
            .max((limit / 5).min(DELETE_BYTES_MAX))
            .max(limit / HASH_FRACTION);
        match growth {
            Growth::Create => highest - room,
            Growth::Overwrite => highest - room / 3 * 2,
            Growth::Import => highest - (room / 2).max(IMPORT_BYTES_MIN).min(room),
            Growth::Cleanup => highest,
        }
    }

    /// Returns the measured free memory that such writes must leave. Clients give way before any write is held back.
    #[must_use]
    pub fn free_min(self, growth: Growth) -> u64 {
        let eighths = match growth {
            Growth::Create => 5,
            Growth::Overwrite | Growth::Import => 4,
            Growth::Cleanup => 1,
        };
        self.margin() / 8 * eighths
    }

    /// Returns true if the state should be moved into new allocations. It has `freed` so much since the last time, and
    /// the process has so much that is `uncounted`. The gaps are part of both.
    #[must_use]
    pub fn is_fragmented(self, freed: u64, uncounted: u64) -> bool {
        freed.min(uncounted.saturating_sub(Self::UNCOUNTED_BYTES_MIN)) > self.reserve()
    }

    /// Returns what clients may have beside the `used` memory. The headroom stays free for replicating and applying
    /// entries.
    #[must_use]
    pub fn for_clients(self, used: u64) -> u64 {
        let free = self.limit.saturating_sub(used);
        let headroom = (16 * MIB + self.limit / 8).min(free / 2);
        free.saturating_sub(headroom).min(self.before_kill(used))
    }

    /// Returns the most that clients may keep beside the `used` memory. The rest covers what the member allocates until
    /// the next measurement, and until closed connections have freed their memory.
    #[must_use]
    pub fn before_kill(self, used: u64) -> u64 {
        (self.limit.saturating_sub(used)).saturating_sub(self.margin())
    }

    /// Returns the size of the store's buffer and of each window of the log; `None` if their defaults fit. A single entry
    /// always passes, however large it is.
    #[must_use]
    pub fn buffer_bytes(self) -> Option<usize> {
        (self.limit < AMPLE_LIMIT_BYTES).then(|| (self.limit / 64).max(2 * MIB) as usize)
    }

    /// Returns the largest segment; `None` if any fits. A start reads a whole segment of the log, and holds the entries
    /// of up to two before it opens the store.
    #[must_use]
    pub fn segment_bytes_max(self) -> Option<u64> {
        (self.limit < AMPLE_LIMIT_BYTES).then(|| (self.limit / 8 / MIB).max(8) * MIB)
    }

    /// Returns the largest index that may stay in memory while that of a snapshot is built. The buffers are empty
    /// meanwhile, so it can have their room.
    #[must_use]
    pub fn old_index_max(self) -> u64 {
        self.limit / 8
    }

    /// Returns the size of the large writes under way. Each has copies in the log and on the way to other members.
    #[must_use]
    pub fn large_writes_max(self) -> u64 {
        self.limit / 80
    }

    /// Returns the size of an import's steps under way. Each is in memory at a multiple of its size.
    #[must_use]
    pub fn import_steps_max(self) -> u64 {
        self.limit / 256
    }

    /// Returns true if the allocator must return freed memory at once.
    #[must_use]
    pub fn is_tight(self) -> bool {
        self.limit < TIGHT_LIMIT_BYTES
    }

    fn reserve(self) -> u64 {
        (self.limit / 32).min(RESERVE_BYTES_MAX)
    }

    fn margin(self) -> u64 {
        (self.limit / 8).min(32 * MIB + self.limit / 128)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROWTHS: [Growth; 4] = [
        Growth::Create,
        Growth::Overwrite,
        Growth::Import,
        Growth::Cleanup,
    ];

    fn limits() -> impl Iterator<Item = u64> {
        (64..=64 << 10).map(|mib| mib * MIB)
    }

    #[test]
    fn a_higher_limit_lowers_no_threshold() {
        for limit in limits() {
            let [lower, higher] = [limit, limit + MIB].map(MemoryShares::of);
            for growth in GROWTHS {
                assert!(lower.stored_max(growth) <= higher.stored_max(growth));
            }
        }
    }

    #[test]
    fn a_full_store_leaves_room_for_the_buffers() {
        for limit in limits() {
            let shares = MemoryShares::of(limit);
            let buffers = (shares.buffer_bytes()).map_or(WORKING_BYTES_MAX, |it| 8 * it as u64);
            let used = shares.stored_max(Growth::Create) + MemoryShares::UNCOUNTED_BYTES_MIN;
            assert!(used + buffers <= limit, "{limit}");
        }
    }

    #[test]
    fn tolerated_gaps_hold_back_no_write_that_fits() {
        for limit in limits() {
            let shares = MemoryShares::of(limit);
            let uncounted = MemoryShares::UNCOUNTED_BYTES_MIN + shares.reserve();
            assert!(!shares.is_fragmented(limit, uncounted) && !shares.is_fragmented(0, limit));
            assert!(shares.is_fragmented(limit, uncounted + 1));
            for growth in [Growth::Create, Growth::Overwrite] {
                let used = shares.stored_max(growth) + uncounted;
                assert!(used + shares.free_min(growth) <= limit, "{limit}");
            }
        }
    }

    #[test]
    fn clients_leave_a_margin_beside_any_store() {
        for limit in limits() {
            let shares = MemoryShares::of(limit);
            for tenths in 0..=10 {
                let stored = shares.stored_max(Growth::Create) / 10 * tenths;
                let used = stored + MemoryShares::UNCOUNTED_BYTES_MIN;
                let (new, kept) = (shares.for_clients(used), shares.before_kill(used));
                assert!(0 < new && new <= kept, "{limit} {tenths}");
                assert!(used + kept + 8 * MIB <= limit, "{limit} {tenths}");
            }
        }
    }
}
