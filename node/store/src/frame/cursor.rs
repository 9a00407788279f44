//! Reads the frames of a segment in order, in bounded memory.
//!
//! The frame of a delete has a record for each key, and can be larger than a segment. Such a frame is passed on in
//! parts. Their records are verified by their own checksums, and the frame's checksum is verified before the last part.

use crc32c::{crc32c, crc32c_append};
use raftery_fs::Fs;
use raftery_fs::le::u32_at;

use super::{FRAME_HEAD_BYTES, FRAME_HEADER_BYTES, Frame, FrameDecoder, parse_head, parse_meta};
use crate::error::StoreIoError;
use crate::record::Record;
use crate::segment::{DATA_START, FRAME_WINDOW_BYTES, Segment};

/// A start waits for its reads, so it makes larger ones than background work does.
const LOADING_WINDOW_BYTES: u64 = 4 * FRAME_WINDOW_BYTES;

/// Fills a buffer with the segment's bytes from an offset on.
type ReadAt<'a> = &'a dyn Fn(u64, &mut [u8]) -> Result<(), StoreIoError>;

/// A position among the frames of one segment.
pub(crate) struct FrameCursor {
    /// The offset of the first frame that has not been passed on completely.
    pub(crate) offset: u64,
    /// The sequence number of that frame.
    pub(crate) sequence: u64,
    /// Set while that frame is passed on in parts.
    large: Option<LargeFrame>,
    /// Whether no part of a frame is passed on unless all of it is valid. A large frame is read twice for that.
    verifies_first: bool,
    window: Window,
}

struct LargeFrame {
    head: [u8; FRAME_HEAD_BYTES],
    /// The offset of the next record.
    position: u64,
    records_left: u32,
    /// The checksum of the payload before `position`.
    crc: u32,
}

/// The bytes that were read last.
struct Window {
    /// The least size of a read, unless the segment ends before.
    read_bytes: u64,
    start: u64,
    end: u64,
    buffer: Vec<u8>,
}

impl FrameCursor {
    /// Starts at a segment's first frame, which has this sequence number.
    pub(crate) fn new(sequence: u64) -> Self {
        Self {
            offset: DATA_START,
            sequence,
            large: None,
            verifies_first: false,
            window: Window {
                read_bytes: FRAME_WINDOW_BYTES,
                start: 0,
                end: 0,
                buffer: Vec::new(),
            },
        }
    }

    /// Like [`FrameCursor::new`], for a caller that must never see half an entry.
    pub(crate) fn for_loading(sequence: u64) -> Self {
        let mut cursor = Self::new(sequence);
        (cursor.verifies_first, cursor.window.read_bytes) = (true, LOADING_WINDOW_BYTES);
        cursor
    }

    /// Returns the offset of the first byte that has not been passed on.
    pub(crate) fn position(&self) -> u64 {
        self.large.as_ref().map_or(self.offset, |it| it.position)
    }

