//! Copies of single values, with which members repair each other's stores.
//!
//! ```text
//! damaged store                                 other store
//! Store::lost_values ──────── ValueId ────────> Store::find_copy, CopyReader::read
//! LostValue::patch_all <───── encoded record ───┘
//! Store::on_patched; the next rewrite replaces the segment
//! ```
//!
//! A value is named by its key and revision, which the index knows even if the record's own key or header is damaged.
//! So it doesn't matter where and how the other store keeps it. The caller checks that both have the same history.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use raftery_fs::Fs;

use crate::error::StoreIoError;
use crate::finding::LiveWrite;
use crate::history::{Attributes, Location, RecordRef};
use crate::log::RecordReader;
use crate::packing::{pack, unpack};
use crate::record::{CHECKSUM_BYTES, Namespace, Put, Record, Revision};
use crate::segment::Segment;
use crate::store::Store;

/// Names a value in the same way on every member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValueId {
    /// Whether it is a [blob](crate::Blob), and not the value of a client's key.
    pub is_blob: bool,
    /// The key.
    pub key: Bytes,
    /// The revision of the write.
    pub revision: i64,
    /// The position among the writes of that revision.
    pub sub: u32,
}

/// Why a store has no copy of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoCopy {
    /// The store has compacted the write, or hasn't applied it yet.
    Absent,
    /// Its own record is damaged.
    Damaged,
}

/// Reads the copy of a value without the store.
pub struct CopyReader<F: Fs> {
    key: Bytes,
    write: RecordRef,
    reader: RecordReader<F>,
}

/// A value that the store needs, but can't read. It is patched without the store.
pub struct LostValue<F: Fs> {
    fs: Arc<F>,
    segment: Arc<Segment<F>>,
    epoch: u64,
    live: LiveWrite,
    /// Whether the write is its key's newest one, so that `live` has its attributes.
    has_attributes: bool,
}

/// A record that is readable again, for [`Store::on_patched`].
#[derive(Debug, Clone, Copy)]
pub struct Patched {
    /// The position of its value among the arguments of [`LostValue::patch_all`].
    pub position: usize,
    epoch: u64,
    location: Location,
}

impl<F: Fs> Store<F> {
    /// Returns the values that [`crate::DamageStatus::lost_values`] counts.
    #[must_use]
    pub fn lost_values(&self) -> Vec<LostValue<F>> {
        let mut values = Vec::new();
        for (_, state, finding) in self.findings() {
            values.extend(self.still_needed(finding).map(|live| {
                let newest = (self.index.at(&live.key, i64::MAX))
                    .filter(|it| live.namespace == Namespace::Keys && *it.write == live.write);
                let attributes = newest.and_then(|it| it.attributes).copied();
                LostValue {
                    fs: Arc::clone(&self.log.fs),
                    segment: Arc::clone(&state.segment),
                    epoch: self.log.epoch,
                    live: LiveWrite {
                        attributes: attributes.unwrap_or_default(),
                        ..live.clone()
                    },
                    has_attributes: attributes.is_some(),
                }
            }));
        }
        values
    }

    /// Locates a value for another store.
    ///
    /// # Errors
    /// [`NoCopy::Absent`].
    pub fn find_copy(&self, id: &ValueId) -> Result<CopyReader<F>, NoCopy> {
        let (main, sub) = (id.revision, id.sub);
        let write = match id.is_blob {
            true => self.blobs.find(&id.key),
            false => (self.index.find(&id.key, Revision { main, sub })).map(|(_, write)| write),
        };
        let write = (write.filter(|it| !it.is_tombstone())).ok_or(NoCopy::Absent)?;
        Ok(CopyReader {
            key: id.key.clone(),
            write: *write,
            reader: self.log.record_reader(&id.key, write),
        })
    }

    /// Ends the loss of these values.
    pub fn on_patched(&mut self, patched: &[Patched]) {
        let log = &mut self.log;
        for slot in &log.order {
            let finding = log.table.get_mut(*slot).finding.as_mut();
            let Some(lost) = finding.and_then(|it| it.lost.as_mut()) else {
                continue;
            };
            let is_here = |it: &&Patched| (it.epoch, it.location.slot) == (log.epoch, *slot);
            let offsets = patched
                .iter()
                .filter(is_here)
                .map(|it| it.location.offset());
            let offsets = BTreeSet::from_iter(offsets);
            lost.retain(|it| !offsets.contains(&it.write.location.offset()));
        }
    }
}

