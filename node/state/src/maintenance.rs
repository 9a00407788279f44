//! Maintenance of the store: decides what has to be synced, freed or rewritten next. The caller runs that
//! work without locking the state, so that entries are applied meanwhile.

use std::fmt;

use raftery_fs::Fs;
use raftery_store::{Rewrite, SyncPoint};

use crate::state::{State, StateError};

/// The next step to free disk space.
pub enum SpaceWork<F: Fs> {
    /// Some compacted revisions were freed. There may be more.
    Swept,
    /// Some segments have to be rewritten.
    Rewrite(Rewrite<F>),
    /// Nothing is left to do.
    Done,
}

impl<F: Fs> fmt::Debug for SpaceWork<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Swept => "Swept",
            Self::Rewrite(_) => "Rewrite",
            Self::Done => "Done",
        })
    }
}

impl<F: Fs> State<F> {
    /// Prepares the sync that makes the applied entries durable; `None` if they are. If the disk is full,
    /// the sync covers what is written already: the Raft log can then be cut, which frees space.
    ///
    /// # Errors
    /// If a read has found damaged data, or the store can't be written.
    pub fn next_sync(&mut self) -> Result<Option<SyncPoint<F>>, StateError> {
        self.store.check()?;
        // Write the data that had to wait for the previous sync.
        match self.store.flush() {
            Err(error) if error.is_out_of_space() => {}
            flushed => drop(flushed?),
        }
        let is_durable = self.store.durable() == self.store.applied();
        Ok((!is_durable).then(|| self.store.sync_point()))
    }

    /// Frees some compacted revisions, or chooses segments that contain mostly dead data. On a full disk,
    /// it also chooses segments with less dead data.
    pub fn next_space_work(&mut self, is_full: bool) -> SpaceWork<F> {
        if self.store.sweep() {
            return SpaceWork::Swept;
        }
        // On a full disk, begin with what fits: a larger copy would fail again and again.
        let for_space = is_full.then(|| self.store.next_rewrite_for_space());
        let rewrite = for_space.flatten().or_else(|| self.store.next_rewrite());
        rewrite.map_or(SpaceWork::Done, SpaceWork::Rewrite)
    }
}