    /// Passes the next frames before `end` to `each`, or the next part of a large one. Returns false if there is no
    /// valid frame at [`FrameCursor::offset`]. An error of `each` is reported as damage in its frame.
    pub(crate) fn read<F: Fs>(
        &mut self,
        segment: &Segment<F>,
        end: u64,
        each: impl FnMut(&Frame<'_>) -> Result<(), &'static str>,
    ) -> Result<bool, StoreIoError> {
        self.read_with(segment, &|at, bytes| segment.read(at, bytes), end, each)
    }

    /// Like [`FrameCursor::read`], but takes the segment's bytes from `read`.
    pub(crate) fn read_with<F: Fs>(
        &mut self,
        segment: &Segment<F>,
        read: ReadAt<'_>,
        end: u64,
        mut each: impl FnMut(&Frame<'_>) -> Result<(), &'static str>,
    ) -> Result<bool, StoreIoError> {
        let damaged = |offset, reason| StoreIoError::damaged(&segment.path, offset, reason);
        let start = self.offset;
        if self.large.is_none() {
            let head = self.window.load(read, start, 0, end)?;
            let bytes = decoder(segment, head, start).frame_bytes(start, self.sequence);
            let Some(bytes) = bytes.filter(|bytes| start + bytes <= end) else {
                return Ok(false);
            };
            let is_large = bytes > 2 * self.window.read_bytes;
            let wanted = if is_large { 0 } else { bytes };
            let frames = decoder(segment, self.window.load(read, start, wanted, end)?, start);
            // This also refuses a large frame of an unknown kind or version.
            while let Some(frame) = frames.decode_at(self.offset, self.sequence)? {
                each(&frame).map_err(|reason| damaged(self.offset, reason))?;
                (self.offset, self.sequence) = (frame.next, self.sequence + 1);
            }
            if self.offset > start || !is_large {
                return Ok(self.offset > start);
            }
            let large = LargeFrame::new(frames.data, start);
            if self.verifies_first && !large.is_intact(&mut self.window, read, start + bytes)? {
                return Ok(false);
            }
            self.large = Some(large);
        }
        let large = self.large.as_mut().expect("small frames were handled");
        match large.next_part(&mut self.window, read, start)? {
            Some(part) => {
                each(&part).map_err(|reason| damaged(start, reason))?;
                if !part.continues {
                    (self.offset, self.sequence, self.large) = (part.next, self.sequence + 1, None);
                }
                Ok(true)
            }
            None if self.verifies_first => Err(damaged(start, "a record is malformed")),
            None => Ok(false),
        }
    }

    /// Returns the error for a frame that had to be valid.
    pub(crate) fn mismatch<F: Fs>(&self, segment: &Segment<F>) -> StoreIoError {
        StoreIoError::damaged(&segment.path, self.offset, "frame checksum mismatch")
    }

    /// Reads the rest of the segment up to `end`, and returns true if it has only zeros.
    pub(crate) fn is_rest_blank<F: Fs>(
        &mut self,
        segment: &Segment<F>,
        end: u64,
    ) -> Result<bool, StoreIoError> {
        let (mut at, mut is_blank) = (self.offset, true);
        while at < end {
            let data = (self.window).load(&|at, bytes| segment.read(at, bytes), at, 0, end)?;
            is_blank &= data.iter().all(|byte| *byte == 0);
            at += data.len() as u64;
        }
        Ok(is_blank)
    }
}

impl LargeFrame {
    /// `data` begins with the valid header of the frame at `offset`.
    fn new(data: &[u8], offset: u64) -> Self {
        let head = *data.first_chunk().expect("a window is larger than a head");
        Self {
            head,
            position: offset + FRAME_HEAD_BYTES as u64,
            records_left: u32_at(&head, FRAME_HEADER_BYTES),
            crc: crc32c(&head[FRAME_HEADER_BYTES..]),
        }
    }

    fn is_intact(
        &self,
        window: &mut Window,
        read: ReadAt<'_>,
        end: u64,
    ) -> Result<bool, StoreIoError> {
        let (mut at, mut crc) = (self.position, self.crc);
        while at < end {
            let data = window.load(read, at, 0, end)?;
            (at, crc) = (at + data.len() as u64, crc32c_append(crc, data));
        }
        Ok(crc == u32_at(&self.head, 4))
    }

    /// Returns the next records of the frame at `offset`, or after them its meta bytes. Returns `None` for damage.
    fn next_part<'a>(
        &mut self,
        window: &'a mut Window,
        read: ReadAt<'_>,
        offset: u64,
    ) -> Result<Option<Frame<'a>>, StoreIoError> {
        let (header, prefix) = self.head.split_at(FRAME_HEADER_BYTES);
        let mut part = parse_head(header, prefix, offset);
        let (at, end) = (self.position, part.next);
        (part.records_at, part.records) = (at, 0);
        if self.records_left == 0 {
            let rest = window.load(read, at, end - at, end)?;
            let is_intact = crc32c_append(self.crc, rest) == u32_at(header, 4);
            return Ok(parse_meta(part, prefix, rest).filter(|_| is_intact));
        }
        let first = Record::bytes_by_header(window.load(read, at, 0, end)?);
        let Some(first) = first.filter(|bytes| *bytes as u64 <= end - at) else {
            return Ok(None);
        };
        let (data, mut used) = (window.load(read, at, first as u64, end)?, 0);
        while part.records < self.records_left
            && let Some((_, bytes)) = Record::decode(&data[used..])
        {
            (part.records, used) = (part.records + 1, used + bytes);
        }
        (part.body, part.continues) = (&data[..used], true);
        self.position += used as u64;
        self.records_left -= part.records;
        self.crc = crc32c_append(self.crc, part.body);
        Ok((used > 0).then_some(part))
    }
}

