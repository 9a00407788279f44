//! Reads many records at once. Keys that were written at about the same time are neighbours in a segment,
//! so one system call reads them all.

use bytes::Bytes;
use raftery_fs::{Fs, FsFile};

use super::{DecodedRecord, Log};
use crate::error::StoreIoError;
use crate::history::RecordRef;

/// Reading so many unwanted bytes between two records costs less than another system call.
const GAP_BYTES_MAX: u64 = 4 << 10;
/// The most records that are read with one system call.
const RECORDS_PER_READ_MAX: usize = 64;

struct Wanted<'a> {
    /// The position in the result.
    place: usize,
    key: &'a [u8],
    write: &'a RecordRef,
    is_flushed: bool,
}

impl Wanted<'_> {
    fn start(&self) -> u64 {
        self.write.location.offset()
    }

    fn end(&self) -> u64 {
        self.start() + self.write.record_bytes(self.key)
    }

    /// Returns true if `next` follows closely.
    fn is_read_with(&self, next: &Self) -> bool {
        next.is_flushed
            && next.write.location.slot == self.write.location.slot
            && next.start() <= self.end() + GAP_BYTES_MAX
    }
}

impl<F: Fs> Log<F> {
    /// Reads and verifies records like [`Log::read`]. Calls `found` for each, with its position in `writes`.
    /// Returns false instead of waiting for the disk.
    pub(crate) fn read_many<'a>(
        &self,
        writes: impl ExactSizeIterator<Item = (&'a [u8], &'a RecordRef)>,
        mut found: impl FnMut(usize, DecodedRecord),
    ) -> Result<bool, StoreIoError> {
        let mut wanted = writes.enumerate().map(|(place, (key, write))| Wanted {
            place,
            key,
            write,
            is_flushed: self.offset_in_buffer(write).is_none(),
        });
        if wanted.len() == 1
            && let Some(only) = wanted.next()
        {
            return (self.damage).record_damage(self.read_group(&[only], &mut found));
        }
        let mut wanted: Vec<_> = wanted.collect();
        wanted.sort_unstable_by_key(|one| (one.write.location.slot, one.start()));
        let neighbours = wanted.chunk_by(Wanted::is_read_with);
        for group in neighbours.flat_map(|all| all.chunks(RECORDS_PER_READ_MAX)) {
            if !(self.damage).record_damage(self.read_group(group, &mut found))? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads flushed records of one segment, which are sorted by their offsets, or one from the buffer.
    fn read_group(
        &self,
        group: &[Wanted<'_>],
        found: &mut impl FnMut(usize, DecodedRecord),
    ) -> Result<bool, StoreIoError> {
        let (first, last) = (&group[0], &group[group.len() - 1]);
        if !first.is_flushed {
            found(first.place, self.read(first.key, first.write)?);
            return Ok(true);
        }
        let segment = &self.table.get(first.write.location.slot).segment;
        let at = |offset: u64| (offset - first.start()) as usize;
        let mut bytes = vec![0; at(last.end())];
        if !segment.file.try_read_at(first.start(), &mut bytes) {
            return Ok(false);
        }
        let bytes = Bytes::from(bytes);
        // Shared gaps stay in memory as long as the values do, so they may be at most as large as the records.
        let record_bytes: u64 = group.iter().map(|one| one.end() - one.start()).sum();
        let is_shared = bytes.len() as u64 <= 2 * record_bytes;
        for one in group {
            let part = at(one.start())..at(one.end());
            let record = match is_shared {
                true => bytes.slice(part),
                false => Bytes::copy_from_slice(&bytes[part]),
            };
            found(
                one.place,
                DecodedRecord::decode(&record, segment, one.key, one.write)?,
            );
        }
        Ok(true)
    }
}
