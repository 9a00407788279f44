//! Finds the newest value of each key in a damaged store, without opening it and without changing a file.
//!
//! An outline names every record of its segment, so damage there loses known keys. In a segment without one, a damaged
//! frame may have written any key. Its records are taken as far as they can be parsed, and the frame is reported as a
//! [`Gap`].

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use raftery_fs::le::{u32_at, u64_at};
use raftery_fs::{Fs, FsFile};

use crate::dir::list;
use crate::error::StoreIoError;
use crate::etcd_writes::encode_etcd_write;
use crate::finding;
use crate::frame::{FRAME_HEADER_BYTES, Frame, FrameDecoder, PAYLOAD_PREFIX_BYTES};
use crate::manifest::{Manifest, SealedSegment, epoch_dir};
use crate::packing::unpack;
use crate::patch::Patches;
use crate::record::{Namespace, Record, Revision};
use crate::segment::{DATA_START, Segment, SegmentId};
use crate::store::Opened;

/// An unreadable sector costs this many bytes.
const PAGE_BYTES: usize = 4096;

/// The readable contents of a damaged store.
pub struct Salvage<F: Fs> {
    /// The last entry that was found, and the caller's state.
    pub opened: Opened,
    /// The newest revision.
    pub revision: i64,
    /// The keys whose newest value is damaged, with its revision.
    pub lost: Vec<(Vec<u8>, i64)>,
    /// The places where writes to unknown keys may be lost.
    pub gaps: Vec<Gap>,
    segments: Vec<Segment<F>>,
    /// The newest write of each key that exists, in the order of revisions.
    intact: Vec<(Vec<u8>, Place)>,
}

/// Damage that may hide writes to any key. Such a key has an older value, or exists although it was deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    /// The damaged file.
    pub path: PathBuf,
    /// The offset of the first damaged frame.
    pub offset: u64,
    /// The revisions that the lost writes may have. The end is `i64::MAX` if no later write was found.
    pub revisions: RangeInclusive<i64>,
}

struct Place {
    revision: Revision,
    segment: usize,
    offset: u64,
    bytes: usize,
}

/// The search for the newest writes.
struct Search<F: Fs> {
    salvage: Salvage<F>,
    newest: BTreeMap<Vec<u8>, Place>,
    /// The revision of the last record that is known to be intact.
    last_revision: i64,
    checkpoint_index: u64,
}

impl<F: Fs> Salvage<F> {
    /// Reads the store in `root`. Returns `None` if there is none.
    ///
    /// # Errors
    /// If the manifest is damaged, or another process has the store open; the file system's errors.
    pub fn read(fs: &F, root: &Path) -> Result<Option<Self>, StoreIoError> {
        let Some(manifest) = Manifest::read(fs, root)? else {
            return Ok(None);
        };
        let dir = epoch_dir(root, manifest.epoch);
        let mut search = Search::new(&manifest);
        for sealed in &manifest.segments {
            search.read_listed(fs, &dir, sealed)?;
        }
        let names = list(fs, &dir)?;
        let unlisted = names.iter().filter_map(|name| SegmentId::of(name));
        let unlisted = unlisted.filter(|id| id.generation == 0).map(|id| id.number);
        // The manifest is written after the first of them was created, except in a new store.
        let last = unlisted.max().unwrap_or(0).max(manifest.next_number);
        for id in (manifest.next_number..=last).map(SegmentId::first) {
            match Segment::open(fs, &dir, id) {
                Ok(segment) => search.read_frames(segment, None)?,
                Err(error) if error.is_damage() => search.add_gap(&dir.join(id.file_name()), 0),
                Err(error) => return Err(error),
            }
        }
        search.finish().map(Some)
    }

    /// Returns the number of keys that are intact.
    #[must_use]
    pub fn key_count(&self) -> usize {
        self.intact.len()
    }

    /// Returns the intact keys as [`crate::EtcdWrites`] does: each as a key and a value of etcd's database.
    pub fn etcd_writes(&self) -> impl Iterator<Item = Result<(Vec<u8>, Vec<u8>), StoreIoError>> {
        self.intact.iter().map(|(key, place)| {
            let path = &self.segments[place.segment].path;
            let changed = || StoreIoError::damaged(path, place.offset, "the damage is spreading");
            self.read_write(key, place)?.ok_or_else(changed)
        })
    }

