//! What a leader knows about another member's log.

use std::collections::VecDeque;
use std::time::Duration;

use crate::limits::{INFLIGHT_BYTES_MAX, INFLIGHT_MESSAGES_MAX, REPEATED_PROBE_BYTES_MAX};
use crate::{Instant, LogIndex};

/// The leader's view of another member's log, and how it sends entries to the member.
///
/// Invariants:
/// - `matched < next`
/// - `lost`, if set, is greater than `matched`
/// - in state `Snapshot`, no appends are in flight, and `next` is `matched + 1`
#[derive(Debug)]
pub(crate) struct Progress {
    /// The member's log is durable and equal to the leader's up to this index.
    pub(crate) matched: LogIndex,
    /// Index of the next entry that the leader sends to the member.
    pub(crate) next: LogIndex,
    pub(crate) state: ProgressState,
    /// The member acknowledged entries up to this index and later rejected them. `None` once it has
    /// acknowledged this index again.
    pub(crate) lost: Option<LogIndex>,
    /// When the member last answered this leader.
    pub(crate) last_heard: Option<Instant>,
    /// The highest heartbeat round that the member has answered.
    pub(crate) heartbeat_answered: u64,
    /// The highest commit index that the member was sent and could apply to its log.
    pub(crate) commit_sent: LogIndex,
    /// When an append was last sent to the member.
    pub(crate) appended_at: Option<Instant>,
    /// Size of the last append that was sent in state `Probe`, apart from empty repetitions.
    pub(crate) probe_bytes: usize,
    /// The host is reading old entries from disk for this member. Until it is done, the member gets
    /// no appends.
    pub(crate) is_reading: bool,
}

#[derive(Debug)]
pub(crate) enum ProgressState {
    /// The leader doesn't know where the two logs match, and sends one append at a time. `waiting`:
    /// an append was sent and not answered yet. The next one follows after the answer. A small
    /// or empty one also follows after an answered heartbeat, because the append may have been lost.
    Probe { waiting: bool },
    /// Entries are sent immediately, without waiting for answers.
    Replicate { inflight: Inflights },
    /// The member needs entries that the log no longer contains. `pending` was the base of the log
    /// at that time, so the snapshot contains at least the entries up to there. The member gets
    /// only heartbeats until the snapshot has been sent, or until it acknowledges an index from
    /// which the log can continue.
    Snapshot { pending: LogIndex },
}

impl Progress {
    pub(crate) fn new(next: LogIndex) -> Self {
        Self {
            matched: LogIndex(0),
            next,
            state: ProgressState::Probe { waiting: false },
            lost: None,
            last_heard: None,
            heartbeat_answered: 0,
            commit_sent: LogIndex(0),
            appended_at: None,
            probe_bytes: 0,
            is_reading: false,
        }
    }

    /// The member's log matches up to `matched`. `base` is the last compacted index of the leader's
    /// log. Returns true if `matched` advanced.
    pub(crate) fn on_accepted(&mut self, matched: LogIndex, base: LogIndex) -> bool {
        let is_news = matched > self.matched;
        self.matched = self.matched.max(matched);
        self.next = self.next.max(self.matched.next());
        self.lost = self.lost.filter(|lost| *lost > self.matched);
        match &mut self.state {
            // This is a late answer to an earlier append. It doesn't tell where the logs match.
            ProgressState::Probe { .. } if matched < self.matched => {}
            ProgressState::Probe { .. } => {
                self.next = self.matched.next();
                self.state = ProgressState::Replicate {
                    inflight: Inflights::default(),
                };
            }
            ProgressState::Replicate { inflight } => inflight.free_up_to(matched),
            ProgressState::Snapshot { .. } if self.matched < base => {}
            ProgressState::Snapshot { .. } => {
                self.state = ProgressState::Replicate {
                    inflight: Inflights::default(),
                };
            }
        }
        is_news
    }

    /// Returns true if the member has answered this leader within the last `time`.
    pub(crate) fn has_answered(&self, now: Instant, time: Duration) -> bool {
        self.last_heard.is_some_and(|at| now.since(at) < time)
    }

