//! The fingerprints of the revisions that a process may still have to announce, compare or store.

use std::collections::VecDeque;

use crate::format::{Fingerprint, Revision};

pub(super) struct Trail {
    oldest: Fingerprint,
    /// The hashes of the revisions after `oldest`.
    later: VecDeque<u64>,
    /// A process that begins a history asks the cluster for the seed while revisions are already arriving.
    lacks_seed: bool,
    /// Nothing is forgotten while a snapshot is taken, because its revision is known only afterwards.
    pub(super) is_held: bool,
}

impl Trail {
    pub(super) fn beginning(revision: i64) -> Self {
        Self {
            lacks_seed: true,
            ..Self::continuing(Fingerprint::at_origin(revision))
        }
    }

    pub(super) fn continuing(oldest: Fingerprint) -> Self {
        Self {
            oldest,
            later: VecDeque::new(),
            lacks_seed: false,
            is_held: false,
        }
    }

    /// Returns the revision whose hash [`Trail::set_seed`] still needs.
    pub(super) fn unseeded_origin(&self) -> Option<i64> {
        self.lacks_seed.then_some(self.oldest.origin)
    }

    pub(super) fn set_seed(&mut self, seed: u32) {
        (self.oldest.seed, self.lacks_seed) = (Some(seed), false);
    }

    /// Returns `None` for a revision that is forgotten or has not arrived.
    pub(super) fn at(&self, revision: i64) -> Option<Fingerprint> {
        let hash = match usize::try_from(revision.checked_sub(self.oldest.revision)?).ok()? {
            0 => self.oldest.hash,
            distance => *self.later.get(distance - 1)?,
        };
        Some(Fingerprint {
            revision,
            hash,
            ..self.oldest
        })
    }

    /// Ignores revisions that have arrived before.
    pub(super) fn push(&mut self, revision: &Revision) {
        if self.at(revision.number).is_none()
            && let Some(previous) = self.at(revision.number - 1)
        {
            self.later.push_back(previous.next(revision.digest).hash);
        }
    }

    pub(super) fn forget_before(&mut self, revision: i64) {
        if let Some(oldest) = self.at(revision).filter(|_| !self.is_held) {
            let count = (revision - self.oldest.revision) as usize;
            self.later.drain(..count);
            self.oldest = oldest;
        }
    }
}
