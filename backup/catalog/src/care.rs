//! Decides which base a running backup stores, reads or verifies next, and whether it can vouch for a restore.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::history::{History, Object};
use crate::name::Name;

/// A step in the care of a history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Work {
    /// Store a new base, and verify it.
    Base,
    /// Read this base and its changes. Whoever has verified them may have had other keys and rights.
    Read(Object),
    /// Compare a restore from this base with the cluster.
    Verify(Object),
}

/// The things that one process has learned about the bases of its history.
#[derive(Clone, Debug, Default)]
pub struct Care {
    read: BTreeSet<Name>,
    /// The bases from which a restore has failed, with the reasons.
    condemned: BTreeMap<Name, String>,
    /// The first base that was read, if it needs another key than new objects get.
    with_old_key: Option<Name>,
}

impl Care {
    /// Returns the newest base whose changes reach a revision.
    #[must_use]
    pub fn base(history: &History, revision: i64) -> Option<Object> {
        reaching(history, revision).rfind(|base| !history.is_ahead(base.name.time))
    }

    /// `revision` is the newest one that this process has stored.
    #[must_use]
    pub fn due(&self, history: &History, revision: i64, base_interval: Duration) -> Option<Work> {
        let Some(base) = Self::base(history, revision).filter(|it| !self.is_condemned(it.name))
        else {
            return Some(Work::Base);
        };
        let age =
            Duration::try_from(history.now.duration_since(base.name.time)).unwrap_or_default();
        // A restore to a time can't pass changes from the future.
        let is_in_the_way = |(_, last, it): (i64, i64, Object)| {
            Some(last) > base.name.kind.revision() && history.is_ahead(it.name.time)
        };
        let has_wrong_times = history
            .changes()
            .last()
            .is_some_and(|it| !is_in_the_way(it))
            && history.changes().any(is_in_the_way);
        if age >= base_interval || self.with_old_key == Some(base.name) || has_wrong_times {
            Some(Work::Base)
        } else if !self.read.contains(&base.name) {
            Some(Work::Read(base))
        } else {
            (!history.is_verified(base.name)).then_some(Work::Verify(base))
        }
    }

    /// Returns true if this process has read a base from which the changes lead to a revision.
    #[must_use]
    pub fn vouches_for(&self, history: &History, revision: i64) -> bool {
        reaching(history, revision).any(|base| self.read.contains(&base.name))
    }

    /// Notes that a base and its changes could be read.
    pub fn note_read(&mut self, base: Name, has_present_key: bool) {
        // Otherwise two processes with different keys would replace each other's bases without end.
        if self.read.is_empty() && !has_present_key {
            self.with_old_key = Some(base);
        }
        self.read.insert(base);
    }

    /// Notes that a restore from a base has failed.
    pub fn condemn(&mut self, base: Name, reason: String) {
        self.read.remove(&base);
        self.condemned.insert(base, reason);
    }

    /// Returns true after [`Care::condemn`].
    #[must_use]
    pub fn is_condemned(&self, base: Name) -> bool {
        self.condemned.contains_key(&base)
    }

    /// Forgets the bases that are deleted.
    pub fn retain(&mut self, history: &History) {
        self.read.retain(|base| history.contains(*base));
        self.condemned.retain(|base, _| history.contains(*base));
    }

    /// Returns why restores have failed.
    pub fn damage(&self) -> impl Iterator<Item = &String> {
        self.condemned.values()
    }
}

fn reaching(history: &History, revision: i64) -> impl DoubleEndedIterator<Item = Object> {
    let chains = history.chains().into_iter();
    chains
        .filter(move |(_, chain)| chain.last_revision >= revision)
        .map(|(base, _)| base)
}