impl<F: Fs> CopyReader<F> {
    /// Returns the same as [`LostValue::copy_bytes`].
    #[must_use]
    pub fn copy_bytes(&self) -> u64 {
        self.write.logical_bytes(&self.key)
    }

    /// Returns the verified record, as [`LostValue::patch_all`] takes it.
    ///
    /// # Errors
    /// [`NoCopy::Damaged`]. The store learns of the damage.
    pub fn read(&self) -> Result<Bytes, NoCopy> {
        (self.reader.read_encoded(&self.key, &self.write)).map_err(|_| NoCopy::Damaged)
    }
}

impl<F: Fs> LostValue<F> {
    /// Returns the name by which other stores find the value.
    #[must_use]
    pub fn id(&self) -> ValueId {
        let revision = self.live.write.revision();
        ValueId {
            is_blob: self.live.namespace == Namespace::Blobs,
            key: Bytes::copy_from_slice(&self.live.key),
            revision: revision.main,
            sub: revision.sub,
        }
    }

    /// Returns about the most bytes that a copy has.
    #[must_use]
    pub fn copy_bytes(&self) -> u64 {
        self.live.write.logical_bytes(&self.live.key)
    }

    /// Verifies the copy of each value, and durably stores those that pass. Only one thread may do so at a time.
    ///
    /// # Errors
    /// The file system's errors. The call can be repeated, even after a failed sync.
    pub fn patch_all(copies: &[(&Self, Bytes)]) -> Result<Vec<Patched>, StoreIoError> {
        let (mut patched, mut files) = (Vec::new(), BTreeMap::new());
        for (position, (lost, copy)) in copies.iter().enumerate() {
            let Some(record) = lost.verify(copy) else {
                continue;
            };
            let (epoch, location) = (lost.epoch, lost.live.write.location);
            let (_, records) = (files.entry(&lost.segment.path)).or_insert((lost, Vec::new()));
            records.push((location.offset(), record));
            patched.push(Patched {
                position,
                epoch,
                location,
            });
        }
        for (path, (lost, records)) in files {
            lost.segment.patches.write(&*lost.fs, path, &records)?;
        }
        Ok(patched)
    }

    /// Returns the record as this store wrote it, if `copy` agrees with all that this store still knows of it.
    fn verify(&self, copy: &[u8]) -> Option<Vec<u8>> {
        let (LiveWrite { key, write, .. }, (theirs, _)) = (&self.live, Record::decode(copy)?);
        let put =
            (theirs.put).filter(|_| theirs.value_size().plain_bytes() == write.value_bytes())?;
        if (theirs.namespace, theirs.key) != (self.live.namespace, &key[..])
            || (self.has_attributes && Attributes::new(&theirs) != self.live.attributes)
        {
            return None;
        }
        let value = match put.plain_bytes {
            Some(bytes) => unpack(put.value, bytes)?,
            None => put.value.to_vec(),
        };
        let put = Some(Put {
            value: &value,
            plain_bytes: None,
            ..put
        });
        let (plain, packed) = (Record { put, ..theirs }, pack(&value));
        let forms = [plain, plain.with_packed(packed.as_deref()), theirs];
        let fitting = (forms.iter()).filter(|it| RecordRef::new(it, write.location) == *write);
        let encode = |record: &Record<'_>| {
            let mut encoded = Vec::new();
            record.encode(&mut encoded);
            encoded
        };
        fitting.map(encode).find(|it| !self.is_refuted(it))
    }

    /// The damaged record's checksum refutes a copy if it seems intact itself, and the values differ. It seems so if the
    /// rest of the header is, and the key.
    fn is_refuted(&self, record: &[u8]) -> bool {
        let (mut own, offset) = (vec![0; record.len()], self.live.write.location.offset());
        let value_at = Record::value_at(self.live.key.len());
        self.segment.read(offset, &mut own).is_ok()
            && own[..CHECKSUM_BYTES] != record[..CHECKSUM_BYTES]
            && own[CHECKSUM_BYTES..value_at] == record[CHECKSUM_BYTES..value_at]
            && own[value_at..] != record[value_at..]
    }
}
