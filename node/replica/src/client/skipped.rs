//! Remembers the connections that were told of a compaction because a revision was too large for a watcher.
//!
//! Kubernetes' informers then list at the last revision that they have seen, and at the newest one only if that fails.
//! If the list succeeded, their next watch would reach the same revision, again and again.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use raftery_store::StoreError;

use crate::limits::caller::Caller;

/// A caller that is forgotten lists once more.
const CALLERS_MAX: usize = 4_096;

/// The revision that each caller takes for compacted.
#[derive(Debug, Default)]
pub(super) struct SkippedRevisions(Mutex<BTreeMap<Caller, i64>>);

impl SkippedRevisions {
    pub(super) fn add(&self, caller: Caller, revision: i64) {
        let mut all = self.0.lock();
        if all.len() >= CALLERS_MAX {
            all.clear();
        }
        let known = all.entry(caller).or_default();
        *known = revision.max(*known);
    }

    /// Fails if the current caller could not watch on from a read at this revision, and was told so.
    pub(super) fn check(&self, requested: i64) -> Result<(), StoreError> {
        if requested <= 0 {
            return Ok(());
        }
        let all = self.0.lock();
        match all.get(&Caller::current()) {
            Some(&compact_revision) if requested < compact_revision => Err(StoreError::Compacted {
                requested,
                compact_revision,
            }),
            Some(_) | None => Ok(()),
        }
    }
}
