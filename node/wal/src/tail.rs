//! Reads the entries after the last applied one from a log that may be damaged anywhere.
//!
//! Each frame has its own checksum, so the search continues behind damage. But a lost batch may have replaced entries
//! that are still readable. So an entry continues the one before it only if no frame is missing between them, if a
//! later state names the earlier one as the log's end, or if both have the same term and thus the same leader.
//!
//! As in [`crate::recover`], frames above the highest watermark count only as far as they are complete.

use std::path::{Path, PathBuf};

use raftery_fs::{Fs, is_sector_error, parent_dir};
use raftery_raft::{Entry, HardState, LogId, LogIndex, Payload, Term};

use crate::directory::file_numbers;
use crate::entry;
use crate::error::WalError;
use crate::frame::{FrameKind, LogState, SEQUENCE_SKIP};
use crate::replay::entry_error;
use crate::scan::SegmentScan;
use crate::segment::{DATA_START, Segment, segment_file_name, segment_number_of};
use crate::types::{RecoveredState, WalIdentity};

/// The intact entries after a given one.
#[derive(Debug)]
pub struct LogTail {
    /// A log that begins after the given entry. It has a `repair_until` if later entries are lost. Otherwise it equals
    /// the undamaged log, cut at that entry.
    pub log: RecoveredState,
    /// The intact entries behind the first lost one.
    pub stranded: Vec<Entry>,
    /// The entry that a repair of these files has to reach. Interrupted writes count.
    written: LogId,
}

/// A valid frame other than a pad.
struct Found {
    sequence: u64,
    /// False if frames are missing directly before this one.
    follows: bool,
    content: Content,
}

enum Content {
    State(FrameKind, LogState),
    Entry(Entry),
}

/// The entries after `base`, as far as the frames were read.
struct Chain {
    base: LogId,
    entries: Vec<Entry>,
    /// So many of the first entries are known to continue `base`.
    linked: usize,
    /// Whether the log may have ended elsewhere than at the last linked entry.
    is_doubtful: bool,
}

impl LogTail {
    /// Reads the log in `dir`, and changes no file. If a repair of it has begun, this also reads the files that were
    /// moved aside. Returns `None` if no frame is readable.
    ///
    /// The result says nothing about unreadable files behind the newest frame. [`crate::Wal::open`] and
    /// [`crate::LogContents::read`] fail in that case.
    ///
    /// # Errors
    /// If a newer version wrote the log, or if the file system fails.
    pub fn read<F: Fs>(fs: &F, dir: &Path, after: LogId) -> Result<Option<Self>, WalError> {
        let Some(mut tail) = Self::read_files(fs, dir, after)? else {
            return Ok(None);
        };
        for aside in damaged_logs(fs, dir)? {
            if tail.log.repair_until.is_some()
                && let Ok(Some(original)) = Self::read_files(fs, &aside, after)
            {
                tail.complete_from(original);
            }
        }
        Ok(Some(tail))
    }

    /// Returns the last entry before the first lost one, or else the end of the log.
    #[must_use]
    pub fn last(&self) -> LogId {
        (self.log.entries.last()).map_or(self.log.base, |entry| entry.id)
    }

    fn read_files<F: Fs>(fs: &F, dir: &Path, after: LogId) -> Result<Option<Self>, WalError> {
        let (identity, mut frames) = read_frames(fs, dir, after.index)?;
        let newest = frames.iter().rev().find_map(Found::state);
        let (Some(identity), Some(newest)) = (identity, newest) else {
            return Ok(None);
        };
        let written = (newest.last).max(newest.repair_until.unwrap_or_default());
        frames.truncate(count_uninterrupted(&frames, newest.watermark));
        let is_end_intact = (frames.last()).is_some_and(|it| it.sequence >= newest.watermark);
        let mut chain = Chain {
            base: after,
            entries: Vec::new(),
            linked: 0,
            is_doubtful: true,
        };
        let (mut end, mut commit) = (LogId::default(), after.index);
        for frame in frames {
            chain.is_doubtful |= !frame.follows;
            match frame.content {
                Content::State(kind, state) => {
                    if kind == FrameKind::Reset {
                        chain.end_at(state.base);
                    } else if state.entries == 0 {
                        chain.end_at(state.last);
                    }
                    end = (state.last).max(state.repair_until.unwrap_or_default());
                    commit = state.hard_state.commit;
                }
                Content::Entry(entry) => {
                    end = end.max(entry.id);
                    chain.push(entry);
                }
            }
        }
        if !is_end_intact {
            end = end.max(written);
        }
        let last = chain.last_linked();
        let repair_until = (last < end).then_some(end);
        let old = newest.hard_state;
        let hard_state = HardState {
            // The store may have become durable before the log, even before the term of its last entry.
            term: old.term.max(after.term),
            vote: old.vote.filter(|_| old.term >= after.term),
            // The lost entries may have replaced the readable ones.
            commit: match repair_until {
                Some(_) => after.index,
                None => commit.min(last.index).max(after.index),
            },
            ..old
        };
        Ok(Some(Self {
            stranded: chain.entries.split_off(chain.linked),
            log: RecoveredState {
                identity,
                hard_state,
                base: after,
                entries: chain.entries,
                repair_until,
                torn_tail: None,
            },
            written,
        }))
    }

