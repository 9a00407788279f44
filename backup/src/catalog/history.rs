//! Finds what the objects of one history can restore, and what they lack.

use std::collections::BTreeMap;
use std::fmt;

use jiff::Timestamp;
use serde::Serialize;

use super::moment::Moment;
use crate::name::{HistoryId, Kind, Name};

/// A restore raises the revision so far above all revisions of the backup, so that watchers list again.
pub const BUMP: i64 = 1_000_000_000;

/// An object as a listing shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Object {
    /// Its name.
    pub name: Name,
    /// Its stored size.
    pub bytes: u64,
}

/// The objects of one history.
#[derive(Clone, Debug)]
pub struct History {
    /// Its directory.
    pub id: HistoryId,
    /// In the order of their names.
    pub objects: Vec<Object>,
}

/// Each revision and each time in these ranges can be restored. Both ends belong to them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
#[expect(missing_docs, reason = "they are the ends")]
pub struct Span {
    pub first_revision: i64,
    pub last_revision: i64,
    pub from: Timestamp,
    pub until: Timestamp,
}

/// Something that a history lacks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain them")]
pub enum Flaw {
    #[error("it has no base, so nothing can be restored from it")]
    NoBase,
    #[error("the base of revision {0} is missing")]
    MissingBase(i64),
    #[error("the changes of revisions {first} to {last} are missing")]
    MissingChanges { first: i64, last: i64 },
    #[error(
        "a restore from the base of revision {base} to revision {revision} has differed from the cluster"
    )]
    Mismatch { base: i64, revision: i64 },
}

