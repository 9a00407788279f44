//! The replicated state of the ledger. It depends on the applied log entries alone.

mod gaps;
mod rows;
mod standings;

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use raftery_behaviour::{MemberId, Score, Scoring, Verdict, Window};
use serde::{Deserialize, Serialize};

use crate::batch::{ChainHash, LedgerBatch};

pub use gaps::Gap;
use gaps::Gaps;
pub use rows::{BlockError, DecodedRows, EncodedRows, Rows};
use rows::{BlockTimes, EncodedRow, encode_block};
pub use standings::MemberStanding;
use standings::Standings;

/// Batches that are retained for queries and export: twelve hours of one-second windows. All
/// members must drop the same batches, so changing this number is a protocol change.
pub const RETAINED_BATCHES_MAX: usize = 43_200;

/// Batches in a block, the unit in which older batches are stored on disk: about four minutes, or
/// 60 KB with three members and 120 KB with five.
///
/// Only the newest block is kept in memory and written to each checkpoint. Of an older batch,
/// memory holds just the Raft index (8 bytes), and of an older block a few bytes. Changing this
/// number is a protocol change.
const BLOCK_ROWS: usize = 256;

/// The result of applying a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BatchOutcome {
    /// The batch was added to the ledger.
    Applied,
    /// All members ignored the batch.
    Ignored(IgnoreReason),
}

/// Why a batch was ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IgnoreReason {
    /// The batch names another term than its log entry: a deposed leader created it.
    ForeignTerm,
    /// The ledger already contains this window or a later one.
    AlreadyApplied,
}

/// The ledger of one cluster.
///
/// Batches are numbered from 0 and grouped into blocks of equal size. The newest block is the open
/// block: its rows are in memory. Older blocks are on disk, where the caller stores them: before it
/// applies a batch, it writes what [`Ledger::full_block`] returns, and afterwards it may delete all
/// blocks before [`Ledger::oldest_block`].
///
/// Invariants:
/// - `indexes` has at most `retained_max` elements, in ascending order; term and window of the
///   batches ascend as well
/// - `exported_index <= last_index`, and no retained batch is after `last_index`
/// - `chain` is the hash over the last row and all before it
/// - `gaps` lie before the oldest retained batch
/// - `open` starts at a multiple of `block_rows`; `blocks` has one element for each older block
///   that contains a retained batch
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    /// Raft indexes of the retained batches.
    indexes: VecDeque<u64>,
    /// Number of the oldest retained batch. Batches are numbered from 0.
    first: usize,
    /// Times of the blocks on disk, oldest first.
    blocks: VecDeque<BlockTimes>,
    /// The rows of the newest block, which is only in memory.
    open: Vec<EncodedRow>,
    block_rows: usize,
    retained_max: usize,
    /// Raft index of the newest batch; 0 if there is none.
    last_index: u64,
    /// Term and window of the newest batch.
    last_window: Option<(u64, Window)>,
    /// The export cursor: MongoDB has all batches up to this Raft index.
    exported_index: u64,
    chain: ChainHash,
    /// Raft index of the newest batch that contains scoring settings; 0 if there is none.
    last_scoring_index: u64,
    standings: Standings,
    gaps: Gaps,
}

impl Default for Ledger {
    fn default() -> Self {
        Self::new()
    }
}

impl Ledger {
    /// Creates an empty ledger.
    #[must_use]
    pub fn new() -> Self {
        Self::with_limits(RETAINED_BATCHES_MAX, BLOCK_ROWS)
    }

    fn with_limits(retained_max: usize, block_rows: usize) -> Self {
        Self {
            indexes: VecDeque::new(),
            first: 0,
            blocks: VecDeque::new(),
            open: Vec::new(),
            block_rows,
            retained_max,
            last_index: 0,
            last_window: None,
            exported_index: 0,
            chain: ChainHash::default(),
            last_scoring_index: 0,
            standings: Standings::default(),
            gaps: Gaps::default(),
        }
    }

    /// Returns number and content of the newest (open) block if it is full. The caller must write
    /// it to disk before it applies the next batch: that removes the block from memory, even if the
    /// batch is ignored.
    #[must_use]
    pub fn full_block(&self) -> Option<(u64, Vec<u8>)> {
        self.is_full()
            .then(|| (self.open_block(), encode_block(&self.open)))
    }

    /// Returns the number of the oldest block with a retained batch. Earlier blocks are never read
    /// again.
    #[must_use]
    pub fn oldest_block(&self) -> u64 {
        (self.first / self.block_rows) as u64
    }

