//! The memory of the stored state, and of the process. Whoever changes the state publishes it before unlocking the state.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use raftery_fs::RealFs;
use raftery_proto::peer::FreeMemory;
use raftery_state::auth::Auth;
use raftery_state::{Growth, MemoryLimit, MemoryShares, State, StoredMemory};

use crate::limits::memory::container_limit_bytes;

#[derive(Debug, Default)]
pub(crate) struct PublishedMemory {
    bytes: AtomicU64,
    /// The index of a stage.
    staged_bytes: AtomicU64,
    grown_bytes: AtomicU64,
    details: Mutex<Details>,
}

#[derive(Debug, Default)]
struct Details {
    stored: StoredMemory,
    /// Measuring users visits all of them, so it is only repeated after a change.
    auth: Weak<Auth>,
    auth_bytes: u64,
    /// The sum of all decreases of the stored state since the last defragmentation began.
    freed_bytes: u64,
    is_defragmenting: bool,
    /// The last measurement of the process, without the clients that would give way.
    used_bytes: Option<u64>,
}

impl Details {
    fn is_fragmented(&self, limit: u64) -> bool {
        let uncounted = (self.used_bytes.unwrap_or(0)).saturating_sub(self.stored.bytes);
        MemoryShares::of(limit).is_fragmented(self.freed_bytes, uncounted)
    }

    fn free(&self, limit: u64) -> Option<FreeMemory> {
        Some(FreeMemory {
            bytes: limit.saturating_sub(self.used_bytes?),
            is_rising: self.stored.is_sweeping
                || self.is_defragmenting
                || self.is_fragmented(limit),
        })
    }

    /// The others may have freed their memory already, and have admitted more than this process can take yet.
    fn awaits_free_memory(&self, limit: u64) -> bool {
        let least = 2 * MemoryShares::of(limit).free_min(Growth::Cleanup);
        (self.free(limit)).is_some_and(|free| free.is_rising && free.bytes < least)
    }
}

impl PublishedMemory {
    pub(super) fn new(state: &State<RealFs>) -> Self {
        let memory = Self::default();
        memory.publish(state);
        memory
    }

    pub(crate) fn publish(&self, state: &State<RealFs>) {
        let (mut details, auth) = (self.details.lock(), &state.cluster.auth);
        if details.auth.as_ptr() != Arc::as_ptr(auth) {
            details.auth = Arc::downgrade(auth);
            details.auth_bytes = auth.memory_bytes();
        }
        let (before, stored) = (details.stored, StoredMemory::of(state, details.auth_bytes));
        details.stored = stored;
        details.freed_bytes += before.bytes.saturating_sub(stored.bytes);
        details.is_defragmenting = state.store.is_defragmenting();
        let grown = self.grown_bytes() + stored.bytes.saturating_sub(before.bytes);
        self.grown_bytes.store(grown, Ordering::Relaxed);
        if !state.cluster.may_adopt() {
            self.set_staged(0);
        }
        self.bytes.store(details.stored.bytes, Ordering::Relaxed);
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed) + self.staged_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_staged(&self, bytes: u64) {
        self.staged_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> StoredMemory {
        self.details.lock().stored
    }

    /// Returns the sum of all increases of the stored state. They take free memory at once, while only a measurement
    /// shows what a decrease has returned.
    pub(crate) fn grown_bytes(&self) -> u64 {
        self.grown_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_used(&self, bytes: u64) {
        self.details.lock().used_bytes = Some(bytes);
    }

    /// Returns `None` if the process has no limit, or isn't measured.
    pub(crate) fn free(&self) -> Option<FreeMemory> {
        self.details.lock().free(container_limit_bytes()?)
    }

    /// Begins a defragmentation if the gaps that the state has left take too much of the limit.
    pub(crate) fn defragment_if_due(&self, state: &mut State<RealFs>) {
        let mut details = self.details.lock();
        let is_busy = details.stored.is_sweeping || details.is_defragmenting;
        if !is_busy && container_limit_bytes().is_some_and(|it| details.is_fragmented(it)) {
            (details.freed_bytes, details.is_defragmenting) = (0, true);
            drop(details);
            state.begin_defragmenting();
        }
    }

    /// Returns true if less than a quarter of this member's limit is free.
    pub(crate) fn is_short(&self) -> bool {
        let is_used = |limit: u64| self.details.lock().used_bytes > Some(limit / 4 * 3);
        container_limit_bytes().is_some_and(is_used) || self.awaits_sweep()
    }

    /// Returns true if more entries may not fit into this member's limit until a compaction is swept, and its gaps
    /// are closed.
    pub(crate) fn awaits_sweep(&self) -> bool {
        container_limit_bytes().is_some_and(|bytes| {
            let details = self.details.lock();
            awaits_sweep(bytes, details.stored) || details.awaits_free_memory(bytes)
        })
    }
}

/// The history that overwrites leave in a full store fits anyway. Otherwise each compaction would stop such a member.
fn awaits_sweep(bytes: u64, stored: StoredMemory) -> bool {
    let compacts = false;
    let limit = MemoryLimit { bytes, compacts };
    let history_max = limit.bytes_max(Growth::Overwrite) - limit.bytes_max(Growth::Create);
    limit.awaits_sweep(stored) && stored.bytes >= stored.live_bytes + history_max
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_process_stops_applying_only_while_it_frees_memory() {
        for (used_mib, freed_mib, waits) in [(247, 100, false), (249, 100, true), (255, 0, false)] {
            let details = Details {
                freed_bytes: freed_mib << 20,
                used_bytes: Some(used_mib << 20),
                ..Details::default()
            };
            assert_eq!(details.awaits_free_memory(256 << 20), waits, "{used_mib}");
        }
    }

    #[test]
    fn a_store_that_is_full_of_live_keys_keeps_applying_during_a_sweep() {
        for (mib, live_mib, waits) in [(180, 10, true), (195, 180, false), (196, 180, true)] {
            let stored = StoredMemory {
                bytes: mib << 20,
                live_bytes: live_mib << 20,
                uncompacted_writes: 0,
                is_sweeping: true,
            };
            assert_eq!(awaits_sweep(256 << 20, stored), waits, "{mib} {live_mib}");
        }
    }
}
