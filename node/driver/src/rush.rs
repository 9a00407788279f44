//! Tells whether requests come so fast that waiting for more of them saves something.
//!
//! A batch of writes, or a round for reads, costs every member the same whether it has one request or many. But
//! waiting for the previous one adds up to a round trip, and below this rate the processors have time anyway.

use std::time::Duration;

use raftery_raft::Instant;

/// A rush has more than 1,000 requests a second,
const CALM_INTERVAL: Duration = Duration::from_millis(1);
/// and has got so far ahead of that rate.
const LEAD_MIN: Duration = Duration::from_millis(8);
/// It outlasts the pauses between batches.
const LEAD_MAX: Duration = Duration::from_millis(50);

#[derive(Debug, Default)]
pub(crate) struct Rush {
    /// When the last request would have come at the calm rate.
    calm_at: Instant,
}

impl Rush {
    pub(crate) fn count(&mut self, now: Instant, requests: usize) {
        let time = CALM_INTERVAL * u32::try_from(requests).unwrap_or(u32::MAX);
        self.calm_at = (self.calm_at.max(now) + time).min(now + LEAD_MAX);
    }

    pub(crate) fn is_on(&self, now: Instant) -> bool {
        self.calm_at.since(now) > LEAD_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_high_rate_is_a_rush_and_it_ends_soon() {
        for (pause_us, is_rush) in [(2_000, false), (500, true)] {
            let (mut rush, mut now) = (Rush::default(), Instant::default());
            for _ in 0..10_000 {
                now = now + Duration::from_micros(pause_us);
                rush.count(now, 1);
            }
            assert_eq!(rush.is_on(now), is_rush);
            assert!(!rush.is_on(now + LEAD_MAX));
        }
    }
}
