//! Recovery: reads the log and decides whether it is intact, repairable or unusable.
//!
//! Recovery reads frame by frame, from the oldest segment on, until a frame is invalid or missing.
//! Then there are two cases:
//!
//! - A later valid frame has a watermark at or above the invalid frame. So the invalid frame was
//!   durable, and this is damage: the member may have made promises based on it. The newest valid
//!   frame tells where the log ended and how the member voted. With that, the member can restore
//!   the lost entries from its leader ([`crate::repair`]). The same applies if a whole segment in
//!   the middle is unreadable. If no valid frame follows the damage, the end of the log is unknown,
//!   and recovery returns an error.
//! - No later frame proves that the invalid frame was durable. It belongs to writes that no sync
//!   covered and that a crash interrupted, so nothing was promised. The log continues at this
//!   place, with sequences higher than those of any frame left behind it ([`crate::frame`]).
//!
//! A page that the disk can't read counts as invalid. But a disk that fails completely or only
//! briefly looks the same. So an unreadable page is never taken for the end of the log. Nor is a
//! log repaired if an unreadable page may hide its newest frame, which has the last vote. In these
//! cases, recovery returns the disk's error, and the next start tries again.
//!
//! Recovery changes nothing on disk.

use std::io;
use std::path::Path;

use raftery_fs::{Fs, FsFile, is_sector_error, parent_dir, sector_error};

use crate::directory::{file_numbers, segment_numbers};
use crate::frame::LogState;
use crate::replay::{InvalidFrame, Replay, ReplayStop};
use crate::scan::SegmentScan;
use crate::segment::{DATA_START, Segment, released_number_of, segment_file_name};
use crate::{TornTail, WalError, WalIdentity};

pub(crate) enum RecoveredLog<F: Fs> {
    /// The log can be used.
    Intact(IntactLog<F>),
    /// The log has to be repaired.
    Damaged(DamagedLog<F>),
}

/// A log without damage, and where its next frame is written.
pub(crate) struct IntactLog<F: Fs> {
    pub(crate) replay: Replay,
    /// The segment where the log ends.
    pub(crate) segment: Segment<F>,
    /// Where the next frame is written.
    pub(crate) offset: u64,
    /// The highest frame sequence found, including frames of interrupted writes.
    pub(crate) sequence_max: u64,
    /// The prepared next segment, if there is one. It contains no frames.
    pub(crate) spare: Option<Segment<F>>,
    /// Numbers of the released segments.
    pub(crate) recycled: Vec<u64>,
    pub(crate) torn_tail: Option<TornTail>,
}

/// A log with unreadable parts that the leader can restore.
pub(crate) struct DamagedLog<F: Fs> {
    pub(crate) identity: WalIdentity,
    /// The error of the first damaged frame or segment.
    pub(crate) cause: WalError,
    /// The readable log before the damage.
    pub(crate) prefix: Replay,
    /// The state in the newest valid frame.
    pub(crate) newest: LogState,
    /// One of the log's segments. While it is open, other processes can't open the log.
    pub(crate) lock: Option<Segment<F>>,
}

/// Reads the log in `dir`. Returns `None` if there is none.
pub(crate) fn recover<F: Fs>(fs: &F, dir: &Path) -> Result<Option<RecoveredLog<F>>, WalError> {
    let numbers = segment_numbers(fs, dir)?;
    let (Some(&lowest), Some(&newest)) = (numbers.first(), numbers.last()) else {
        return Ok(None);
    };
    // An earlier process may have crashed between a rename and its sync.
    for dir in [dir, parent_dir(dir)] {
        fs.sync_dir(dir).map_err(WalError::sync(dir))?;
    }
    let mut recovery = Recovery {
        fs,
        dir,
        newest,
        identity: None,
        replay: Replay::default(),
    };
    let mut number = lowest;
    loop {
        let mut scan = match recovery.load_segment(number)? {
            LoadedSegment::Segment(scan) => scan,
            LoadedSegment::Unreadable(cause) => {
                return recovery
                    .classify_unreadable_segment(number, cause)
                    .map(Some);
            }
        };
        match recovery.replay.replay_segment(number, &mut scan)? {
            ReplayStop::Invalid(frame) => {
                return recovery.classify_invalid_frame(scan, &frame).map(Some);
            }
            ReplayStop::End if number == newest => {
                let file = dir.join(segment_file_name(number + 1));
                return Err(WalError::SegmentMissing { file });
            }
            ReplayStop::End => number += 1,
        }
    }
}

