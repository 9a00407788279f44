//! Tells whether a record can be read without waiting for the disk, from its first and its last page.

use std::collections::BTreeSet;

use raftery_fs::{Fs, FsFile};

use super::{Log, RecordReader};
use crate::history::{RecordRef, Slot};
use crate::segment::Segment;

const PAGE_BYTES: u64 = 4096;
/// A reader tries to read a record up to this size whole, which takes one system call instead of three.
const WHOLE_BYTES_MAX: u64 = 32 << 10;

/// Remembers the pages that were in memory, since small records often share one.
#[derive(Default)]
pub(crate) struct CacheProbe(BTreeSet<(Slot, u64)>);

impl CacheProbe {
    pub(crate) fn finds<F: Fs>(&mut self, log: &Log<F>, key: &[u8], write: &RecordRef) -> bool {
        let segment = &log.table.get(write.location.slot).segment;
        log.offset_in_buffer(write).is_some() || self.finds_in(segment, key, write)
    }

    fn finds_in<F: Fs>(&mut self, segment: &Segment<F>, key: &[u8], write: &RecordRef) -> bool {
        let start = write.location.offset();
        [start, start + write.record_bytes(key) - 1]
            .into_iter()
            .all(|at| {
                let page = (write.location.slot, at / PAGE_BYTES);
                self.0.contains(&page)
                    || (segment.file.try_read_at(at, &mut [0]) && self.0.insert(page))
            })
    }
}

impl<F: Fs> RecordReader<F> {
    pub(crate) fn is_in_memory(&self, key: &[u8], write: &RecordRef) -> bool {
        if self.in_buffer.is_some()
            || self.probed.get().is_some()
            || self.stretch.as_ref().is_some_and(|it| it.is_read())
        {
            return true;
        }
        let bytes = write.record_bytes(key);
        if self.stretch.is_some() || bytes > WHOLE_BYTES_MAX {
            return CacheProbe::default().finds_in(&self.segment, key, write);
        }
        let mut record = vec![0; bytes as usize];
        let is_read = self
            .segment
            .file
            .try_read_at(write.location.offset(), &mut record);
        if is_read {
            self.probed.get_or_init(|| record.into());
        }
        is_read
    }
}
