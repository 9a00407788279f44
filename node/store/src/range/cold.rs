//! Values that aren't in memory are read without the store, so that nobody else waits for the disk.

use raftery_fs::Fs;

use super::pair;
use crate::answer::visits_for;
use crate::error::StoreIoError;
use crate::history::{RecordRef, VisibleWrite};
use crate::key::Key;
use crate::key_range::KeyRange;
use crate::log::{CacheProbe, Log, RecordReader, read_ahead};
use crate::result::KeyValue;
use crate::store::Store;

/// The pairs that a step of a range has left to be read from the disk, or that some later work will need.
#[must_use = "the step must be finished"]
pub struct ColdPairs<F: Fs> {
    records: Vec<(Key, RecordRef, RecordReader<F>)>,
    /// Otherwise they are only brought into the page cache.
    are_answer: bool,
}

impl<F: Fs> ColdPairs<F> {
    pub(super) fn none() -> Self {
        Self {
            records: Vec::new(),
            are_answer: false,
        }
    }

    pub(super) fn of(log: &Log<F>, wanted: &[(&Key, VisibleWrite<'_>)]) -> Self {
        let locate = |(key, seen): &(&Key, VisibleWrite<'_>)| {
            (
                (*key).clone(),
                *seen.write,
                log.record_reader(key, seen.write),
            )
        };
        Self {
            records: wanted.iter().map(locate).collect(),
            are_answer: true,
        }
    }

    pub(super) fn only_to_fetch(mut self) -> Self {
        self.are_answer = false;
        self
    }

    /// Returns true if finishing the step needs no disk.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Brings the pairs into the page cache. The work that needs them reports any error.
    pub fn fetch(self) {
        let _ = self.read_into(&mut Vec::new());
    }

    pub(super) fn read_into(self, pairs: &mut Vec<KeyValue>) -> Result<(), StoreIoError> {
        if self.records.len() > 1 {
            read_ahead(self.records.iter().map(|(key, write, reader)| {
                let start = write.location.offset();
                (reader, start..start + write.record_bytes(key))
            }));
        }
        for (key, write, reader) in self.records {
            let record = reader.read(&key, &write)?;
            if self.are_answer {
                pairs.push(pair(record.key, &write, record.attributes, record.value));
            }
        }
        Ok(())
    }
}

/// Collects records that aren't in memory, within a budget of visits.
pub(crate) struct ColdSearch<'a, F: Fs> {
    store: &'a Store<F>,
    visits_left: usize,
    probe: CacheProbe,
    found: ColdPairs<F>,
}

impl<'a, F: Fs> ColdSearch<'a, F> {
    pub(crate) fn new(store: &'a Store<F>, visits_left: usize) -> Self {
        Self {
            store,
            visits_left,
            probe: CacheProbe::default(),
            found: ColdPairs::none(),
        }
    }

    /// Looks at the records that reading up to `pairs` pairs needs.
    pub(crate) fn look_at(
        &mut self,
        range: &KeyRange,
        revision: i64,
        with_values: bool,
        mut pairs: usize,
    ) {
        let log = &self.store.log;
        for (key, history) in self.store.index.candidates(range, revision) {
            if self.visits_left == 0 || pairs == 0 {
                return;
            }
            let seen = history.at(revision);
            pairs -= usize::from(seen.is_some());
            let bytes = seen.map_or(0, |seen| seen.value_bytes_read(with_values));
            self.visits_left = self.visits_left.saturating_sub(visits_for(bytes));
            if let Some(seen) = seen.filter(|seen| with_values || seen.attributes.is_none())
                && !self.probe.finds(log, key, seen.write)
            {
                let reader = log.record_reader(key, seen.write);
                self.found.records.push((key.clone(), *seen.write, reader));
            }
        }
    }

    pub(crate) fn finish(self) -> ColdPairs<F> {
        self.found
    }
}
