//! The memory of the stored state. Whoever changes the state publishes it before unlocking the state.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use raftery_fs::RealFs;
use raftery_state::auth::Auth;
use raftery_state::{State, StoredMemory};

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

    fn details(&self) -> MutexGuard<'_, Details> {
        self.details.lock().expect("no holder of the lock panics")
    }
}
