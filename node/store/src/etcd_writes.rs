//! Reads chosen writes from the revision log, as etcd's database stores them:
//!
//! ```text
//! key    8  revision, big-endian
//!        1  '_'
//!        8  position among the writes of this revision, big-endian
//!        1  't' for a tombstone, otherwise absent
//! value  …  mvccpb.KeyValue as protobuf; for a tombstone only with its key; empty for the empty key
//! ```
//!
//! The revision log has the same order as that database, so it is read from front to back.

use std::sync::Arc;

use raftery_fs::Fs;

use crate::error::StoreIoError;
use crate::frame::cursor::FrameCursor;
use crate::log::{DamageReport, LogBuffer};
use crate::manifest::SealedSegment;
use crate::outline::Outline;
use crate::packing::unpack;
use crate::record::{Namespace, Put, Record, Revision};
use crate::revision_set::{RevisionCursor, RevisionSet};
use crate::segment::{DATA_START, Segment};
use crate::store::Store;

/// The writes to read, as a visit of the index has found them.
#[derive(Debug)]
pub(crate) struct ChosenWrites {
    /// All writes after the compact revision and up to `revision` are chosen.
    pub(crate) compact_revision: i64,
    pub(crate) revision: i64,
    /// The number of these writes.
    pub(crate) recent: usize,
    /// The chosen writes up to the compact revision.
    pub(crate) compacted: RevisionSet,
}

/// Reads writes without the store. It keeps the files open, so later writes, rewrites and deletions don't
/// affect it.
pub struct EtcdWrites<F: Fs> {
    fs: Arc<F>,
    parts: Vec<LogPart<F>>,
    chosen: ChosenWrites,
    /// `None` before the first step.
    at: Option<ReadPosition>,
    damage: DamageReport,
}

struct LogPart<F: Fs> {
    segment: Arc<Segment<F>>,
    /// The end of the last frame that was flushed.
    end: u64,
    /// The frames after `end`.
    unwritten: LogBuffer,
}

#[derive(Default)]
struct ReadPosition {
    part: usize,
    /// `None` at the start of the part.
    cursor: Option<FrameCursor>,
    compacted: RevisionCursor,
    /// How many of the recent writes were read.
    recent: usize,
}

impl<F: Fs> Store<F> {
    /// Returns a reader of the log in its current state.
    pub(crate) fn etcd_writes(&self, chosen: ChosenWrites) -> EtcdWrites<F> {
        let log = &self.log;
        let part = |slot| {
            let state = log.table.get(slot);
            LogPart {
                segment: Arc::clone(&state.segment),
                end: state.bytes,
                unwritten: match slot == log.newest_slot() {
                    true => log.buffer.clone(),
                    false => LogBuffer::default(),
                },
            }
        };
        EtcdWrites {
            fs: Arc::clone(&log.fs),
            parts: log.order.iter().copied().map(part).collect(),
            chosen,
            at: None,
            damage: log.damage.clone(),
        }
    }
}

impl<F: Fs> EtcdWrites<F> {
    /// Reads the next part of the log, and passes the key and the value of each write to `each`. Returns
    /// false at the end. The step after that begins again.
    ///
    /// # Errors
    /// If the log can't be read, or if a write is missing that the index refers to.
    pub fn step(&mut self, each: impl FnMut(&[u8], &[u8])) -> Result<bool, StoreIoError> {
        let read = self.read_next(true, each);
        self.damage.record_damage(read)
    }

    /// Like [`EtcdWrites::step`], but only the lengths of the values are true. It reads outlines where it can.
    ///
    /// # Errors
    /// See [`EtcdWrites::step`].
    pub fn step_for_lengths(
        &mut self,
        each: impl FnMut(&[u8], &[u8]),
    ) -> Result<bool, StoreIoError> {
        let read = self.read_next(false, each);
        self.damage.record_damage(read)
    }

