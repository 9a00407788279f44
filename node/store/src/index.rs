//! The in-memory index: all keys, and where to find their writes.

mod defragment;
mod forecast;
mod memory;

use std::cmp::Ordering;
use std::ops::Bound;
use std::sync::Mutex;

pub use self::forecast::IndexForecast;
pub use self::memory::IndexMemory;
use crate::chunked_queue::ChunkedQueue;
use crate::history::{Attributes, KeyHistory, Location, RecordRef, VisibleWrite, tombstone_bytes};
use crate::key::Key;
use crate::key_map::KeyMap;
use crate::key_range::KeyRange;
use crate::lease_keys::LeaseKeys;
use crate::prefix_counters::PrefixCounters;
use crate::recent_counts::RecentCounts;
use crate::record::{Record, Revision};
use crate::tombstone_groups::TombstoneGroups;
use crate::write_window::SharedWalks;

/// The revision of an empty store. The first write gets the next one.
pub(crate) const FIRST_REVISION: i64 = 1;
/// The compact revision before the first compaction. As in etcd, it is −1, so that compacting at
/// revision 0 works once.
pub(crate) const NEVER_COMPACTED: i64 = -1;
/// The number of keys that are visited while the store is locked for reading. This takes a few
/// milliseconds at most.
pub(crate) const KEYS_PER_VISIT_MAX: usize = 4_096;

/// All keys with the locations of their writes.
///
/// A compaction updates the size immediately and frees the affected writes later, in bounded steps.
/// No request has to wait while millions of keys are visited.
///
/// Invariants:
/// - `compact_revision <= revision`
/// - every key has at least one write, and no write is newer than `revision` unless it is being executed
/// - `changed` is sorted. It lists all writes from `complete_from` on, and older ones that
///   [`Index::sweep`] hasn't processed yet
/// - `complete_from <= compact_revision`; they are equal unless a compaction hasn't been swept yet
/// - `logical_bytes` is the total size of all readable writes
/// - `live_bytes` is the total size of the newest writes of all keys that exist
/// - `live_keys` is their number
/// - `leases` contains every key whose newest write has a lease, and no others
/// - `heap` is the sum over all keys
#[derive(Debug)]
pub(crate) struct Index {
    keys: KeyMap<KeyHistory>,
    pub(crate) revision: i64,
    pub(crate) compact_revision: i64,
    /// All writes since the last compaction, for watchers. They also tell the next compaction what
    /// it frees.
    changed: ChunkedQueue<Change>,
    /// The further tombstones that the entries of `changed` stand for.
    groups: TombstoneGroups,
    /// From this revision on, the history is complete. That is the compact revision, or the one
    /// before it until [`Index::sweep`] begins to free what the compaction made unreadable.
    complete_from: i64,
    /// The number of changes at the start of `changed` that were swept but remain: those at
    /// `compact_revision`.
    swept: usize,
    /// The number of further tombstones in their groups.
    swept_in_groups: usize,
    /// The results of range walks, which lagging watchers share.
    pub(crate) walks: Mutex<SharedWalks>,
    pub(crate) logical_bytes: u64,
    pub(crate) live_bytes: u64,
    pub(crate) live_keys: u64,
    pub(crate) leases: LeaseKeys,
    pub(crate) prefixes: PrefixCounters,
    pub(crate) recent_counts: RecentCounts,
    heap: HeapBytes,
    /// [`Index::defragment`] has yet to move the keys before this position.
    unmoved_keys: usize,
}

/// The sizes of the allocations that belong to single keys.
#[derive(Debug, Default, PartialEq, Eq)]
struct HeapBytes {
    keys: u64,
    live_keys: u64,
    histories: u64,
}

impl HeapBytes {
    fn add(&mut self, key: &Key, history: &KeyHistory) {
        self.keys += key.memory_bytes();
        self.live_keys += key.memory_bytes() * u64::from(history.is_live());
        self.histories += history.memory_bytes();
    }

