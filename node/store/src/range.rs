//! Reads ranges: filters, sorts and limits key-value pairs.

mod chunks;
mod cold;
mod count;
mod tail;

use bytes::Bytes;
use raftery_fs::Fs;

pub use self::chunks::{ChunkedRange, RangeChunk, RangeEnd};
pub use self::cold::ColdPairs;
pub(crate) use self::cold::ColdSearch;
use self::count::RangeCount;
pub(crate) use self::tail::split_off_tail;
use crate::answer::{answered_bytes, visits_for};
use crate::error::{ReadError, StoreError, StoreIoError};
use crate::history::{Attributes, RecordRef, VisibleWrite};
use crate::key::Key;
use crate::key_range::KeyRange;
use crate::log::DecodedRecord;
use crate::op::RangeOp;
use crate::result::{KeyValue, RangeResult};
use crate::sort::{RUN_READ_VISITS, Sorter};
use crate::store::Store;

/// So many values of a sorted range are read together,
const SORTED_READS_MAX: usize = if cfg!(test) { 3 } else { 64 };
/// unless they are larger than this. The sorter doesn't count their memory until they are read.
const SORTED_VALUE_BYTES_MAX: usize = 4 << 10;

/// A range that is read in several steps, so that writes can proceed between them. All steps read at
/// the same revision. After each step, the caller can take the pairs that were read.
#[derive(Debug, Clone)]
pub struct RangeRead {
    op: RangeOp,
    /// The newest revision when the read began.
    current_revision: i64,
    /// The revision at which all steps read.
    revision: i64,
    /// The part of the range that hasn't been visited.
    rest: Option<KeyRange>,
    count: i64,
    /// Counts the keys before `rest`, if the answer needs none of them.
    head: Option<Box<RangeCount>>,
    /// Counts `rest` once the answer needs no more pairs.
    counting: Option<Box<RangeCount>>,
    /// The number of pairs that passed the filters, as far as they are needed.
    found: usize,
    /// Whether the limit has cut off a pair.
    more: bool,
    /// The next pairs of the answer.
    pairs: Vec<KeyValue>,
    /// The size of the pairs that a [`ChunkedRange`] has found for its next chunk, and the size that ends a step.
    pairs_bytes: u64,
    chunk_bytes: u64,
    /// All pairs after those. `None` if the answer is in key order.
    sorter: Option<Box<Sorter>>,
    is_complete: bool,
    /// Whether the records for the next step were just fetched.
    has_fetched: bool,
}

impl RangeRead {
    fn new<F: Fs>(
        store: &Store<F>,
        op: RangeOp,
        current_revision: i64,
    ) -> Result<Self, StoreError> {
        let revision = op.revision_or(current_revision);
        store.check_readable(revision, current_revision)?;
        let (head, tail) = split_off_tail(&store.index, &op, revision).unzip();
        Ok(Self {
            current_revision,
            revision,
            head: head.map(|head| RangeCount::new(&store.index, &head, revision, false)),
            rest: tail.or_else(|| Some(op.range.clone())),
            sorter: (!op.is_in_key_order()).then(Box::default),
            op,
            count: 0,
            counting: None,
            found: 0,
            more: false,
            is_complete: false,
            has_fetched: false,
            pairs: Vec::new(),
            pairs_bytes: 0,
            chunk_bytes: u64::MAX,
        })
    }

    /// Visits about `visits_max` keys; values count according to their size. Returns true once the
    /// answer is complete.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if the revision has been compacted since the previous step.
    /// [`ReadError::Io`] if a record can't be read.
    pub fn step<F: Fs>(&mut self, store: &Store<F>, visits_max: usize) -> Result<bool, ReadError> {
        let cold = self.visit_next(store, visits_max)?;
        self.finish_step(cold)
    }

    /// Returns true if the pairs take more than a step of `visits_max`. This reads no value.
    #[must_use]
    pub fn exceeds_step<F: Fs>(&self, store: &Store<F>, visits_max: usize) -> bool {
        let rest = (self.rest.as_ref()).filter(|it| !matches!(it, KeyRange::Key(_)));
        self.op.pairs_needed_max() > visits_max
            && rest.is_some_and(|it| {
                store
                    .index
                    .candidates(it, self.revision)
                    .nth(visits_max)
                    .is_some()
            })
    }

    /// The part of [`RangeRead::step`] that needs no lock on the store, and may wait for the disk.
    ///
    /// # Errors
    /// [`ReadError::Io`] if a record can't be read.
    pub fn finish_step<F: Fs>(&mut self, cold: ColdPairs<F>) -> Result<bool, ReadError> {
        cold.read_into(&mut self.pairs)?;
        Ok(self.is_complete)
    }