    /// Returns true if appends may be sent to the member now.
    pub(crate) fn may_send_appends(&self) -> bool {
        match &self.state {
            ProgressState::Probe { waiting } => !waiting,
            ProgressState::Replicate { .. } => true,
            ProgressState::Snapshot { .. } => false,
        }
    }

    /// The member needs entries up to `base`, which are compacted.
    pub(crate) fn switch_to_snapshot(&mut self, base: LogIndex) {
        self.next = self.matched.next();
        self.commit_sent = LogIndex(0);
        self.state = ProgressState::Snapshot { pending: base };
    }

    /// A snapshot up to `last` was sent, or `None` if that failed. In both cases the next append
    /// has to wait, either for the member's answer to the snapshot or for the next attempt.
    pub(crate) fn on_snapshot_sent(&mut self, now: Instant, last: Option<LogIndex>) {
        if !matches!(self.state, ProgressState::Snapshot { .. }) {
            return;
        }
        self.next = last.unwrap_or_default().max(self.matched).next();
        self.appended_at = Some(now);
        self.state = ProgressState::Probe { waiting: true };
    }

    /// The member rejected an append that followed entry `rejected`. By the member's hint, the logs
    /// can match up to `may_match` at most. Returns to probing, unless this answer is outdated.
    ///
    /// If the member rejects entries that it had acknowledged, there are three explanations: the
    /// answer is old, the member's disk was rolled back, or the member restarted and only asks (see
    /// `Raft::advance_commit_from_heartbeat`). So the leader first probes at `matched` again. If
    /// the member rejects that, too, the leader no longer assumes anything about the member's log.
    pub(crate) fn on_rejected(&mut self, rejected: LogIndex, may_match: LogIndex) {
        match &mut self.state {
            ProgressState::Replicate { .. } => {
                // An earlier append was lost. Send everything after `matched` again.
                self.next = self.matched.next();
                self.commit_sent = LogIndex(0);
                self.state = ProgressState::Probe { waiting: false };
            }
            ProgressState::Probe { waiting } => {
                if self.next.prev() != rejected {
                    return;
                }
                if rejected == self.matched && may_match < self.matched {
                    self.lost = self.lost.max(Some(self.matched));
                    self.matched = LogIndex(0);
                    self.commit_sent = LogIndex(0);
                }
                self.next = rejected.min(may_match.next()).max(self.matched.next());
                // A restarted member asks at each heartbeat that overtakes the probe. Copies would fill a slow link.
                *waiting &=
                    self.next.prev() == rejected && self.probe_bytes > REPEATED_PROBE_BYTES_MAX;
            }
            ProgressState::Snapshot { .. } => {}
        }
    }

    pub(crate) fn check_invariants(&self, last: LogIndex) {
        assert!(
            self.matched < self.next,
            "`next` is not greater than `matched`: {self:?}"
        );
        assert!(
            self.matched <= last,
            "`matched` is beyond the leader's log: {self:?}"
        );
        assert!(
            self.next <= last.next(),
            "`next` is beyond the leader's log: {self:?}"
        );
        assert!(
            self.lost.is_none_or(|lost| lost > self.matched),
            "`lost` is not greater than `matched`: {self:?}"
        );
        match &self.state {
            ProgressState::Probe { .. } => {}
            ProgressState::Replicate { inflight } => inflight.check_invariants(),
            ProgressState::Snapshot { pending } => {
                assert_eq!(
                    self.next,
                    self.matched.next(),
                    "entries in flight beside a snapshot: {self:?}"
                );
                assert!(
                    *pending <= last,
                    "the snapshot is beyond the leader's log: {self:?}"
                );
            }
        }
    }
}

/// Appends that were sent and not answered yet: last index and bytes of each, in order.
///
/// Invariants: `bytes` is the sum over all appends, and the indexes increase.
#[derive(Debug, Default)]
pub(crate) struct Inflights {
    appends: VecDeque<(LogIndex, usize)>,
    bytes: usize,
}