    fn subtract(&mut self, key: &Key, history: &KeyHistory) {
        self.keys -= key.memory_bytes();
        self.live_keys -= key.memory_bytes() * u64::from(history.is_live());
        self.histories -= history.memory_bytes();
    }
}

/// A write in the order of revisions. Each [`RecordRef`] since the last compaction has one, so it is
/// packed into 24 bytes. A [group of tombstones](TombstoneGroups) has only one, with the sum of the freed bytes.
#[derive(Debug)]
struct Change {
    main: i64,
    sub: u32,
    /// The lowest bit is set for a tombstone. The other bits are the logical bytes that a
    /// compaction frees.
    packed: u32,
    key: Key,
}

impl Change {
    /// `frees` is the number of logical bytes that a compaction at this revision or later frees:
    /// the size of the previous write and, for a tombstone, its own size. See
    /// [`Index::kept_tombstone_bytes`] for an exception.
    fn new(key: Key, write: &RecordRef, frees: u64) -> Self {
        let Revision { main, sub } = write.revision();
        let packed = u32::try_from(frees << 1 | u64::from(write.is_tombstone()));
        Self {
            main,
            sub,
            packed: packed.expect("requests are limited to far less than 2 GiB"),
            key,
        }
    }

    fn at(&self) -> Revision {
        Revision {
            main: self.main,
            sub: self.sub,
        }
    }

    fn bytes_freed_by_compaction(&self) -> u64 {
        u64::from(self.packed >> 1)
    }

    fn is_tombstone(&self) -> bool {
        self.packed & 1 == 1
    }

    /// Returns true if a compaction must visit the key. Otherwise the write is the first of its key,
    /// or follows a tombstone that has a change of its own.
    fn lets_compaction_free(&self) -> bool {
        self.packed != 0
    }
}

/// A write that was appended to the index, with the data needed to remove it again.
#[derive(Debug)]
pub(crate) struct IndexedWrite {
    /// The index's own reference to the key.
    pub(crate) key: Key,
    /// The attributes of the key's previous write.
    pub(crate) before: Attributes,
}

impl Index {
    /// Creates an index for the writes that a start reads. It has no ranges before [`Index::finish_loading`].
    pub(crate) fn loading(revision: i64, compact_revision: i64) -> Self {
        Self {
            keys: KeyMap::unordered(),
            revision,
            compact_revision,
            changed: ChunkedQueue::new(),
            groups: TombstoneGroups::default(),
            complete_from: compact_revision,
            swept: 0,
            swept_in_groups: 0,
            walks: Mutex::default(),
            logical_bytes: 0,
            live_bytes: 0,
            live_keys: 0,
            leases: LeaseKeys::default(),
            prefixes: PrefixCounters::default(),
            recent_counts: RecentCounts::default(),
            heap: HeapBytes::default(),
            unmoved_keys: 0,
        }
    }

    pub(crate) fn finish_loading(&mut self) {
        self.keys.order(self.revision, KeyHistory::is_live);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Key, &KeyHistory)> {
        self.keys_after(None)
    }

    /// Returns the number of keys, including deleted ones that haven't been swept.
    pub(crate) fn key_count(&self) -> usize {
        self.keys.len()
    }

