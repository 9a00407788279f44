//! Fits the size of steps to the links, so that each ends well within a member's time limit for a write.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The largest step, unless one record is larger.
pub const STEP_BYTES: usize = 2 << 20;
const STEP_BYTES_MIN: usize = 128 << 10;
const STEP_TIME: Duration = Duration::from_secs(3);
/// Links often pass a burst faster than their rate.
const GROWTH_MAX: f64 = 4.0;
/// Members take so many steps of a stage at once.
const STEPS_UNDER_WAY_MAX: usize = 3;
/// Steps overlap only if all of them together would still end within [`STEP_TIME`].
const QUICK_STEP_TIME: Duration = Duration::from_secs(1);

/// The size of the next step. It begins small: a step that times out still travels, and its repetition queues behind it.
#[derive(Debug, Default)]
pub struct StepSize(AtomicUsize);

impl StepSize {
    /// Returns the most bytes of records.
    pub fn bytes(&self) -> usize {
        (self.0.load(Ordering::Relaxed)).clamp(STEP_BYTES_MIN, STEP_BYTES)
    }

    /// Called when a step of this size was answered.
    pub fn on_answered(&self, bytes: usize, took: Duration) {
        let fitting = (bytes as f64 * STEP_TIME.div_duration_f64(took).min(GROWTH_MAX)) as usize;
        if took > STEP_TIME || fitting > self.bytes() {
            self.0.store(fitting, Ordering::Relaxed);
        }
    }
}

/// Counts the steps under way, and decides whether another one may join them.
#[derive(Debug, Default)]
pub(crate) struct Window {
    steps: usize,
    bytes: usize,
    bytes_max: usize,
    is_quick: bool,
}

impl Window {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max: bytes_max.min(STEPS_UNDER_WAY_MAX * STEP_BYTES),
            ..Self::default()
        }
    }

    /// Follows the members, whose keys leave ever less memory for requests. 0 is no limit.
    pub(crate) fn narrow_to(&mut self, bytes: u64) {
        if bytes > 0 {
            self.bytes_max = self.bytes_max.min(bytes as usize);
        }
    }

    pub(crate) fn has_room(&self) -> bool {
        let fits = self.steps < STEPS_UNDER_WAY_MAX && self.bytes + STEP_BYTES <= self.bytes_max;
        self.steps == 0 || (self.is_quick && fits)
    }

    pub(crate) fn on_sent(&mut self, bytes: usize) {
        (self.steps, self.bytes) = (self.steps + 1, self.bytes + bytes);
    }

    pub(crate) fn on_answered(&mut self, bytes: usize, took: Duration) {
        (self.steps, self.bytes) = (self.steps - 1, self.bytes - bytes);
        self.is_quick = took < QUICK_STEP_TIME && (self.is_quick || bytes > STEP_BYTES / 2);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the longest of ten steps, in seconds.
    fn send(size: &StepSize, bytes_per_second: f64, latency_s: f64) -> f64 {
        let step = |_| {
            let took = latency_s + size.bytes() as f64 / bytes_per_second;
            size.on_answered(size.bytes(), Duration::from_secs_f64(took));
            took
        };
        (0..10).map(step).fold(0.0, f64::max)
    }

    #[test]
    fn only_quick_full_steps_overlap_and_only_within_the_memory() {
        for (bytes_max, bytes, took_ms, expected) in [
            (usize::MAX, STEP_BYTES, 50, 3),
            (usize::MAX, STEP_BYTES, 2_000, 1),
            (usize::MAX, STEP_BYTES_MIN, 50, 1),
            (usize::MAX, 5 * STEP_BYTES, 50, 1),
            (2 * STEP_BYTES, STEP_BYTES, 50, 2),
            (0, STEP_BYTES, 50, 1),
        ] {
            let mut window = Window::new(bytes_max);
            window.on_sent(bytes);
            assert!(!window.has_room());
            window.on_answered(bytes, Duration::from_millis(took_ms));
            while window.has_room() {
                window.on_sent(bytes);
            }
            assert_eq!(window.steps, expected, "{window:?}");
        }
    }

    #[test]
    fn steps_follow_the_bandwidth_and_not_the_distance() {
        let size = StepSize::default();
        assert!(send(&size, 62_500.0, 0.0) < 3.1);
        assert!(send(&size, 10e6, 1.2) < 3.1);
        size.on_answered(100, Duration::from_secs(1));
        assert_eq!(size.bytes(), STEP_BYTES);
        send(&size, 100_000.0, 0.0);
        assert!(send(&size, 100_000.0, 0.0) < 3.1);
    }
}
