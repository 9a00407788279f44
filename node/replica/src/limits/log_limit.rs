//! Limits log messages that other programs can cause at any rate.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const PERIOD: Duration = Duration::from_secs(60);
const REASONS_PER_PERIOD_MAX: usize = 20;

/// Allows each reason once a minute, up to a limited number of different reasons.
#[derive(Debug, Default)]
pub struct LogLimit(Mutex<Period>);

#[derive(Debug, Default)]
struct Period {
    end: Option<Instant>,
    logged: BTreeSet<String>,
}

impl LogLimit {
    /// Returns true if a message with this reason should be logged.
    pub fn allows(&self, reason: &str) -> bool {
        self.allows_at(Instant::now(), reason)
    }

    fn allows_at(&self, now: Instant, reason: &str) -> bool {
        let mut period = self.0.lock();
        if period.end.is_none_or(|end| now >= end) {
            period.end = Some(now + PERIOD);
            period.logged.clear();
        }
        period.logged.len() < REASONS_PER_PERIOD_MAX && period.logged.insert(reason.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_and_excess_reasons_wait_for_the_next_period() {
        let (limit, now) = (LogLimit::default(), Instant::now());
        assert!(limit.allows_at(now, "expired"));
        assert!(!limit.allows_at(now, "expired"));
        let allowed = (0..100).filter(|number| limit.allows_at(now, &number.to_string()));
        assert_eq!(allowed.count(), REASONS_PER_PERIOD_MAX - 1);
        assert!(limit.allows_at(now + PERIOD, "expired"));
    }
}
