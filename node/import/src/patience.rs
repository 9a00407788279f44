//! Decides when an import without progress is given up.

use std::time::Duration;

use tokio::time::Instant;

/// The import is given up after so long without progress.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
/// Members lose their stages when they restart. Filling them again counts as progress only so often in a row, since
/// the import may itself cause the restarts.
const SETBACKS_MAX: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct Patience {
    done_bytes: u64,
    best_bytes: u64,
    setbacks: u32,
    /// Counts from a failure: the last step, and finding the place to resume, take long with much data.
    give_up_at: Option<Instant>,
}

impl Patience {
    pub(crate) fn on_resumed(&mut self, done_bytes: u64) {
        if done_bytes < self.done_bytes && self.setbacks < SETBACKS_MAX {
            (self.done_bytes, self.setbacks) = (done_bytes, self.setbacks + 1);
        }
    }

    pub(crate) fn on_progress(&mut self, done_bytes: u64) {
        if done_bytes > self.done_bytes {
            (self.done_bytes, self.give_up_at) = (done_bytes, None);
        }
        if done_bytes > self.best_bytes {
            (self.best_bytes, self.setbacks) = (done_bytes, 0);
        }
    }

    /// Called after a failure.
    pub(crate) fn allows_retry(&mut self, now: Instant) -> bool {
        now < *self.give_up_at.get_or_insert(now + PATIENCE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stage_that_is_always_lost_ends_the_import() {
        let attempts = |gain: u64| {
            let (mut patience, start) = (Patience::default(), Instant::now());
            (1..20).find(|attempt: &u32| {
                patience.on_resumed(0);
                patience.on_progress(100 + gain * u64::from(*attempt));
                !patience.allows_retry(start + PATIENCE * *attempt)
            })
        };
        assert_eq!((attempts(0), attempts(1)), (Some(SETBACKS_MAX + 2), None));
    }
}
