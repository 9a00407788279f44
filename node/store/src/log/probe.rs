//! Tells whether a record can be read without waiting for the disk, from its first and its last page.

use raftery_fs::{Fs, FsFile};

use super::{Log, RecordReader};
use crate::history::{RecordRef, Slot};
use crate::segment::Segment;

const PAGE_BYTES: u64 = 4096;

/// Remembers the last page that was in memory, since small records often share one.
#[derive(Default)]
pub(crate) struct CacheProbe(Option<(Slot, u64)>);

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
                let page = Some((write.location.slot, at / PAGE_BYTES));
                let is_found = self.0 == page || segment.file.try_read_at(at, &mut [0]);
                self.0 = page.filter(|_| is_found);
                is_found
            })
    }
}

impl<F: Fs> RecordReader<F> {
    pub(crate) fn is_in_memory(&self, key: &[u8], write: &RecordRef) -> bool {
        self.in_buffer.is_some()
            || self
                .stretch
                .as_ref()
                .is_some_and(|stretch| stretch.is_read())
            || CacheProbe::default().finds_in(&self.segment, key, write)
    }
}