impl Window {
    /// Returns at least `wanted` bytes from `start` on, but none from `end` on. Reads only those that it lacks.
    fn load(
        &mut self,
        read: ReadAt<'_>,
        start: u64,
        wanted: u64,
        end: u64,
    ) -> Result<&[u8], StoreIoError> {
        let bytes = wanted.max(self.read_bytes).min(end.saturating_sub(start)) as usize;
        if !(self.start..self.end).contains(&start) {
            self.end = start;
        } else if start > self.start {
            let kept = (start - self.start) as usize..(self.end - self.start) as usize;
            self.buffer.copy_within(kept, 0);
        }
        self.start = start;
        let kept = (self.end - start) as usize;
        if self.buffer.len() < bytes {
            let old = std::mem::replace(&mut self.buffer, vec![0; bytes]);
            self.buffer[..kept].copy_from_slice(&old[..kept]);
        }
        if kept < bytes {
            read(self.end, &mut self.buffer[kept..bytes])?;
            self.end = start + bytes as u64;
        }
        Ok(&self.buffer[..bytes])
    }
}

/// Returns a decoder for `data`, which the segment has at offset `start`.
pub(crate) fn decoder<'a, F: Fs>(
    segment: &'a Segment<F>,
    data: &'a [u8],
    start: u64,
) -> FrameDecoder<'a> {
    FrameDecoder {
        path: &segment.path,
        data,
        start,
        salt: segment.salt,
    }
}

#[cfg(test)]
mod tests {
    use raftery_fs::MemFs;

    use super::*;
    use crate::frame::{FrameInfo, FrameKind, FrameWriter};
    use crate::record::{Namespace, Revision};
    use crate::segment::SegmentId;
    use crate::testing::{at, dir};

    const KEY_BYTES: [usize; 8] = [1, 2, 300, 3, 4, 5, 70, 6];

    /// Returns a segment, and the bytes of a frame for it that is much larger than the window of [`read_all`].
    fn large_frame() -> (Segment<MemFs>, Vec<u8>) {
        let fs = MemFs::new(1);
        fs.create_dir_all(dir()).unwrap();
        let segment = Segment::create(&fs, dir(), SegmentId::first(1), 1).unwrap();
        let mut data = Vec::new();
        let mut frame = FrameWriter::begin(&mut data);
        for (sub, bytes) in (0..).zip(KEY_BYTES) {
            let record = Record {
                namespace: Namespace::Keys,
                key: &vec![7; bytes],
                revision: Revision { main: 2, sub },
                put: None,
            };
            frame.push_record(&mut data, &record);
        }
        let info = FrameInfo {
            kind: FrameKind::Entry,
            salt: segment.salt,
            offset: DATA_START,
            sequence: 1,
            at: at(3),
        };
        frame.finish(&mut data, &info, None, Some(b"meta"));
        (segment, data)
    }

    /// Returns the keys that the cursor passes on, and then the meta bytes.
    fn read_all(mut cursor: FrameCursor, segment: &Segment<MemFs>, data: &[u8]) -> Vec<Vec<u8>> {
        cursor.window.read_bytes = 160;
        segment.write(DATA_START, data).unwrap();
        let (mut found, end) = (Vec::new(), DATA_START + data.len() as u64);
        let mut collect = |frame: &Frame<'_>| {
            found.extend(frame.records().map(|(_, it)| it.unwrap().0.key.to_vec()));
            found.extend(frame.meta.map(<[u8]>::to_vec));
            Ok(())
        };
        while cursor.read(segment, end, &mut collect).unwrap() {}
        found
    }

    #[test]
    fn no_damaged_part_of_a_large_frame_passes() {
        let (segment, intact) = large_frame();
        let mut all = KEY_BYTES.map(|bytes| vec![7; bytes]).to_vec();
        all.push(b"meta".to_vec());
        for cursor in [FrameCursor::new(1), FrameCursor::for_loading(1)] {
            assert_eq!(read_all(cursor, &segment, &intact), all);
        }
        for byte in 0..intact.len() {
            let mut flipped = intact.clone();
            flipped[byte] ^= 1 << (byte % 8);
            for data in [&flipped[..], &intact[..byte]] {
                let found = read_all(FrameCursor::new(1), &segment, data);
                assert!(all.starts_with(&found) && found != all, "byte {byte}");
                let found = read_all(FrameCursor::for_loading(1), &segment, data);
                assert!(found.is_empty(), "byte {byte}");
            }
        }
    }
}
