//! Values that aren't in memory are read without the store, so that nobody else waits for the disk.

use std::fmt;

use raftery_fs::Fs;

use super::pair;
use crate::error::StoreIoError;
use crate::history::{RecordRef, VisibleWrite};
use crate::key::Key;
use crate::log::{Log, RecordReader, read_ahead};
use crate::result::KeyValue;

/// The pairs that a step of a range has left to be read from the disk.
#[must_use = "the step must be finished"]
pub struct ColdPairs<F: Fs>(Vec<(Key, RecordRef, RecordReader<F>)>);

impl<F: Fs> fmt::Debug for ColdPairs<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ColdPairs").field(&self.0.len()).finish()
    }
}

impl<F: Fs> ColdPairs<F> {
    pub(super) fn none() -> Self {
        Self(Vec::new())
    }

    pub(super) fn of(log: &Log<F>, wanted: &[(&Key, VisibleWrite<'_>)]) -> Self {
        let locate = |(key, seen): &(&Key, VisibleWrite<'_>)| {
            (
                (*key).clone(),
                *seen.write,
                log.record_reader(key, seen.write),
            )
        };
        Self(wanted.iter().map(locate).collect())
    }

    /// Returns true if finishing the step needs no disk.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn read_into(self, pairs: &mut Vec<KeyValue>) -> Result<(), StoreIoError> {
        if self.0.len() > 1 {
            read_ahead(self.0.iter().map(|(key, write, reader)| {
                let start = write.location.offset();
                (reader, start..start + write.record_bytes(key))
            }));
        }
        for (key, write, reader) in self.0 {
            let record = reader.read(&key, &write)?;
            pairs.push(pair(record.key, &write, record.attributes, record.value));
        }
        Ok(())
    }
}