    /// Returns all keys greater than `after`, like [`Index::iter`].
    pub(crate) fn keys_after(
        &self,
        after: Option<&Key>,
    ) -> impl Iterator<Item = (&Key, &KeyHistory)> + use<'_> {
        let start = after.map_or(Bound::Unbounded, |key| Bound::Excluded(&key[..]));
        self.keys.range((start, Bound::Unbounded), i64::MIN)
    }

    /// Returns the write of `key` that is visible at `revision`.
    pub(crate) fn at(&self, key: &[u8], revision: i64) -> Option<VisibleWrite<'_>> {
        self.history(key)?.at(revision)
    }

    /// Returns the index's own reference to the key, and the write with exactly this revision.
    pub(crate) fn find(&self, key: &[u8], revision: Revision) -> Option<(&Key, &RecordRef)> {
        let (key, history) = self.keys.get(key)?;
        Some((key, history.find(revision)?))
    }

    /// Returns the revision from which on [`Index::changes_from`] returns all writes.
    pub(crate) fn complete_from(&self) -> i64 {
        self.complete_from
    }

    /// Returns the writes from `first` on, in order. They are complete unless `first` is older than
    /// [`Index::complete_from`].
    pub(crate) fn changes_from(&self, first: Revision) -> impl Iterator<Item = (Revision, &Key)> {
        let from = self.changed.partition_point(|change| change.at() < first);
        // The group of the previous change may reach up to `first`.
        let changes = self
            .changed
            .range(from.saturating_sub(1)..self.changed.len());
        changes.flat_map(move |change| {
            let skipped = match change.main.cmp(&first.main) {
                Ordering::Less => usize::MAX,
                Ordering::Equal => first.sub.saturating_sub(change.sub) as usize,
                Ordering::Greater => 0,
            };
            self.writes_of(change, skipped)
        })
    }

    /// Returns the writes that a change stands for, except for the first `skipped`.
    fn writes_of<'a>(
        &'a self,
        change: &'a Change,
        skipped: usize,
    ) -> impl DoubleEndedIterator<Item = (Revision, &'a Key)> {
        let further = self.groups.after(change.at());
        (skipped..=further.len()).map(move |place| {
            let (main, sub) = (change.main, change.sub + place as u32);
            let key = place.checked_sub(1).map_or(&change.key, |at| &further[at]);
            (Revision { main, sub }, key)
        })
    }

    /// Returns the position of the last write that [`Index::changes_from`] returns.
    pub(crate) fn newest_change(&self) -> Option<Revision> {
        Some(self.writes_of(self.changed.back()?, 0).next_back()?.0)
    }

    /// Returns the history of a key, including what can't be read any more.
    pub(crate) fn history(&self, key: &[u8]) -> Option<&KeyHistory> {
        Some(self.keys.get(key)?.1)
    }

    /// Returns the write with exactly this revision, so that its location can be changed.
    pub(crate) fn find_mut(&mut self, key: &[u8], revision: Revision) -> Option<&mut RecordRef> {
        self.keys.get_mut(key)?.1.find_mut(revision)
    }

    /// Returns the histories of all keys in `range`, also of deleted ones, in key order.
    pub(crate) fn histories<'a>(
        &'a self,
        range: &KeyRange,
    ) -> impl Iterator<Item = (&'a Key, &'a KeyHistory)> + use<'a> {
        self.candidates(range, i64::MIN)
    }

    /// Like [`Index::histories`], but skips most keys that don't exist at `revision`, without visiting them.
    /// Members differ in which they skip.
    pub(crate) fn candidates<'a>(
        &'a self,
        range: &KeyRange,
        revision: i64,
    ) -> impl DoubleEndedIterator<Item = (&'a Key, &'a KeyHistory)> + use<'a> {
        // Looking up a single key is cheaper than finding the start and end of a range with one
        // key.
        let (one, many) = match range {
            KeyRange::Key(key) => (self.keys.get(key), None),
            KeyRange::From(_) | KeyRange::Span { .. } => (None, range.bounds()),
        };
        let many = many.map(|bounds| self.keys.range(bounds, self.tree_revision(revision)));
        one.into_iter().chain(many.into_iter().flatten())
    }

    /// Returns the writes that are visible at `revision` for all keys in `range`, in key order.
    pub(crate) fn visible_pairs<'a>(
        &'a self,
        range: &KeyRange,
        revision: i64,
    ) -> impl Iterator<Item = (&'a Key, VisibleWrite<'a>)> + use<'a> {
        self.candidates(range, revision)
            .filter_map(move |(key, history)| Some((key, history.at(revision)?)))
    }

    /// Counts the keys in `range` that exist at `revision`; see [`KeyMap::count`].
    pub(crate) fn count(
        &self,
        range: &KeyRange,
        revision: i64,
        visits_left: &mut usize,
    ) -> (i64, Option<&Key>) {
        if let KeyRange::Key(key) = range {
            return (self.at(key, revision).is_some().into(), None);
        }
        let exists = |history: &KeyHistory| history.at(revision).is_some();
        range.bounds().map_or((0, None), |bounds| {
            self.keys
                .count(bounds, self.tree_revision(revision), visits_left, exists)
        })
    }

    /// See [`PrefixCounters::count`].
    pub(crate) fn count_prefixes(&mut self, visits_max: usize) -> bool {
        self.prefixes.count(&self.keys, visits_max)
    }

    /// A write that is rolled back leaves its revision in the tree. That must not slow down reads of the newest state.
    fn tree_revision(&self, revision: i64) -> i64 {
        let is_newest =
            revision >= self.revision && self.newest_change().is_none_or(|at| at.main <= revision);
        if is_newest { i64::MAX } else { revision }
    }

    /// Appends the write that `record` describes to the history of its key. Returns `None` and
    /// changes nothing if it isn't newer than the key's last write.
    pub(crate) fn push(&mut self, record: &Record<'_>, location: Location) -> Option<IndexedWrite> {
        let key = record.key;
        let write = RecordRef::new(record, location);
        let attributes = Attributes::new(record);
        let (is_live, revision) = (!write.is_tombstone(), record.revision.main);
        let (key, previous, before) = match self.keys.get_mut(key) {
            Some((key, history)) => {
                let last = history.writes().last().copied();
                if last.is_some_and(|last| last.revision() >= write.revision()) {
                    return None;
                }
                self.heap.subtract(key, history);
                let before = history.push(write, attributes);
                self.heap.add(key, history);
                (key.clone(), last, before)
            }
            None => {
                let key = Key::from(key);
                let history = KeyHistory::One(write, attributes);
                self.heap.add(&key, &history);
                self.keys.insert(&key, history, is_live, revision);
                (key, None, Attributes::default())
            }
        };
        if previous.is_some_and(|previous| previous.is_tombstone() != write.is_tombstone()) {
            self.keys.set_live(&key, is_live, revision);
        }
        self.leases.move_key(&key, before.lease, attributes.lease);
        self.logical_bytes += write.logical_bytes(&key);
        let superseded = previous.filter(|previous| !previous.is_tombstone());
        self.live_keys =
            self.live_keys + u64::from(!write.is_tombstone()) - u64::from(superseded.is_some());
        let superseded = superseded.map_or(0, |previous| previous.logical_bytes(&key));
        let own = if write.is_tombstone() {
            write.logical_bytes(&key)
        } else {
            0
        };
        self.live_bytes = self.live_bytes + live_bytes(&key, Some(&write)) - superseded;
        self.prefixes.replace(&key, previous.as_ref(), Some(&write));
        let change = Change::new(key.clone(), &write, superseded + own);
        self.push_change(change);
        Some(IndexedWrite { key, before })
    }

    fn push_change(&mut self, change: Change) {
        if change.is_tombstone()
            && let Some(last) = self.changed.back_mut().filter(|it| it.is_tombstone())
            && let Some(sum) = last.packed.checked_add(change.packed & !1)
            && self.groups.try_push(last.at(), change.at(), &change.key)
        {
            last.packed = sum;
        } else {
            self.changed.push_back(change);
        }
    }

    /// Removes the last write from `changed`. If it is in a group, it has added `frees` to the sum.
    fn pop_change(&mut self, frees: u64) {
        if let Some(last) = self.changed.back_mut()
            && let Some(rest) = self.groups.after(last.at()).len().checked_sub(1)
        {
            self.groups.truncate(last.at(), rest);
            last.packed -= (frees << 1) as u32;
        } else {
            self.changed.pop_back();
        }
    }

    /// Removes the write that was appended last.
    pub(crate) fn pop(&mut self, pushed: &IndexedWrite) -> Option<RecordRef> {
        let key = &pushed.key;
        let (_, history) = self.keys.get_mut(key)?;
        let lease = history.newest_attributes().lease;
        self.heap.subtract(key, history);
        let newest = history.pop(pushed.before);
        self.leases.move_key(key, lease, pushed.before.lease);
        let popped = match newest {
            Some(popped) => {
                self.heap.add(key, history);
                let is_live = history.is_live();
                if is_live == popped.is_tombstone() {
                    self.keys.set_live(key, is_live, popped.revision().main);
                }
                popped
            }
            None => self.keys.remove(key)?.writes()[0],
        };
        self.logical_bytes -= popped.logical_bytes(key);
        let restored = self.history(key).and_then(|all| all.writes().last());
        let restored = restored.copied();
        self.prefixes.replace(key, Some(&popped), restored.as_ref());
        let exists = restored.is_some_and(|write| !write.is_tombstone());
        let restored = live_bytes(key, restored.as_ref());
        self.live_keys = self.live_keys + u64::from(exists) - u64::from(!popped.is_tombstone());
        self.live_bytes = self.live_bytes + restored - live_bytes(key, Some(&popped));
        self.pop_change(restored + tombstone_bytes(key));
        Some(popped)
    }

    /// Returns the logical bytes that a compaction at `revision` frees. This only visits the changes since
    /// the last compaction.
    pub(crate) fn bytes_freed_by_compaction(&self, revision: i64) -> u64 {
        let before = self.compact_revision;
        let above = |bound: i64| self.changed.partition_point(|change| change.main <= bound);
        let frees = self.changed.range(above(before)..above(revision));
        let freed: u64 = frees.map(Change::bytes_freed_by_compaction).sum();
        freed + self.kept_tombstone_bytes(before) - self.kept_tombstone_bytes(revision)
    }

    /// Returns the oldest revision at which a compaction frees `bytes`, not counting that it keeps the
    /// tombstones of that revision. Returns the newest revision if none frees so much.
    pub(crate) fn revision_that_frees(&self, bytes: u64) -> i64 {
        let before = self.compact_revision;
        let kept = self.tombstones_at(before);
        let mut freed: u64 = kept.map(|(_, key)| tombstone_bytes(key)).sum();
        let from = self.changed.partition_point(|change| change.main <= before);
        for change in self.changed.range(from..self.changed.len()) {
            freed += change.bytes_freed_by_compaction();
            if freed >= bytes {
                return change.main;
            }
        }
        self.revision
    }

    /// Makes everything unreadable that no read at `revision` or later needs. `freed` is the result of
    /// [`Index::bytes_freed_by_compaction`]. [`Index::sweep`] frees the memory later.
    pub(crate) fn compact(&mut self, revision: i64, freed: u64) {
        self.logical_bytes -= freed;
        self.compact_revision = revision;
        (self.swept, self.swept_in_groups) = (0, 0);
    }

    /// Returns true if more than `max` changes have this revision.
    pub(crate) fn has_more_changes_than(&self, max: usize, revision: i64) -> bool {
        let mut writes = self
            .changes_at(revision)
            .flat_map(|it| self.writes_of(it, 0));
        writes.nth(max).is_some()
    }

    fn tombstones_at(&self, revision: i64) -> impl Iterator<Item = (Revision, &Key)> {
        let changes = self.changes_at(revision).filter(|it| it.is_tombstone());
        changes.flat_map(|change| self.writes_of(change, 0))
    }

    fn changes_at(&self, revision: i64) -> impl Iterator<Item = &Change> {
        let from = self
            .changed
            .partition_point(|change| change.main < revision);
        let there = self.changed.range(from..self.changed.len());
        there.take_while(move |change| change.main == revision)
    }

    /// Returns the size of the tombstones at `revision` that are their key's newest write there. A
    /// compaction at exactly this revision keeps them once.
    fn kept_tombstone_bytes(&self, revision: i64) -> u64 {
        let seen = |(at, key): &(Revision, &Key)| {
            let newest = self
                .history(key)
                .and_then(|history| history.newest_write_at(revision));
            newest.is_some_and(|write| write.revision() == *at)
        };
        self.tombstones_at(revision)
            .filter(seen)
            .map(|(_, key)| tombstone_bytes(key))
            .sum()
    }

    /// Removes unreadable writes from the histories of some keys. Stops after visiting `max`
    /// changes and writes, but always completes a change. Calls `released` for every removed write,
    /// with the key's next write. Returns true if there is more to do.
    pub(crate) fn sweep(
        &mut self,
        max: usize,
        mut released: impl FnMut(&[u8], &RecordRef, Option<&RecordRef>),
    ) -> bool {
        self.complete_from = self.compact_revision;
        let mut visited = 0;
        while visited < max {
            visited += 1;
            let Some(change) = self.next_to_sweep() else {
                break;
            };
            let is_at_compaction = change.main == self.compact_revision;
            let (first, further) = (change.at(), self.groups.after(change.at()).to_vec());
            visited += further.len();
            if change.lets_compaction_free() {
                let key = change.key.clone();
                for key in std::iter::once(&key).chain(&further) {
                    self.sweep_key(key, &mut |key, write, next| {
                        visited += 1;
                        released(key, write, next);
                    });
                }
            }
            if is_at_compaction {
                // Watches may begin at the compact revision. A tombstone there is kept once, so the
                // next compaction must visit it again.
                self.swept += 1;
                self.swept_in_groups += further.len();
            } else {
                self.groups.truncate(first, 0);
                self.changed.pop_front();
            }
        }
        self.is_sweep_pending()
    }

    /// Returns true if a compaction left work for [`Index::sweep`].
    pub(crate) fn is_sweep_pending(&self) -> bool {
        self.next_to_sweep().is_some()
    }

    fn next_to_sweep(&self) -> Option<&Change> {
        let next = self.changed.get(self.swept);
        next.filter(|change| change.main <= self.compact_revision)
    }

    /// Removes what the newest write of `key` makes unreadable at the compact revision. Recovery
    /// calls this after each old record, so that dead writes never accumulate in memory.
    pub(crate) fn compact_while_loading(
        &mut self,
        key: &[u8],
        mut released: impl FnMut(&[u8], &RecordRef, Option<&RecordRef>),
    ) {
        let mut freed = 0;
        self.sweep_key(key, &mut |key, write, next| {
            freed += write.logical_bytes(key);
            released(key, write, next);
        });
        self.logical_bytes -= freed;
        while let Some(change) = self.changed.back()
            && change.main < self.compact_revision
        {
            self.groups.truncate(change.at(), 0);
            self.changed.pop_back();
        }
        // The remaining changes are at the compact revision. They count as swept.
        self.swept = self.changed.len();
        self.swept_in_groups = self.groups.key_count;
    }

    fn sweep_key(
        &mut self,
        key: &[u8],
        released: &mut impl FnMut(&[u8], &RecordRef, Option<&RecordRef>),
    ) {
        let Some((own_key, history)) = self.keys.get_mut(key) else {
            return;
        };
        let unreadable = history.unreadable_writes(self.compact_revision);
        let writes = history.writes();
        for (at, write) in writes[..unreadable].iter().enumerate() {
            released(key, write, writes.get(at + 1));
        }
        self.heap.subtract(own_key, history);
        if unreadable == history.writes().len() {
            self.keys.remove(key);
        } else {
            history.drop_oldest(unreadable);
            self.heap.add(own_key, history);
        }
    }

    /// Checks the invariants documented at [`Index`].
    pub(crate) fn check_invariants(&self) {
        self.keys.check_invariants(KeyHistory::is_live);
        assert!(
            self.compact_revision <= self.revision,
            "the compact revision is newer than the current revision"
        );
        assert!(
            self.complete_from == self.compact_revision
                || (self.complete_from < self.compact_revision && self.swept == 0),
            "the history was swept, but counts as complete"
        );
        let mut logical_bytes = 0;
        let mut readable = 0;
        let mut heap = HeapBytes::default();
        for (key, history) in self.iter() {
            heap.add(key, history);
            assert!(!history.writes().is_empty(), "key {key:?} has no writes");
            let unreadable = history.unreadable_writes(self.compact_revision);
            assert!(
                unreadable == 0 || self.is_sweep_pending(),
                "unreadable writes of {key:?} were never swept"
            );
            let kept = &history.writes()[unreadable..];
            logical_bytes += kept
                .iter()
                .map(|write| write.logical_bytes(key))
                .sum::<u64>();
            let is_deleted = history.writes().last().is_some_and(RecordRef::is_tombstone);
            assert_eq!(
                is_deleted,
                *history.newest_attributes() == Attributes::default(),
                "the attributes of {key:?} aren't those of its newest write"
            );
            let mut last = None;
            for write in history.writes() {
                let revision = write.revision();
                assert!(last < Some(revision), "the history of {key:?} isn't sorted");
                assert!(
                    revision.main <= self.revision,
                    "{key:?} has a write after the current revision"
                );
                if revision.main >= self.complete_from {
                    let change = self.changes_from(revision).next();
                    assert!(
                        change.is_some_and(|change| change == (revision, key)),
                        "`changed` lacks the write of {key:?} at {revision:?}"
                    );
                }
                readable += usize::from(revision.main > self.compact_revision);
                last = Some(revision);
            }
        }
        assert_eq!(heap, self.heap);
        assert_eq!(logical_bytes, self.logical_bytes, "logical_bytes is wrong");
        let live = |(key, all): (&Key, &KeyHistory)| live_bytes(key, all.writes().last());
        let live: u64 = self.iter().map(live).sum();
        assert_eq!(live, self.live_bytes, "live_bytes is wrong");
        let existing = self.iter().filter(|(_, all)| all.at(i64::MAX).is_some());
        assert_eq!(
            existing.count() as u64,
            self.live_keys,
            "live_keys is wrong"
        );
        let first = Revision {
            main: self.compact_revision + 1,
            sub: 0,
        };
        assert_eq!(
            self.changes_from(first).count(),
            readable,
            "`changed` lists writes that don't exist"
        );
        assert!(
            self.is_sweep_pending() || self.uncompacted_writes() == readable as u64,
            "the number of uncompacted writes is wrong"
        );
        assert!(
            self.changed
                .range(0..self.changed.len())
                .is_sorted_by_key(Change::at),
            "`changed` isn't sorted"
        );
    }
}

