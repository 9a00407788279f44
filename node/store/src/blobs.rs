//! Blobs: numbered byte strings of the caller, such as blocks of the ledger. They are stored in the
//! revision log next to the records of keys.

use std::collections::BTreeMap;

use bytes::Bytes;
use raftery_fs::Fs;

use crate::error::StoreIoError;
use crate::history::{Location, RecordRef};
use crate::log::RecordReader;
use crate::record::{Namespace, Put, Record, Revision};

/// A numbered byte string that the caller stores on disk until it drops it, such as a block of the
/// ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Blob<'a> {
    /// Identifies the blob. Must be greater than the number of every previous blob, and at most
    /// `i64::MAX`.
    pub number: u64,
    /// The data.
    pub bytes: &'a [u8],
}

/// A handle to read the data of a [`Blob`]. It remains valid after the blob was dropped.
#[derive(derive_more::Debug)]
#[debug("BlobHandle({})", u64::from_be_bytes(*key))]
#[must_use = "it must be read"]
pub struct BlobHandle<F: Fs> {
    pub(crate) key: [u8; 8],
    pub(crate) kept: RecordRef,
    pub(crate) reader: RecordReader<F>,
}

impl<F: Fs> BlobHandle<F> {
    /// Reads the blob's data.
    ///
    /// # Errors
    /// If the record can't be read, or if it is damaged.
    pub fn read(&self) -> Result<Bytes, StoreIoError> {
        let stored = self.reader.read(&self.key, &self.kept)?;
        Ok(stored.value)
    }
}

/// Returns the key under which the revision log stores the blob with this number.
pub(crate) fn blob_key(number: u64) -> [u8; 8] {
    number.to_be_bytes()
}

fn blob_number(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(key.try_into().ok()?))
}

/// Creates the log record that stores the data `bytes` of a blob. `key` is its number, encoded by
/// [`blob_key`].
pub(crate) fn blob_record<'a>(key: &'a [u8; 8], bytes: &'a [u8]) -> Record<'a> {
    let number = u64::from_be_bytes(*key);
    Record {
        namespace: Namespace::Blobs,
        key,
        revision: Revision {
            main: i64::try_from(number).expect("blob numbers are at most i64::MAX"),
            sub: 0,
        },
        put: Some(Put {
            value: bytes,
            ..Put::default()
        }),
    }
}

/// Where the revision log contains the caller's blobs. Only blobs that haven't been dropped are
/// listed.
#[derive(Debug, Default)]
pub(crate) struct BlobIndex {
    kept: BTreeMap<u64, RecordRef>,
}

impl BlobIndex {
    /// Adds a blob's record. Returns false if its key isn't a number, or if the number isn't
    /// greater than all previous ones.
    pub(crate) fn push(&mut self, record: &Record<'_>, location: Location) -> bool {
        let Some(number) = blob_number(record.key) else {
            return false;
        };
        let newest = self.kept.last_key_value();
        if newest.is_some_and(|(newest, _)| *newest >= number) {
            return false;
        }
        self.kept.insert(number, RecordRef::new(record, location));
        true
    }

    pub(crate) fn get(&self, number: u64) -> Option<&RecordRef> {
        self.kept.get(&number)
    }

    pub(crate) fn find(&self, key: &[u8]) -> Option<&RecordRef> {
        self.get(blob_number(key)?)
    }

    pub(crate) fn find_mut(&mut self, key: &[u8]) -> Option<&mut RecordRef> {
        self.kept.get_mut(&blob_number(key)?)
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<RecordRef> {
        self.kept.remove(&blob_number(key)?)
    }

    /// Removes the oldest blob if its number is smaller than `number`.
    pub(crate) fn pop_before(&mut self, number: u64) -> Option<(u64, RecordRef)> {
        let (oldest, _) = self.kept.first_key_value()?;
        (*oldest < number).then(|| self.kept.pop_first())?
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, &RecordRef)> {
        self.kept.iter().map(|(number, kept)| (*number, kept))
    }
}
