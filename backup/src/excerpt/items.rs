//! The frames of an excerpt. They pass between versions of `raftery`, and are never stored.

use std::io::{BufWriter, Write};
use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::Bytes;
use crc32c::{crc32c, crc32c_append};
use parking_lot::Mutex;
use prost::Message;
use raftery_client::{ChangeKind, Selection};
use raftery_etcd_file::Record;
use raftery_proto::mvccpb::KeyValue;

use crate::format::append_frame;

/// The objects that are requested ahead take at most so much memory, unless one is larger.
pub(super) const AHEAD_BYTES_MAX: u64 = 8 << 20;

#[derive(Clone, PartialEq, Message)]
pub(super) struct Item {
    /// A write. A delete has version 0.
    #[prost(message, optional, tag = "1")]
    pub(super) pair: Option<KeyValue>,
    #[prost(enumeration = "ChangeKind", tag = "2")]
    pub(super) kind: i32,
    #[prost(int64, optional, tag = "3")]
    pub(super) unix_ms: Option<i64>,
    /// The writes so far are void, because an object has turned out to be damaged.
    #[prost(bool, tag = "4")]
    pub(super) starts_over: bool,
    /// Only the last item has it. The CRC-32C of all frames follows, big-endian.
    #[prost(message, optional, tag = "5")]
    pub(super) conclusion: Option<Conclusion>,
}

/// Describes the contents and the source of an excerpt.
#[derive(Clone, PartialEq, Message)]
pub struct Conclusion {
    /// The revision of the keys. For changes, the newest revision that is known to precede the wanted ones, or 0.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    #[prost(int64, tag = "2")]
    pub(super) base_revision: i64,
    /// The revisions whose changes were read, oldest first.
    #[prost(message, repeated, tag = "3")]
    pub runs: Vec<Run>,
    /// The history that the cluster seems to write, or the named one.
    #[prost(string, tag = "4")]
    pub head: String,
    /// The newest revision of that history.
    #[prost(int64, tag = "5")]
    pub head_revision: i64,
    /// That history names its writer by a random number.
    #[prost(bool, tag = "6")]
    pub has_lineage: bool,
    /// A recent put of that history.
    #[prost(message, optional, tag = "7")]
    pub witness: Option<Witness>,
}

/// Consecutive revisions, including both ends.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
#[expect(missing_docs, reason = "they are the ends")]
pub struct Run {
    #[prost(int64, tag = "1")]
    pub first: i64,
    #[prost(int64, tag = "2")]
    pub last: i64,
}

/// A put that tells apart clusters with the same ID, such as two etcds that were started with the same flags.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Witness {
    /// It need not be selected.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// The revision of the put.
    #[prost(int64, tag = "2")]
    pub revision: i64,
    #[prost(int64, tag = "3")]
    create_revision: i64,
    #[prost(fixed32, tag = "4")]
    value_digest: u32,
}

/// Filters writes, and passes them on from any thread.
#[derive(Clone)]
pub(super) struct Sink {
    selection: Arc<Selection>,
    output: Arc<Mutex<Output>>,
}

struct Output {
    writer: Box<dyn Write + Send>,
    checksum: u32,
}

impl Witness {
    pub(super) fn of(record: Record) -> Option<Self> {
        let put = record.put?;
        Some(Self {
            key: record.key,
            revision: record.revision,
            create_revision: put.create_revision,
            value_digest: crc32c(&put.value),
        })
    }

    /// Compares the put with a cluster's pair at its revision or later. Returns `None` if the pair proves nothing.
    pub fn agrees_with(&self, pair: &KeyValue) -> Option<bool> {
        let is_same =
            pair.mod_revision == self.revision && crc32c(&pair.value) == self.value_digest;
        let follows = pair.create_revision == self.create_revision
            && (is_same || pair.mod_revision > self.revision);
        (pair.create_revision <= self.revision).then_some(follows)
    }
}

impl Sink {
    pub(super) fn new(selection: Selection, out: impl Write + Send + 'static) -> Self {
        let output = Output {
            writer: Box::new(BufWriter::new(out)),
            checksum: 0,
        };
        Self {
            selection: Arc::new(selection),
            output: Arc::new(Mutex::new(output)),
        }
    }

    pub(super) fn send_write(&self, record: Record) -> Result<()> {
        self.select(record).map_or(Ok(()), |pair| {
            self.send(&Item {
                pair: Some(pair),
                ..Item::default()
            })
        })
    }

    pub(super) fn send_change(&self, record: Record, unix_ms: Option<i64>) -> Result<()> {
        let Some(mut pair) = self.select(record) else {
            return Ok(());
        };
        let kind = ChangeKind::of(&pair).into();
        pair.value.clear();
        self.send(&Item {
            pair: Some(pair),
            kind,
            unix_ms,
            ..Item::default()
        })
    }

    pub(super) fn send(&self, item: &Item) -> Result<()> {
        let (mut frame, mut output) = (Vec::new(), self.output.lock());
        let Output { writer, checksum } = &mut *output;
        append_frame(item, &mut frame);
        *checksum = crc32c_append(*checksum, &frame);
        let mut written = writer.write_all(&frame);
        if item.conclusion.is_some() {
            written = written
                .and_then(|()| writer.write_all(&checksum.to_be_bytes()))
                .and_then(|()| writer.flush());
        }
        written.context("cannot write the selected keys; check the free space in --scratch-dir")
    }

    fn select(&self, record: Record) -> Option<KeyValue> {
        let put = record.put.unwrap_or_default();
        self.selection.contains(&record.key).then_some(KeyValue {
            key: record.key,
            create_revision: put.create_revision,
            mod_revision: record.revision,
            version: put.version,
            value: put.value,
            lease: put.lease,
        })
    }
}
