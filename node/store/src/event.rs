//! The history as watchers see it: all writes in the order of revisions.
//!
//! A watcher reads in two parts. [`Store::locate_events`] finds the writes in the index, while the
//! store is locked. [`LocatedEvent::read`] then reads the values without the store. The events keep
//! their segments' files open, so rewrites, compactions and snapshots can't interfere.

use bytes::Bytes;
use raftery_fs::Fs;

use crate::answer::visits_for;
use crate::error::{StoreError, StoreIoError};
use crate::event_search::EventSearch;
use crate::history::RecordRef;
use crate::key::Key;
use crate::log::{RecordReader, read_ahead, share_reads};
use crate::range::pair;
use crate::record::Revision;
use crate::result::KeyValue;
use crate::store::Store;

/// A search scans this many writes for each key that it walks. That limits the cost of a walk that comes too late.
const SCANS_PER_WALK: usize = 4;
/// While more than one in so many writes is wanted, reading the events costs far more than the scan.
const SPARSE_WRITES_MIN: usize = 16;

/// The place of a write in the history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct HistoryPosition(Revision);

impl HistoryPosition {
    /// Returns the place of the first write of a revision.
    #[must_use]
    pub fn start_of(revision: i64) -> Self {
        Self(Revision {
            main: revision,
            sub: 0,
        })
    }

    /// Returns the revision.
    #[must_use]
    pub fn revision(self) -> i64 {
        self.0.main
    }

    /// Returns true if writes of the same revision precede this place.
    #[must_use]
    pub fn is_inside_revision(self) -> bool {
        self.0.sub > 0
    }
}

/// A write of one key, as watchers get it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    /// True if the key was deleted.
    pub is_delete: bool,
    /// The key-value pair after the write. If the key was deleted, it contains only the key and the
    /// revision of the deletion.
    pub kv: KeyValue,
    /// The key-value pair before this revision. `None` if there was none, if it is compacted, or if
    /// it wasn't requested.
    pub prev_kv: Option<KeyValue>,
}

/// A part of the history.
#[must_use = "the events must be read"]
pub struct LocatedEvents<F: Fs> {
    /// The wanted events, in order.
    pub events: Vec<LocatedEvent<F>>,
    /// The place of the next write. After the newest write, this is the start of the next revision.
    pub next: HistoryPosition,
}

/// A write of one key, whose values haven't been read yet.
pub struct LocatedEvent<F: Fs> {
    key: Key,
    revision: i64,
    /// `None` if the key was deleted.
    put: Option<LocatedRecord<F>>,
    previous: Option<LocatedRecord<F>>,
}

struct LocatedRecord<F: Fs> {
    write: RecordRef,
    reader: RecordReader<F>,
}

impl<F: Fs> Store<F> {
    /// Finds the writes from `from` on whose keys are wanted. Visits about `visits_max` writes; values
    /// count according to their size. A revision with many writes may take several calls.
    ///
    /// The history that a compaction makes unreadable remains available until [`Store::sweep`] is
    /// called next, so that watchers which follow the newest writes don't miss any.
    ///
    /// # Errors
    /// [`StoreError::Compacted`] if writes from `from` on are no longer available.
    pub fn locate_events(
        &self,
        from: HistoryPosition,
        visits_max: usize,
        is_wanted: impl FnMut(&[u8]) -> bool,
    ) -> Result<LocatedEvents<F>, StoreError> {
        let end = HistoryPosition::start_of(self.revision() + 1);
        self.locate_among(
            self.index.changes_from(from.0),
            from,
            end,
            visits_max,
            is_wanted,
        )
    }

    /// Like [`Store::locate_events`], but repeated calls skip the writes outside the ranges of `search`. These
    /// ranges must contain all wanted keys.
    ///
    /// # Errors
    /// As [`Store::locate_events`].
    pub fn search_events(
        &self,
        search: &mut EventSearch,
        from: HistoryPosition,
        visits_max: usize,
        is_wanted: impl FnMut(&[u8]) -> bool,
    ) -> Result<LocatedEvents<F>, StoreError> {
        if let Some(window) = search.window_at(from.0) {
            let writes = (window.writes_from(from.0))
                .filter_map(|at| self.index.changes_from(at).next().filter(|it| it.0 == at));
            let end = HistoryPosition(window.span.end);
            return self.locate_among(writes, from, end, visits_max, is_wanted);
        }
        let mut located = self.locate_events(from, visits_max, is_wanted)?;
        let (next, newest) = (located.next.0, self.revision());
        if next.main <= newest && located.events.len() <= visits_max / SPARSE_WRITES_MIN {
            search.walk(
                &self.index,
                next,
                newest,
                visits_max.div_ceil(SCANS_PER_WALK),
            );
            if let Some(window) = search.window_at(next) {
                located.next.0 = window.writes_from(next).next().unwrap_or(window.span.end);
            }
        }
        Ok(located)
    }

