//! Replacing a damaged log by one that the leader can complete.
//!
//! A damaged log is never changed. Its directory is renamed, and a new log takes its place:
//!
//! ```text
//!   wal.repair.tmp ──▶ wal.repair       once the new log is complete and durable
//!   wal            ──▶ wal.damaged-1    kept for investigation
//!   wal.repair     ──▶ wal
//! ```
//!
//! [`Wal::replace`](crate::Wal::replace) does the same with a log that isn't damaged; it is kept as
//! `wal.replaced-1`.
//!
//! The new log contains the readable entries, and the term and vote from the newest valid frame.
//! Each of its states also names the entry that the log has to reach before the member takes part
//! in elections as usual. If a crash leaves a `wal.repair` but no `wal`, the next start completes
//! the renaming.

use std::path::Path;

use raftery_fs::{Fs, is_dir_missing, parent_dir};
use raftery_raft::{HardState, LogId};

use crate::create::{TemporaryLog, remove_log_dir, with_suffix};
use crate::recover::DamagedLog;
use crate::segment::Segment;
use crate::{Damage, RecoveredState, WalError};

/// Suffix of the new log's directory while the log is being written.
pub(crate) const TEMPORARY_SUFFIX: &str = ".repair.tmp";
/// Suffix of the new log's directory once the log is complete.
const COMPLETE_LOG_SUFFIX: &str = ".repair";

impl<F: Fs> DamagedLog<F> {
    pub(crate) fn into_damage(self) -> Damage {
        Damage {
            hard_state: self.hard_state(),
            identity: self.identity,
            base: self.prefix.base,
            last: self.prefix.last,
            repair_until: self.ended_at(),
            cause: self.cause,
        }
    }

    /// Returns the contents of the new log, and a segment of the damaged one whose open file serves
    /// as a lock.
    pub(crate) fn into_recovered(self) -> (RecoveredState, Option<Segment<F>>) {
        let ended_at = self.ended_at();
        let recovered = RecoveredState {
            identity: self.identity,
            hard_state: self.hard_state(),
            base: self.prefix.base,
            // If only seals were damaged, no entry is missing and nothing has to be repaired.
            repair_until: (self.prefix.last != ended_at).then_some(ended_at),
            entries: self.prefix.entries,
            torn_tail: None,
        };
        (recovered, self.lock)
    }

    /// Returns the hard state for the new log. Term and vote come from the newest valid frame,
    /// which is at least as new as the readable part. Its commit index can't be used: the
    /// unreadable part may have replaced the last readable entries, so only the commit index before
    /// the damage is reliable. The leader will send the current one.
    fn hard_state(&self) -> HardState {
        let (read, reported) = (self.prefix.hard_state, self.newest.hard_state);
        let (term, vote) = if reported.term > read.term {
            (reported.term, reported.vote)
        } else if reported.term == read.term {
            (read.term, reported.vote.or(read.vote))
        } else {
            (read.term, read.vote)
        };
        HardState {
            term,
            vote,
            commit: read.commit.min(self.prefix.last.index),
            is_rolled_back: read.is_rolled_back || reported.is_rolled_back,
            has_promised: read.has_promised || reported.has_promised,
        }
    }

    /// Returns the last entry that the log once contained. If an earlier repair was incomplete,
    /// that is the entry it still had to reach.
    fn ended_at(&self) -> LogId {
        self.newest
            .repair_until
            .map_or(self.newest.last, |until| until.max(self.newest.last))
    }
}

/// Removes a new log that was complete when an earlier repair was interrupted, before the damaged
/// log was renamed.
pub(crate) fn remove_unused_new_log<F: Fs>(fs: &F, dir: &Path) -> Result<(), WalError> {
    remove_log_dir(fs, &with_suffix(dir, COMPLETE_LOG_SUFFIX))
}

/// Renames the old log to an unused name, which contains `reason`, and the new log to `dir`.
pub(crate) fn replace_log<F: Fs>(
    fs: &F,
    dir: &Path,
    new_log: TemporaryLog,
    reason: &str,
) -> Result<(), WalError> {
    new_log.move_into_place(fs, &with_suffix(dir, COMPLETE_LOG_SUFFIX))?;
    let aside = (1_u64..)
        .map(|number| with_suffix(dir, &format!(".{reason}-{number}")))
        .find(|aside| is_dir_missing(fs, aside))
        .expect("an unused number exists");
    fs.rename(dir, &aside)
        .map_err(WalError::io("rename", dir))?;
    let parent = parent_dir(dir);
    fs.sync_dir(parent).map_err(WalError::sync(parent))?;
    finish_renaming(fs, dir)?;
    let (dir, aside) = (dir.display(), aside.display());
    tracing::warn!(%dir, %aside, "moved the {reason} write-ahead log aside; a new one replaces it");
    Ok(())
}

/// Renames the new log to `dir` if the damaged one was already moved away. Also completes this step
/// at the next start after a crash.
pub(crate) fn finish_renaming<F: Fs>(fs: &F, dir: &Path) -> Result<(), WalError> {
    let ready = with_suffix(dir, COMPLETE_LOG_SUFFIX);
    if is_dir_missing(fs, dir) && !is_dir_missing(fs, &ready) {
        fs.rename(&ready, dir)
            .map_err(WalError::io("rename", &ready))?;
        let parent = parent_dir(dir);
        fs.sync_dir(parent).map_err(WalError::sync(parent))?;
    }
    Ok(())
}
