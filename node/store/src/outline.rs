//! Outlines: the records of a sealed segment without their values, so that a start need not read the segment.
//!
//! An outline is only a cache. It is never synced, and one that is missing, damaged or of another format is
//! ignored and made again. It has its segment's name, with `.outline` in place of `.log`.
//!
//! ```text
//! offset size
//!      0    8  "rafteryO"
//!      8    8  version of the format: 1
//!     16    8  salt of the segment
//!     24    8  length of the segment
//!     32    …  a [`Line`] for each record, encoded by postcard
//!    −12    8  index of the last Raft entry in the segment; 0 in a copy
//!     −4    4  CRC-32C of all bytes before it
//! ```

use std::io;
use std::path::{Path, PathBuf};

use crc32c::crc32c;
use raftery_fs::{Fs, FsFile};
use serde::{Deserialize, Serialize};

use crate::frame::Frame;
use crate::history::{Attributes, RecordRef};
use crate::manifest::SealedSegment;
use crate::packing::ValueSize;
use crate::record::{Namespace, Put, Record, Revision};
use crate::segment::SegmentId;

const MAGIC: u64 = u64::from_le_bytes(*b"rafteryO");
const FORMAT_VERSION: u64 = 1;
const EXTENSION: &str = "outline";
/// An outline may take this fraction (1/16) of its segment's size. With smaller values it would save little,
/// since a start then spends its time on the keys.
pub(crate) const SIZE_FRACTION: u64 = 16;

/// A record without its value.
#[derive(Serialize, Deserialize)]
struct Line<'a> {
    offset: u64,
    is_blob: bool,
    key: &'a [u8],
    revision: (i64, u32),
    /// Length of the value, create revision, version and lease.
    put: Option<(usize, i64, i64, i64)>,
    plain_bytes: Option<usize>,
}

pub(crate) struct Outline {
    /// The file without its last two fields.
    bytes: Vec<u8>,
    lines_at: usize,
    pub(crate) last_index: u64,
}

impl Outline {
    pub(crate) fn new(sealed: &SealedSegment) -> Self {
        let words = [MAGIC, FORMAT_VERSION, sealed.salt, sealed.bytes];
        let bytes = words.map(u64::to_le_bytes).concat();
        Self {
            lines_at: bytes.len(),
            bytes,
            last_index: 0,
        }
    }

    pub(crate) fn add(&mut self, frame: &Frame<'_>) {
        self.last_index = frame.at.index;
        for (at, record) in frame.records() {
            let (record, _) = record.expect("the frame's decoder has parsed each record");
            self.add_record(&record, frame.records_at + at as u64);
        }
    }

    pub(crate) fn add_record(&mut self, record: &Record<'_>, offset: u64) {
        let line = Line {
            offset,
            is_blob: record.namespace == Namespace::Blobs,
            key: record.key,
            revision: (record.revision.main, record.revision.sub),
            put: (record.put).map(|it| (it.value.len(), it.create_revision, it.version, it.lease)),
            plain_bytes: record.put.and_then(|it| it.plain_bytes),
        };
        postcard::to_extend(&line, &mut self.bytes).expect("numbers and bytes always encode");
    }

    /// Records the final length of a segment that was still growing when the outline began.
    pub(crate) fn for_segment(mut self, sealed: &SealedSegment) -> Self {
        self.bytes[..self.lines_at].copy_from_slice(&Self::new(sealed).bytes);
        self
    }

    /// Adds a record as the index knows it.
    pub(crate) fn add_write(
        &mut self,
        namespace: Namespace,
        key: &[u8],
        write: &RecordRef,
        it: Attributes,
    ) {
        let lengths = write.value_size().map(ValueSize::lengths);
        let line = Line {
            offset: write.location.offset(),
            is_blob: namespace == Namespace::Blobs,
            key,
            revision: (write.revision().main, write.revision().sub),
            put: lengths.map(|(stored, _)| (stored, it.create_revision, it.version, it.lease)),
            plain_bytes: lengths.and_then(|(_, plain)| plain),
        };
        postcard::to_extend(&line, &mut self.bytes).expect("numbers and bytes always encode");
    }

