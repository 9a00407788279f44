//! Prints times and sizes beside their promises. A test fails only if it misses a promise by far. `make promises`
//! runs these tests on a quiet machine, and fails on each line that begins with `missed:`.

use std::time::{Duration, Instant};

/// A test fails if a member takes this many times the promised memory. No load on the machine explains that.
const MEMORY_TOLERANCE: u64 = 3;
/// A test fails if the median of its measurements is this many times the promised time.
const TIME_TOLERANCE: u32 = 10;
/// A busy machine can stall a process for seconds, so a shorter time never fails a test.
const STALL_MAX: Duration = Duration::from_secs(3);

/// Prints a measurement that the documentation promises.
pub fn print_promise(text: &str, is_kept: bool) {
    println!("{}: {text}", if is_kept { "kept" } else { "missed" });
}

/// Prints how much memory was used. Panics if that is far beyond the promise.
pub fn judge_memory(name: &str, mib: u64, promised_mib: u64) {
    let text = format!("{name}: {mib} MiB (promised {promised_mib} MiB)");
    print_promise(&text, mib <= promised_mib);
    assert!(mib <= promised_mib * MEMORY_TOLERANCE, "{text}");
}

/// A time that the documentation promises, with its measurements.
pub struct Figure {
    name: String,
    promised: Duration,
    measured: Vec<Duration>,
}

impl Figure {
    /// Creates a figure without measurements.
    #[must_use]
    pub fn new(name: impl Into<String>, promised: Duration) -> Self {
        Self {
            name: name.into(),
            promised,
            measured: Vec::new(),
        }
    }

    pub fn add(&mut self, measured: Duration) {
        self.measured.push(measured);
    }

    /// Prints the measurements, and whether their median keeps the promise. Panics if there are none, or
    /// if the median is far beyond the promise.
    pub fn print(&self) {
        let longest = self.measured.iter().max();
        let text = format!(
            "{}: median {:.3} s of {}, longest {:.3} s (promised {:?})",
            self.name,
            self.median().as_secs_f64(),
            self.measured.len(),
            longest.expect("something was measured").as_secs_f64(),
            self.promised,
        );
        print_promise(&text, self.is_kept());
        let limit = STALL_MAX.max(self.promised * TIME_TOLERANCE);
        assert!(self.median() <= limit, "{text} exceeds {limit:?}");
    }

    fn is_kept(&self) -> bool {
        self.median() <= self.promised
    }

    fn median(&self) -> Duration {
        let mut sorted = self.measured.clone();
        sorted.sort_unstable();
        sorted.get(sorted.len() / 2).copied().unwrap_or_default()
    }
}

/// Prints progress messages with the time since its creation.
pub struct Progress {
    began: Instant,
}

impl Default for Progress {
    fn default() -> Self {
        Self {
            began: Instant::now(),
        }
    }
}

impl Progress {
    pub fn print(&self, line: impl AsRef<str>) {
        println!(
            "[{:6.1}s] {}",
            self.began.elapsed().as_secs_f64(),
            line.as_ref()
        );
    }

    /// Returns the time since the start.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_promise_is_missed_once_the_median_exceeds_it() {
        let mut figure = Figure::new("x", Duration::from_millis(1000));
        for ms in [9000, 1, 1000] {
            figure.add(Duration::from_millis(ms));
        }
        assert!(figure.is_kept());
        figure.add(Duration::from_millis(1001));
        assert!(!figure.is_kept());
    }

    #[test]
    fn a_figure_fails_beyond_ten_times_its_promise_and_a_stall() {
        for (promised_ms, limit_ms) in [(1_000, 10_000), (10, 3_000)] {
            let passes = |ms| {
                let mut figure = Figure::new("x", Duration::from_millis(promised_ms));
                figure.add(Duration::from_millis(ms));
                std::panic::catch_unwind(|| figure.print()).is_ok()
            };
            assert!(passes(limit_ms) && !passes(limit_ms + 1), "{promised_ms}");
        }
    }
}