    /// Takes the entries of `original`, if it is the log whose repair has produced this one.
    fn complete_from(&mut self, original: Self) {
        let origin = |it: &Self| (it.log.identity, it.log.hard_state.term, it.written);
        let size = |it: &Self| (it.log.entries.len(), it.stranded.len());
        if origin(&original) == origin(self) && size(&original) >= size(self) {
            self.log.hard_state.commit = original.log.hard_state.commit;
            self.log.repair_until = original.log.repair_until;
            self.log.entries = original.log.entries;
            self.stranded = original.stranded;
        }
    }
}

impl Found {
    fn state(&self) -> Option<LogState> {
        match &self.content {
            Content::State(_, state) => Some(*state),
            Content::Entry(_) => None,
        }
    }
}

impl Chain {
    fn push(&mut self, entry: Entry) {
        let id = entry.id;
        if id.index <= self.base.index {
            self.end_at(id);
            return;
        }
        self.truncate_after(id.index.prev());
        let previous = self.last_linked();
        let is_linked =
            previous.index.next() == id.index && (previous.term == id.term || !self.is_doubtful);
        self.entries.push(entry);
        self.linked += usize::from(is_linked);
        self.is_doubtful = !is_linked;
    }

    fn end_at(&mut self, last: LogId) {
        self.truncate_after(last.index);
        self.is_doubtful = self.last_linked() != last;
    }

    fn truncate_after(&mut self, index: LogIndex) {
        let kept = self.entries.partition_point(|it| it.id.index <= index);
        self.entries.truncate(kept);
        self.linked = self.linked.min(kept);
    }

    fn last_linked(&self) -> LogId {
        (self.entries[..self.linked].last()).map_or(self.base, |entry| entry.id)
    }
}

/// Returns the log's owner, and its valid frames in order. Entries up to `after` lose their payload.
fn read_frames<F: Fs>(
    fs: &F,
    dir: &Path,
    after: LogIndex,
) -> Result<(Option<WalIdentity>, Vec<Found>), WalError> {
    let (mut identity, mut found) = (None, Vec::new());
    let (mut previous, mut term, mut follows) = (0_u64, Term(0), true);
    for number in file_numbers(fs, dir, segment_number_of)? {
        let path = dir.join(segment_file_name(number));
        let segment = match Segment::open_read_only(fs, path.clone(), number) {
            Ok(segment) => segment,
            Err(WalError::SegmentHeader { .. } | WalError::SegmentLength { .. }) => continue,
            Err(WalError::Io { cause, .. }) if is_sector_error(&cause) => continue,
            Err(error) => return Err(error),
        };
        if *identity.get_or_insert(segment.identity) != segment.identity {
            continue;
        }
        let (mut scan, mut from) = (SegmentScan::new(segment), DATA_START);
        while let Some(offset) = scan.find_header(from)? {
            let frame = scan.at(offset, None)?;
            let Some(frame) = frame.filter(|it| it.sequence > previous) else {
                from = offset + 8;
                continue;
            };
            let (kind, sequence) = (frame.kind, frame.sequence);
            let content = match kind {
                FrameKind::Pad => None,
                FrameKind::Entry => {
                    let decoded = entry::decode(frame.payload);
                    let mut entry = decoded.map_err(|error| entry_error(&path, offset, error))?;
                    if entry.id.index <= after {
                        entry.payload = Payload::Blank;
                    }
                    Some(Content::Entry(entry))
                }
                FrameKind::Batch | FrameKind::Reset | FrameKind::Seal | FrameKind::End => {
                    // Terms never fall. A copy of the directory may keep segments of a log that was replaced since.
                    let state = LogState::decode(frame.payload);
                    let Some(state) = state.filter(|it| it.hard_state.term >= term) else {
                        break;
                    };
                    term = state.hard_state.term;
                    Some(Content::State(kind, state))
                }
            };
            let step = sequence - previous;
            follows &= step == 1 || (kind.may_skip() && step >= SEQUENCE_SKIP);
            (previous, from) = (sequence, frame.next);
            if let Some(content) = content {
                found.push(Found {
                    sequence,
                    follows,
                    content,
                });
                follows = true;
            }
            if kind == FrameKind::End {
                break;
            }
        }
    }
    Ok((identity, found))
}

/// Returns the number of frames before the first write that a crash may have interrupted.
fn count_uninterrupted(frames: &[Found], watermark: u64) -> usize {
    let mut count = frames.partition_point(|it| it.sequence <= watermark);
    let continues = |it: &Found| it.follows && it.state().is_none();
    while let Some(first) = frames.get(count)
        && let Some(state) = first.state()
        && (first.follows || first.sequence == watermark + 1)
        && let Some(entries) = frames[count + 1..].get(..state.entries as usize)
        && entries.iter().all(continues)
    {
        count += 1 + entries.len();
    }
    count
}

/// Returns the directories to which repairs have moved the log in `dir`.
fn damaged_logs<F: Fs>(fs: &F, dir: &Path) -> Result<Vec<PathBuf>, WalError> {
    let prefix = format!("{}.damaged-", dir.file_name().unwrap_or_default().display());
    let parent = parent_dir(dir);
    let mut names = fs.list(parent).map_err(WalError::io("list", parent))?;
    names.retain(|name| name.to_string_lossy().starts_with(&prefix));
    names.sort();
    Ok(names.iter().map(|name| parent.join(name)).collect())
}
