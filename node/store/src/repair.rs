//! The rewrite of a damaged segment. It trusts no frame: the index says which records are live, and each of them is
//! verified by its own checksum. Tombstones are made again from the index.
//!
//! ```text
//! a read, a scan or a rewrite meets damage
//!   └─ Examine: read each live record
//!        ├─ all are intact ────> Copy: a new segment replaces the damaged one, as in any rewrite
//!        └─ some are lost ─────> Outline: save the list of live records, so that the store still opens.
//!                                The segment stays unchanged. Copy follows once the lost records are patched or dead.
//! ```
//!
//! The index doesn't know [orphans](crate::rewrite), so `Copy` and `Outline` drop them. Both therefore wait until the
//! older segments with the puts that those hide have been rewritten.

use raftery_fs::{Fs, FsFile};

use crate::blobs::{self, BlobIndex};
use crate::error::StoreIoError;
use crate::finding::{Cut, LiveWrite};
use crate::frame::cursor::FrameCursor;
use crate::history::{Attributes, RecordRef, Slot};
use crate::index::{Index, KEYS_PER_VISIT_MAX};
use crate::key::Key;
use crate::record::{Namespace, Record};
use crate::segment::{FRAME_WINDOW_BYTES, Segment};
use crate::sync::SyncPoint;

/// The purpose of a pass over a damaged segment; see the module's documentation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Purpose {
    Examine,
    Copy,
    Outline,
}

/// The progress of a pass over a damaged segment.
pub(crate) struct Repair<F: Fs> {
    pub(crate) purpose: Purpose,
    pub(crate) phase: Phase<F>,
    /// The live records that haven't been read yet. Once all are collected, the oldest is the last one.
    pub(crate) live: Vec<LiveWrite>,
    pub(crate) lost: Vec<LiveWrite>,
    pub(crate) has_outline: bool,
    pub(crate) cut: Option<Cut>,
}

pub(crate) enum Phase<F: Fs> {
    /// The index is being visited. This is the last visited key.
    Collect(Option<Key>),
    Collected,
    Read,
    /// The store has to prepare the sync of the entries that made the other records dead.
    AwaitSync,
    Save(SyncPoint<F>),
    /// The store has to record the result.
    Finished,
}

impl<F: Fs> Repair<F> {
    pub(crate) fn new(purpose: Purpose) -> Self {
        Self {
            purpose,
            phase: Phase::Collect(None),
            live: Vec::new(),
            lost: Vec::new(),
            has_outline: false,
            cut: None,
        }
    }

    /// Visits the next keys, and collects their records that lie in `slot` before offset `end`.
    pub(crate) fn collect(&mut self, index: &Index, blobs: &BlobIndex, slot: Slot, end: u64) {
        let Phase::Collect(after) = &self.phase else {
            return;
        };
        let is_inside =
            |write: &RecordRef| write.location.slot == slot && write.location.offset() < end;
        for (count, (key, history)) in (1..).zip(index.keys_after(after.as_ref())) {
            let writes = history.writes().iter().filter(|write| is_inside(write));
            self.live.extend(writes.map(|write| LiveWrite {
                namespace: Namespace::Keys,
                key: key.clone(),
                write: *write,
                attributes: *history.newest_attributes(),
            }));
            if count == KEYS_PER_VISIT_MAX {
                self.phase = Phase::Collect(Some(key.clone()));
                return;
            }
        }
        let blobs = blobs.iter().filter(|(_, write)| is_inside(write));
        self.live.extend(blobs.map(|(number, write)| LiveWrite {
            namespace: Namespace::Blobs,
            key: Key::from(&blobs::blob_key(number)[..]),
            write: *write,
            attributes: Attributes::default(),
        }));
        self.phase = Phase::Collected;
    }
}

/// Returns the encoded record of a live write, or `None` if it is lost. The page cache may have a copy that the disk
/// has lost, and the other way round.
pub(crate) fn read_live<F: Fs>(
    segment: &Segment<F>,
    live: &LiveWrite,
) -> Result<Option<Vec<u8>>, StoreIoError> {
    let LiveWrite { key, write, .. } = live;
    let mut bytes = Vec::new();
    if write.is_tombstone() {
        Record::tombstone(key, write.revision()).encode(&mut bytes);
        return Ok(Some(bytes));
    }
    bytes.resize(write.record_bytes(key) as usize, 0);
    for read in [F::File::read_at, F::File::read_from_disk_at] {
        match segment.read_with(read, write.location.offset(), &mut bytes) {
            Err(error) if error.is_damage() => continue,
            read => read?,
        }
        if is_intact(&bytes, live) {
            return Ok(Some(bytes));
        }
    }
    Ok(read_patch(segment, live))
}

/// Returns the intact copy of a record from the segment's patch file.
pub(crate) fn read_patch<F: Fs>(segment: &Segment<F>, live: &LiveWrite) -> Option<Vec<u8>> {
    let bytes = live.write.record_bytes(&live.key) as usize;
    let patch = segment.patches.read(live.write.location.offset(), bytes);
    patch.filter(|it| is_intact(it, live))
}

fn is_intact(bytes: &[u8], LiveWrite { key, write, .. }: &LiveWrite) -> bool {
    Record::decode(bytes).is_some_and(|(record, _)| {
        record.key == &key[..] && RecordRef::new(&record, write.location) == *write
    })
}

/// Finds the first damaged frame before offset `end`. Returns `None` if there is none, or if a part of the segment
/// can't be read at all, which no start accepts.
pub(crate) fn find_cut<F: Fs>(segment: &Segment<F>, end: u64) -> Option<Cut> {
    segment.check_header().ok()?;
    for offset in (0..end).step_by(FRAME_WINDOW_BYTES as usize) {
        let bytes = FRAME_WINDOW_BYTES.min(end - offset) as usize;
        segment.read(offset, &mut vec![0; bytes]).ok()?;
    }
    let (mut cursor, mut last_index) = (FrameCursor::new(segment.sequence), 0);
    while cursor.offset < end {
        let is_valid = cursor.read(segment, end, |frame| {
            if !frame.continues {
                last_index = frame.at.index;
            }
            Ok(())
        });
        if !is_valid.ok()? {
            let sequence = cursor.sequence;
            return Some(Cut {
                sequence,
                last_index,
            });
        }
    }
    None
}