    /// The part of [`RangeRead::step`] that needs the store. It rarely waits for the disk.
    ///
    /// # Errors
    /// See [`RangeRead::step`].
    pub fn begin_step<F: Fs>(
        &mut self,
        store: &Store<F>,
        visits_max: usize,
    ) -> Result<ColdPairs<F>, ReadError> {
        if self.rest.is_some() && self.needs_pairs() && !std::mem::take(&mut self.has_fetched) {
            let cold = self.look_ahead(store, visits_max);
            if !cold.is_empty() {
                self.has_fetched = true;
                return Ok(cold);
            }
        }
        self.visit_next(store, visits_max)
    }

    /// Finds the records that the next step would read with the store locked: to sort, or for the metadata of a
    /// key's older writes.
    fn look_ahead<F: Fs>(&self, store: &Store<F>, visits_max: usize) -> ColdPairs<F> {
        let (op, mut search) = (&self.op, ColdSearch::new(store, visits_max));
        let pairs = op.pairs_needed_max().saturating_sub(self.found);
        let needs_metadata =
            op.keys_only || op.min_create_revision != 0 || op.max_create_revision != 0;
        match (&self.rest, &self.sorter) {
            (Some(rest), Some(sorter)) => {
                search.look_at(rest, self.revision, sorter.needs_value(op), pairs);
            }
            (Some(rest), None) if needs_metadata && self.revision < store.revision() => {
                search.look_at(rest, self.revision, false, pairs);
            }
            _ => {}
        }
        search.finish()
    }

    fn visit_next<F: Fs>(
        &mut self,
        store: &Store<F>,
        visits_max: usize,
    ) -> Result<ColdPairs<F>, ReadError> {
        store.check_not_compacted(self.revision)?;
        self.sort();
        let mut visits_left = visits_max;
        if let Some(head) = &mut self.head {
            let Some(count) = head.step(&store.index, &mut visits_left) else {
                return Ok(ColdPairs::none());
            };
            (self.count, self.head) = (count, None);
        }
        if self.rest.is_some() {
            let mut wanted = self.find_pairs(store, &mut visits_left)?;
            if !self.needs_pairs()
                && let Some(rest) = &self.rest
            {
                let begin =
                    || RangeCount::new(&store.index, rest, self.revision, visits_max < usize::MAX);
                let counting = self.counting.get_or_insert_with(begin);
                if let Some(count) = counting.step(&store.index, &mut visits_left) {
                    self.count += count;
                    self.rest = None;
                }
            }
            if self.sorter.is_none() {
                self.is_complete = self.rest.is_none();
                return Ok(store.read_pairs(&wanted, !self.op.keys_only, &mut self.pairs)?);
            }
            self.read_wanted(store, &mut wanted)?;
            if self.rest.is_some() || self.sorter.as_ref().is_some_and(|s| s.sorts_long()) {
                return Ok(ColdPairs::none());
            }
            self.sort();
        }
        let mut cold = ColdPairs::none();
        self.is_complete = self.merge(store, visits_left, &mut cold)?;
        Ok(cold)
    }

    /// Returns the pairs that were read since the last call. Together they are in the requested order.
    #[must_use]
    pub fn take_pairs(&mut self) -> Vec<KeyValue> {
        std::mem::take(&mut self.pairs)
    }

