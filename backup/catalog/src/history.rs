//! Finds what the objects of one history can restore, and what they lack.

use std::collections::BTreeMap;
use std::fmt;

use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

use crate::intent::Intent;
use crate::label::{Bond, Label, Link, Owner, Raise};
use crate::moment::Moment;
use crate::name::{AuthStamp, HistoryId, Kind, Name};

/// A restore raises the revision so far above all revisions of the backup, so that watchers list again.
pub const BUMP: i64 = 1_000_000_000;

/// Clocks that differ by less count as equal.
const CLOCK_TOLERANCE: SignedDuration = SignedDuration::from_mins(1);

/// An object as a listing shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Object {
    /// Its name.
    pub name: Name,
    /// Its stored size.
    pub bytes: u64,
    /// By the store's clock. A copy of the backup has other times.
    pub stored_at: Timestamp,
}

/// The objects of one history.
#[derive(Clone, Debug)]
pub struct History {
    /// Its directory.
    pub id: HistoryId,
    /// In the order of their names.
    pub objects: Vec<Object>,
    /// In their order.
    pub labels: Vec<Label>,
    /// The present, by the reader's clock. A later time in a name proves nothing.
    pub now: Timestamp,
    pub(crate) owner: Option<Owner>,
    /// Those of the labels that are in effect, or the one that is inferred.
    pub(crate) links: Vec<Link>,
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
    /// Returns a history without objects and labels.
    #[must_use]
    pub fn new(id: HistoryId, now: Timestamp) -> Self {
        Self {
            id,
            objects: Vec::new(),
            labels: Vec::new(),
            now,
            owner: None,
            links: Vec::new(),
        }
    }

    /// Returns `None` if its writer has named no owner.
    #[must_use]
    pub fn owner(&self) -> Option<&Owner> {
        self.owner.as_ref()
    }

    /// Returns its writer's lineage, if that is known.
    #[must_use]
    pub fn lineage(&self) -> Option<u64> {
        self.writer()
            .map(|(lineage, _)| lineage)
            .filter(|it| *it != 0)
    }

    /// Returns the link to the history before it.
    #[must_use]
    pub fn parent(&self) -> Option<Link> {
        self.links
            .iter()
            .copied()
            .filter(|it| it.bond != Bond::Chosen)
            .max()
    }

    /// Returns the values of [`Label::Writer`]; `None` for a history of format 1.
    pub(crate) fn writer(&self) -> Option<(u64, u64)> {
        self.labels.iter().find_map(|label| match *label {
            Label::Writer { lineage, since } => Some((lineage, since)),
            _ => None,
        })
    }

    pub(crate) fn seed(&self) -> Option<Raise> {
        self.labels.iter().find_map(|label| match *label {
            Label::Seed(raise) => Some(raise),
            _ => None,
        })
    }

    /// Returns the revision after which a process that begins this history must store all changes. Without one,
    /// the process writes [`Label::Start`] and lists again.
    ///
    /// Two processes may begin at once, and either may end at any time. If the one with the later revision doesn't
    /// see the other's label, then the other has yet to take its base. So no changes are missing after any base.
    #[must_use]
    pub fn start(&self) -> Option<i64> {
        let starts = self.labels.iter().filter_map(|label| match *label {
            Label::Start(revision) => Some(revision),
            _ => None,
        });
        starts.min()
    }

    /// Returns the states that processes have announced.
    pub fn intents(&self) -> impl Iterator<Item = Intent> {
        self.labels.iter().filter_map(|label| match *label {
            Label::Intent(intent) => Some(intent),
            _ => None,
        })
    }

    /// Returns the intents that can be deleted.
    #[must_use]
    pub fn superseded_intents(&self) -> Vec<Intent> {
        let stored = self.objects.iter().map(|it| it.name.kind);
        Intent::superseded(&Vec::from_iter(self.intents()), stored)
    }