    pub(crate) fn size(&self) -> u64 {
        self.bytes.len() as u64
    }

    pub(crate) fn into_file(mut self) -> Vec<u8> {
        self.bytes.extend(self.last_index.to_le_bytes());
        self.bytes.extend(crc32c(&self.bytes).to_le_bytes());
        self.bytes
    }

    pub(crate) fn write<F: Fs>(self, fs: &F, segment: &Path) -> io::Result<()> {
        remove(fs, segment);
        let written = fs
            .create(&path_for(segment))?
            .write_at(0, &self.into_file());
        written.inspect_err(|_| remove(fs, segment))
    }

    /// Returns `None` unless there is a whole outline of exactly this segment.
    pub(crate) fn read<F: Fs>(fs: &F, segment: &Path, sealed: &SealedSegment) -> Option<Self> {
        Self::read_file(fs, &path_for(segment), sealed)
    }

    pub(crate) fn read_file<F: Fs>(fs: &F, path: &Path, sealed: &SealedSegment) -> Option<Self> {
        let file = fs.open_read_only(path).ok()?;
        let size = file.size().ok().filter(|size| *size <= sealed.bytes)?;
        let mut bytes = vec![0; usize::try_from(size).ok()?];
        file.read_at(0, &mut bytes).ok()?;
        let (checked, crc) = bytes.split_last_chunk()?;
        let (rest, last_index) = checked.split_last_chunk()?;
        let mut outline = Self::new(sealed);
        if crc32c(checked) != u32::from_le_bytes(*crc) || !rest.starts_with(&outline.bytes) {
            return None;
        }
        outline.last_index = u64::from_le_bytes(*last_index);
        bytes.truncate(rest.len());
        outline.bytes = bytes;
        Some(outline)
    }

    /// Calls `found` for each record, with its offset in the segment. Only the length of its value is true.
    pub(crate) fn for_each_record(
        &self,
        sealed: &SealedSegment,
        mut found: impl FnMut(&Record<'_>, u64) -> Result<(), &'static str>,
    ) -> Result<(), &'static str> {
        const MALFORMED: &str = "the segment index is malformed; delete that file";
        let (mut rest, mut zeros) = (&self.bytes[self.lines_at..], Vec::new());
        while !rest.is_empty() {
            let line: Line<'_>;
            (line, rest) = postcard::take_from_bytes(rest).map_err(|_| MALFORMED)?;
            let value_bytes = line.put.map_or(0, |(bytes, ..)| bytes);
            if line.offset.saturating_add(value_bytes as u64) > sealed.bytes
                || ValueSize::new(value_bytes, line.plain_bytes).is_none()
            {
                return Err(MALFORMED);
            }
            zeros.resize(zeros.len().max(value_bytes), 0);
            let (main, sub) = line.revision;
            let record = Record {
                namespace: if line.is_blob {
                    Namespace::Blobs
                } else {
                    Namespace::Keys
                },
                key: line.key,
                revision: Revision { main, sub },
                put: line.put.map(|(_, create_revision, version, lease)| Put {
                    create_revision,
                    version,
                    lease,
                    value: &zeros[..value_bytes],
                    plain_bytes: line.plain_bytes,
                }),
            };
            found(&record, line.offset)?;
        }
        Ok(())
    }
}

/// Returns the segment whose outline has this file name.
pub(crate) fn segment_of(name: &str) -> Option<SegmentId> {
    SegmentId::of(&format!("{}log", name.strip_suffix(EXTENSION)?))
}

pub(crate) fn path_for(segment: &Path) -> PathBuf {
    segment.with_extension(EXTENSION)
}

pub(crate) fn remove<F: Fs>(fs: &F, segment: &Path) {
    let path = path_for(segment);
    if !fs
        .open_read_only(&path)
        .is_err_and(|it| it.kind() == io::ErrorKind::NotFound)
    {
        // A start deletes an outline without a segment, and checks any other before it uses it.
        let _ = fs.remove_file(&path);
    }
}
