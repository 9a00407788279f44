//! Reads segments in the background and verifies every frame: once to make the outline, and then now and
//! again to find rot (a *scrub*).

use std::path::PathBuf;
use std::sync::{Arc, Weak};

use raftery_fs::{Fs, FsFile};

use crate::error::StoreIoError;
use crate::frame::cursor::FrameCursor;
use crate::log::{DamageReport, SegmentState};
use crate::manifest::SealedSegment;
use crate::outline::{self, Outline, SIZE_FRACTION};
use crate::segment::{DATA_START, Segment};
use crate::store::Store;

/// An outline is given up early once it is so much larger than its share of what was read.
const EXCESS_BYTES_MAX: u64 = 128 << 10;

/// A pass over one segment. It needs no lock on the store, and doesn't keep a deleted segment's space in use.
#[must_use = "nothing is read before its steps"]
pub struct Scan<F: Fs> {
    fs: Arc<F>,
    segment: Weak<Segment<F>>,
    sealed: SealedSegment,
    cursor: FrameCursor,
    /// `None` in a scrub.
    outline: Option<Outline>,
    damage: DamageReport,
}

impl<F: Fs> Store<F> {
    /// Begins to make an outline, which lets a start skip the segment. Each segment gets one attempt while the
    /// store is open. The newest comes first, since the page cache still has it.
    pub fn next_outline(&mut self) -> Option<Scan<F>> {
        let listed = &self.log.order[..self.log.listed().count()];
        let slot = *(listed.iter()).rfind(|slot| self.log.table.get(**slot).wants_outline)?;
        self.log.table.get_mut(slot).wants_outline = false;
        Some(self.scan(self.log.table.get(slot)).with_outline())
    }

    /// Returns the paths at which the segments have their outlines, if they have any.
    #[must_use]
    pub fn outline_paths(&self) -> Vec<PathBuf> {
        let segments = self.log.order.iter().map(|slot| self.log.table.get(*slot));
        segments
            .map(|state| outline::path_for(&state.segment.path))
            .collect()
    }

    /// Begins to scrub the segment before that of `previous`, or else the newest one, as far as it is synced. So a
    /// round ends however fast the log grows.
    pub fn next_scrub(&self, previous: Option<&Scan<F>>) -> Option<Scan<F>> {
        let log = &self.log;
        let before = previous
            .map_or(u64::MAX, |scan| scan.sealed.id.number)
            .min(log.synced_before + 1);
        let mut segments = log.order.iter().map(|slot| log.table.get(*slot));
        let mut scan = self.scan(segments.rfind(|state| state.segment.id.number < before)?);
        if scan.sealed.id.number == log.synced_before {
            scan.sealed.bytes = log.synced_bytes;
        }
        Some(scan)
    }

    fn scan(&self, state: &SegmentState<F>) -> Scan<F> {
        Scan {
            damage: self.log.damage.clone(),
            ..Scan::new(&self.log.fs, &state.segment, state.as_sealed_segment())
        }
    }
}

impl<F: Fs> Scan<F> {
    pub(crate) fn new(fs: &Arc<F>, segment: &Arc<Segment<F>>, sealed: SealedSegment) -> Self {
        Self {
            fs: Arc::clone(fs),
            segment: Arc::downgrade(segment),
            sealed,
            cursor: FrameCursor::new(segment.sequence),
            outline: None,
            damage: DamageReport::default(),
        }
    }

    pub(crate) fn with_outline(mut self) -> Self {
        self.outline = Some(Outline::new(&self.sealed));
        self
    }

    /// Verifies the next frames, and returns their size. Returns `None` once nothing is left to do.
    ///
    /// # Errors
    /// If the segment is damaged or can't be read. The store learns of damage. A failure to write the outline is only
    /// logged.
    pub fn step(&mut self) -> Result<Option<u64>, StoreIoError> {
        let read = self.verify_next();
        self.damage.record_damage(read)
    }

    fn verify_next(&mut self) -> Result<Option<u64>, StoreIoError> {
        let Some(segment) = self.segment.upgrade() else {
            return Ok(None);
        };
        let (start, end) = (self.cursor.position(), self.sealed.bytes);
        let size_max = (start / SIZE_FRACTION + EXCESS_BYTES_MAX).min(end / SIZE_FRACTION);
        if start > end || self.outline.as_ref().is_some_and(|it| it.size() > size_max) {
            return Ok(None);
        }
        if self.cursor.offset == end {
            self.write_outline(&segment);
            return Ok(None);
        }
        if start == DATA_START && self.outline.is_none() {
            segment.check_header()?;
        }
        let read = match self.outline {
            Some(_) => F::File::read_at,
            None => F::File::read_from_disk_at,
        };
        let read = |at, bytes: &mut [u8]| segment.read_with(read, at, bytes);
        let is_valid = self.cursor.read_with(&segment, &read, end, |frame| {
            if let Some(outline) = &mut self.outline {
                outline.add(frame);
            }
            Ok(())
        })?;
        if !is_valid {
            return Err(self.cursor.mismatch(&segment));
        }
        Ok(Some(self.cursor.position() - start))
    }

    fn write_outline(&mut self, segment: &Segment<F>) {
        // A reader may keep a segment open that was deleted.
        if let Some(outline) = self.outline.take()
            && self.fs.open_read_only(&segment.path).is_ok()
            && let Err(error) = outline.write(&*self.fs, &segment.path)
        {
            let segment = segment.path.display();
            tracing::warn!(%segment, %error, "cannot write a segment index; the next start will read the whole segment");
        }
    }
}
