//! Logs requests that take longer than `--warning-unary-request-duration`.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tracing::warn;

/// Shortest time between two warnings. Under load, all requests may be slow.
const WARNING_INTERVAL: Duration = Duration::from_secs(1);

/// Counts the slow requests of a port.
pub(crate) struct SlowRequests {
    limit: Duration,
    started: Instant,
    /// When the next warning may be logged, in milliseconds after the start.
    next_warning_ms: AtomicU64,
    /// Slow requests since the last warning.
    unreported: AtomicU64,
}

impl SlowRequests {
    pub(crate) fn new(limit: Duration) -> Self {
        Self {
            limit,
            started: Instant::now(),
            next_warning_ms: AtomicU64::new(0),
            unreported: AtomicU64::new(0),
        }
    }

    /// Logs a request that has ended, if it was slow.
    pub(crate) fn check(&self, method: &str, took: Duration) {
        if took > self.limit
            && let Some(slow) = self.count(Instant::now())
        {
            warn!(
                method,
                ?took,
                slow,
                "a request took longer than --warning-unary-request-duration"
            );
        }
    }

    /// Returns how many requests were slow since the last warning, if the next one may be logged now.
    fn count(&self, now: Instant) -> Option<u64> {
        let slow = self.unreported.fetch_add(1, Ordering::Relaxed) + 1;
        let now_ms = u64::try_from((now - self.started).as_millis()).unwrap_or(u64::MAX);
        let next_ms = self.next_warning_ms.load(Ordering::Relaxed);
        if now_ms < next_ms {
            return None;
        }
        let interval_ms = WARNING_INTERVAL.as_millis() as u64;
        self.next_warning_ms
            .store(now_ms + interval_ms, Ordering::Relaxed);
        self.unreported.store(0, Ordering::Relaxed);
        Some(slow)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_most_one_warning_is_logged_each_second() {
        let requests = SlowRequests::new(Duration::ZERO);
        let after = |ms| requests.started + Duration::from_millis(ms);
        assert_eq!(requests.count(after(10)), Some(1));
        assert_eq!(requests.count(after(20)), None);
        assert_eq!(requests.count(after(1_009)), None);
        assert_eq!(requests.count(after(1_010)), Some(3));
    }
}
