//! Lets readers of records that follow each other in a segment share one system call. New events nearly always do.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use raftery_fs::{Fs, FsFile};

use super::RecordReader;
use crate::history::RecordRef;
use crate::segment::Segment;

/// Reading so many unwanted bytes between two records costs less than another system call.
const GAP_BYTES_MAX: u64 = 1 << 10;
const STRETCH_BYTES_MAX: u64 = 64 << 10;
/// A rented volume reads so many bytes for less than the price of another operation.
const DISK_GAP_BYTES_MAX: u64 = 16 << 10;

/// A part of a segment, which the first reader of one of its records reads for all.
pub(super) struct Stretch {
    bytes: Range<u64>,
    /// `None` after a failure. Each reader then makes its own attempt, and reports its own error.
    content: OnceLock<Option<Vec<u8>>>,
}

impl Stretch {
    pub(super) fn is_read(&self) -> bool {
        self.content.get().is_some()
    }

    /// Returns a copy, so that a value in the queue of a slow watcher doesn't keep the whole stretch.
    pub(super) fn record<F: Fs>(
        &self,
        segment: &Segment<F>,
        key: &[u8],
        write: &RecordRef,
    ) -> Option<Vec<u8>> {
        let content = self.content.get_or_init(|| {
            let mut content = vec![0; (self.bytes.end - self.bytes.start) as usize];
            segment.read(self.bytes.start, &mut content).ok()?;
            Some(content)
        });
        let at = (write.location.offset() - self.bytes.start) as usize;
        Some(content.as_ref()?[at..][..write.record_bytes(key) as usize].to_vec())
    }
}

/// Gives each run of neighbours a stretch. `readers` come with the places of their records.
pub(crate) fn share_reads<'a, F: Fs + 'a>(
    readers: impl Iterator<Item = (&'a mut RecordReader<F>, Range<u64>)>,
) {
    let flushed = readers.filter(|(reader, _)| reader.in_buffer.is_none());
    let mut flushed = Vec::from_iter(flushed);
    let mut rest = &mut flushed[..];
    while let Some((first, start)) = rest.first().map(|(reader, place)| (reader, place.start)) {
        let follows = |pair: &&[(&mut RecordReader<F>, Range<u64>)]| {
            let ((_, before), (reader, place)) = (&pair[0], &pair[1]);
            Arc::ptr_eq(&reader.segment, &first.segment)
                && (before.end..=before.end + GAP_BYTES_MAX).contains(&place.start)
                && place.end - start <= STRETCH_BYTES_MAX
        };
        let count = 1 + rest.windows(2).take_while(follows).count();
        let (run, later) = rest.split_at_mut(count);
        if count > 1 {
            let stretch = Arc::new(Stretch {
                bytes: start..run[count - 1].1.end,
                content: OnceLock::new(),
            });
            for (reader, _) in run {
                reader.stretch = Some(Arc::clone(&stretch));
            }
        }
        rest = later;
    }
}

/// Asks the disk for all these records at once, and for neighbours in one operation.
pub(crate) fn read_ahead<'a, F: Fs + 'a>(
    readers: impl Iterator<Item = (&'a RecordReader<F>, Range<u64>)>,
) {
    let flushed = readers.filter(|(reader, _)| reader.in_buffer.is_none());
    let mut places = Vec::from_iter(flushed.map(|(reader, place)| (&reader.segment, place)));
    places.sort_unstable_by_key(|(segment, place)| (segment.id, place.start));
    let runs = places.chunk_by(|(segment, place), (other, next)| {
        segment.id == other.id && next.start <= place.end + DISK_GAP_BYTES_MAX
    });
    for run in runs {
        let ((segment, first), (_, last)) = (&run[0], &run[run.len() - 1]);
        segment.file.read_ahead(first.start..last.end);
    }
}
