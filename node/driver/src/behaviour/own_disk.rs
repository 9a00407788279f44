//! Detects that this member's own disk has stalled while a majority makes progress. A leader with a
//! stalled disk can still commit entries, since its followers' disks suffice. But before long, the
//! stalled disk blocks everything else in the process. etcd's leader keeps leading in this case (etcd
//! issue 13527).

use std::collections::VecDeque;
use std::time::Duration;

use raftery_raft::{Instant, LogIndex, PersistBatch, PersistSeq};

/// A leader steps down if a write takes longer than this, or longer than the election timeout if that is
/// longer.
const DISK_STALL_MIN: Duration = Duration::from_millis(500);
/// Each time that this member steps down, the limit for the duration of a write doubles, but at most
/// this many times.
const DISK_STALL_DOUBLINGS_MAX: u32 = 6;
/// The limit for the duration of a write returns to its normal value after this long without stepping
/// down.
const DOUBLINGS_RESET_AFTER: Duration = Duration::from_secs(600);

/// Writes that were handed to this member's disk and aren't durable yet.
#[derive(Debug, Default)]
pub(super) struct OwnDiskMonitor {
    /// The writes in order. Batches without entries are left out, since no other member has them.
    pending: VecDeque<PendingWrite>,
    doublings: u32,
    stepped_down_at: Option<Instant>,
}

#[derive(Debug)]
struct PendingWrite {
    seq: PersistSeq,
    last: LogIndex,
    since: Instant,
}

impl OwnDiskMonitor {
    /// Called when a batch is handed to the disk.
    pub(super) fn on_write(&mut self, now: Instant, batch: &PersistBatch) {
        if let Some(last) = batch.entries.last() {
            self.pending.push_back(PendingWrite {
                seq: batch.seq,
                last: last.id.index,
                since: now,
            });
        }
    }

    /// Called when all batches up to `seq` are durable.
    pub(super) fn on_durable(&mut self, seq: PersistSeq) {
        while self.pending.front().is_some_and(|write| write.seq <= seq) {
            self.pending.pop_front();
        }
    }

    /// Returns how long the oldest write has been in progress.
    #[must_use]
    pub(super) fn oldest_write_age(&self, now: Instant) -> Duration {
        let oldest = self.pending.front();
        oldest.map_or(Duration::ZERO, |write| now.since(write.since))
    }

    /// Returns true if the leader should step down: a write has been in progress for long, and all of
    /// its entries are committed, so a majority without this member has been faster. If all disks stall,
    /// nothing is committed, and another leader would be no better.
    #[must_use]
    pub(super) fn is_slower_than_majority(
        &self,
        now: Instant,
        commit: LogIndex,
        election_timeout: Duration,
    ) -> bool {
        let bound = election_timeout.max(DISK_STALL_MIN) * (1 << self.doublings);
        self.behind_majority(now, commit) > bound
    }

    /// Returns the age of the oldest write if a majority has stored its entries without this member, or else zero.
    pub(super) fn behind_majority(&self, now: Instant, commit: LogIndex) -> Duration {
        let oldest = self.pending.front().filter(|write| write.last <= commit);
        oldest.map_or(Duration::ZERO, |write| now.since(write.since))
    }

    /// Called when this member has stepped down. The next time, it tolerates longer writes before it
    /// does so.
    pub(super) fn on_stepped_down(&mut self, now: Instant) {
        let is_again = self
            .stepped_down_at
            .is_some_and(|at| now.since(at) < DOUBLINGS_RESET_AFTER);
        self.doublings = if is_again {
            DISK_STALL_DOUBLINGS_MAX.min(self.doublings + 1)
        } else {
            1
        };
        self.stepped_down_at = Some(now);
    }

    /// Resets the limit for the duration of a write if this member hasn't stepped down for a while.
    pub(super) fn reset_after_a_while(&mut self, now: Instant) {
        if self
            .stepped_down_at
            .is_some_and(|at| now.since(at) >= DOUBLINGS_RESET_AFTER)
        {
            self.stepped_down_at = None;
            self.doublings = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raftery_raft::{Entry, HardState, LogId, Payload, Term};

    use super::*;

    const ELECTION_TIMEOUT: Duration = Duration::from_millis(150);

    fn at(millis: u64) -> Instant {
        Instant(Duration::from_millis(millis))
    }

    fn batch(seq: u64, last: Option<u64>) -> PersistBatch {
        let entry = |index| Entry {
            id: LogId {
                term: Term(1),
                index: LogIndex(index),
            },
            payload: Payload::Data(Bytes::new()),
        };
        PersistBatch {
            seq: PersistSeq(seq),
            hard_state: HardState::default(),
            base: None,
            entries: last.map(entry).into_iter().collect(),
        }
    }

    #[test]
    fn a_leader_steps_down_if_only_its_own_disk_stalls() {
        let mut disk = OwnDiskMonitor::default();
        disk.on_write(at(0), &batch(1, None));
        disk.on_write(at(100), &batch(2, Some(7)));
        let commit = LogIndex(7);
        assert!(!disk.is_slower_than_majority(at(600), commit, ELECTION_TIMEOUT));
        assert!(disk.is_slower_than_majority(at(601), commit, ELECTION_TIMEOUT));
        assert!(
            !disk.is_slower_than_majority(at(9_000), LogIndex(6), ELECTION_TIMEOUT),
            "no other member has the entry, so all disks are stalled"
        );
        assert!(!disk.is_slower_than_majority(at(601), commit, Duration::from_secs(1)));
        disk.on_durable(PersistSeq(2));
        assert!(!disk.is_slower_than_majority(at(9_000), commit, ELECTION_TIMEOUT));
    }

    #[test]
    fn stepping_down_doubles_the_waiting_time_for_ten_minutes() {
        let mut disk = OwnDiskMonitor::default();
        disk.on_stepped_down(at(0));
        disk.on_write(at(0), &batch(1, Some(7)));
        assert!(!disk.is_slower_than_majority(at(1_000), LogIndex(7), ELECTION_TIMEOUT));
        assert!(disk.is_slower_than_majority(at(1_001), LogIndex(7), ELECTION_TIMEOUT));
        disk.on_stepped_down(at(1_000));
        assert!(!disk.is_slower_than_majority(at(2_000), LogIndex(7), ELECTION_TIMEOUT));
        assert!(disk.is_slower_than_majority(at(2_001), LogIndex(7), ELECTION_TIMEOUT));
        for again in 2..20 {
            disk.on_stepped_down(at(again * 1_000));
        }
        assert!(!disk.is_slower_than_majority(at(32_000), LogIndex(7), ELECTION_TIMEOUT));
        assert!(disk.is_slower_than_majority(at(32_001), LogIndex(7), ELECTION_TIMEOUT));
        disk.reset_after_a_while(at(618_999));
        assert!(!disk.is_slower_than_majority(at(32_000), LogIndex(7), ELECTION_TIMEOUT));
        disk.reset_after_a_while(at(619_000));
        assert!(disk.is_slower_than_majority(at(501), LogIndex(7), ELECTION_TIMEOUT));
    }
}
