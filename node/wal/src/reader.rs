//! Reading old entries from the log's files while the writer is running.
//!
//! A segment may contain entries that later ones replaced, so the reader returns only entries with
//! the requested term. After volumes were restored, even an entry with the same term and index can
//! replace another one. So the reader looks ahead until its entries were committed, and returns the
//! last version of each. If a segment's file is reused during a read, its old frames stay valid
//! for the reader until they are overwritten. So the reader returns the right entries or none.

use std::path::{Path, PathBuf};

use raftery_fs::Fs;
use raftery_raft::{Entry, LogIndex, OldEntries};

use crate::WalError;
use crate::directory::file_numbers;
use crate::entry;
use crate::frame::{FRAME_HEADER_BYTES, FrameKind, FrameReader, LogState, payload_len};
use crate::segment::{
    DATA_START, Segment, released_file_name, released_number_of, segment_file_name,
    segment_number_of,
};

/// The most entries of one read. They are sent in one message, and peers limit the items in a message.
const ENTRIES_MAX: usize = 1 << 15;

/// Bytes read from a file at a time, unless a single frame is longer.
const WINDOW_BYTES: u64 = 1 << 20;

/// Reads entries from the log's files. Fast for ascending indexes; any other order searches the
/// segments each time.
#[derive(derive_more::Debug)]
#[debug("LogReader({dir:?})")]
pub struct LogReader<F: Fs> {
    fs: F,
    dir: PathBuf,
    cursor: Option<Cursor<F>>,
}

impl<F: Fs> LogReader<F> {
    /// Creates a reader for the log in `dir`.
    pub fn new(fs: F, dir: &Path) -> Self {
        let dir = dir.to_path_buf();
        let cursor = None;
        Self { fs, dir, cursor }
    }

    /// Returns entries from the start of `wanted`: at least one, and as many as fit `bytes_max`.
    /// They must be committed and durable. Returns none if the files no longer contain them.
    ///
    /// # Errors
    /// Errors of the file system.
    pub fn read(&mut self, wanted: OldEntries, bytes_max: usize) -> Result<Vec<Entry>, WalError> {
        let at_first = self
            .cursor
            .take()
            .filter(|cursor| cursor.next == wanted.first);
        let cursor = match at_first {
            Some(cursor) => Some(cursor),
            None => self.find_segment(wanted.first)?,
        };
        let Some(mut cursor) = cursor else {
            return Ok(Vec::new());
        };
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while cursor.next <= wanted.last.index {
            let Some(frame) = cursor.read_frame()? else {
                break;
            };
            if frame.kind == FrameKind::End {
                match open(&self.fs, &self.dir, cursor.segment.number + 1)? {
                    Some(next) => cursor = Cursor::new(next, cursor.next),
                    None => break,
                }
                continue;
            }
            if let Some(entry) = frame.entry.and_then(|it| replace(&mut entries, it))
                && entry.id.index == cursor.next
                && entry.id.term == wanted.last.term
            {
                bytes += entry.payload.len();
                if (bytes > bytes_max && !entries.is_empty()) || entries.len() == ENTRIES_MAX {
                    break;
                }
                cursor.next = cursor.next.next();
                entries.push(entry);
            }
            cursor.offset = frame.next;
            cursor.sequence = Some(frame.sequence);
        }
        self.look_ahead(&cursor, &mut entries)?;
        // Replacements may be larger.
        let mut bytes = 0;
        let fitting = entries.iter().take_while(|entry| {
            bytes += entry.payload.len();
            bytes <= bytes_max
        });
        entries.truncate(fitting.count().max(1));
        self.cursor = (!entries.is_empty()).then_some(cursor);
        Ok(entries)
    }

    /// Replaces `entries` by the versions that were written after the position `from`.
    fn look_ahead(&self, from: &Cursor<F>, entries: &mut [Entry]) -> Result<(), WalError> {
        let Some(last) = entries.last().map(|entry| entry.id.index) else {
            return Ok(());
        };
        let (mut number, mut position) = (from.segment.number, (from.offset, from.sequence));
        // A batch precedes its entries, so the search ends at the state after the one that commits them.
        let mut is_committed = false;
        while let Some(segment) = open(&self.fs, &self.dir, number)? {
            let mut cursor = Cursor::new(segment, last);
            (cursor.offset, cursor.sequence) = position;
            loop {
                let Some(frame) = cursor.read_frame()? else {
                    return Ok(());
                };
                match (frame.commit, frame.entry) {
                    (Some(_), _) if is_committed => return Ok(()),
                    (Some(commit), _) => is_committed = commit >= last,
                    (None, Some(entry)) => _ = replace(entries, entry),
                    (None, None) => {}
                }
                if frame.kind == FrameKind::End {
                    break;
                }
                (cursor.offset, cursor.sequence) = (frame.next, Some(frame.sequence));
            }
            (number, position) = (number + 1, (DATA_START, None));
        }
        Ok(())
    }

