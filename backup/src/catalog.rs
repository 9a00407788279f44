//! The objects of a backup, and the decisions that follow from their names alone.

mod history;
mod moment;
mod retention;

#[cfg(test)]
mod catalog_test;

use std::fmt;

use anyhow::{Result, bail, ensure};
use jiff::Timestamp;

pub use self::history::{BUMP, Flaw, History, Object, Span};
pub use self::moment::Moment;
pub(crate) use self::retention::expired;
use crate::name::{HistoryId, Kind};

/// No cluster makes more revisions for long.
const REVISIONS_PER_SECOND: i64 = 100_000;
/// A century. With it, a wrong clock still gives a bump that an import takes.
const AGE_SECONDS_MAX: i64 = 100 * 365 * 86_400;

/// All objects below the URL of a backup.
#[derive(Clone, Debug)]
pub struct Catalog {
    /// In the order of their numbers.
    pub histories: Vec<History>,
    /// The names of objects that belong to no backup.
    pub others: Vec<String>,
}

impl Catalog {
    pub(crate) fn new(mut objects: Vec<Object>, others: Vec<String>) -> Self {
        objects.sort_unstable_by_key(|object| object.name);
        objects.dedup_by_key(|object| object.name);
        let groups = objects.chunk_by(|a, b| a.name.history == b.name.history);
        let histories = groups.map(|group| History {
            id: group[0].name.history,
            objects: group.to_vec(),
        });
        Self {
            histories: histories.collect(),
            others,
        }
    }

    /// Drops what a later listing shows to be deleted, and adds the bases and changes that this one has missed.
    pub(crate) fn completed_by(self, later: Self) -> Self {
        let known = Vec::from_iter(self.histories.iter().map(|it| (it, it.highest_revision())));
        let is_wanted = |object: &Object| {
            let found = known.iter().find(|(it, _)| it.id == object.name.history);
            found.is_some_and(|&(known, highest)| match object.name.kind {
                Kind::Changes { first, .. } => first <= highest,
                Kind::Base { revision } => revision <= highest,
                Kind::Users(_) => true,
                Kind::Point { .. } | Kind::Verified { .. } | Kind::Mismatch { .. } => {
                    known.contains(object.name)
                }
            })
        };
        let objects = later
            .histories
            .into_iter()
            .flat_map(|history| history.objects);
        Self::new(objects.filter(is_wanted).collect(), later.others)
    }

    /// Returns the history with this ID.
    #[must_use]
    pub fn history(&self, id: HistoryId) -> Option<&History> {
        self.histories.iter().find(|history| history.id == id)
    }

    /// Returns the highest revision of any history; 0 if there is none.
    #[must_use]
    pub fn highest_revision(&self) -> i64 {
        self.histories
            .iter()
            .map(History::highest_revision)
            .max()
            .unwrap_or(0)
    }

    /// Returns the revision of a cluster that is restored now. It grows with the age of the backup, so that it is
    /// also above the revisions of an earlier restore that was lost before its own backup began.
    #[must_use]
    pub fn raised_revision(&self, now: Timestamp) -> i64 {
        let newest = self.histories.iter().map(|it| it.times().1).max();
        let age = newest.map_or(0, |time| now.duration_since(time).as_secs());
        self.highest_revision() + BUMP + age.clamp(0, AGE_SECONDS_MAX) * REVISIONS_PER_SECOND
    }

    /// Returns two histories of different clusters, unless each cluster was restored from those before it.
    #[must_use]
    pub fn conflict(&self) -> Option<(&History, &History)> {
        let all = &self.histories;
        let mut pairs =
            (0..all.len()).flat_map(|at| all[at + 1..].iter().map(move |later| (&all[at], later)));
        pairs.find(|(earlier, later)| {
            earlier.id.cluster_id != later.id.cluster_id
                && (!earlier.may_precede(later.highest_revision()) || earlier.overlaps(later))
        })
    }

    /// Returns the history from which a moment is restored.
    pub fn choose(&self, named: Option<HistoryId>, moment: Moment) -> Result<&History> {
        if self.histories.is_empty() {
            match self.others.first() {
                None => bail!("it has no backup; check the URL"),
                Some(other) => {
                    bail!("it has no backup, but other objects such as {other:?}; check the URL")
                }
            }
        }
        let mut candidates = Vec::from_iter(
            self.histories
                .iter()
                .filter(|it| named.is_none_or(|id| it.id == id)),
        );
        ensure!(
            !candidates.is_empty(),
            "it has no such history. It has:\n{self}"
        );
        if let Some((a, b)) = self.conflict().filter(|_| named.is_none()) {
            bail!(
                "the histories {} and {} are of different clusters, and the second doesn't continue the first. \
                 Choose one with --history, or delete the other:\n{self}",
                a.id,
                b.id
            );
        }
        candidates.retain(|history| moment == Moment::Latest || history.base_for(moment).is_some());
        let order = |it: &&History| (it.recovery_point().unwrap_or(it.times().1), it.id);
        let Some(newest) = candidates.iter().copied().max_by_key(order) else {
            bail!("{moment} can't be restored. These can:\n{self}");
        };
        // A cluster that was set back to a snapshot uses its revisions a second time.
        let is_ambiguous = matches!(moment, Moment::Revision(_))
            && candidates.iter().any(|other| !other.overlaps(newest));
        ensure!(
            !is_ambiguous,
            "several histories have {moment}. Choose one with --history:\n{self}"
        );
        Ok(newest)
    }
}

impl fmt::Display for Catalog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.histories.iter().map(ToString::to_string)).join("\n"))
    }
}