    /// Returns false if it has never had a base, so that none of its writes was ever restorable.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        (self.objects.iter())
            .any(|it| !matches!(it.name.kind, Kind::Changes { .. } | Kind::Users(_)))
    }

    /// Returns true for a time that only a wrong clock explains.
    #[must_use]
    pub fn is_ahead(&self, time: Timestamp) -> bool {
        time.duration_since(self.now) > CLOCK_TOLERANCE
    }

    /// Returns the newest revision that had arrived by a time, as far as the names show it.
    #[must_use]
    pub fn revision_by(&self, time: Timestamp) -> i64 {
        let earlier = self.data().filter(|(_, it)| it.name.time <= time);
        earlier.map(|(revision, _)| revision).max().unwrap_or(0)
    }

    /// Returns the lowest revision of its bases and changes; 0 if there is none.
    #[must_use]
    pub fn lowest_revision(&self) -> i64 {
        self.data().map(|(revision, _)| revision).min().unwrap_or(0)
    }

    /// Returns a copy for long reads, during which the points may expire.
    #[must_use]
    pub fn without_points(&self) -> Self {
        let mut copy = self.clone();
        copy.objects
            .retain(|it| !matches!(it.name.kind, Kind::Point { .. }));
        copy
    }

    /// Returns the bases and the changes, each with its newest revision.
    pub fn data(&self) -> impl Iterator<Item = (i64, Object)> {
        self.bases()
            .chain(self.changes().map(|(_, last, object)| (last, object)))
    }

    /// Returns what can be restored, oldest first.
    #[must_use]
    pub fn spans(&self) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        for (_, chain) in self.chains() {
            match spans.last_mut() {
                Some(span) if chain.first_revision <= span.last_revision => {
                    span.last_revision = span.last_revision.max(chain.last_revision);
                    span.from = span.from.min(chain.from);
                    span.until = std::cmp::max_by_key(span.until, chain.until, |it| {
                        (!self.is_ahead(*it), *it)
                    });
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
        let times = self.verifications().map(|(.., name)| name.time);
        times.filter(|time| !self.is_ahead(*time)).max()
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
    #[must_use]
    pub fn chains(&self) -> Vec<(Object, Span)> {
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
            let from = self.time_of_base(revision, base);
            let until = from.max(end.1).max(point);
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
            if next.first_revision <= chain.last_revision && !self.is_ahead(next.from) {
                chain.until = chain.until.max(next.from);
            }
        }
        chains
    }

    /// Returns the newest base from which a moment can be reached.
    #[must_use]
    pub fn base_for(&self, moment: Moment) -> Option<Object> {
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
    #[must_use]
    pub fn changes_after(&self, mut revision: i64, moment: Moment) -> Vec<Object> {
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

    /// Adds an object, unless its name is known.
    pub fn insert(&mut self, object: Object) {
        if let Err(at) = self
            .objects
            .binary_search_by_key(&object.name, |it| it.name)
        {
            self.objects.insert(at, object);
        }
    }

    /// Returns true if an object has this name.
    #[must_use]
    pub fn contains(&self, name: Name) -> bool {
        self.objects
            .binary_search_by_key(&name, |object| object.name)
            .is_ok()
    }

    /// Returns the bases with their revisions, lowest first.
    pub fn bases(&self) -> impl Iterator<Item = (i64, Object)> {
        self.objects
            .iter()
            .filter_map(|object| match object.name.kind {
                Kind::Base { revision } => Some((revision, *object)),
                _ => None,
            })
    }

    /// Returns the changes with their first and last revisions.
    pub fn changes(&self) -> impl Iterator<Item = (i64, i64, Object)> {
        self.objects
            .iter()
            .filter_map(|object| match object.name.kind {
                Kind::Changes { first, last } => Some((first, last, *object)),
                _ => None,
            })
    }

    /// Returns the points with their revisions, but none from the future.
    pub fn points(&self) -> impl Iterator<Item = (i64, Name)> {
        self.objects
            .iter()
            .filter_map(|object| match object.name.kind {
                Kind::Point { revision } if !self.is_ahead(object.name.time) => {
                    Some((revision, object.name))
                }
                _ => None,
            })
    }

    /// Returns the stored states of users, oldest first.
    pub fn users(&self) -> impl Iterator<Item = Name> {
        self.objects
            .iter()
            .map(|it| it.name)
            .filter(|name| matches!(name.kind, Kind::Users(_)))
    }

    /// Returns the stamp of the newest stored users.
    #[must_use]
    pub fn newest_stamp(&self) -> Option<AuthStamp> {
        self.objects.iter().rev().find_map(|it| match it.name.kind {
            Kind::Users(stamp) => Some(stamp),
            _ => None,
        })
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
        verifications.any(|(of, _, name)| {
            base.kind == Kind::Base { revision: of }
                && name.time >= base.time
                && self.is_ahead(name.time) == self.is_ahead(base.time)
        })
    }

    /// Returns a time after all writes in a base. If the changes before it have a later time than its name, a clock
    /// has gone back, and the store's time is the better one.
    fn time_of_base(&self, revision: i64, base: Object) -> Timestamp {
        let is_later = |(before, it): (i64, Object)| {
            before < revision && it.name.time.duration_since(base.name.time) > CLOCK_TOLERANCE
        };
        let is_stored_later = base.stored_at.duration_since(base.name.time) > CLOCK_TOLERANCE;
        if is_stored_later && self.data().any(is_later) {
            base.stored_at
        } else {
            base.name.time
        }
    }

    /// Returns the ranges that the changes cover without a gap.
    fn runs(&self) -> Vec<Span> {
        let mut runs: Vec<Span> = Vec::new();
        for (first_revision, last_revision, object) in self.changes() {
            let time = Some(object.name.time)
                .filter(|it| !self.is_ahead(*it))
                .unwrap_or(Timestamp::MIN);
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
        let owner = self
            .owner()
            .map_or(String::new(), |owner| format!(" of {owner}"));
        f.write_str(
            &Vec::from_iter(lines.map(|line| format!("  {}{owner}: {line}", self.id))).join("\n"),
        )
    }
}
