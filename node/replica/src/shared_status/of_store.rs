//! The damage status that the store's maintenance and the apply task publish.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use raftery_raft::LogIndex;
use raftery_state::StoreCondition;
use raftery_store::DamageStatus;
use tokio::sync::Notify;

const CHANGE_WAIT_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct StoreHealth {
    damage: Mutex<DamageStatus>,
    /// When the last complete scrub began.
    scrub_began_at: Mutex<Option<Instant>>,
    /// Whether the next entry needs a damaged value.
    is_stalled: AtomicBool,
    /// A start finds only the entries after this one in the Raft log.
    log_cut: AtomicU64,
    /// Whether the last attempt to fetch the lost values from peers has left some.
    has_unrepaired: AtomicBool,
    /// Whether the disk has damaged values so often that the member should be replaced.
    is_recurring: AtomicBool,
    /// The keys of the first values that no member has.
    lost_keys: Mutex<Vec<Bytes>>,
    /// Wakes those who wait for a repair, and the task that repairs.
    changed: Notify,
}

impl StoreHealth {
    pub(crate) fn condition(&self) -> StoreCondition {
        if self.is_stalled() {
            StoreCondition::Stalled
        } else if self.damage().segments > 0 || self.is_recurring() {
            // After a start, the lost values are unknown until these segments are examined.
            StoreCondition::Damaged
        } else {
            StoreCondition::Intact
        }
    }

    pub(crate) fn damage(&self) -> DamageStatus {
        *self.damage.lock()
    }

    pub(crate) fn set_damage(&self, damage: DamageStatus) {
        if std::mem::replace(&mut *self.damage.lock(), damage) != damage {
            self.changed.notify_waiters();
        }
    }

    /// Completes once the damage or its repair has changed, or after a second.
    pub(crate) async fn changed(&self) {
        let _ = tokio::time::timeout(CHANGE_WAIT_MAX, self.changed.notified()).await;
    }

    pub(crate) fn should_not_lead(&self) -> bool {
        self.damage().lost_values > 0 || self.is_recurring()
    }

    pub(crate) fn has_unrepaired(&self) -> bool {
        self.has_unrepaired.load(Ordering::Relaxed)
    }

    /// Called after each attempt to fetch the lost values, and once none is lost.
    pub(crate) fn set_unrepaired(&self, has_unrepaired: bool, lost_keys: Vec<Bytes>) {
        *self.lost_keys.lock() = lost_keys;
        if self.has_unrepaired.swap(has_unrepaired, Ordering::Relaxed) != has_unrepaired {
            self.changed.notify_waiters();
        }
    }

    pub(crate) fn lost_keys(&self) -> Vec<Bytes> {
        self.lost_keys.lock().clone()
    }

    pub(crate) fn is_recurring(&self) -> bool {
        self.is_recurring.load(Ordering::Relaxed)
    }

    pub(crate) fn set_recurring(&self, is_recurring: bool) {
        self.is_recurring.store(is_recurring, Ordering::Relaxed);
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
        let began = *self.scrub_began_at.lock();
        began.is_some_and(|at| at.elapsed() <= time)
    }

    pub(crate) fn on_scrubbed(&self, began_at: Instant) {
        *self.scrub_began_at.lock() = Some(began_at);
    }
}
