//! Housekeeping of the write-ahead log: releasing old segments, keeping them for readers, and
//! preparing the next segment.
//!
//! Each release is a rename or a removal, synced before the next one. So after a crash, the numbers
//! of the remaining segments have no gaps. A released file is reused only after that sync, so a
//! segment's name never leads to another segment's contents.

use std::mem;

use raftery_fs::Fs;
use raftery_raft::LogIndex;

use super::{HousekeepingResult, SpareSegment, Wal};
use crate::WalError;
use crate::prepare::{
    SegmentPlan, SegmentPreparation, discard_unfinished_segment, remove_file_if_exists,
};
use crate::segment::{released_file_name, segment_file_name};

impl<F: Fs> Wal<F> {
    /// Releases the segments that contain only entries up to `up_to`, after syncing everything
    /// written. `up_to` must be committed and in the log. Recovery will start with the first
    /// remaining segment.
    ///
    /// # Errors
    /// Errors of the file system, except for a full disk: in that case, [`Wal::housekeep`] releases
    /// the remaining segments.
    pub fn compact(&mut self, up_to: LogIndex) -> Result<(), WalError> {
        self.compact_but_keep(up_to, up_to)
    }

    /// Like [`Wal::compact`], but keeps entries after `keep_after` readable in released segments
    /// ([`crate::LogReader`]), until the log itself needs the space.
    ///
    /// # Errors
    /// Same as [`Wal::compact`].
    pub fn compact_but_keep(
        &mut self,
        up_to: LogIndex,
        keep_after: LogIndex,
    ) -> Result<(), WalError> {
        self.plan_compaction(up_to, keep_after);
        self.run_unless_failed(|wal| {
            while let Some((number, last)) = wal.segments.oldest_releasable(wal.compacted_to) {
                match wal.release_segment(number, last) {
                    Err(error) if error.is_out_of_space() => break,
                    done => done?,
                }
            }
            Ok(())
        })
    }

    /// Like [`Wal::compact_but_keep`], but leaves the work to [`Wal::housekeep`].
    pub(crate) fn plan_compaction(&mut self, up_to: LogIndex, keep_after: LogIndex) {
        self.compacted_to = self.compacted_to.max(up_to);
        self.released.keep_after(keep_after);
    }

    /// Returns the last entry that the planned cuts take from a recovery.
    pub(crate) fn planned_base(&self) -> LogIndex {
        self.segments.base_after_cut(self.compacted_to)
    }

    /// Returns true if a segment has to be released or removed, or if the next segment isn't ready.
    pub fn wants_housekeeping(&self) -> bool {
        let is_ready = matches!(self.spare, SpareSegment::Ready(_));
        let is_cut = self.segments.oldest_releasable(self.compacted_to).is_none();
        !is_ready || !is_cut || self.released.has_surplus()
    }

    /// Does one small step of housekeeping with at most two syncs: releases or removes a segment,
    /// or prepares a part of the next one. To be called while no batches wait.
    ///
    /// # Errors
    /// Errors of the file system, except for a full disk.
    pub fn housekeep(&mut self) -> Result<HousekeepingResult, WalError> {
        self.run_unless_failed(|wal| {
            if !wal.wants_housekeeping() {
                return Ok(HousekeepingResult::Done);
            }
            let step =
                if let Some((number, last)) = wal.segments.oldest_releasable(wal.compacted_to) {
                    wal.release_segment(number, last)
                } else if let Some(old) = wal.released.take_surplus() {
                    remove_file_if_exists(&wal.fs, &wal.dir.join(released_file_name(old)))
                } else {
                    wal.prepare_next_segment()
                };
            match step {
                Err(error) if error.is_out_of_space() => {
                    discard_unfinished_segment(&wal.fs, &wal.dir)?;
                    Ok(HousekeepingResult::OutOfSpace(error))
                }
                Err(error) => Err(error),
                Ok(()) if wal.wants_housekeeping() => Ok(HousekeepingResult::More),
                Ok(()) => Ok(HousekeepingResult::Done),
            }
        })
    }

    /// Removes the oldest segment from the log. First syncs the seal or reset that makes the
    /// segment unnecessary.
    fn release_segment(&mut self, number: u64, last: LogIndex) -> Result<(), WalError> {
        self.sync_segment()?;
        let path = self.dir.join(segment_file_name(number));
        let is_kept = self.released.should_keep(last);
        if is_kept {
            self.fs
                .rename(&path, &self.dir.join(released_file_name(number)))
                .map_err(WalError::io("rename", &path))?;
        } else {
            self.fs
                .remove_file(&path)
                .map_err(WalError::io("remove", &path))?;
        }
        self.fs
            .sync_dir(&self.dir)
            .map_err(WalError::sync(&self.dir))?;
        self.segments.pop();
        if is_kept {
            self.released.push(number, last);
        }
        Ok(())
    }

    /// Does one step to prepare the next segment: zeroes a part of its file, or finishes it.
    fn prepare_next_segment(&mut self) -> Result<(), WalError> {
        let mut preparation = match mem::replace(&mut self.spare, SpareSegment::None) {
            SpareSegment::Preparing(preparation) => preparation,
            SpareSegment::None | SpareSegment::Ready(_) => {
                self.start_next_segment(self.options.segment_bytes)?
            }
        };
        self.spare = if preparation.is_zeroed() {
            SpareSegment::Ready(preparation.finish_segment(&self.fs, &self.dir)?)
        } else {
            preparation.step()?;
            SpareSegment::Preparing(preparation)
        };
        Ok(())
    }

    /// Starts to prepare the next segment, in a released file of the right length if there is one.
    /// On a full disk, removes released segments to make room, even those that hold entries for
    /// lagging members.
    pub(super) fn start_next_segment(
        &mut self,
        bytes: u64,
    ) -> Result<SegmentPreparation<F>, WalError> {
        let plan = SegmentPlan {
            identity: self.segment.identity,
            number: self.segment.number + 1,
            bytes,
        };
        loop {
            while bytes == self.options.segment_bytes {
                let Some(old) = self.released.take_reusable() else {
                    break;
                };
                if let Some(preparation) =
                    SegmentPreparation::start_in_released_file(&self.fs, &self.dir, plan, old)?
                {
                    return Ok(preparation);
                }
                remove_file_if_exists(&self.fs, &self.dir.join(released_file_name(old)))?;
            }
            match SegmentPreparation::start_in_new_file(&self.fs, &self.dir, plan) {
                Err(error) if error.is_out_of_space() => {
                    let Some(old) = self.released.take_oldest() else {
                        return Err(error);
                    };
                    remove_file_if_exists(&self.fs, &self.dir.join(released_file_name(old)))?;
                }
                started => return started,
            }
        }
    }
}