/// Returns what a key with this newest write adds to [`Index::live_bytes`].
fn live_bytes(key: &[u8], newest: Option<&RecordRef>) -> u64 {
    let put = newest.filter(|write| !write.is_tombstone());
    put.map_or(0, |put| put.logical_bytes(key))
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;

    use super::*;
    use crate::history::Slot;
    use crate::record::{Namespace, Put};

    #[test]
    fn a_change_takes_24_bytes() {
        assert_eq!(size_of::<Change>(), 24);
    }

    #[test]
    fn a_change_says_what_it_frees_and_whether_it_is_a_tombstone() {
        for (value, frees) in [(None, 0), (None, 1 << 30), (Some(&b"value"[..]), 1 << 30)] {
            let put = value.map(|value| Put {
                create_revision: 1,
                version: 1,
                lease: 0,
                value,
                plain_bytes: None,
            });
            let at = Revision { main: 7, sub: 3 };
            let record = Record {
                namespace: Namespace::Keys,
                key: b"key",
                revision: at,
                put,
            };
            let write = RecordRef::new(&record, Location::new(Slot(NonZeroU32::MIN), 8));
            let change = Change::new(Key::from(&b"key"[..]), &write, frees);
            assert_eq!(
                (
                    change.at(),
                    change.bytes_freed_by_compaction(),
                    change.is_tombstone()
                ),
                (at, frees, value.is_none())
            );
        }
    }
}
