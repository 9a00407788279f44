//! Decides how many log entries are kept, in memory and on disk, after the store has made them durable.
//! Sending old entries to a lagging member is cheaper than sending a snapshot.
//!
//! After a member has received a snapshot, it needs the entries that were appended meanwhile. If they
//! are gone, it needs another snapshot and may never catch up. So the disk keeps entries for as long as
//! a member needs them, unless they take more space than a snapshot or the disk fills up.

use std::collections::VecDeque;
use std::time::Duration;

use raftery_raft::{Entry, Instant, LogIndex, PersistBatch, Raft};

/// The memory that an entry takes in addition to its payload.
const ENTRY_OVERHEAD_BYTES: u64 = 64;

/// Limits for the entries that are kept although the store has made them durable.
#[derive(Clone, Copy, Debug)]
pub struct LogRetentionOptions {
    /// Bytes of entries that stay in memory even if every member seems to have them. A follower needs
    /// them if it becomes leader, since it doesn't know which entries the others have.
    pub spare_in_memory_bytes: u64,
    /// Bytes of entries that stay in memory for members that still lack them.
    pub lagging_bytes_max: u64,
    /// Bytes of older entries that stay on disk even if every member seems to have them.
    pub spare_on_disk_bytes: u64,
    /// Free disk space that the log and the store need for new segments. To keep it free, entries are
    /// dropped even if a lagging member needs them.
    pub free_bytes_min: u64,
    /// Entries are counted in blocks of up to this size, not one by one.
    pub block_bytes: u64,
    /// Entries stay on disk for lagging members that have answered within this time, which is long
    /// enough for a restart.
    pub lagging_member_timeout: Duration,
}

impl Default for LogRetentionOptions {
    fn default() -> Self {
        Self {
            spare_in_memory_bytes: 4 << 20,
            lagging_bytes_max: 32 << 20,
            spare_on_disk_bytes: 64 << 20,
            free_bytes_min: 256 << 20,
            block_bytes: 64 << 10,
            lagging_member_timeout: Duration::from_secs(300),
        }
    }
}

/// Counts the entries in memory and on disk, and decides which are dropped.
#[derive(Debug, Default)]
pub struct LogRetention {
    options: LogRetentionOptions,
    on_disk: EntryBlocks,
    in_memory: EntryBlocks,
    /// The last entry that is known to be durable in the store.
    stored: LogIndex,
}

/// How far the log was cut.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LogCut {
    /// Entries up to this one are no longer in memory. A restart doesn't need them.
    pub evicted: LogIndex,
    /// Entries up to this one are no longer needed at all.
    pub base: LogIndex,
}

/// Consecutive entries, counted in blocks.
#[derive(Debug, Default)]
struct EntryBlocks {
    /// The last index and the size of each block, oldest first.
    blocks: VecDeque<(LogIndex, u64)>,
    bytes: u64,
}

impl EntryBlocks {
    fn push(&mut self, last: LogIndex, bytes: u64, block_bytes: u64) {
        self.bytes += bytes;
        match self.blocks.back_mut() {
            Some((index, block)) if *block + bytes <= block_bytes => {
                *index = last.max(*index);
                *block += bytes;
            }
            Some(_) | None => self.blocks.push_back((last, bytes)),
        }
    }

    /// Removes and returns the first block if `can_drop` returns true for its last index and the total
    /// size.
    fn pop_if(&mut self, can_drop: impl Fn(LogIndex, u64) -> bool) -> Option<(LogIndex, u64)> {
        let (last, _) = self.blocks.front()?;
        if !can_drop(*last, self.bytes) {
            return None;
        }
        let block = self.blocks.pop_front()?;
        self.bytes -= block.1;
        Some(block)
    }
}

impl LogRetention {
    /// Starts to count the entries of a log.
    #[must_use]
    pub fn new(options: LogRetentionOptions) -> Self {
        Self {
            options,
            ..Self::default()
        }
    }

    /// Counts a batch that is written to the log. Entries that it overwrites stay counted until they are
    /// dropped.
    pub fn on_written(&mut self, batch: &PersistBatch) {
        if let Some(last) = batch.entries.last() {
            let cost = |entry: &Entry| ENTRY_OVERHEAD_BYTES + entry.payload.len() as u64;
            let bytes = batch.entries.iter().map(cost).sum();
            self.in_memory
                .push(last.id.index, bytes, self.options.block_bytes);
        }
    }

