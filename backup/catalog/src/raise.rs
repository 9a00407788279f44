//! The revision at which a restored cluster begins.
//!
//! A restore may only read the bucket, and may reach its cluster through a file. So the new revision is the only
//! message to that cluster's backup. Its remainder modulo [`MARKS`] is a hash of what was restored, and of whether a
//! person has named it.

use jiff::Timestamp;

use crate::catalog::Catalog;
use crate::history::{BUMP, History};
use crate::label::{Raise, stable_hash};
use crate::name::HistoryId;

/// No cluster makes so many revisions in a second.
const REVISIONS_PER_SECOND: i64 = 1_000_000;
/// A prime, so that a later bump by a round number doesn't keep the mark.
const MARKS: i64 = 999_983;
/// Ten years. With it, a wrong clock still gives a bump that an import takes.
const AGE_SECONDS_MAX: i64 = 10 * 365 * 86_400;

/// A restore, as its raise shows it.
pub(crate) struct Source<'a> {
    pub(crate) history: &'a History,
    /// The cluster has at least this revision of the history.
    pub(crate) revision: i64,
    pub(crate) is_named: bool,
}

impl Catalog {
    /// Returns the least revision of a cluster that is restored now. It grows with the time for which the last
    /// cluster has been backed up, so it is also above the revisions of an earlier restore that has left no backup.
    #[must_use]
    pub fn raised_revision(&self, now: Timestamp) -> i64 {
        let last = self.histories.iter().max_by_key(|it| it.highest_revision());
        let age = last.map_or(0, |it| now.as_second() - it.since());
        self.highest_revision() + BUMP + age.clamp(0, AGE_SECONDS_MAX) * REVISIONS_PER_SECOND
    }

    /// Returns the revision of a cluster that gets this revision of a history now.
    #[must_use]
    pub fn marked_revision(&self, history: HistoryId, revision: i64, is_named: bool) -> i64 {
        (self.raised_revision(self.now) / MARKS + 1) * MARKS
            + mark(history, (!is_named).then_some(revision))
    }

    /// Returns `None` unless exactly one history of this backup explains a raise.
    pub(crate) fn source_of(&self, raise: Raise) -> Option<Source<'_>> {
        let below = || {
            self.begun()
                .filter(|it| it.may_precede(raise.to) && raise.from <= Some(it.highest_revision()))
        };
        let marked = below().filter_map(|history| {
            let fits = |newest| mark(history.id, newest) == raise.to % MARKS;
            let is_named = fits(None);
            let revision = raise.from.unwrap_or(if is_named {
                1
            } else {
                history.highest_revision()
            });
            (is_named || fits(Some(revision))).then_some(Source {
                history,
                revision,
                is_named,
            })
        });
        let mut sources = Vec::from_iter(marked);
        if sources.is_empty() {
            // The programs that wrote format 1 restore without a mark, and raise by round numbers.
            let is_round = (raise.to - self.highest_revision()) % 100_000 == 0;
            let whole = below().filter(|it| {
                (is_round || it.writer().is_none()) && raise.from == Some(it.highest_revision())
            });
            sources.extend(whole.map(|history| Source {
                history,
                revision: history.highest_revision(),
                is_named: false,
            }));
        }
        sources.pop().filter(|_| sources.is_empty())
    }
}

impl History {
    /// Returns when its cluster was first backed up, in seconds since 1970.
    pub(crate) fn since(&self) -> i64 {
        let labelled = self
            .writer()
            .and_then(|(_, since)| i64::try_from(since).ok());
        self.times().0.as_second().min(labelled.unwrap_or(i64::MAX))
    }
}

/// `newest` is the restored revision, unless a person has named what to restore.
fn mark(history: HistoryId, newest: Option<i64>) -> i64 {
    let hash = stable_hash(&format!("{} {history}", newest.unwrap_or(0)));
    (hash >> 8).cast_signed() % MARKS
}
