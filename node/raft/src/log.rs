//! The in-memory part of the Raft log. It holds the newest entries, and for older ones only their
//! terms. The host reads older entries from disk.

mod evicted;

use std::collections::VecDeque;
use std::collections::vec_deque::Iter;

use crate::limits::UNAPPLIED_BYTES_MAX;
use crate::{ConfChange, Entry, LogId, LogIndex, OldEntries, Payload, PersistSeq, Term};
use evicted::EvictedTerms;

/// The entry buffer never shrinks below a capacity for this many entries.
const ENTRIES_CAPACITY_MIN: usize = 1024;

/// The log of one member.
///
/// ```text
///   base ── evicted ── durable ── writing ── last                     to the disk
///   base ── evicted ── applied ── applying ── commit ── last          to the state machine
///                   └── entries in memory ───────────┘
/// ```
///
/// - `base`: the last compacted entry. Only the state machine has what was before it. Its term is
///   known.
/// - `evicted`: the last entry that is no longer in memory. The disk has the entries from `base` to
///   here.
/// - `durable`, `writing`: the last entry that is synced, and the last one that was passed to the
///   disk.
/// - `applied`, `applying`: the last entry that the state machine has applied, and the last one
///   that it was given.
///
/// After a snapshot is installed, `base` is ahead of everything that the log contained. The disk
/// has to record this. Until it has, `base` counts as an unwritten entry: `durable` and `writing`
/// start at the index before it, and the first item of `written_by` belongs to it.
///
/// Invariants:
/// - the entries from `evicted + 1` on have no gaps, and terms never decrease
/// - `base.index - 1 <= durable <= writing <= last`, and `writing = durable + written_by.len()`
/// - `written_by` never decreases
/// - `base.index <= evicted <= applied <= applying <= commit <= last`
/// - `evicted <= durable`, unless `evicted` is the base
///
/// `commit` may be higher or lower than `durable`, because the disks of other members can commit an
/// entry.
#[derive(Debug)]
pub(crate) struct Log {
    /// The base, and the terms of the entries after it that are no longer in memory.
    evicted: EvictedTerms,
    /// The entries in memory.
    entries: VecDeque<Entry>,
    commit: LogIndex,
    applied: LogIndex,
    /// Bytes of the entries after `applied` up to `commit`.
    unapplied_bytes: usize,
    /// See [`crate::Raft::limit_memory`].
    pub(crate) unapplied_bytes_max: usize,
    pub(crate) inflight_bytes_max: usize,
    /// The last entry that was passed to the state machine.
    applying: LogIndex,
    /// Bytes of the entries after `applied` up to `applying`.
    applying_bytes: usize,
    durable: LogIndex,
    /// For each entry after `durable` up to `writing`: the batch that wrote it last.
    ///
    /// When a batch is confirmed, only entries that were written by this batch or an earlier one
    /// become durable. This matters if an entry is replaced while it is being written (the ABA
    /// problem). Example: batch 1 contains entry 5 of term 1. A new leader replaces the entry, and
    /// batch 2 contains the new one. When batch 1 is confirmed, entry 5 is not durable, because a
    /// crash can still lose the new version.
    written_by: VecDeque<PersistSeq>,
}

impl Log {
    /// Creates the log from its state on disk. All entries are durable.
    pub(crate) fn new(
        base: LogId,
        entries: Vec<Entry>,
        commit: LogIndex,
        applied: LogIndex,
    ) -> Self {
        let mut before = base;
        for entry in &entries {
            assert!(
                entry.id.index == before.index.next() && before.term <= entry.id.term,
                "recovered entry {} doesn't follow {before}",
                entry.id
            );
            before = entry.id;
        }
        let last = before.index;
        assert!(
            base.index <= applied && applied <= last,
            "applied {applied} outside the recovered log, {}..={last}",
            base.index
        );
        assert!(
            applied <= commit && commit <= last,
            "recovered commit {commit} outside {applied}..={last}"
        );
        let committed = entries.iter().take_while(|entry| entry.id.index <= commit);
        let unapplied = committed.skip_while(|entry| entry.id.index <= applied);
        Self {
            unapplied_bytes: unapplied.map(Entry::cost).sum(),
            unapplied_bytes_max: UNAPPLIED_BYTES_MAX,
            inflight_bytes_max: usize::MAX,
            evicted: EvictedTerms::new(base),
            entries: entries.into(),
            commit,
            applied,
            applying: applied,
            applying_bytes: 0,
            durable: last,
            written_by: VecDeque::new(),
        }
    }