    /// Finds the newest segment that began before the log reached `index`. The entry is in this
    /// segment or in a later one.
    fn find_segment(&self, index: LogIndex) -> Result<Option<Cursor<F>>, WalError> {
        let mut segments = file_numbers(&self.fs, &self.dir, segment_number_of)?;
        segments.extend(file_numbers(&self.fs, &self.dir, released_number_of)?);
        segments.sort_unstable();
        for number in segments.into_iter().rev() {
            let Some(segment) = open(&self.fs, &self.dir, number)? else {
                continue;
            };
            let mut cursor = Cursor::new(segment, index);
            let begins = cursor.read_frame()?.and_then(|frame| frame.log_ends);
            if begins.is_some_and(|last| last < index) {
                return Ok(Some(cursor));
            }
        }
        Ok(None)
    }
}

/// Puts `entry` in the place of the one that has its ID. Returns it if the consecutive `entries` have none.
fn replace(entries: &mut [Entry], entry: Entry) -> Option<Entry> {
    let first = entries.first().map(|first| first.id.index.0);
    let place = first.and_then(|first| usize::try_from(entry.id.index.0.checked_sub(first)?).ok());
    match place.and_then(|place| entries.get_mut(place)) {
        Some(old) if old.id == entry.id => {
            *old = entry;
            None
        }
        Some(_) | None => Some(entry),
    }
}

/// Opens segment `number`, whether it is in use or released. Returns `None` if it was removed or
/// reused.
fn open<F: Fs>(fs: &F, dir: &Path, number: u64) -> Result<Option<Segment<F>>, WalError> {
    for name in [segment_file_name(number), released_file_name(number)] {
        match Segment::open_read_only(fs, dir.join(name), number) {
            Err(WalError::Io { cause, .. }) if cause.kind() == std::io::ErrorKind::NotFound => {}
            Err(WalError::SegmentHeader { .. } | WalError::SegmentLength { .. }) => {}
            opened => return opened.map(Some),
        }
    }
    Ok(None)
}

/// The reader's position in the log's files.
struct Cursor<F: Fs> {
    segment: Segment<F>,
    /// Offset of the next frame, and sequence of the previous one.
    offset: u64,
    sequence: Option<u64>,
    /// Contents of the file from offset `start` on.
    window: Vec<u8>,
    start: u64,
    /// Index of the next requested entry.
    next: LogIndex,
}

/// The parts of a frame that the reader uses.
struct FrameInfo {
    kind: FrameKind,
    sequence: u64,
    next: u64,
    entry: Option<Entry>,
    /// In a seal: the log's last index when the seal was written.
    log_ends: Option<LogIndex>,
    /// In a batch or a seal: the commit index.
    commit: Option<LogIndex>,
}

impl<F: Fs> Cursor<F> {
    fn new(segment: Segment<F>, next: LogIndex) -> Self {
        Self {
            segment,
            offset: DATA_START,
            sequence: None,
            window: Vec::new(),
            start: DATA_START,
            next,
        }
    }

    /// Returns the frame at the cursor's position, or `None` if there is no valid one.
    fn read_frame(&mut self) -> Result<Option<FrameInfo>, WalError> {
        if let Some(found) = self.parse_frame()? {
            return Ok(Some(found));
        }
        // The frame extends beyond the window, or was written after the window was read.
        self.load_window(WINDOW_BYTES)?;
        if let Some(header) = self.window.get(..FRAME_HEADER_BYTES) {
            let bytes = FRAME_HEADER_BYTES as u64 + payload_len(header);
            if bytes > WINDOW_BYTES {
                self.load_window(bytes)?;
            }
        }
        self.parse_frame()
    }

    fn load_window(&mut self, bytes: u64) -> Result<(), WalError> {
        let end = self.segment.bytes.min(self.offset + bytes);
        self.start = self.offset;
        self.window = self.segment.read(self.start..end.max(self.start))?;
        Ok(())
    }

    fn parse_frame(&self) -> Result<Option<FrameInfo>, WalError> {
        let frames = FrameReader {
            path: &self.segment.path,
            data: &self.window,
            start: self.start,
            salt: self.segment.salt,
        };
        let expected = self.sequence.map(|sequence| sequence + 1);
        let frame = frames.at(self.offset, expected)?;
        Ok(frame.map(|frame| {
            let is_entry = frame.kind == FrameKind::Entry;
            let is_seal = frame.kind == FrameKind::Seal;
            let has_state = is_seal || frame.kind == FrameKind::Batch;
            let state = has_state.then(|| LogState::decode(frame.payload)).flatten();
            FrameInfo {
                kind: frame.kind,
                sequence: frame.sequence,
                next: frame.next,
                entry: is_entry
                    .then(|| entry::decode(frame.payload).ok())
                    .flatten(),
                log_ends: state.filter(|_| is_seal).map(|state| state.last.index),
                commit: state.map(|state| state.hard_state.commit),
            }
        }))
    }
}
