//! Remembers an extreme value for a limited time.

use std::time::Duration;

use raftery_raft::Instant;

/// The highest value of the present period and of the last one that had any.
#[derive(Debug, Default)]
pub(crate) struct Highest<T> {
    began: Instant,
    present: Option<T>,
    before: Option<T>,
}

impl<T: Copy + Ord> Highest<T> {
    pub(crate) fn add(&mut self, now: Instant, period: Duration, value: T) {
        if now.since(self.began) >= period {
            self.began = now;
            self.before = self.present.take();
        }
        self.present = self.present.max(Some(value));
    }

    pub(crate) fn get(&self) -> Option<T> {
        self.present.max(self.before)
    }
}
