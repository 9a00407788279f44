//! Stretches the time between routine requests as the number of clusters grows.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant, SystemTime};

/// Fewer clusters cost too few requests to be worth any delay.
const CLUSTERS_MIN: usize = 16;
/// With more clusters, the requests grow instead of the delays.
const CLUSTERS_MAX: usize = 200;

/// The period of a routine request that each cluster makes. It is zero for few clusters.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pace(Duration);

impl Pace {
    /// Returns the pace at which all clusters together make the request once a second.
    pub(crate) fn of(clusters: usize) -> Self {
        match clusters {
            ..CLUSTERS_MIN => Self::default(),
            _ => Self(Duration::from_secs(clusters.min(CLUSTERS_MAX) as u64)),
        }
    }

    /// For reading an object that is probably unchanged.
    pub(crate) fn calm(self) -> Self {
        Self(self.0 * 4)
    }

    pub(crate) fn is_stretched(self) -> bool {
        !self.0.is_zero()
    }

    /// Returns whether a request should be repeated. Each key is due at its own point of the period,
    /// so that requests which began together, as after a restart, don't return together.
    pub(crate) fn is_due(self, key: &str, last: Instant) -> bool {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.time_since_due(key, now) <= last.elapsed()
    }

    fn time_since_due(self, key: &str, now: Duration) -> Duration {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        let nanos = (now.as_nanos() + u128::from(hasher.finish())).checked_rem(self.0.as_nanos());
        Duration::from_nanos(nanos.unwrap_or(0) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Pace {
        /// Nothing becomes due while a test runs.
        pub(crate) const ENDLESS: Self = Self(Duration::from_secs(1 << 32));
    }

    #[test]
    fn few_clusters_never_wait() {
        assert!(Pace::of(15).calm().is_due("a", Instant::now()));
    }

    #[test]
    fn requests_are_spread_evenly_over_the_period() {
        let (pace, tenth) = (Pace::of(1000).calm(), Duration::from_secs(80));
        for tenths in 0..10 {
            let is_due = |key: &u32| pace.time_since_due(&key.to_string(), tenth * tenths) < tenth;
            let due = (0..2000).filter(is_due).count();
            assert!((140..260).contains(&due), "{due}");
        }
    }
}
