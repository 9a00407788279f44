//! The faults that are currently injected.

use std::sync::{Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use fuser::Errno;

#[derive(Clone, Copy, Default, Debug)]
struct FaultState {
    sync_delay: Duration,
    read_delay: Duration,
    syncs_fail: bool,
    is_full: bool,
    /// Maximum total size of all files, in bytes.
    capacity: Option<u64>,
    is_frozen: bool,
    syncs: u64,
}

/// The injected faults. One thread sets them, and file system operations on other threads wait for
/// changes.
#[derive(Default, Debug)]
pub(crate) struct Faults {
    state: Mutex<FaultState>,
    changed: Condvar,
}

impl Faults {
    fn state(&self) -> MutexGuard<'_, FaultState> {
        self.state
            .lock()
            .expect("no thread panics while it holds the lock")
    }

    fn update_state(&self, change: impl FnOnce(&mut FaultState)) {
        change(&mut self.state());
        self.changed.notify_all();
    }

    /// Delays every sync.
    pub(crate) fn delay_syncs(&self, delay: Duration) {
        self.update_state(|state| state.sync_delay = delay);
    }

    pub(crate) fn delay_reads(&self, delay: Duration) {
        self.update_state(|state| state.read_delay = delay);
    }

    pub(crate) fn read_delay(&self) -> Duration {
        self.state().read_delay
    }

    pub(crate) fn fail_syncs(&self) {
        self.update_state(|state| state.syncs_fail = true);
    }

    /// Makes the disk full.
    pub(crate) fn fill(&self) {
        self.update_state(|state| state.is_full = true);
    }

    /// Limits the total size of all files.
    pub(crate) fn limit(&self, capacity: u64) {
        self.update_state(|state| state.capacity = Some(capacity));
    }

    /// Returns the maximum total size of all files, in bytes.
    pub(crate) fn capacity(&self) -> Option<u64> {
        let state = self.state();
        if state.is_full {
            Some(0)
        } else {
            state.capacity
        }
    }

    /// Blocks all operations.
    pub(crate) fn freeze(&self) {
        self.update_state(|state| state.is_frozen = true);
    }

    pub(crate) fn heal(&self) {
        self.update_state(|state| {
            *state = FaultState {
                syncs: state.syncs,
                ..FaultState::default()
            };
        });
    }

    /// Returns the number of completed syncs.
    pub(crate) fn syncs(&self) -> u64 {
        self.state().syncs
    }

    pub(crate) fn wait_while_frozen(&self) {
        let state = self.state();
        let thawed = self.changed.wait_while(state, |state| state.is_frozen);
        drop(thawed.expect("no thread panics while it holds the lock"));
    }

    /// Must be called before an operation that needs space. Fails if the disk is full.
    pub(crate) fn before_growing(&self) -> Result<(), Errno> {
        self.wait_while_frozen();
        match self.state().is_full {
            true => Err(Errno::ENOSPC),
            false => Ok(()),
        }
    }

    /// Must be called before a sync. Waits for the injected delay, and fails if syncs are to fail.
    pub(crate) fn before_sync(&self) -> Result<(), Errno> {
        let began = Instant::now();
        let mut state = self.state();
        while state.is_frozen || began.elapsed() < state.sync_delay {
            let remaining = match state.is_frozen {
                // `heal` wakes this thread earlier
                true => Duration::from_secs(3600),
                false => state.sync_delay.saturating_sub(began.elapsed()),
            };
            let woken = self.changed.wait_timeout(state, remaining);
            state = woken.expect("no thread panics while it holds the lock").0;
        }
        match state.syncs_fail {
            true => Err(Errno::EIO),
            false => Ok(()),
        }
    }

    /// Must be called after a successful sync.
    pub(crate) fn after_sync(&self) {
        self.state().syncs += 1;
    }
}