    /// See [`crate::Raft::restore_evicted`].
    pub(crate) fn restore_evicted(&mut self, base: LogId, ids: impl Iterator<Item = LogId>) {
        let mut evicted = EvictedTerms::new(base);
        for id in ids {
            evicted.push(id);
        }
        assert_eq!(evicted.last(), self.evicted(), "the log has a gap");
        self.evicted = evicted;
    }

    /// Returns the last compacted entry. The log begins with the next one.
    pub(crate) fn base(&self) -> LogId {
        self.evicted.base()
    }

    /// Returns the last entry that is no longer in memory.
    pub(crate) fn evicted(&self) -> LogId {
        self.evicted.last()
    }

    pub(crate) fn last_index(&self) -> LogIndex {
        LogIndex(self.evicted().index.0 + self.entries.len() as u64)
    }

    pub(crate) fn last_id(&self) -> LogId {
        self.entries.back().map_or(self.evicted(), |e| e.id)
    }

    pub(crate) fn commit(&self) -> LogIndex {
        self.commit
    }

    /// Returns index and term of the last committed entry.
    pub(crate) fn commit_id(&self) -> LogId {
        let term = self.term(self.commit);
        LogId {
            term: term.expect("the commit index lies in the log"),
            index: self.commit,
        }
    }

    pub(crate) fn applied(&self) -> LogIndex {
        self.applied
    }

    pub(crate) fn durable(&self) -> LogIndex {
        self.durable
    }

    /// Returns true if the durable part of the log is at least as up to date as a log that ends
    /// with `id`, by the rule for votes (Ongaro's thesis, §3.6.1).
    pub(crate) fn is_durable(&self, id: LogId) -> bool {
        let term = self.term(self.durable);
        term.is_some_and(|term| {
            let index = self.durable;
            LogId { term, index } >= id
        })
    }

    pub(crate) fn writing(&self) -> LogIndex {
        LogIndex(self.durable.0 + self.written_by.len() as u64)
    }

    /// Returns the term of the entry at `index`. `None` if the entry is compacted or doesn't exist.
    pub(crate) fn term(&self, index: LogIndex) -> Option<Term> {
        match index.0.checked_sub(self.evicted().index.0) {
            Some(0) => Some(self.evicted().term),
            Some(nth) => self
                .entries
                .get(usize::try_from(nth - 1).ok()?)
                .map(|e| e.id.term),
            None => self.evicted.term(index),
        }
    }

    /// Returns the entries that must be read from disk to continue after `after`, or `None` if the
    /// next entry is in memory. All returned entries have the same term.
    pub(crate) fn old_entries_after(&self, after: LogIndex) -> Option<OldEntries> {
        let first = after.next();
        (self.base().index < first && first <= self.evicted().index).then(|| OldEntries {
            first,
            last: self.evicted.end_of_term(first),
        })
    }

    /// Returns true if the log contains the entry `id` or if `id` is the base.
    pub(crate) fn holds(&self, id: LogId) -> bool {
        self.term(id.index) == Some(id.term)
    }

    /// Returns true if the log contains or once contained the entry `id`. An entry below the base
    /// counts as contained. That is only correct for entries of a leader, because a leader has all
    /// committed entries and only those are compacted.
    pub(crate) fn holds_or_compacted(&self, id: LogId) -> bool {
        id.index < self.base().index || self.holds(id)
    }