impl Inflights {
    pub(crate) fn is_full(&self) -> bool {
        self.appends.len() >= INFLIGHT_MESSAGES_MAX || self.bytes >= INFLIGHT_BYTES_MAX
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn add(&mut self, last: LogIndex, bytes: usize) {
        self.appends.push_back((last, bytes));
        self.bytes += bytes;
    }

    fn free_up_to(&mut self, matched: LogIndex) {
        while let Some((last, bytes)) = self.appends.front()
            && *last <= matched
        {
            self.bytes -= bytes;
            self.appends.pop_front();
        }
    }

    fn check_invariants(&self) {
        assert!(self.appends.len() <= INFLIGHT_MESSAGES_MAX);
        assert_eq!(
            self.bytes,
            self.appends.iter().map(|(_, bytes)| bytes).sum::<usize>()
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replicating(matched: u64) -> Progress {
        let mut progress = Progress::new(LogIndex(matched + 1));
        progress.on_accepted(LogIndex(matched), LogIndex(0));
        progress
    }

    #[test]
    fn an_accepted_probe_starts_replication_after_it() {
        let mut progress = Progress::new(LogIndex(8));
        progress.on_rejected(LogIndex(7), LogIndex(3));
        assert_eq!(progress.next, LogIndex(4));
        assert!(progress.on_accepted(LogIndex(3), LogIndex(0)));
        assert!(matches!(progress.state, ProgressState::Replicate { .. }));
        assert_eq!(
            (progress.matched, progress.next),
            (LogIndex(3), LogIndex(4))
        );
    }

    #[test]
    fn late_rejections_cause_at_most_one_extra_probe() {
        let mut progress = replicating(5);
        progress.on_rejected(LogIndex(5), LogIndex(0));
        progress.on_accepted(LogIndex(5), LogIndex(0));
        assert!(matches!(progress.state, ProgressState::Replicate { .. }));
        assert_eq!((progress.lost, progress.next), (None, LogIndex(6)));
        let mut probing = Progress::new(LogIndex(8));
        probing.on_rejected(LogIndex(3), LogIndex(0));
        assert_eq!(probing.next, LogIndex(8));
    }

    #[test]
    fn a_rejection_never_moves_next_below_matched() {
        let mut progress = replicating(5);
        progress.next = LogIndex(9);
        progress.on_rejected(LogIndex(8), LogIndex(2));
        assert!(matches!(
            progress.state,
            ProgressState::Probe { waiting: false }
        ));
        assert_eq!(progress.next, LogIndex(6));
    }

    #[test]
    fn a_member_that_rejects_acknowledged_entries_is_probed_again() {
        let mut progress = replicating(5);
        progress.on_rejected(LogIndex(5), LogIndex(2));
        assert_eq!((progress.lost, progress.next), (None, LogIndex(6)));
        progress.on_rejected(LogIndex(5), LogIndex(2));
        assert_eq!(
            (progress.lost, progress.matched, progress.next),
            (Some(LogIndex(5)), LogIndex(0), LogIndex(3))
        );
        progress.check_invariants(LogIndex(9));
        progress.on_accepted(LogIndex(4), LogIndex(0));
        assert_eq!(progress.lost, Some(LogIndex(5)));
        progress.on_accepted(LogIndex(5), LogIndex(0));
        assert_eq!(progress.lost, None);
    }

    #[test]
    fn a_member_that_asks_whether_its_log_matches_gets_a_probe() {
        let mut progress = replicating(5);
        progress.on_rejected(LogIndex(5), LogIndex(5));
        progress.on_rejected(LogIndex(5), LogIndex(5));
        assert_eq!(
            (progress.lost, progress.matched, progress.next),
            (None, LogIndex(5), LogIndex(6))
        );
    }

    #[test]
    fn appends_in_flight_are_limited_by_count_and_bytes() {
        let mut many = Inflights::default();
        for index in 1..=INFLIGHT_MESSAGES_MAX as u64 {
            assert!(!many.is_full());
            many.add(LogIndex(index), 1);
        }
        assert!(many.is_full());
        many.free_up_to(LogIndex(1));
        assert!(!many.is_full());
        many.check_invariants();
        let mut large = Inflights::default();
        large.add(LogIndex(1), INFLIGHT_BYTES_MAX);
        assert!(large.is_full());
    }
}
