//! Maintenance of the store: decides what has to be synced, freed or rewritten next. The caller runs that
//! work without locking the state, so that entries are applied meanwhile.

use raftery_fs::Fs;
use raftery_store::{Rewrite, RewriteNeeds, StoreIoError, SyncPoint};

use crate::state::{State, StateError};

/// The keys that one step counts for new quotas.
const COUNT_VISITS_MAX: usize = 4_096;
/// An idle cluster appends so many entries in about two minutes.
const UNSYNCED_ROUTINE_MAX: u64 = 128;

/// The next step to free disk space.
pub enum SpaceWork<F: Fs> {
    /// Some compacted revisions were freed, or some keys were moved, or counted for a new quota. There may be more.
    Swept,
    /// Some segments have to be rewritten.
    Rewrite(Rewrite<F>),
    /// Nothing is left to do.
    Done,
}

impl<F: Fs> State<F> {
    /// Prepares the sync that makes the applied entries durable; `None` if they are. If the disk is full,
    /// the sync covers what is written already: the Raft log can then be cut, which frees space. Also records
    /// the damage that reads have found.
    ///
    /// # Errors
    /// If the store can't be written.
    pub fn next_sync(&mut self) -> Result<Option<SyncPoint<F>>, StateError> {
        match self.store.record_damage() {
            Err(error) if error.is_out_of_space() => {}
            recorded => recorded?,
        }
        // Write the data that had to wait for the previous sync.
        match self.store.flush() {
            Err(error) if error.is_out_of_space() => {}
            flushed => drop(flushed?),
        }
        let is_durable = self.store.durable() == self.store.applied();
        Ok((!is_durable).then(|| self.store.sync_point()))
    }

    /// Returns true if only a few entries of an idle cluster are not durable in the store. The Raft log has them.
    #[must_use]
    pub fn sync_may_wait(&self) -> bool {
        let (first, last) = (self.store.durable().index + 1, self.store.applied().index);
        self.routine.contains(&first)
            && self.routine.contains(&last)
            && last - first < UNSYNCED_ROUTINE_MAX
    }

    pub(crate) fn note_routine(&mut self, index: u64) {
        if self.routine.end != index {
            self.routine.start = index;
        }
        self.routine.end = index + 1;
    }

    /// Makes [`State::next_space_work`] move the state into new allocations, which closes the gaps between them.
    pub fn begin_defragmenting(&mut self) {
        if self.store.begin_defragmenting() {
            self.cluster.leases.reallocate();
        }
    }

    /// Frees some compacted revisions, or chooses segments that contain mostly dead data. On a full disk,
    /// it also chooses segments with less dead data. Each call also counts some keys for new quotas.
    pub fn next_space_work(&mut self, is_full: bool) -> SpaceWork<F> {
        let is_counting = self.store.count_prefixes(COUNT_VISITS_MAX);
        if self.store.sweep() || self.store.defragment() || is_counting {
            return SpaceWork::Swept;
        }
        // On a full disk, begin with what fits: a larger copy would fail again and again.
        let for_space = is_full.then(|| self.store.next_rewrite_for_space());
        let rewrite = for_space.flatten().or_else(|| self.store.next_rewrite());
        rewrite.map_or(SpaceWork::Done, SpaceWork::Rewrite)
    }
}

impl<F: Fs + Clone> State<F> {
    /// Reads the whole store past the page cache, and repairs what can be repaired. It gives up lost blocks of the
    /// ledger, which must not keep a member from continuing alone. This blocks.
    ///
    /// # Errors
    /// If values are lost that are still needed, or the store can't be written.
    pub fn scrub(&mut self) -> Result<(), StateError> {
        let mut previous = None;
        while let Some(mut scan) = self.store.next_scrub(previous.as_ref()) {
            while unless_damaged(scan.step())?.is_some() {}
            previous = Some(scan);
        }
        self.finish_repairs()?;
        self.store.drop_lost_blobs();
        self.finish_repairs()?;
        match self.store.damage().lost_values {
            0 => Ok(()),
            _ => Ok(self.store.check()?),
        }
    }

    /// Repairs the known damage, as far as that is possible without a restart. This blocks.
    ///
    /// # Errors
    /// If the store can't be written.
    pub fn finish_repairs(&mut self) -> Result<(), StateError> {
        loop {
            self.store.record_damage()?;
            let damage = self.store.damage();
            if !damage.is_repairing || damage.needs_replay {
                return Ok(());
            }
            if self.store.wants_checkpoint() {
                let done = self.checkpoint()?.run()?;
                self.store.on_checkpointed(done);
            }
            while self.store.sweep() {}
            let Some(mut rewrite) = self.store.next_rewrite() else {
                return Ok(());
            };
            while let Some(needs) = unless_damaged(rewrite.step())? {
                match needs {
                    RewriteNeeds::CheckLiveness => self.store.check_liveness(&mut rewrite),
                    RewriteNeeds::ApplyRewrite => self.store.apply_rewrite(&mut rewrite)?,
                }
            }
        }
    }
}

/// Turns the damage that a step of a scan or of a rewrite has met into the end of that work. The store has learned of
/// the damage, and begins its repair.
///
/// # Errors
/// All other errors of the step.
pub fn unless_damaged<T>(step: Result<Option<T>, StoreIoError>) -> Result<Option<T>, StoreIoError> {
    match step {
        Err(error) if error.is_damage() => Ok(None),
        step => step,
    }
}