    /// Returns the entries after `after` up to and including `to`. They must be in memory.
    pub(crate) fn range(&self, after: LogIndex, to: LogIndex) -> Iter<'_, Entry> {
        self.entries
            .range(self.count_in_memory_up_to(after)..self.count_in_memory_up_to(to))
    }

    /// Returns a copy of the entries after `after`, limited to `bytes_max`, but at least one if
    /// there is one.
    pub(crate) fn copy_after(&self, after: LogIndex, bytes_max: usize) -> Vec<Entry> {
        copy_first_entries(self.range(after, self.last_index()), bytes_max)
    }

    /// Returns the last entry at or before `index` whose term is at most `term`, or `None` if that
    /// one is compacted. If another log has an entry of `term` at `index`, the two logs can't match
    /// after the returned entry. Like `findConflictByTerm` in etcd/raft.
    pub(crate) fn find_conflict_by_term(&self, index: LogIndex, term: Term) -> Option<LogId> {
        let is_at_most = |id: &LogId| id.index <= index && id.term <= term;
        let count = self.entries.partition_point(|e| is_at_most(&e.id));
        if let Some(last) = count.checked_sub(1) {
            return Some(self.entries[last].id);
        }
        self.evicted.find_conflict_by_term(index, term)
    }

    /// Returns the index of the first of `entries` that the log lacks or that conflicts with it.
    pub(crate) fn first_new_index(&self, entries: &[Entry]) -> Option<LogIndex> {
        entries
            .iter()
            .find(|e| !self.holds_or_compacted(e.id))
            .map(|e| e.id.index)
    }

    /// Returns the index of the first uncommitted entry that changes the membership.
    pub(crate) fn first_uncommitted_conf_change(&self) -> Option<LogIndex> {
        self.range(self.commit, self.last_index())
            .find(|e| matches!(e.payload, Payload::ConfChange(_)))
            .map(|e| e.id.index)
    }

    /// Appends a new entry of this leader.
    pub(crate) fn append(&mut self, term: Term, payload: Payload) -> LogId {
        let id = LogId {
            term,
            index: self.last_index().next(),
        };
        self.entries.push_back(Entry { id, payload });
        id
    }

    /// Adds `entries` from a leader. Entries that the log already contains are skipped. The first
    /// conflicting entry replaces the existing one and everything after it. A late append with
    /// fewer entries than the log therefore removes nothing.
    pub(crate) fn merge_entries(&mut self, entries: Vec<Entry>) {
        let Some(first) = self.first_new_index(&entries) else {
            return;
        };
        assert!(
            first > self.commit,
            "committed entry {first} would be overwritten"
        );
        self.truncate_from(first);
        self.entries
            .extend(entries.into_iter().skip_while(|e| e.id.index < first));
    }

    pub(crate) fn truncate_from(&mut self, first: LogIndex) {
        let keep = first.prev();
        self.entries.truncate(self.count_in_memory_up_to(keep));
        self.durable = self.durable.min(keep);
        let unsynced =
            usize::try_from(keep.0 - self.durable.0).expect("fewer than the entries in memory");
        self.written_by.truncate(unsynced);
    }

    /// Drops entries up to `up_to` from memory, but none that isn't durable. Their terms are kept.
    /// `up_to` must be applied.
    pub(crate) fn evict(&mut self, up_to: LogIndex) {
        assert!(
            up_to <= self.applied,
            "can't evict up to {up_to}: only {} is applied",
            self.applied
        );
        let up_to = up_to.min(self.durable);
        if up_to <= self.evicted().index {
            return;
        }
        let count = self.count_in_memory_up_to(up_to);
        for entry in self.entries.drain(..count) {
            self.evicted.push(entry.id);
        }
        // Free memory that was only needed when the log was much longer.
        let room = 4 * self.entries.len().max(ENTRIES_CAPACITY_MIN);
        if self.entries.capacity() > room {
            self.entries.shrink_to(room / 2);
        }
    }

    /// Drops entries up to `up_to` from the log, but none that isn't durable. `up_to` must be
    /// applied.
    pub(crate) fn compact(&mut self, up_to: LogIndex) {
        self.evict(up_to);
        let index = up_to.min(self.durable).min(self.evicted().index);
        if index > self.base().index {
            self.evicted.compact(index);
        }
    }

    /// Moves the base to the last evicted entry, because the disk no longer has the evicted
    /// entries.
    pub(crate) fn forget_evicted(&mut self) {
        self.evicted = EvictedTerms::new(self.evicted());
    }

    /// Replaces the whole log by the snapshot that ends with `base`.
    pub(crate) fn reset_to_snapshot(&mut self, base: LogId) {
        assert!(
            base.index > self.commit,
            "the snapshot at {base} is older than the commit index {}",
            self.commit
        );
        *self = Self {
            unapplied_bytes_max: self.unapplied_bytes_max,
            inflight_bytes_max: self.inflight_bytes_max,
            evicted: EvictedTerms::new(base),
            entries: VecDeque::new(),
            commit: base.index,
            applied: base.index,
            unapplied_bytes: 0,
            applying: base.index,
            applying_bytes: 0,
            durable: base.index.prev(),
            written_by: VecDeque::new(),
        };
    }

    /// Returns true if there are entries that were not passed to the disk yet.
    pub(crate) fn has_unwritten(&self) -> bool {
        self.writing() < self.last_index()
    }

    /// Returns the part of the log that batch `seq` must write to disk: the base, if the disk
    /// doesn't have it yet, and the next unwritten entries, up to `bytes_max` in total.
    pub(crate) fn take_unwritten(
        &mut self,
        seq: PersistSeq,
        bytes_max: usize,
    ) -> (Option<LogId>, Vec<Entry>) {
        let base = (self.writing() < self.base().index).then_some(self.base());
        self.written_by.extend(base.map(|_| seq));
        let entries = self.copy_after(self.writing(), bytes_max);
        self.written_by.extend(entries.iter().map(|_| seq));
        (base, entries)
    }

    /// The disk has written and synced batch `seq` and all earlier ones.
    pub(crate) fn on_persisted(&mut self, seq: PersistSeq) {
        while self.written_by.front().is_some_and(|batch| *batch <= seq) {
            self.written_by.pop_front();
            self.durable = self.durable.next();
        }
    }

    /// Returns true if the state machine is behind the commit index by more than
    /// `unapplied_bytes_max`.
    pub(crate) fn is_apply_behind(&self) -> bool {
        self.unapplied_bytes > self.unapplied_bytes_max
    }

    pub(crate) fn unapplied_bytes(&self) -> usize {
        self.unapplied_bytes
    }

    /// Advances the commit index. Returns the newly committed entries.
    pub(crate) fn commit_to(&mut self, commit: LogIndex) -> Iter<'_, Entry> {
        assert!(
            self.commit <= commit && commit <= self.last_index(),
            "commit index {commit} is outside {}..={}",
            self.commit,
            self.last_index()
        );
        let from = std::mem::replace(&mut self.commit, commit);
        let bytes: usize = self.range(from, commit).map(Entry::cost).sum();
        self.unapplied_bytes += bytes;
        self.range(from, commit)
    }

    /// Returns the next committed entries for the state machine. The entries that it has received
    /// and not applied yet may have at most `bytes_max` in total.
    pub(crate) fn take_unapplied(&mut self, bytes_max: usize) -> Vec<Entry> {
        let room = bytes_max.saturating_sub(self.applying_bytes);
        if room == 0 || self.applying >= self.commit {
            return Vec::new();
        }
        let entries = copy_first_entries(self.range(self.applying, self.commit), room);
        self.applying_bytes += entries.iter().map(Entry::cost).sum::<usize>();
        self.applying = LogIndex(self.applying.0 + entries.len() as u64);
        entries
    }

    /// The state machine has applied the entries up to `index`.
    pub(crate) fn on_applied(&mut self, index: LogIndex) {
        if index <= self.applied {
            return;
        }
        assert!(
            index <= self.applying,
            "entry {index} was reported as applied, but the last one passed on was {}",
            self.applying
        );
        let bytes: usize = self.range(self.applied, index).map(Entry::cost).sum();
        self.applying_bytes -= bytes;
        self.unapplied_bytes -= bytes;
        self.applied = index;
    }

    /// Asserts the invariants of the log. Looks only at the last entries, so that it is cheap
    /// enough to run after every input.
    pub(crate) fn check_invariants(&self) {
        const CHECKED_ENTRIES: usize = 16;
        let skipped = self.entries.len().saturating_sub(CHECKED_ENTRIES);
        let mut before = match skipped.checked_sub(1) {
            Some(i) => self.entries[i].id,
            None => self.evicted(),
        };
        for entry in self.entries.range(skipped..) {
            assert_eq!(entry.id.index, before.index.next(), "gap in the log");
            assert!(before.term <= entry.id.term, "a term decreased");
            let is_bootstrap = matches!(
                entry.payload,
                Payload::ConfChange(ConfChange::Bootstrap { .. })
            );
            assert!(
                !is_bootstrap || before.index == LogIndex(0),
                "a second bootstrap entry"
            );
            before = entry.id;
        }
        assert!(self.base().index.prev() <= self.durable && self.durable <= self.writing());
        assert!(self.writing() <= self.last_index());
        assert!(
            self.written_by.iter().is_sorted(),
            "unsynced entries are out of batch order"
        );
        let evicted = self.evicted().index;
        assert!(
            evicted <= self.applied,
            "evicted entries that aren't applied"
        );
        assert!(
            self.evicted.is_empty() || evicted <= self.durable,
            "evicted entries that aren't durable"
        );
        self.evicted.check_invariants();
        assert!(self.applied <= self.applying && self.applying <= self.commit);
        assert!(
            self.commit <= self.last_index(),
            "the commit index is beyond the end of the log"
        );
    }

    /// Returns the number of entries in memory up to and including `index`.
    fn count_in_memory_up_to(&self, index: LogIndex) -> usize {
        let count = index.0.checked_sub(self.evicted().index.0);
        count
            .and_then(|count| usize::try_from(count).ok())
            .expect("the index is in memory, or the one before the first in memory")
    }
}

/// Copies entries from the start of `entries`, up to `bytes_max` in total, but at least one if
/// there is one.
fn copy_first_entries(entries: Iter<'_, Entry>, bytes_max: usize) -> Vec<Entry> {
    let mut bytes = 0;
    let fitting = entries
        .clone()
        .take_while(|entry| {
            bytes += entry.cost();
            bytes <= bytes_max
        })
        .count();
    entries.take(fitting.max(1)).cloned().collect()
}

#[cfg(test)]
#[path = "log_test.rs"]
mod tests;