    /// Returns `None` if the record is damaged.
    #[expect(clippy::type_complexity, reason = "a key and a value")]
    fn read_write(
        &self,
        key: &[u8],
        place: &Place,
    ) -> Result<Option<(Vec<u8>, Vec<u8>)>, StoreIoError> {
        let (segment, mut bytes) = (&self.segments[place.segment], vec![0; place.bytes]);
        match segment.read(place.offset, &mut bytes) {
            Err(error) if error.is_damage() => bytes.clear(),
            read => read?,
        }
        let encode = |(record, _): (Record<'_>, usize)| {
            let mut put =
                (record.put).filter(|_| (record.key, record.revision) == (key, place.revision))?;
            let plain = match put.plain_bytes.take() {
                Some(bytes) => unpack(put.value, bytes)?,
                None => put.value.to_vec(),
            };
            put.value = &plain;
            let (put, mut encoded) = (Some(put), Vec::new());
            let key_bytes = encode_etcd_write(&Record { put, ..record }, &mut encoded);
            let value = encoded.split_off(key_bytes);
            Some((encoded, value))
        };
        let patched = || {
            let patch = segment.patches.read(place.offset, place.bytes)?;
            encode(Record::decode(&patch)?)
        };
        Ok(Record::decode(&bytes).and_then(encode).or_else(patched))
    }
}

impl<F: Fs> Search<F> {
    fn new(manifest: &Manifest) -> Self {
        let opened = Opened {
            applied: manifest.applied,
            checkpoint: manifest.checkpoint.clone(),
            later: Vec::new(),
        };
        Self {
            salvage: Salvage {
                opened,
                revision: manifest.revision,
                lost: Vec::new(),
                gaps: Vec::new(),
                segments: Vec::new(),
                intact: Vec::new(),
            },
            newest: BTreeMap::new(),
            last_revision: 1,
            checkpoint_index: manifest.applied.index,
        }
    }

