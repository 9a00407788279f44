//! The clock for Raft. It counts the time since boot, including the time while the machine was
//! suspended: otherwise a member would take an expired lease for a valid one.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use raftery_raft::Instant;
use rustix::time::{ClockId, clock_gettime};

/// Returns the time of `CLOCK_BOOTTIME`.
#[must_use]
pub(crate) fn now() -> Instant {
    let t = clock_gettime(ClockId::Boottime);
    let secs = u64::try_from(t.tv_sec).unwrap_or(0);
    let nanos = u32::try_from(t.tv_nsec).unwrap_or(0);
    Instant(Duration::new(secs, nanos))
}

#[must_use]
pub(crate) fn now_ms() -> u64 {
    u64::try_from(now().0.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the wall clock in milliseconds since 1970. It may be set at any time, so no decision of Raft
/// depends on it.
#[must_use]
pub(crate) fn wall_clock_ms() -> u64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