    /// `writes` must contain all wanted writes from `from` up to `end`, in order.
    fn locate_among<'a>(
        &self,
        writes: impl Iterator<Item = (Revision, &'a Key)>,
        from: HistoryPosition,
        end: HistoryPosition,
        visits_max: usize,
        mut is_wanted: impl FnMut(&[u8]) -> bool,
    ) -> Result<LocatedEvents<F>, StoreError> {
        if from.revision() < self.index.complete_from() {
            return Err(StoreError::Compacted {
                requested: from.revision(),
                compact_revision: self.compact_revision(),
            });
        }
        let mut events = Vec::new();
        let mut visits_left = visits_max.max(1);
        for (revision, key) in writes {
            if revision.main > self.revision() {
                // This write is still being executed, and may be rolled back.
                break;
            }
            if visits_left == 0 {
                let next = HistoryPosition(revision);
                return Ok(LocatedEvents::new(events, next));
            }
            visits_left -= 1;
            if is_wanted(key)
                && let Some(event) = self.locate_event(key, revision)
            {
                visits_left = visits_left.saturating_sub(visits_for(event.bytes()) - 1);
                events.push(event);
            }
        }
        Ok(LocatedEvents::new(events, end.max(from)))
    }

    /// Returns `None` if a later write of the same revision has replaced this one, and the revision is
    /// the compact revision.
    fn locate_event(&self, key: &Key, revision: Revision) -> Option<LocatedEvent<F>> {
        let locate = |write: &RecordRef| LocatedRecord {
            write: *write,
            reader: self.log.record_reader(key, write),
        };
        let history = self.index.history(key)?;
        let write = history.find(revision)?;
        let before = revision.main - 1;
        let previous = history
            .at(before)
            .filter(|_| before >= self.index.complete_from());
        Some(LocatedEvent {
            key: key.clone(),
            revision: revision.main,
            put: (!write.is_tombstone()).then(|| locate(write)),
            previous: previous.map(|previous| locate(previous.write)),
        })
    }
}

impl<F: Fs> LocatedEvents<F> {
    fn new(mut events: Vec<LocatedEvent<F>>, next: HistoryPosition) -> Self {
        share_reads(events.iter_mut().filter_map(|event| {
            let LocatedRecord { write, reader } = event.put.as_mut()?;
            let start = write.location.offset();
            Some((reader, start..start + write.record_bytes(&event.key)))
        }));
        Self { events, next }
    }
}

impl<F: Fs> LocatedEvent<F> {
    /// Returns the revision of the write.
    #[must_use]
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the key that was written.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Makes [`LocatedEvent::read`] omit the previous key-value pair.
    pub fn omit_previous(&mut self) {
        self.previous = None;
    }

    /// Returns false if [`LocatedEvent::read`] would wait for the disk.
    #[must_use]
    pub fn is_in_memory(&self, with_previous: bool) -> bool {
        (self.records(with_previous)).all(|it| it.reader.is_in_memory(&self.key, &it.write))
    }

    /// Asks the disk for the values of all these events at once.
    pub fn read_ahead(events: &[Self], with_previous: bool) {
        read_ahead(events.iter().flat_map(|event| {
            event
                .records(with_previous)
                .map(|LocatedRecord { write, reader }| {
                    let start = write.location.offset();
                    (reader, start..start + write.record_bytes(&event.key))
                })
        }));
    }

    fn records(&self, with_previous: bool) -> impl Iterator<Item = &LocatedRecord<F>> {
        self.put
            .iter()
            .chain(self.previous.as_ref().filter(|_| with_previous))
    }

    fn bytes(&self) -> usize {
        let records = self.records(true);
        let values = records.map(|record| record.write.value_bytes() as usize);
        self.key.len() + values.sum::<usize>()
    }

    /// Reads the value, and the previous key-value pair if `with_previous` is set.
    ///
    /// # Errors
    /// If a record can't be read, or if it is damaged.
    pub fn read(&self, with_previous: bool) -> Result<Event, StoreIoError> {
        let kv = match &self.put {
            Some(put) => put.read(&self.key)?,
            None => KeyValue {
                key: Bytes::copy_from_slice(&self.key),
                mod_revision: self.revision,
                ..KeyValue::default()
            },
        };
        // A transaction can delete a key and create it again. The deletion has the previous pair then.
        let is_created = kv.create_revision == self.revision;
        let previous = self.previous.as_ref();
        let previous = previous.filter(|_| with_previous && !is_created);
        let prev_kv = previous.map(|previous| previous.read(&self.key));
        Ok(Event {
            is_delete: self.put.is_none(),
            kv,
            prev_kv: prev_kv.transpose()?,
        })
    }
}

impl<F: Fs> LocatedRecord<F> {
    fn read(&self, key: &[u8]) -> Result<KeyValue, StoreIoError> {
        let record = self.reader.read(key, &self.write)?;
        Ok(pair(
            record.key,
            &self.write,
            record.attributes,
            record.value,
        ))
    }
}
