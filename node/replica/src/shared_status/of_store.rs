//! The damage status that the store's maintenance and the apply task publish.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use raftery_raft::LogIndex;
use raftery_state::StoreCondition;
use raftery_store::DamageStatus;

const NOT_POISONED: &str = "no holder of the lock panics";

#[derive(Debug, Default)]
pub(crate) struct StoreHealth {
    damage: Mutex<DamageStatus>,
    /// When the last complete scrub began.
    scrub_began_at: Mutex<Option<Instant>>,
    /// Whether the next entry needs a damaged value.
    is_stalled: AtomicBool,
    /// A start finds only the entries after this one in the Raft log.
    log_cut: AtomicU64,
}

impl StoreHealth {
    pub(crate) fn condition(&self) -> StoreCondition {
        if self.is_stalled() {
            StoreCondition::Stalled
        } else if self.damage().segments > 0 {
            // After a start, the lost values are unknown until these segments are examined.
            StoreCondition::Damaged
        } else {
            StoreCondition::Intact
        }
    }

    pub(crate) fn damage(&self) -> DamageStatus {
        *self.damage.lock().expect(NOT_POISONED)
    }

    pub(crate) fn set_damage(&self, damage: DamageStatus) {
        *self.damage.lock().expect(NOT_POISONED) = damage;
    }

    pub(crate) fn log_cut(&self) -> LogIndex {
        LogIndex(self.log_cut.load(Ordering::Relaxed))
    }

    pub(crate) fn on_log_cut(&self, index: LogIndex) {
        self.log_cut.fetch_max(index.0, Ordering::Relaxed);
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
    }

    /// Returns true if the value has changed.
    pub(crate) fn set_stalled(&self, is_stalled: bool) -> bool {
        self.is_stalled.swap(is_stalled, Ordering::Relaxed) != is_stalled
    }

    /// Returns true if a whole scrub has run within this time.
    pub(crate) fn is_scrubbed_within(&self, time: Duration) -> bool {
        let began = *self.scrub_began_at.lock().expect(NOT_POISONED);
        began.is_some_and(|at| at.elapsed() <= time)
    }

    pub(crate) fn on_scrubbed(&self, began_at: Instant) {
        *self.scrub_began_at.lock().expect(NOT_POISONED) = Some(began_at);
    }
}