    /// The manifest has all that is needed of the segment's header, so that may be damaged too.
    fn read_listed(
        &mut self,
        fs: &F,
        dir: &Path,
        sealed: &SealedSegment,
    ) -> Result<(), StoreIoError> {
        let path = dir.join(sealed.id.file_name());
        let file = match fs.open(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                self.add_gap(&path, 0);
                return Ok(());
            }
            file => file.map_err(StoreIoError::io("open", &path, 0))?,
        };
        let outline = finding::read_outline(fs, &path, sealed);
        if outline.is_err() {
            tracing::warn!(segment = %path.display(), "the saved list of the segment's records is unreadable; deleted keys may reappear");
        }
        let segment = Segment {
            id: sealed.id,
            salt: sealed.salt,
            sequence: 0,
            patches: Patches::open(fs, &path),
            path: path.clone(),
            file,
        };
        let Ok(Some(outline)) = outline else {
            return self.read_frames(segment, Some(sealed.bytes));
        };
        let added = outline.for_each_record(sealed, |record, offset| {
            self.add_record(record, offset, true);
            Ok(())
        });
        self.salvage.segments.push(segment);
        added.map_err(|reason| StoreIoError::damaged(&path, 0, reason))
    }

    /// Reads the frames up to offset `end`, or else up to the last byte that isn't zero.
    fn read_frames(&mut self, segment: Segment<F>, end: Option<u64>) -> Result<(), StoreIoError> {
        let size = segment.size()?;
        let mut data = vec![0; end.unwrap_or(size).min(size) as usize];
        let mut written = 0;
        for (number, page) in data.chunks_mut(PAGE_BYTES).enumerate() {
            let at = number * PAGE_BYTES;
            if segment.file.read_at(at as u64, page).is_err() {
                page.fill(0xff);
            }
            written = (page.iter().rposition(|byte| *byte != 0)).map_or(written, |it| at + it + 1);
        }
        let frames = FrameDecoder {
            path: &segment.path,
            data: &data,
            start: 0,
            salt: segment.salt,
        };
        // The checksum of a header covers its place and the salt, so its sequence number need not be known.
        let sequence = |at: u64| {
            data.get(at as usize + 8..at as usize + 16)
                .map(|it| u64_at(it, 0))
        };
        let length = |at: u64| frames.frame_bytes(at, sequence(at)?);
        let (mut offset, end) = (DATA_START, end.unwrap_or(written as u64));
        while offset < end {
            if let Some(frame) = frames.decode_at(offset, sequence(offset).unwrap_or(0))? {
                self.add_frame(&frame);
                offset = frame.next;
                continue;
            }
            self.add_gap(&segment.path, offset);
            let next = length(offset).map(|bytes| offset + bytes);
            let next = next.or_else(|| (offset..end).step_by(8).find(|at| length(*at).is_some()));
            let next = next.unwrap_or(end.max(data.len() as u64));
            let frame = data.get(offset as usize..data.len().min(next as usize));
            self.add_damaged_frame(frame.unwrap_or_default(), offset);
            offset = next;
        }
        self.salvage.segments.push(segment);
        Ok(())
    }

    fn add_frame(&mut self, frame: &Frame<'_>) {
        for (at, record) in frame.records() {
            if let Some((record, _)) = record {
                self.add_record(&record, frame.records_at + at as u64, true);
            }
        }
        let salvage = &mut self.salvage;
        salvage.revision = salvage.revision.max(frame.compaction.unwrap_or(0));
        if frame.at.index > self.checkpoint_index {
            salvage.opened.applied = frame.at;
            let meta = frame.meta.map(|it| (frame.at, Bytes::copy_from_slice(it)));
            salvage.opened.later.extend(meta);
        }
    }

    /// A damaged put counts for the key that it names, which then is lost rather than outdated. A damaged tombstone
    /// deletes nothing: it may name the wrong key.
    fn add_damaged_frame(&mut self, frame: &[u8], offset: u64) {
        let mut at = FRAME_HEADER_BYTES + PAYLOAD_PREFIX_BYTES;
        if frame.len() < at {
            return;
        }
        for _ in 0..u32_at(frame, FRAME_HEADER_BYTES) {
            let Some((record, bytes)) = Record::decode_unverified(&frame[at..]) else {
                return;
            };
            if record.put.is_some() || Record::decode(&frame[at..]).is_some() {
                self.add_record(&record, offset + at as u64, false);
            }
            at += bytes;
        }
    }

    fn add_record(&mut self, record: &Record<'_>, offset: u64, is_trusted: bool) {
        if record.namespace != Namespace::Keys {
            return;
        }
        let (salvage, revision) = (&mut self.salvage, record.revision);
        if is_trusted {
            self.last_revision = revision.main;
            salvage.revision = salvage.revision.max(revision.main);
            if let Some(gap) =
                (salvage.gaps.last_mut()).filter(|it| *it.revisions.end() == i64::MAX)
            {
                gap.revisions = *gap.revisions.start()..=revision.main;
            }
        }
        // The empty key only marks a raised revision.
        if record.put.is_none() || record.key.is_empty() {
            self.newest.remove(record.key);
            return;
        }
        let place = Place {
            revision,
            segment: salvage.segments.len(),
            offset,
            bytes: record.encoded_bytes(),
        };
        self.newest.insert(record.key.to_vec(), place);
    }

    /// Extends the last gap instead, if no intact write lies between them.
    fn add_gap(&mut self, path: &Path, offset: u64) {
        let gaps = &mut self.salvage.gaps;
        if gaps.last().is_none_or(|it| *it.revisions.end() != i64::MAX) {
            gaps.push(Gap {
                path: path.to_owned(),
                offset,
                revisions: self.last_revision..=i64::MAX,
            });
        }
    }

    /// Verifies the newest writes.
    fn finish(self) -> Result<Salvage<F>, StoreIoError> {
        let mut salvage = self.salvage;
        let mut newest = Vec::from_iter(self.newest);
        newest.sort_unstable_by_key(|(_, place)| place.revision);
        for (key, place) in newest {
            if salvage.read_write(&key, &place)?.is_some() {
                salvage.revision = salvage.revision.max(place.revision.main);
                salvage.intact.push((key, place));
            } else {
                salvage.lost.push((key, place.revision.main));
            }
        }
        Ok(salvage)
    }
}