impl History {
    /// Returns what can be restored, oldest first.
    #[must_use]
    pub fn spans(&self) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        for (_, chain) in self.chains() {
            match spans.last_mut() {
                Some(span) if chain.first_revision <= span.last_revision => {
                    span.last_revision = span.last_revision.max(chain.last_revision);
                    (span.from, span.until) =
                        (span.from.min(chain.from), span.until.max(chain.until));
                }
                Some(_) | None => spans.push(chain),
            }
        }
        spans
    }

    /// Returns all that the names show to be missing or wrong.
    #[must_use]
    pub fn flaws(&self) -> Vec<Flaw> {
        let bases = Vec::from_iter(self.bases().map(|(revision, _)| revision));
        let Some(&(mut reached)) = bases.first() else {
            return vec![Flaw::NoBase];
        };
        let end = self.highest_revision() + 1;
        let mut flaws = Vec::new();
        let runs = self
            .runs()
            .into_iter()
            .map(|run| (run.first_revision, run.last_revision));
        for (first, last) in runs.chain([(end, end)]) {
            if first > reached + 1 {
                flaws.push(Flaw::MissingChanges {
                    first: reached + 1,
                    last: first - 1,
                });
            }
            reached = reached.max(last);
        }
        flaws.extend(
            self.objects
                .iter()
                .filter_map(|object| match object.name.kind {
                    Kind::Verified { base, .. } if bases.binary_search(&base).is_err() => {
                        Some(Flaw::MissingBase(base))
                    }
                    Kind::Mismatch { base, revision } => Some(Flaw::Mismatch { base, revision }),
                    _ => None,
                }),
        );
        flaws.dedup();
        flaws
    }

    /// Returns the time before which all acknowledged writes can be restored.
    #[must_use]
    pub fn recovery_point(&self) -> Option<Timestamp> {
        let reached = self.spans().last()?.last_revision;
        let points = self.points().filter(|(revision, _)| *revision <= reached);
        points.map(|(_, name)| name.time).max()
    }

    /// Returns the time of the last restore that had the cluster's hash.
    #[must_use]
    pub fn verified_at(&self) -> Option<Timestamp> {
        self.verifications().map(|(.., name)| name.time).max()
    }

    /// Returns the highest revision in any name; 0 if there is none.
    #[must_use]
    pub fn highest_revision(&self) -> i64 {
        self.objects
            .iter()
            .filter_map(|it| it.name.kind.revision())
            .max()
            .unwrap_or(0)
    }

    /// Returns all names in an order in which an interrupted deletion leaves no flaw but [`Flaw::NoBase`].
    #[must_use]
    pub fn names_to_delete(&self) -> Vec<Name> {
        let mut names = Vec::from_iter(self.objects.iter().map(|object| object.name));
        names.sort_by_key(|name| match name.kind {
            Kind::Verified { .. } => 0,
            Kind::Base { .. } => 1,
            Kind::Mismatch { .. } | Kind::Changes { .. } | Kind::Users(_) | Kind::Point { .. } => 2,
        });
        names
    }

    /// Returns each base, and how far it reaches with its changes. Oldest first.
    pub(crate) fn chains(&self) -> Vec<(Object, Span)> {
        let runs = self.runs();
        let points =
            BTreeMap::from_iter(self.points().map(|(revision, name)| (revision, name.time)));
        let proven = self.proven_before_mismatches();
        let chain = |(revision, base): (i64, Object)| {
            let run = runs[..runs.partition_point(|run| run.first_revision <= revision + 1)].last();
            let run = run.filter(|run| run.last_revision > revision);
            let mut end = run.map_or((revision, base.name.time), |run| {
                (run.last_revision, run.until)
            });
            if let Some(&proven) = proven.get(&revision).filter(|proven| **proven < end.0) {
                end = (proven, base.name.time);
            }
            let point = points
                .range(..=end.0)
                .next_back()
                .map_or(end.1, |(_, time)| *time);
            let (from, until) = (base.name.time, base.name.time.max(end.1).max(point));
            (
                base,
                Span {
                    first_revision: revision,
                    last_revision: end.0,
                    from,
                    until,
                },
            )
        };
        let mut chains = Vec::from_iter(self.bases().map(chain));
        // A chain that has the revision of the next base also has all times before that base.
        for at in 1..chains.len() {
            let (next, chain) = (chains[at].1, &mut chains[at - 1].1);
            if next.first_revision <= chain.last_revision {
                chain.until = chain.until.max(next.from);
            }
        }
        chains
    }

    /// Returns the newest base from which a moment can be reached.
    pub(crate) fn base_for(&self, moment: Moment) -> Option<Object> {
        let highest = self.highest_revision();
        let found = self.chains().into_iter().rfind(|(_, chain)| match moment {
            Moment::Latest => chain.last_revision == highest,
            Moment::Revision(revision) => {
                (chain.first_revision..=chain.last_revision).contains(&revision)
            }
            Moment::Time(time) => (chain.from..=chain.until).contains(&time),
        });
        found.map(|(base, _)| base)
    }

    /// Returns the fewest changes that lead from `revision` beyond a moment, or as far as any do.
    pub(crate) fn changes_after(&self, mut revision: i64, moment: Moment) -> Vec<Object> {
        let (mut all, mut chosen) = (self.changes().peekable(), Vec::new());
        loop {
            let fitting = std::iter::from_fn(|| all.next_if(|(first, ..)| *first <= revision + 1));
            let best = fitting.max_by_key(|(_, last, _)| *last);
            let Some((_, last, object)) = best.filter(|(_, last, _)| *last > revision) else {
                return chosen;
            };
            chosen.push(object);
            revision = last;
            match moment {
                Moment::Revision(wanted) if last > wanted => return chosen,
                Moment::Time(wanted) if object.name.time > wanted => return chosen,
                Moment::Latest | Moment::Revision(_) | Moment::Time(_) => {}
            }
        }
    }

    /// Returns true if a cluster with this revision can have been restored from this history. Half a bump is
    /// enough, since the history may have grown after the restore.
    pub(crate) fn may_precede(&self, revision: i64) -> bool {
        revision >= self.highest_revision() + BUMP / 2
    }

    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let (own, other) = (self.times(), other.times());
        own.0 <= other.1 && other.0 <= own.1
    }

    /// Returns the first and the last time at which the cluster was seen.
    pub(crate) fn times(&self) -> (Timestamp, Timestamp) {
        let seen = self
            .objects
            .iter()
            .filter(|it| !matches!(it.name.kind, Kind::Verified { .. } | Kind::Mismatch { .. }));
        seen.fold((Timestamp::MAX, Timestamp::MIN), |(first, last), it| {
            (first.min(it.name.time), last.max(it.name.time))
        })
    }

    pub(crate) fn insert(&mut self, object: Object) {
        if let Err(at) = self
            .objects
            .binary_search_by_key(&object.name, |it| it.name)
        {
            self.objects.insert(at, object);
        }
    }

    pub(crate) fn contains(&self, name: Name) -> bool {
        self.objects
            .binary_search_by_key(&name, |object| object.name)
            .is_ok()
    }

    pub(crate) fn bases(&self) -> impl Iterator<Item = (i64, Object)> {
        self.objects
            .iter()
            .filter_map(|object| match object.name.kind {
                Kind::Base { revision } => Some((revision, *object)),
                _ => None,
            })
    }

    pub(crate) fn changes(&self) -> impl Iterator<Item = (i64, i64, Object)> {
        self.objects
            .iter()
            .filter_map(|object| match object.name.kind {
                Kind::Changes { first, last } => Some((first, last, *object)),
                _ => None,
            })
    }

    pub(crate) fn points(&self) -> impl Iterator<Item = (i64, Name)> {
        self.objects
            .iter()
            .filter_map(|object| match object.name.kind {
                Kind::Point { revision } => Some((revision, object.name)),
                _ => None,
            })
    }

    pub(crate) fn users(&self) -> impl Iterator<Item = Name> {
        self.objects
            .iter()
            .map(|it| it.name)
            .filter(|name| matches!(name.kind, Kind::Users(_)))
    }

    /// Returns the base, the revision and the name of each `verified`.
    pub(crate) fn verifications(&self) -> impl Iterator<Item = (i64, i64, Name)> {
        self.objects
            .iter()
            .filter_map(|object| match object.name.kind {
                Kind::Verified { base, revision } => Some((base, revision, object.name)),
                _ => None,
            })
    }

    /// Returns true if a restore from this base had the cluster's hash. An older one may have the same revision.
    pub(crate) fn is_verified(&self, base: Name) -> bool {
        let mut verifications = self.verifications();
        verifications
            .any(|(of, _, name)| base.kind == Kind::Base { revision: of } && name.time >= base.time)
    }

    /// Returns the ranges that the changes cover without a gap.
    fn runs(&self) -> Vec<Span> {
        let mut runs: Vec<Span> = Vec::new();
        for (first_revision, last_revision, object) in self.changes() {
            let time = object.name.time;
            match runs.last_mut() {
                Some(run) if first_revision <= run.last_revision + 1 => {
                    if last_revision > run.last_revision {
                        (run.last_revision, run.until) = (last_revision, run.until.max(time));
                    }
                }
                Some(_) | None => runs.push(Span {
                    first_revision,
                    last_revision,
                    from: time,
                    until: time,
                }),
            }
        }
        runs
    }

    /// Maps each base with a mismatch to the revision up to which it is known to be right.
    fn proven_before_mismatches(&self) -> BTreeMap<i64, i64> {
        let mut proven =
            BTreeMap::from_iter(
                self.objects
                    .iter()
                    .filter_map(|object| match object.name.kind {
                        Kind::Mismatch { base, .. } => Some((base, base)),
                        _ => None,
                    }),
            );
        for (base, revision, _) in self.verifications() {
            proven
                .entry(base)
                .and_modify(|proven| *proven = revision.max(*proven));
        }
        proven
    }
}

/// One indented line for each span and each flaw.
impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let spans = self.spans().into_iter().map(|it| {
            format!(
                "revisions {} to {}, from {} until {}",
                it.first_revision, it.last_revision, it.from, it.until
            )
        });
        let lines = spans.chain(self.flaws().into_iter().map(|flaw| flaw.to_string()));
        f.write_str(&Vec::from_iter(lines.map(|line| format!("  {}: {line}", self.id))).join("\n"))
    }
}