    /// Returns the memory that sorting takes at present. This doesn't include the pairs that
    /// [`RangeRead::take_pairs`] returns.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.sorter.as_ref().map_or(0, |s| s.memory_bytes())
    }

    /// Returns the complete answer, without the pairs that were taken.
    #[must_use]
    pub fn into_result(self) -> RangeResult {
        RangeResult {
            kvs: self.pairs,
            more: self.more,
            count: self.count,
            revision: self.current_revision,
        }
    }

    /// Returns false once the remaining keys only have to be counted.
    fn needs_pairs(&self) -> bool {
        self.found < self.op.pairs_needed_max() && !(self.sorter.is_none() && self.more)
    }

    /// Visits keys while the answer needs pairs. Returns those that are still to be read.
    fn find_pairs<'a, F: Fs>(
        &mut self,
        store: &'a Store<F>,
        visits_left: &mut usize,
    ) -> Result<Vec<(&'a Key, VisibleWrite<'a>)>, StoreIoError> {
        let (mut wanted, mut last) = (Vec::new(), None);
        if self.needs_pairs()
            && let Some(range) = self.rest.take()
        {
            for (key, history) in store.index.candidates(&range, self.revision) {
                if let Some(last) = last
                    && (*visits_left == 0
                        || self.pairs_bytes >= self.chunk_bytes
                        || !self.needs_pairs()
                        || self.sorter.as_ref().is_some_and(|s| s.is_full()))
                {
                    self.rest = Some(range.after_key(last));
                    break;
                }
                *visits_left = visits_left.saturating_sub(visits_for(key.len()));
                if let Some(seen) = history.at(self.revision) {
                    self.visit(store, (key, seen), &mut wanted, visits_left)?;
                }
                last = Some(key);
            }
        }
        Ok(wanted)
    }

    /// Counts a key. If the answer needs it, adds it to `wanted`.
    fn visit<'a, F: Fs>(
        &mut self,
        store: &Store<F>,
        (key, seen): (&'a Key, VisibleWrite<'a>),
        wanted: &mut Vec<(&'a Key, VisibleWrite<'a>)>,
        visits_left: &mut usize,
    ) -> Result<(), StoreIoError> {
        self.count += 1;
        let is_full = self.sorter.is_none() && self.found >= self.op.limit_or_max();
        let with_value = match &self.sorter {
            None => !self.op.keys_only,
            Some(sorter) => sorter.needs_value(&self.op),
        };
        *visits_left =
            visits_left.saturating_sub(visits_for(seen.value_bytes_read(with_value)) - 1);
        if !store.passes_filters(&self.op, key, seen)? {
            return Ok(());
        }
        if is_full {
            self.more = true;
            return Ok(());
        }
        self.found += 1;
        self.pairs_bytes += answered_bytes(&self.op, key, seen);
        wanted.push((key, seen));
        let may_wait = with_value
            && seen.value_bytes_read(true) <= SORTED_VALUE_BYTES_MAX
            && wanted.len() < SORTED_READS_MAX;
        if !may_wait {
            self.read_wanted(store, wanted)?;
        }
        Ok(())
    }

    /// Reads the wanted pairs into the sorter, if there is one.
    fn read_wanted<F: Fs>(
        &mut self,
        store: &Store<F>,
        wanted: &mut Vec<(&Key, VisibleWrite<'_>)>,
    ) -> Result<(), StoreIoError> {
        let Some(sorter) = &mut self.sorter else {
            return Ok(());
        };
        let mut pairs = Vec::with_capacity(wanted.len());
        let cold = store.read_pairs(wanted, sorter.needs_value(&self.op), &mut pairs)?;
        cold.read_into(&mut pairs)?;
        for ((key, _), pair) in wanted.drain(..).zip(pairs) {
            sorter.add(key, pair);
        }
        Ok(())
    }

    /// Sorts the pairs that were found if all are, or if they take too much memory. Callers that have
    /// locked the store should do this between two steps, without the lock.
    pub fn sort(&mut self) {
        let Some(sorter) = &mut self.sorter else {
            return;
        };
        if self.rest.is_none() {
            self.more |= sorter.complete(&self.op, &mut self.pairs);
        } else if sorter.is_full() {
            self.more |= sorter.sort_run(&self.op);
        }
    }

    /// Reads pairs again that weren't kept in memory for sorting. Returns true once all are read.
    /// Stops at those that have to be fetched.
    fn merge<F: Fs>(
        &mut self,
        store: &Store<F>,
        mut visits_left: usize,
        cold: &mut ColdPairs<F>,
    ) -> Result<bool, StoreIoError> {
        let Some(sorter) = &mut self.sorter else {
            return Ok(true);
        };
        let with_value = sorter.merges_values(&self.op);
        while !sorter.is_merged() {
            if visits_left == 0 {
                return Ok(false);
            }
            if let Some((run, keys)) = sorter.next_to_read(&self.op) {
                let (mut wanted, mut pairs, mut visits) = (Vec::new(), Vec::new(), 0);
                for key in keys {
                    let seen = store.index.at(key, self.revision);
                    let seen =
                        seen.expect("the revision isn't compacted, so it still has all its keys");
                    wanted.push((key, seen));
                    visits += visits_for(key.len() + seen.value_bytes_read(with_value));
                    if visits >= RUN_READ_VISITS.min(visits_left) {
                        break;
                    }
                }
                let missing = store.read_pairs(&wanted, with_value, &mut pairs)?;
                self.has_fetched = !missing.is_empty() && !self.has_fetched;
                if self.has_fetched {
                    *cold = missing.only_to_fetch();
                    return Ok(false);
                }
                missing.read_into(&mut pairs)?;
                visits_left = visits_left.saturating_sub(visits);
                sorter.add_read(run, pairs);
            } else if let Some(kv) = sorter.take_next(&self.op) {
                if sorter.merged > self.op.limit_or_max() {
                    self.more = true;
                    break;
                }
                self.pairs.push(kv);
            }
        }
        Ok(true)
    }
}