    /// Applies the batch of a committed log entry. `scoring` are the replicated scoring settings.
    ///
    /// Each window counts once, even if its batch was proposed several times. A batch counts only
    /// if its log entry has the same term.
    pub fn apply_batch(
        &mut self,
        index: u64,
        entry_term: u64,
        batch: &LedgerBatch,
        scoring: &Scoring,
    ) -> BatchOutcome {
        if self.is_full() {
            self.blocks.push_back(BlockTimes::of(&self.open));
            self.open.clear();
        }
        if batch.term != entry_term {
            return BatchOutcome::Ignored(IgnoreReason::ForeignTerm);
        }
        let window = (batch.term, batch.window);
        if self.last_window.is_some_and(|last| window <= last) || index <= self.last_index {
            return BatchOutcome::Ignored(IgnoreReason::AlreadyApplied);
        }
        self.standings.apply_verdicts(batch, scoring);
        self.last_index = index;
        self.last_window = Some(window);
        let encoded = batch.encode();
        self.open.push(EncodedRow {
            index,
            chain_before: self.chain,
            at_unix_ms: batch.at_unix_ms,
            batch: encoded.as_slice().into(),
        });
        self.indexes.push_back(index);
        self.chain = self.chain.after_encoded(index, &encoded);
        if batch.scoring.is_some() {
            self.last_scoring_index = index;
        }
        self.drop_oldest_batches();
        BatchOutcome::Applied
    }

    /// Applies a committed move of the export cursor: MongoDB has all batches up to `index`. The
    /// cursor never moves back.
    pub fn mark_exported(&mut self, index: u64) {
        self.exported_index = self.exported_index.max(index.min(self.last_index));
    }

    /// Forgets the score of a member that left the cluster. Batches with verdicts on it remain.
    pub fn remove_member(&mut self, member: MemberId) {
        self.standings.0.remove(&member);
    }

    /// Returns the export cursor: the Raft index of the last exported batch, or 0.
    #[must_use]
    pub fn exported_index(&self) -> u64 {
        self.exported_index
    }

