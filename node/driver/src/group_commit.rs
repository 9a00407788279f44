//! Collects the commands that reach a leader while earlier entries aren't committed yet, during a
//! [rush](crate::rush).
//!
//! Each batch of entries costs every member a sync and several messages, however small it is. A command that
//! arrives meanwhile would wait for the disks anyway. If it waits here, it shares the next batch with
//! others, and that batch also tells the followers the new commit index.
//!
//! On two cores under full load, the wait let a cluster serve about a tenth more requests. A load of few writers and
//! many watchers got about a tenth less throughput.

use std::time::Duration;

use raftery_raft::Instant;

use crate::rush::Rush;

/// The longest time for which a command waits. After it, batches overlap, which suits distant members.
const WAIT_MAX: Duration = Duration::from_millis(5);
/// So many requests are a batch of their own.
const REQUESTS_MAX: usize = 512;

/// The requests that wait for the next batch, in the order of their arrival.
#[derive(Debug)]
pub(crate) struct GroupCommit<R> {
    waiting: Vec<R>,
    deadline: Option<Instant>,
    pub(crate) rush: Rush,
}

impl<R> GroupCommit<R> {
    pub(crate) fn new() -> Self {
        Self {
            waiting: Vec::new(),
            deadline: None,
            rush: Rush::default(),
        }
    }

    pub(crate) fn add(&mut self, now: Instant, request: R) {
        self.deadline.get_or_insert(now + WAIT_MAX);
        self.waiting.push(request);
    }

    /// Returns when [`GroupCommit::take_due`] must be called at the latest.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// Returns the requests whose wait is over. `is_committing` tells that this member leads and has
    /// entries that aren't committed, and that it pays to wait for them.
    pub(crate) fn take_due(&mut self, now: Instant, is_committing: bool) -> Vec<R> {
        let has_time = self.deadline.is_some_and(|deadline| now < deadline);
        if is_committing && has_time && self.waiting.len() < REQUESTS_MAX {
            return Vec::new();
        }
        self.deadline = None;
        self.rush.count(now, self.waiting.len());
        std::mem::take(&mut self.waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant(Duration::from_secs(1));

    #[test]
    fn a_lone_command_does_not_wait() {
        let mut group = GroupCommit::new();
        group.add(START, 1);
        assert_eq!(group.take_due(START, false), [1]);
        assert_eq!(group.deadline(), None);
    }

    #[test]
    fn later_commands_do_not_prolong_the_wait() {
        let mut group = GroupCommit::new();
        group.add(START, 1);
        group.add(START + WAIT_MAX / 2, 2);
        assert!(group.take_due(START + WAIT_MAX / 2, true).is_empty());
        assert_eq!(group.take_due(START + WAIT_MAX, true), [1, 2]);
    }

    #[test]
    fn a_full_batch_does_not_wait() {
        let mut group = GroupCommit::new();
        (0..REQUESTS_MAX).for_each(|request| group.add(START, request));
        assert_eq!(group.take_due(START, true).len(), REQUESTS_MAX);
    }
}
