//! The memory of the stored state. Whoever changes the state publishes it before unlocking the state.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use raftery_fs::RealFs;
use raftery_state::auth::Auth;
use raftery_state::{Growth, MemoryLimit, State, StoredMemory};

use crate::limits::memory::container_limit_bytes;

#[derive(Debug, Default)]
pub(crate) struct PublishedMemory {
    bytes: AtomicU64,
    /// The index of a stage.
    staged_bytes: AtomicU64,
    details: Mutex<Details>,
}

#[derive(Debug, Default)]
struct Details {
    stored: StoredMemory,
    /// Measuring users visits all of them, so it is only repeated after a change.
    auth: Weak<Auth>,
    auth_bytes: u64,
}

impl PublishedMemory {
    pub(super) fn new(state: &State<RealFs>) -> Self {
        let memory = Self::default();
        memory.publish(state);
        memory
    }

    pub(crate) fn publish(&self, state: &State<RealFs>) {
        let (mut details, auth) = (self.details(), &state.cluster.auth);
        if details.auth.as_ptr() != Arc::as_ptr(auth) {
            details.auth = Arc::downgrade(auth);
            details.auth_bytes = auth.memory_bytes();
        }
        details.stored = StoredMemory::of(state, details.auth_bytes);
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
        self.details().stored
    }

    /// Returns true if more entries may not fit into this member's limit until a compaction is swept.
    pub(crate) fn awaits_sweep(&self) -> bool {
        container_limit_bytes().is_some_and(|bytes| awaits_sweep(bytes, self.get()))
    }

    fn details(&self) -> MutexGuard<'_, Details> {
        self.details.lock().expect("no holder of the lock panics")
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