    /// Returns the Raft index of the newest batch, or 0.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.last_index
    }

    /// Returns term and window of the newest batch.
    #[must_use]
    pub fn last_window(&self) -> Option<(u64, Window)> {
        self.last_window
    }

    /// Returns the number of retained batches that are not exported yet.
    #[must_use]
    pub fn pending(&self) -> u64 {
        self.count_after(self.exported_index) as u64
    }

    /// Returns the number of retained batches after the Raft index `index`.
    #[must_use]
    pub fn count_after(&self, index: u64) -> usize {
        self.indexes.len() - self.position_after(index)
    }

    /// Returns the first `max` batches after the Raft index `index`.
    pub fn batches_after(&self, index: u64, max: usize) -> Rows {
        let start = self.position_after(index);
        self.select_rows(start..self.indexes.len().min(start.saturating_add(max)))
    }

    /// Returns the first exported batches after the Raft index `index`, at most `max`.
    pub fn exported_after(&self, index: u64, max: usize) -> Rows {
        let start = self.position_after(index);
        let end = self.position_after(self.exported_index);
        self.select_rows(start..end.min(start.saturating_add(max)))
    }

    /// Returns the batch at the export cursor, if it is still retained.
    pub fn last_exported(&self) -> Rows {
        let end = self.position_after(self.exported_index);
        self.select_rows(end.saturating_sub(1)..end)
    }

    /// Returns the first `limit` batches at or after the Raft index `from_index`.
    pub fn rows(&self, from_index: u64, limit: usize) -> Rows {
        self.batches_after(from_index.saturating_sub(1), limit)
    }

    /// Returns the Raft index of the oldest retained batch, or 0.
    #[must_use]
    pub fn oldest_index(&self) -> u64 {
        self.indexes.front().copied().unwrap_or(0)
    }

    /// Returns the newest `limit` batches, oldest first.
    pub fn last_rows(&self, limit: usize) -> Rows {
        let all = self.indexes.len();
        self.select_rows(all.saturating_sub(limit)..all)
    }

    /// Returns the exported batches to look up in MongoDB in order to detect a loss:
    /// - the oldest batch since `since_unix_ms`. Times of older blocks are known only roughly: if a
    ///   block on disk starts before that time, its last batch is returned instead
    /// - the newest exported batch
    /// - the newest batch that contains scoring settings, because these never expire in MongoDB
    pub fn loss_check_samples(&self, since_unix_ms: u64) -> Rows {
        let exported = self.position_after(self.exported_index);
        let last_scoring = self.indexes.binary_search(&self.last_scoring_index).ok();
        let positions = [
            self.first_position_since(since_unix_ms),
            exported.checked_sub(1),
            last_scoring,
        ];
        let positions: BTreeSet<usize> = positions.into_iter().flatten().collect();
        let mut samples = Rows::default();
        for position in positions.range(..exported) {
            samples.append(self.select_rows(*position..position + 1));
        }
        samples
    }

    /// Returns the score of each member that was judged, by member ID.
    pub fn scores(&self) -> impl Iterator<Item = (MemberId, Score)> {
        self.standings.0.iter().map(|(id, it)| (*id, it.score))
    }

    /// Returns score and last verdict of a member, or `None` if it was never judged.
    #[must_use]
    pub fn standing(&self, member: MemberId) -> Option<&MemberStanding> {
        self.standings.0.get(&member)
    }

    /// Returns the last verdict on a member, or `None` if it was never judged.
    #[must_use]
    pub fn last_verdict(&self, member: MemberId) -> Option<&Verdict> {
        self.standing(member).map(|standing| &standing.last_verdict)
    }

    /// Returns the batches that were dropped before they were exported, oldest first. Without a
    /// MongoDB nothing is ever exported, so there every dropped batch is in a gap.
    pub fn gaps(&self) -> impl Iterator<Item = &Gap> {
        self.gaps.iter()
    }

    /// Returns the number of batches that were dropped before they were exported.
    #[must_use]
    pub fn lost(&self) -> u64 {
        self.gaps.iter().map(|gap| gap.batches).sum()
    }

    /// Returns the end of the last window by its leader's wall clock, in milliseconds since 1970.
    #[must_use]
    pub fn last_window_end_unix_ms(&self) -> Option<u64> {
        self.open.last().map(|row| row.at_unix_ms)
    }

    /// Asserts the invariants of [`Ledger`].
    ///
    /// # Panics
    /// If an invariant is violated.
    pub fn check_invariants(&self) {
        let indexes = || self.indexes.iter();
        assert!(indexes().len() <= self.retained_max, "too many batches");
        assert!(indexes().is_sorted_by(|a, b| a < b), "indexes not sorted");
        let newest = self.indexes.back();
        assert!(newest.is_none_or(|newest| *newest <= self.last_index));
        assert!(self.exported_index <= self.last_index);
        assert_eq!(self.first_batch_of_open_block() % self.block_rows, 0);
        assert!(self.open.len() <= self.block_rows);
        if !self.blocks.is_empty() {
            let behind = self.oldest_block() + self.blocks.len() as u64;
            assert_eq!(behind, self.open_block());
        }
        let open = self.open.iter().rev().map(|row| row.index);
        let mut newest = indexes().rev().zip(open);
        assert!(newest.all(|(index, open)| *index == open));
        for (row, next) in self.open.iter().zip(self.open.iter().skip(1)) {
            let chain = row.chain_before.after_encoded(row.index, &row.batch);
            assert_eq!(next.chain_before, chain);
        }
        self.gaps.check_invariants(self.indexes.front().copied());
    }

    /// Returns the position in `indexes` of the first batch after a Raft index.
    fn position_after(&self, index: u64) -> usize {
        self.indexes.partition_point(|row| *row <= index)
    }

    /// Returns the number of the first batch in the newest (open) block.
    fn first_batch_of_open_block(&self) -> usize {
        self.first + self.indexes.len() - self.open.len()
    }

    /// Returns the number of the newest (open) block.
    fn open_block(&self) -> u64 {
        (self.first_batch_of_open_block() / self.block_rows) as u64
    }

    fn is_full(&self) -> bool {
        self.open.len() >= self.block_rows
    }

    /// Returns batches by their positions in `indexes`.
    fn select_rows(&self, positions: Range<usize>) -> Rows {
        let first_batch_of_open_block = self.first_batch_of_open_block();
        let (mut next, end) = (self.first + positions.start, self.first + positions.end);
        let mut rows = Rows::default();
        while next < end.min(first_batch_of_open_block) {
            let block_start = next - next % self.block_rows;
            let block_end = end.min(block_start + self.block_rows);
            let number = (block_start / self.block_rows) as u64;
            let rows_of_block = next - block_start..block_end - block_start;
            rows.blocks.push((number, rows_of_block));
            next = block_end;
        }
        if next < end {
            let open =
                &self.open[next - first_batch_of_open_block..end - first_batch_of_open_block];
            rows.open = open.to_vec();
        }
        rows
    }

    /// Returns the position in `indexes` of the first batch since a time. In a block on disk that
    /// starts before that time, returns the position of the last batch.
    fn first_position_since(&self, unix_ms: u64) -> Option<usize> {
        let first_batch_of_open_block = self.first_batch_of_open_block();
        let starts = (0..first_batch_of_open_block).step_by(self.block_rows);
        let starts = starts.skip(self.first / self.block_rows);
        for (start, block) in starts.zip(&self.blocks) {
            if block.oldest_unix_ms >= unix_ms {
                return Some(start.saturating_sub(self.first));
            }
            if block.newest_unix_ms >= unix_ms {
                return Some(start + self.block_rows - 1 - self.first);
            }
        }
        let mut open = self.open.iter().zip(first_batch_of_open_block..);
        let found = open.find(|(row, at)| *at >= self.first && row.at_unix_ms >= unix_ms);
        found.map(|(_, at)| at - self.first)
    }

    /// Drops the oldest batches until at most `retained_max` are left. Exported batches are always
    /// dropped before others, because they are the oldest.
    fn drop_oldest_batches(&mut self) {
        while self.indexes.len() > self.retained_max {
            let Some(index) = self.indexes.pop_front() else {
                return;
            };
            if self.first % self.block_rows == self.block_rows - 1 {
                self.blocks.pop_front();
            }
            self.first += 1;
            if index > self.exported_index {
                self.gaps.record_dropped_batch(index, self.exported_index);
            }
        }
    }
}

#[cfg(test)]
#[path = "state/state_test.rs"]
mod state_test;