impl<F: Fs> Store<F> {
    /// Reads a range at the requested revision.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] below the compact revision, which itself is still readable.
    /// [`StoreError::FutureRevision`] above the newest revision. [`ReadError::Io`] if a record
    /// can't be read: records contain the values, and the metadata of all but a key's newest write.
    pub fn range(&self, op: &RangeOp) -> Result<RangeResult, ReadError> {
        self.range_at(op, self.revision())
    }

    /// Begins to read a range in several steps.
    ///
    /// # Errors
    /// See [`Store::range`].
    pub fn begin_range(&self, op: RangeOp) -> Result<RangeRead, StoreError> {
        RangeRead::new(self, op, self.revision())
    }

    /// Reads a range while `current_revision` is the newest revision. In a transaction that has
    /// already written something, this is the transaction's own revision.
    pub(crate) fn range_at(
        &self,
        op: &RangeOp,
        current_revision: i64,
    ) -> Result<RangeResult, ReadError> {
        let mut read = RangeRead::new(self, op.clone(), current_revision)?;
        while !read.step(self, usize::MAX)? {}
        Ok(read.into_result())
    }

    /// Reads pairs and appends them to `pairs`, in the same order. If a value isn't in memory, returns them
    /// all instead.
    fn read_pairs(
        &self,
        wanted: &[(&Key, VisibleWrite<'_>)],
        with_values: bool,
        pairs: &mut Vec<KeyValue>,
    ) -> Result<ColdPairs<F>, StoreIoError> {
        if !with_values {
            for (key, seen) in wanted {
                pairs.push(self.read_pair(key, *seen, with_values)?);
            }
            return Ok(ColdPairs::none());
        }
        let first = pairs.len();
        pairs.resize_with(first + wanted.len(), KeyValue::default);
        let writes = wanted.iter().map(|(key, seen)| (&key[..], seen.write));
        let read = self.log.read_many(writes, |place, record| {
            let (_, seen) = wanted[place];
            pairs[first + place] = pair(record.key, seen.write, record.attributes, record.value);
        });
        if matches!(read, Ok(true)) {
            return Ok(ColdPairs::none());
        }
        pairs.truncate(first);
        read.map(|_| ColdPairs::of(&self.log, wanted))
    }

    /// Reads a pair. If it is read without its value, the index alone may be enough.
    fn read_pair(
        &self,
        key: &[u8],
        seen: VisibleWrite<'_>,
        with_value: bool,
    ) -> Result<KeyValue, StoreIoError> {
        if with_value {
            return self.key_value(key, seen);
        }
        let attributes = self.read_attributes(key, seen)?;
        Ok(pair(
            Bytes::copy_from_slice(key),
            seen.write,
            attributes,
            Bytes::new(),
        ))
    }

    /// Reads the value of a visible write.
    pub(crate) fn key_value(
        &self,
        key: &[u8],
        seen: VisibleWrite<'_>,
    ) -> Result<KeyValue, StoreIoError> {
        let DecodedRecord {
            key,
            value,
            attributes,
        } = self.log.read(key, seen.write)?;
        Ok(pair(key, seen.write, attributes, value))
    }

    /// Returns the attributes of a visible write from the index, or else from the write's record.
    pub(crate) fn read_attributes(
        &self,
        key: &[u8],
        seen: VisibleWrite<'_>,
    ) -> Result<Attributes, StoreIoError> {
        match seen.attributes {
            Some(attributes) => Ok(*attributes),
            None => Ok(self.log.read(key, seen.write)?.attributes),
        }
    }

    fn passes_filters(
        &self,
        op: &RangeOp,
        key: &[u8],
        seen: VisibleWrite<'_>,
    ) -> Result<bool, StoreIoError> {
        if !op.includes_mod_revision(seen.write.revision().main) {
            return Ok(false);
        }
        // Without a filter by create revision, no record has to be read.
        Ok((op.min_create_revision == 0 && op.max_create_revision == 0)
            || op.includes_create_revision(self.read_attributes(key, seen)?.create_revision))
    }

    pub(crate) fn check_readable(
        &self,
        requested: i64,
        current_revision: i64,
    ) -> Result<(), StoreError> {
        if requested > current_revision {
            return Err(StoreError::FutureRevision {
                requested,
                current_revision,
            });
        }
        self.check_not_compacted(requested)
    }

    fn check_not_compacted(&self, revision: i64) -> Result<(), StoreError> {
        if revision < self.compact_revision() {
            return Err(StoreError::Compacted {
                requested: revision,
                compact_revision: self.compact_revision(),
            });
        }
        Ok(())
    }
}

pub(crate) fn pair(
    key: Bytes,
    write: &RecordRef,
    attributes: Attributes,
    value: Bytes,
) -> KeyValue {
    KeyValue {
        key,
        create_revision: attributes.create_revision,
        mod_revision: write.revision().main,
        version: attributes.version,
        value,
        lease: attributes.lease,
    }
}
