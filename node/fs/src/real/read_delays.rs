//! Infers from the duration of recent reads whether the next one would wait for the disk. This stands in for
//! `RWF_NOWAIT` on file systems that lack it, such as overlayfs, FUSE and tmpfs.
//!
//! Each slow read adds its duration to a balance, and each fast read takes a little off. While the balance is
//! high, all data counts as uncached, so callers read it on threads that may block. Those reads count too. The
//! balance therefore stays high while the disk is in use, and falls once the data comes from the page cache.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A read from the page cache takes less than this time,
const FAST_READ_MAX: Duration = Duration::from_micros(250);
/// plus this time for each byte.
const FAST_NANOS_PER_BYTE: u64 = 2;
/// A fast read lowers the balance by this amount.
const FAST_READ_CREDIT: Duration = Duration::from_micros(50);
/// A balance up to this one has no effect, because a read is also slow when its thread is preempted.
const TOLERATED_BALANCE: Duration = Duration::from_millis(10);
/// The limit of the balance. It takes 1,800 fast reads to get from here to the tolerated balance.
const BALANCE_MAX: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct ReadDelays {
    balance: Mutex<Duration>,
}

impl ReadDelays {
    pub(super) const fn new() -> Self {
        Self {
            balance: Mutex::new(Duration::ZERO),
        }
    }

    /// Returns true if the next read is likely to wait for the disk.
    pub(super) fn are_high(&self) -> bool {
        *self.balance() > TOLERATED_BALANCE
    }

    pub(super) fn record(&self, bytes: usize, took: Duration) {
        let fast_max = FAST_READ_MAX + Duration::from_nanos(bytes as u64 * FAST_NANOS_PER_BYTE);
        let mut balance = self.balance();
        *balance = if took < fast_max {
            balance.saturating_sub(FAST_READ_CREDIT)
        } else {
            BALANCE_MAX.min(*balance + took)
        };
    }

    fn balance(&self) -> MutexGuard<'_, Duration> {
        self.balance.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CACHED: Duration = Duration::from_micros(5);

    /// Returns the number of small reads of this duration after which the prediction changes.
    fn reads_until_change(delays: &ReadDelays, took: Duration) -> Option<usize> {
        let before = delays.are_high();
        (1..10_000).find(|_| {
            delays.record(100, took);
            delays.are_high() != before
        })
    }

    #[test]
    fn slow_reads_raise_the_delays_and_fast_reads_lower_them() {
        let delays = ReadDelays::new();
        let cloud_disk = Duration::from_millis(1);
        assert_eq!(reads_until_change(&delays, CACHED), None);
        assert_eq!(reads_until_change(&delays, cloud_disk), Some(11));
        assert_eq!(reads_until_change(&delays, cloud_disk), None);
        assert_eq!(reads_until_change(&delays, CACHED), Some(1_800));
        assert_eq!(reads_until_change(&delays, Duration::from_secs(9)), Some(1));
    }

    #[test]
    fn large_reads_and_occasional_preemptions_have_no_effect() {
        let delays = ReadDelays::new();
        for number in 0..10_000 {
            match number % 200 {
                0 => delays.record(100, Duration::from_millis(8)),
                _ => delays.record(1 << 20, Duration::from_millis(1)),
            }
            assert!(!delays.are_high());
        }
    }
}
