//! Decides how much memory clients may have. A plain value; see ADR 61.
//!
//! ```text
//! limit = stored state + the rest of the process + headroom + clients
//! ```

use std::time::Duration;

use raftery_config::POOL_MEMORY_BYTES_MIN;

use super::uses::{MemoryUse, RESERVE_PARTS};
use crate::limits::pool::Sizes;

const MIB: u64 = 1 << 20;
/// The least that is set aside for memory that nobody counts: stacks, buffers, the log, and the allocator's waste.
const OTHER_BYTES_MIN: u64 = 16 * MIB;
/// Closing the last connections would save little, and cut off the clients that delete keys.
const KEPT_BYTES_MIN: u64 = 6 * MIB;
/// The reserves follow the clients' memory within these bounds.
const RESERVE_BASE_BYTES: [u64; 2] = [128 * MIB, 1_024 * MIB];
/// The reserve of root, the backup and monitoring, out of [`RESERVE_PARTS`].
const PRIVILEGED_PARTS: u64 = 4;
/// Uncounted memory turns from a peak into a lasting loss at the rate of the whole limit in this time.
const SETTLING_TIME: Duration = Duration::from_secs(120);

/// The memory that a member uses at one moment.
#[derive(Clone, Copy, Debug)]
pub(in crate::limits) struct Usage {
    /// The index, leases and other replicated state.
    pub(in crate::limits) stored: u64,
    /// The memory that the pools have granted.
    pub(in crate::limits) clients: u64,
    /// The anonymous memory of the process, as the kernel reports it.
    pub(in crate::limits) process: u64,
}

/// Invariant: `OTHER_BYTES_MIN <= lasting_other <= other`.
#[derive(Clone, Debug)]
pub(in crate::limits) struct Budget {
    /// The container's limit.
    limit: Option<u64>,
    /// The budget for clients while the store is empty.
    pub(super) total: u64,
    stored: u64,
    /// Memory that nobody counts.
    other: u64,
    /// The part of it that is no passing peak.
    lasting_other: u64,
}

impl Budget {
    /// Returns `None` if nothing limits the memory. `flag` is the value of `--pool-memory-bytes`.
    pub(in crate::limits) fn new(limit: Option<u64>, flag: u64) -> Option<Self> {
        let mut budget = Self {
            limit,
            total: Some(flag).filter(|bytes| *bytes > 0).or(limit)?,
            stored: 0,
            other: OTHER_BYTES_MIN,
            lasting_other: OTHER_BYTES_MIN,
        };
        budget.total = budget.for_clients();
        Some(budget)
    }

    /// Takes a measurement, `elapsed` after the previous one.
    pub(in crate::limits) fn observe(&mut self, usage: Usage, elapsed: Duration) {
        self.stored = usage.stored;
        self.other =
            (usage.process.saturating_sub(usage.stored + usage.clients)).max(OTHER_BYTES_MIN);
        let per_milli = self.limit.unwrap_or(0) / SETTLING_TIME.as_millis() as u64;
        let settled = per_milli * elapsed.min(SETTLING_TIME).as_millis() as u64;
        self.lasting_other = self.other.min(self.lasting_other + settled);
    }

    /// Returns what clients may have now.
    pub(in crate::limits) fn for_clients(&self) -> u64 {
        self.beside(self.other)
    }

    pub(in crate::limits) fn sizes(&self) -> Sizes {
        let (bytes, [min, max]) = (self.beside(self.lasting_other), RESERVE_BASE_BYTES);
        let part = bytes.clamp(min.min(self.total), max) / RESERVE_PARTS;
        let uses = MemoryUse::ALL.map(|it| (it.rules().ceiling, it.rules().reserve_parts * part));
        let privileged = PRIVILEGED_PARTS * part;
        Sizes {
            common: bytes.saturating_sub(privileged + uses.iter().map(|it| it.1).sum::<u64>()),
            withheld: bytes - self.for_clients(),
            privileged,
            uses: uses.into(),
        }
    }

    /// Returns how much open connections, streams and watchers may keep of what they have borrowed. This is more than
    /// new ones may borrow. A peak of uncounted memory lowers it only if it nearly reaches the limit.
    pub(in crate::limits) fn kept_max(&self) -> u64 {
        self.limit.map_or(u64::MAX, |limit| {
            let before_kill = limit.saturating_sub(self.stored + self.other + headroom_min(limit));
            let sizes = self.sizes();
            let lendable = sizes.common.saturating_sub(sizes.withheld);
            self.beside(self.lasting_other)
                .min(before_kill)
                .max(lendable)
                .max(KEPT_BYTES_MIN)
        })
    }

    fn beside(&self, other: u64) -> u64 {
        let within_limit = self.limit.map_or(u64::MAX, |limit| {
            let free = limit.saturating_sub(self.stored + other);
            free.saturating_sub(headroom(limit, free))
        });
        within_limit.min(self.total).max(POOL_MEMORY_BYTES_MIN)
    }
}

/// Returns the part of the `free` memory that stays free for replicating and applying entries.
fn headroom(limit: u64, free: u64) -> u64 {
    (16 * MIB + limit / 8)
        .min(free / 2)
        .max(headroom_min(limit))
}

/// Covers what the member allocates until the next measurement, and until closed connections have freed their memory.
fn headroom_min(limit: u64) -> u64 {
    (limit / 8).min(32 * MIB + limit / 128)
}