enum LoadedSegment<F: Fs> {
    Segment(SegmentScan<F>),
    /// The segment is missing, has a wrong length, or has no valid header.
    Unreadable(WalError),
}

struct Recovery<'a, F: Fs> {
    fs: &'a F,
    dir: &'a Path,
    newest: u64,
    identity: Option<WalIdentity>,
    replay: Replay,
}

/// What the segments after an invalid frame contain.
struct LaterSegments<F: Fs> {
    watermark: Option<u64>,
    newest: Option<(u64, LogState)>,
    /// The first readable segment after the invalid frame.
    spare: Option<Segment<F>>,
    /// The error of the last unreadable segment.
    unreadable: Option<WalError>,
    /// Whether no valid frame follows that unreadable segment.
    is_end_unknown: bool,
    /// Whether an unreadable page follows the newest valid frame, so that a newer one may be lost.
    may_hide_newest: bool,
}

impl<F: Fs> Recovery<'_, F> {
    /// Opens a segment for reading from the disk.
    fn load_segment(&mut self, number: u64) -> Result<LoadedSegment<F>, WalError> {
        let segment = match Segment::open(self.fs, self.dir, number) {
            Ok(segment) => segment,
            Err(WalError::Io { path, cause, .. }) if cause.kind() == io::ErrorKind::NotFound => {
                return Ok(LoadedSegment::Unreadable(WalError::SegmentMissing {
                    file: path,
                }));
            }
            Err(error @ (WalError::SegmentHeader { .. } | WalError::SegmentLength { .. })) => {
                return Ok(LoadedSegment::Unreadable(error));
            }
            Err(error) if matches!(&error, WalError::Io { cause, .. } if is_sector_error(cause)) => {
                return Ok(LoadedSegment::Unreadable(error));
            }
            Err(error) => return Err(error),
        };
        let expected = *self.identity.get_or_insert(segment.identity);
        if segment.identity != expected {
            let (file, found) = (segment.path, segment.identity);
            return Err(WalError::Foreign {
                file,
                expected,
                found,
            });
        }
        // Older segments were synced before the next one got its first frame.
        if number + 1 >= self.newest {
            segment
                .file
                .sync_and_drop_cache()
                .map_err(WalError::sync(&segment.path))?;
        }
        Ok(LoadedSegment::Segment(SegmentScan::new(segment)))
    }

    /// Decides whether an invalid frame is damage or the end of the log.
    fn classify_invalid_frame(
        mut self,
        mut scan: SegmentScan<F>,
        invalid: &InvalidFrame,
    ) -> Result<RecoveredLog<F>, WalError> {
        let invalid_end = scan.end(invalid.offset)?;
        // An incomplete batch was interrupted as a whole, so the search starts at its first frame.
        let here =
            scan.find_valid_frames(invalid.unit_offset, invalid.unit_sequence.saturating_sub(1))?;
        let is_unreadable = scan.has_unreadable(invalid.offset..invalid_end);
        let may_hide_newest = scan.has_unreadable(here.end..scan.segment.bytes);
        let segment = scan.segment;
        let later =
            self.search_later_segments(segment.number + 1, invalid.unit_sequence, may_hide_newest)?;
        let watermark = here.watermark.max(later.watermark);
        let cause = if self.replay.sequence.is_none() {
            // A segment's first frame is durable before the segment becomes the oldest one.
            Some(WalError::FirstFrame {
                file: segment.path.clone(),
            })
        } else {
            watermark
                .filter(|watermark| *watermark >= invalid.unit_sequence)
                .map(|watermark| WalError::Damaged {
                    file: segment.path.clone(),
                    offset: invalid.offset,
                    sequence: invalid.sequence,
                    watermark,
                })
        };
        let newest = later.newest.or(here.newest);
        let is_damaged = cause.is_some() || later.unreadable.is_some();
        if (is_damaged && later.may_hide_newest) || (!is_damaged && is_unreadable) {
            return Err(WalError::io("read", &segment.path)(sector_error()));
        }
        match (cause, later.unreadable, newest) {
            (_, Some(unreadable), _) if later.is_end_unknown => return Err(unreadable),
            (Some(cause), _, Some((_, newest))) | (None, Some(cause), Some((_, newest))) => {
                return Ok(self.into_damaged_log(cause, newest, Some(segment)));
            }
            (Some(cause), _, None) | (None, Some(cause), None) => return Err(cause),
            (None, None, _) => {}
        }
        let torn_tail = (here.end > invalid.unit_offset).then(|| TornTail {
            file: segment.path.clone(),
            offset: invalid.unit_offset,
            bytes: here.end - invalid.unit_offset,
        });
        if let Some(TornTail {
            file,
            offset,
            bytes,
        }) = &torn_tail
        {
            let file = file.display();
            tracing::warn!(%file, offset, bytes, "discarded interrupted writes at the end of the log");
        }
        self.replay.finish_replay();
        let seen = here.newest.map_or(0, |(sequence, _)| sequence);
        Ok(RecoveredLog::Intact(IntactLog {
            offset: invalid.unit_offset,
            sequence_max: seen.max(self.replay.sequence.unwrap_or(0)),
            recycled: file_numbers(self.fs, self.dir, released_number_of)?,
            replay: self.replay,
            segment,
            spare: later.spare,
            torn_tail,
        }))
    }

    /// Handles a log that continues in an unreadable segment.
    fn classify_unreadable_segment(
        mut self,
        number: u64,
        cause: WalError,
    ) -> Result<RecoveredLog<F>, WalError> {
        let before = self.replay.sequence.unwrap_or(0);
        match self.search_later_segments(number + 1, before, false)? {
            LaterSegments {
                newest: Some((_, newest)),
                is_end_unknown: false,
                may_hide_newest: false,
                spare,
                ..
            } => Ok(self.into_damaged_log(cause, newest, spare)),
            LaterSegments { .. } => Err(cause),
        }
    }

    fn into_damaged_log(
        mut self,
        cause: WalError,
        newest: LogState,
        lock: Option<Segment<F>>,
    ) -> RecoveredLog<F> {
        self.replay.finish_replay();
        RecoveredLog::Damaged(DamagedLog {
            identity: self
                .identity
                .expect("a valid frame was read, so its segment's header was, too"),
            cause,
            prefix: self.replay,
            newest,
            lock,
        })
    }

    /// Searches the segments from `first` on for valid frames with a sequence above `sequence`.
    /// `may_hide_newest`: an unreadable page in the segment before them may hide a newer frame than
    /// all valid ones.
    fn search_later_segments(
        &mut self,
        first: u64,
        sequence: u64,
        may_hide_newest: bool,
    ) -> Result<LaterSegments<F>, WalError> {
        let mut later = LaterSegments {
            watermark: None,
            newest: None,
            spare: None,
            unreadable: None,
            is_end_unknown: false,
            may_hide_newest,
        };
        for number in first..=self.newest {
            match self.load_segment(number)? {
                LoadedSegment::Unreadable(cause) => {
                    later.unreadable = Some(cause);
                    later.is_end_unknown = true;
                }
                LoadedSegment::Segment(mut scan) => {
                    let tail = scan.find_valid_frames(DATA_START, sequence)?;
                    if tail.newest.is_some() {
                        later.newest = tail.newest;
                        later.is_end_unknown = false;
                        later.may_hide_newest = false;
                    }
                    later.may_hide_newest |= scan.has_unreadable(tail.end..scan.segment.bytes);
                    later.watermark = later.watermark.max(tail.watermark);
                    later.spare.get_or_insert(scan.segment);
                }
            }
        }
        Ok(later)
    }
}