    fn read_next(
        &mut self,
        needs_values: bool,
        mut each: impl FnMut(&[u8], &[u8]),
    ) -> Result<bool, StoreIoError> {
        let at = self.at.get_or_insert_default();
        let Some(LogPart {
            segment,
            end,
            unwritten,
        }) = self.parts.get(at.part)
        else {
            self.at = None;
            return Ok(false);
        };
        let mut cursor = at
            .cursor
            .take()
            .unwrap_or_else(|| FrameCursor::new(segment.sequence));
        let start = cursor.position();
        let damaged = |reason| StoreIoError::damaged(&segment.path, start, reason);
        let mut encoded = Vec::new();
        let mut pass_on = |record: &Record<'_>| {
            if !at.takes(&self.chosen, record) {
                return Ok(());
            }
            let (mut record, plain) = (*record, plain_value(record, needs_values)?);
            if let Some((put, plain)) = record.put.as_mut().zip(plain.as_ref()) {
                (put.value, put.plain_bytes) = (plain, None);
            }
            encoded.clear();
            let key_bytes = encode_etcd_write(&record, &mut encoded);
            each(&encoded[..key_bytes], &encoded[key_bytes..]);
            Ok(())
        };
        let sealed = SealedSegment {
            id: segment.id,
            salt: segment.salt,
            bytes: *end,
        };
        if !needs_values
            && start == DATA_START
            && unwritten.is_empty()
            && let Some(outline) = Outline::read(&*self.fs, &segment.path, &sealed)
        {
            let found = |record: &Record<'_>, _| pass_on(record);
            outline.for_each_record(&sealed, found).map_err(damaged)?;
            at.part += 1;
            return Ok(true);
        }
        // No frame is partly flushed.
        let is_flushed = cursor.offset < *end;
        let until = *end
            + if is_flushed {
                0
            } else {
                unwritten.len() as u64
            };
        let read = |offset, bytes: &mut [u8]| {
            if is_flushed {
                return segment.read(offset, bytes);
            }
            unwritten.read((offset - *end) as usize, bytes);
            Ok(())
        };
        if cursor.offset < until {
            let is_valid = cursor.read_with(segment, &read, until, |frame| {
                for (_, record) in frame.records() {
                    pass_on(&record.ok_or("a record is malformed")?.0)?;
                }
                Ok(())
            });
            let cursor = at.cursor.insert(cursor);
            return is_valid?
                .then_some(true)
                .ok_or_else(|| cursor.mismatch(segment));
        }
        at.part += 1;
        let is_missing =
            at.recent < self.chosen.recent || at.compacted.peek(&self.chosen.compacted).is_some();
        if at.part == self.parts.len() && is_missing {
            return Err(damaged("the log lacks a write that the index refers to"));
        }
        Ok(true)
    }
}

impl ReadPosition {
    /// Returns true if the next record of the log is chosen, and counts it.
    fn takes(&mut self, chosen: &ChosenWrites, record: &Record<'_>) -> bool {
        let revision = record.revision;
        if record.namespace != Namespace::Keys || revision.main > chosen.revision {
            return false;
        }
        if revision.main > chosen.compact_revision {
            self.recent += 1;
            return true;
        }
        self.compacted.take(&chosen.compacted, revision)
    }
}

/// Unpacks the record's value if it is packed. Without `is_needed`, only its length is true.
fn plain_value(record: &Record<'_>, is_needed: bool) -> Result<Option<Vec<u8>>, &'static str> {
    match record
        .put
        .and_then(|put| Some((put.value, put.plain_bytes?)))
    {
        Some((packed, bytes)) if is_needed => unpack(packed, bytes)
            .map(Some)
            .ok_or("a compressed value is malformed"),
        other => Ok(other.map(|(_, bytes)| vec![0; bytes])),
    }
}

/// Appends an unpacked write to `out` as etcd's database stores it: key, then value. Returns the end of the key.
pub(crate) fn encode_etcd_write(record: &Record<'_>, out: &mut Vec<u8>) -> usize {
    let Revision { main, sub } = record.revision;
    out.extend_from_slice(&main.to_be_bytes());
    out.push(b'_');
    out.extend_from_slice(&u64::from(sub).to_be_bytes());
    if record.put.is_none() {
        out.push(b't');
    }
    let key_end = out.len();
    encode_bytes(1, record.key, out);
    if let Some(Put {
        create_revision,
        version,
        lease,
        value,
        ..
    }) = record.put.filter(|_| !record.key.is_empty())
    {
        encode_number(2, create_revision, out);
        encode_number(3, main, out);
        encode_number(4, version, out);
        encode_bytes(5, value, out);
        encode_number(6, lease, out);
    }
    key_end
}

/// Encodes a protobuf field of wire type 0; omits it if it is 0.
fn encode_number(field: u8, number: i64, out: &mut Vec<u8>) {
    if number != 0 {
        out.push(field << 3);
        encode_varint(number.cast_unsigned(), out);
    }
}

/// Encodes a protobuf field of wire type 2; omits it if it is empty.
fn encode_bytes(field: u8, bytes: &[u8], out: &mut Vec<u8>) {
    if !bytes.is_empty() {
        out.push(field << 3 | 2);
        encode_varint(bytes.len() as u64, out);
        out.extend_from_slice(bytes);
    }
}

fn encode_varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}