    /// Drops old entries from Raft's log, except those that lagging members may need. The store has made
    /// all entries up to `durable` durable, and Raft knows that they are applied. A snapshot takes
    /// `snapshot_bytes`, and the disk has `free_bytes` left. Returns `None` if all entries stay.
    pub fn cut(
        &mut self,
        now: Instant,
        raft: &mut Raft,
        durable: LogIndex,
        snapshot_bytes: u64,
        free_bytes: u64,
    ) -> Option<LogCut> {
        self.stored = self.stored.max(durable);
        let matched = raft.durable_on_all_members().unwrap_or(durable);
        let up_to = self.evict(durable, matched);
        if up_to == LogIndex(0) {
            return None;
        }
        let evicted = raft.evict(now, up_to).index;
        let last_unneeded_index = raft
            .last_unneeded_index(self.options.lagging_member_timeout)
            .unwrap_or(evicted);
        let up_to = self.drop_old(last_unneeded_index, snapshot_bytes, free_bytes);
        Some(self.drop_entries(now, raft, up_to))
    }

    /// Drops all entries that are no longer in memory, because the disk is full. Members that still need
    /// those entries get a snapshot.
    pub fn free_space(&mut self, now: Instant, raft: &mut Raft) -> LogCut {
        let up_to = self.drop_all_old();
        self.drop_entries(now, raft, up_to)
    }

    /// Returns the last entry that has to leave the memory so that at most `bytes_max` stay.
    #[must_use]
    pub fn last_beyond(&self, bytes_max: u64) -> Option<LogIndex> {
        let mut excess = self.in_memory.bytes.checked_sub(bytes_max + 1)?;
        for (last, bytes) in &self.in_memory.blocks {
            if *bytes > excess {
                return Some(*last);
            }
            excess -= bytes;
        }
        None
    }

    /// Drops entries up to `up_to` from memory and from the disk.
    fn drop_entries(&self, now: Instant, raft: &mut Raft, up_to: LogIndex) -> LogCut {
        let evicted = raft.evict(now, up_to).index;
        let base = raft.compact(now, up_to).index;
        LogCut {
            // A member with little memory also evicts entries that a restart still needs.
            evicted: evicted.min(self.stored.max(base)),
            base,
        }
    }

    /// Returns the last entry that can be dropped from memory, or 0 if none can. The store has made all
    /// entries up to `durable` durable, and every member is known to have those up to `matched`.
    fn evict(&mut self, durable: LogIndex, matched: LogIndex) -> LogIndex {
        let LogRetentionOptions {
            spare_in_memory_bytes,
            lagging_bytes_max,
            block_bytes,
            ..
        } = self.options;
        let mut up_to = LogIndex(0);
        let can_drop = |last: LogIndex, bytes: u64| {
            let is_needed = last > matched && bytes <= lagging_bytes_max;
            bytes > spare_in_memory_bytes && last <= durable && !is_needed
        };
        while let Some((last, bytes)) = self.in_memory.pop_if(can_drop) {
            self.on_disk.push(last, bytes, block_bytes);
            up_to = up_to.max(last);
        }
        up_to
    }

    /// Returns the last entry that can be dropped from the disk as well, or 0 if none can. Reachable
    /// members only need entries after `last_unneeded_index`.
    fn drop_old(
        &mut self,
        last_unneeded_index: LogIndex,
        snapshot_bytes: u64,
        free_bytes: u64,
    ) -> LogIndex {
        let LogRetentionOptions {
            spare_on_disk_bytes,
            free_bytes_min,
            ..
        } = self.options;
        let mut up_to = LogIndex(0);
        let shortage = free_bytes_min.saturating_sub(free_bytes);
        let bytes_max = snapshot_bytes.min(self.on_disk.bytes.saturating_sub(shortage));
        let can_drop = |last: LogIndex, bytes: u64| {
            bytes > spare_on_disk_bytes && (last <= last_unneeded_index || bytes > bytes_max)
        };
        while let Some((last, _)) = self.on_disk.pop_if(can_drop) {
            up_to = up_to.max(last);
        }
        up_to
    }

