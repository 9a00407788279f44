//! Writes one segment of a stage, and its outline.

use std::path::Path;
use std::sync::Arc;

use raftery_fs::Fs;

use crate::applied::AppliedId;
use crate::error::StoreIoError;
use crate::frame::{FrameInfo, FrameKind, FrameWriter};
use crate::history::{Location, Slot};
use crate::manifest::SealedSegment;
use crate::outline::{Outline, SIZE_FRACTION};
use crate::record::Record;
use crate::recovery::LogLoader;
use crate::segment::{DATA_START, FRAME_WINDOW_BYTES, Segment, SegmentId};

/// A frame ends at this size, so that a reader usually gets it in one part.
const FRAME_BYTES: u64 = FRAME_WINDOW_BYTES / 4 * 3;

pub(super) struct SegmentWriter<F: Fs> {
    pub(super) segment: Arc<Segment<F>>,
    slot: Slot,
    /// The offset of the unwritten frame, which is in `buffer`.
    offset: u64,
    sequence: u64,
    frame: Option<FrameWriter>,
    buffer: Vec<u8>,
    /// `None` once it is too large.
    outline: Option<Outline>,
}

impl<F: Fs> SegmentWriter<F> {
    pub(super) fn create(
        fs: &F,
        dir: &Path,
        number: u64,
        loader: &mut LogLoader<F>,
    ) -> Result<Self, StoreIoError> {
        let (generation, sequence) = (1, 1);
        let segment = Segment::create(fs, dir, SegmentId { number, generation }, sequence)?;
        let slot = loader.add_segment(segment);
        let state = loader.table.get(slot);
        Ok(Self {
            segment: Arc::clone(&state.segment),
            slot,
            offset: DATA_START,
            sequence,
            frame: None,
            buffer: Vec::new(),
            outline: Some(Outline::new(&state.as_sealed_segment())),
        })
    }

    /// Adds a record to the segment and to the index. Returns the size of the segment.
    pub(super) fn push(
        &mut self,
        record: &Record<'_>,
        loader: &mut LogLoader<F>,
    ) -> Result<u64, StoreIoError> {
        let frame = (self.frame).get_or_insert_with(|| FrameWriter::begin(&mut self.buffer));
        let offset = self.offset + frame.push_record(&mut self.buffer, record) as u64;
        let added = loader.add_record(record, Location::new(self.slot, offset));
        added.map_err(|reason| StoreIoError::damaged(&self.segment.path, offset, reason))?;
        if let Some(outline) = &mut self.outline {
            outline.add_record(record, offset);
        }
        if self.buffer.len() as u64 >= FRAME_BYTES {
            self.write_frame()?;
        }
        Ok(self.offset + self.buffer.len() as u64)
    }

    pub(super) fn finish(
        mut self,
        fs: &F,
        loader: &mut LogLoader<F>,
    ) -> Result<SealedSegment, StoreIoError> {
        self.write_frame()?;
        let state = loader.table.get_mut(self.slot);
        state.bytes = self.offset;
        let sealed = state.as_sealed_segment();
        if let Some(outline) = (self.outline).filter(|it| it.size() <= sealed.bytes / SIZE_FRACTION)
        {
            let written = outline.for_segment(&sealed).write(fs, &self.segment.path);
            state.wants_outline = written.is_err();
        }
        Ok(sealed)
    }

    fn write_frame(&mut self) -> Result<(), StoreIoError> {
        let Some(frame) = self.frame.take() else {
            return Ok(());
        };
        let info = FrameInfo {
            kind: FrameKind::Copy,
            salt: self.segment.salt,
            offset: self.offset,
            sequence: self.sequence,
            at: AppliedId::default(),
        };
        frame.finish(&mut self.buffer, &info, None, None);
        self.segment.write(self.offset, &self.buffer)?;
        self.offset += self.buffer.len() as u64;
        self.sequence += 1;
        self.buffer.clear();
        (self.outline).take_if(|it| it.size() > self.offset / SIZE_FRACTION + FRAME_BYTES);
        Ok(())
    }
}
