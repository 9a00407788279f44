//! Decides how much memory clients may have. A plain value; see ADR 61 and [`MemoryShares`].

use std::time::Duration;

use raftery_config::POOL_MEMORY_BYTES_MIN;
use raftery_state::MemoryShares;

use super::uses::{MemoryUse, RESERVE_PARTS};
use crate::limits::pool::{STALL_BESIDE_OTHERS_MAX, Sizes};

const MIB: u64 = 1 << 20;
const OTHER_BYTES_MIN: u64 = MemoryShares::UNCOUNTED_BYTES_MIN;
/// The budget after the limit was lifted. It is about the sum of the pools of a member that never had one.
const LIFTED_BYTES: u64 = 4_096 * MIB;
/// Closing the last connections would save little, and cut off the clients that delete keys.
pub(super) const KEPT_BYTES_MIN: u64 = 6 * MIB;
/// But each can pin whole pages of the allocator. So fewer are kept once the process has been critical for this time.
const PINNED_AFTER: Duration = Duration::from_secs(1);
const PINNED_BYTES_MAX: u64 = MIB / 2;
/// The reserves follow the clients' memory within these bounds.
const RESERVE_BASE_BYTES: [u64; 2] = [128 * MIB, 1_024 * MIB];
/// The reserve of root, the backup and monitoring, out of [`RESERVE_PARTS`].
const PRIVILEGED_PARTS: u64 = 4;
/// Uncounted memory turns from a peak into a lasting loss at the rate of the whole limit in this time.
const SETTLING_TIME: Duration = Duration::from_secs(120);

/// A client that reads keeps the member waiting for shorter times.
pub(super) const STALL_MIN: Duration = Duration::from_millis(250);

/// The memory that a member uses at one moment.
#[derive(Clone, Copy, Debug)]
pub(in crate::limits) struct Usage {
    /// The index, leases and other replicated state.
    pub(in crate::limits) stored: u64,
    /// The memory that the pools have granted.
    pub(in crate::limits) clients: u64,
    /// The anonymous memory of the process, and the kernel's memory for it.
    pub(in crate::limits) process: u64,
}

/// Invariant: `OTHER_BYTES_MIN <= lasting_other <= other`.
#[derive(Clone, Debug)]
pub(in crate::limits) struct Budget {
    /// The container's limit.
    limit: Option<u64>,
    /// The value of `--pool-memory-bytes`.
    flag: u64,
    /// The budget for clients while the store is empty.
    pub(super) total: u64,
    stored: u64,
    /// Memory that nobody counts.
    other: u64,
    /// The part of it that is no passing peak.
    lasting_other: u64,
    /// For how long the process has had less than half of its margin below the limit.
    critical_for: Option<Duration>,
}

impl Budget {
    /// Returns `None` if nothing limits the memory. `flag` is the value of `--pool-memory-bytes`.
    pub(in crate::limits) fn new(limit: Option<u64>, flag: u64) -> Option<Self> {
        let mut budget = Self {
            limit,
            flag,
            total: Some(flag).filter(|bytes| *bytes > 0).or(limit)?,
            stored: 0,
            other: OTHER_BYTES_MIN,
            lasting_other: OTHER_BYTES_MIN,
            critical_for: None,
        };
        budget.total = budget.for_clients();
        Some(budget)
    }

    pub(in crate::limits) fn set_limit(&mut self, limit: Option<u64>) {
        self.limit = limit;
        self.total =
            Self::new(limit, self.flag).map_or(self.total.max(LIFTED_BYTES), |it| it.total);
    }

    /// Takes a measurement, `elapsed` after the previous one.
    pub(in crate::limits) fn observe(&mut self, usage: Usage, elapsed: Duration) {
        self.stored = usage.stored;
        self.other =
            (usage.process.saturating_sub(usage.stored + usage.clients)).max(OTHER_BYTES_MIN);
        let per_milli = self.limit.unwrap_or(0) / SETTLING_TIME.as_millis() as u64;
        let settled = per_milli * elapsed.min(SETTLING_TIME).as_millis() as u64;
        self.lasting_other = self.other.min(self.lasting_other + settled);
        let is_critical = matches!(self.shortage(usage.process), Some((_, STALL_MIN)));
        let time = self.critical_for.map_or(Duration::ZERO, |it| it + elapsed);
        self.critical_for = is_critical.then_some(time);
    }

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
        if self.critical_for >= Some(PINNED_AFTER) && self.lasting_other > 2 * OTHER_BYTES_MIN {
            return PINNED_BYTES_MAX;
        }
        self.limit.map_or(u64::MAX, |limit| {
            let before_kill = MemoryShares::of(limit).before_kill(self.stored + self.other);
            let sizes = self.sizes();
            let lendable = sizes.common.saturating_sub(sizes.withheld);
            self.beside(self.lasting_other)
                .min(before_kill)
                .max(lendable)
                .max(KEPT_BYTES_MIN)
        })
    }

    /// Returns by how much a `process` is too close to the limit, and after how long a stall a client must then give way.
    pub(in crate::limits) fn shortage(&self, process: u64) -> Option<(u64, Duration)> {
        let limit = self.limit?;
        let safe = MemoryShares::of(limit).before_kill(0);
        let excess = process.checked_sub(safe)?;
        Some(match excess > (limit - safe) / 2 {
            true => (excess, STALL_MIN),
            false => (excess, STALL_BESIDE_OTHERS_MAX),
        })
    }

    fn beside(&self, other: u64) -> u64 {
        let within_limit = self.limit.map_or(u64::MAX, |limit| {
            MemoryShares::of(limit).for_clients(self.stored + other)
        });
        within_limit.min(self.total).max(POOL_MEMORY_BYTES_MIN)
    }
}