    /// Forgets all entries that are no longer in memory. Returns the last of them.
    fn drop_all_old(&mut self) -> LogIndex {
        let up_to = self.on_disk.blocks.iter().map(|(last, _)| *last).max();
        self.on_disk = EntryBlocks::default();
        up_to.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use raftery_raft::{HardState, LogId, Payload, PersistSeq, Term};

    use super::*;

    fn batch(index: u64, bytes: u64) -> PersistBatch {
        PersistBatch {
            seq: PersistSeq(index),
            hard_state: HardState::default(),
            base: None,
            entries: vec![Entry {
                id: LogId {
                    term: Term(1),
                    index: LogIndex(index),
                },
                payload: Payload::Data(Bytes::from(vec![0; bytes as usize])),
            }],
        }
    }

    fn options() -> LogRetentionOptions {
        LogRetentionOptions::default()
    }

    fn quarters(bytes: u64) -> LogRetention {
        let mut retention = LogRetention::default();
        for index in 1..=8 {
            retention.on_written(&batch(index, bytes / 4));
        }
        retention
    }

    #[test]
    fn new_entries_and_those_not_durable_stay_in_memory() {
        let mut retention = quarters(options().spare_in_memory_bytes);
        let all = LogIndex(8);
        assert_eq!(retention.evict(LogIndex(1), all), LogIndex(1));
        assert_eq!(
            retention.evict(all, all),
            LogIndex(5),
            "entry 6 stays for a new leader"
        );
        assert_eq!(retention.evict(all, all), LogIndex(0), "nothing more to do");
    }

    #[test]
    fn entries_for_a_lagging_member_stay_in_memory_up_to_a_limit() {
        let (all, matched) = (LogIndex(8), LogIndex(2));
        let mut retention = quarters(options().spare_in_memory_bytes);
        assert_eq!(retention.evict(all, matched), matched);
        let mut retention = quarters(options().lagging_bytes_max);
        assert_eq!(retention.evict(all, matched), LogIndex(5));
    }

    #[test]
    fn the_disk_keeps_the_entries_after_a_pending_snapshot() {
        // A member receives a snapshot up to entry 100. Meanwhile the log grows beyond what memory
        // keeps.
        let (pending, snapshot_bytes) = (LogIndex(100), 2 << 30);
        let mut retention = LogRetention::default();
        let mut dropped = LogIndex(0);
        for index in 1..=1_100 {
            retention.on_written(&batch(index, 1 << 20));
            retention.evict(LogIndex(index), pending);
            dropped = dropped.max(retention.drop_old(pending, snapshot_bytes, u64::MAX));
        }
        assert_eq!(dropped, pending);
        assert!(retention.in_memory.bytes <= options().lagging_bytes_max);
        // The member has caught up.
        let last = LogIndex(1_100);
        assert!(retention.drop_old(last, snapshot_bytes, u64::MAX) > LogIndex(900));
        // The disk is full.
        assert_eq!(retention.drop_all_old(), retention.evicted_to(last));
    }

    #[test]
    fn old_entries_take_no_more_space_than_a_snapshot() {
        let (pending, snapshot_bytes) = (LogIndex(0), 300 << 20);
        let mut retention = LogRetention::default();
        for index in 1..=1_000 {
            retention.on_written(&batch(index, 1 << 20));
            retention.evict(LogIndex(index), pending);
            retention.drop_old(pending, snapshot_bytes, u64::MAX);
            assert!(retention.on_disk.bytes <= snapshot_bytes);
        }
        assert!(retention.on_disk.bytes > snapshot_bytes - (2 << 20));
    }

    #[test]
    fn old_entries_leave_free_space_on_the_disk() {
        const DISK_BYTES: u64 = 1 << 30;
        let free_bytes_min = options().free_bytes_min;
        let (pending, snapshot_bytes) = (LogIndex(0), 2 << 30);
        let mut retention = LogRetention::default();
        for index in 1..=2_000 {
            retention.on_written(&batch(index, 1 << 20));
            retention.evict(LogIndex(index), pending);
            let free_bytes = DISK_BYTES - retention.on_disk.bytes;
            retention.drop_old(pending, snapshot_bytes, free_bytes);
            assert!(DISK_BYTES - retention.on_disk.bytes >= free_bytes_min);
        }
        assert!(retention.on_disk.bytes > DISK_BYTES - free_bytes_min - (2 << 20));
        // Other programs fill the disk.
        retention.drop_old(pending, snapshot_bytes, 0);
        assert!(retention.on_disk.bytes <= DISK_BYTES - 2 * free_bytes_min);
    }

    impl LogRetention {
        fn evicted_to(&self, last: LogIndex) -> LogIndex {
            LogIndex(last.0 - self.in_memory.blocks.len() as u64)
        }
    }
}
