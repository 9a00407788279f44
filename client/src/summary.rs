//! Condenses any number of changes into a few periods, and finds the mass deletes among them.

use std::collections::HashSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use crate::change::{Change, ChangeKind, is_namespace_or_crd};

/// A mass delete removes at least so many keys.
const MASS_KEYS: u64 = 10;
/// A longer pause ends a series of deletes. Kubernetes gives a pod 30 s to stop.
const PAUSE_MS_MAX: i64 = 60_000;
/// Similar changes within this time form one period, even if there is room for more.
const BURST_MS: i64 = 5_000;
/// So many puts between two deletes end a series, unless the series is long.
const PUTS_BETWEEN_MAX: u64 = 20;
/// While a Kubernetes object is terminating, a series outlasts so many more puts and new keys.
const TERMINATING_SLACK: (u64, u64) = (1_000, 100);
/// Enough for the deletes of a series that is no mass delete, and for the puts between them.
const PARTS_MAX: usize = 20;
/// Other programs also have keys below `namespaces/`, so a guess needs the default prefix of kube-apiserver.
const REGISTRY: &[u8] = b"/registry/";
const TRACKED_KEYS_MAX: usize = 16_384;
const PREFIX_BYTES_MAX: usize = 256;

/// The changes of consecutive revisions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Period {
    /// The revision of the first change.
    pub first_revision: i64,
    /// The revision of the last change.
    pub last_revision: i64,
    /// The time of the first change, if it is known.
    pub from_unix_ms: Option<i64>,
    /// The time of the last change, if it is known.
    pub until_unix_ms: Option<i64>,
    /// The number of puts of new keys.
    pub created: u64,
    /// The number of puts of existing keys.
    pub updated: u64,
    /// The number of deleted keys.
    pub deleted: u64,
    /// The start that all changed keys share, up to 256 bytes.
    pub common_prefix: Vec<u8>,
    /// Ten or more keys were deleted in close succession, and were not replaced by new ones, or a Kubernetes namespace
    /// or CRD was deleted.
    pub is_mass_delete: bool,
    /// Keys were written and then deleted within a mass delete, so a rewind does not bring back their last values.
    pub has_lost_puts: bool,
}

/// Takes changes in the order of their revisions. Its memory does not depend on their number.
#[derive(Clone, Debug)]
pub struct Summary {
    periods: Vec<Period>,
    periods_max: usize,
    mass_deletes_max: usize,
    /// Periods have been merged up to this number of revisions.
    width: i64,
    step: Option<Step>,
    series: Option<Series>,
    teardown: Option<Teardown>,
}

/// The revision whose changes are arriving.
#[derive(Clone, Debug)]
struct Step {
    period: Period,
    /// The kinds of its first changes, with the hashes of their keys.
    keys: Vec<(ChangeKind, u64)>,
    /// The hash of the key, if the revision updates a terminating namespace or CRD.
    namespace: Option<u64>,
    /// The same for any other update of a namespace or CRD. An encrypted value may hide a `deletionTimestamp`.
    suspect: Option<u64>,
}

/// The changes since an update of a namespace or CRD. If that object is deleted next, the update began its deletion.
#[derive(Clone, Debug, Default)]
struct Teardown {
    /// All periods before the update.
    before: Vec<Period>,
    period: Option<Period>,
    /// The hashes of the updated namespaces and CRDs that still exist, and the number of their updates.
    suspects: HashSet<u64>,
    updates: u64,
}

/// Deletes that follow each other closely.
#[derive(Clone, Debug, Default)]
struct Series {
    /// It ends with the latest delete.
    period: Option<Period>,
    /// The puts since then.
    tail: Option<Period>,
    /// The beginning of `period`, with each revision that deletes keys as a part of its own.
    parts: Vec<Period>,
    /// Each of its revisions is a mass delete by itself.
    is_bulk: bool,
    /// The number of new keys, without the Events that Kubernetes creates for terminating objects.
    replacements: u64,
    terminating: HashSet<u64>,
    written: HashSet<u64>,
    /// The hash of the key of its first terminating namespace or CRD.
    namespace: Option<u64>,
}

impl Summary {
    /// At most a third of the periods are mass deletes. If there are more, the newest and the largest ones are
    /// marked. Within that limit, a revision that deletes several keys also gets a period of its own.
    pub fn new(periods_max: usize) -> Self {
        Self {
            periods: Vec::new(),
            periods_max: periods_max.max(3),
            mass_deletes_max: periods_max.max(3) / 3,
            width: 0,
            step: None,
            series: None,
            teardown: None,
        }
    }

    /// Allows more mass deletes, and the additional periods that they need.
    #[must_use]
    pub fn with_mass_deletes(self, mass_deletes_max: usize) -> Self {
        Self {
            mass_deletes_max,
            ..self
        }
    }

    /// Adds the next change.
    pub fn add(&mut self, change: &Change) {
        let period = Period::of(change);
        let key = (
            change.kind,
            BuildHasherDefault::<DefaultHasher>::new().hash_one(&change.key),
        );
        match &mut self.step {
            Some(step) if step.period.last_revision == change.revision => {
                step.period.extend(&period);
                if step.keys.len() < TRACKED_KEYS_MAX {
                    step.keys.push(key);
                }
            }
            Some(_) | None => {
                self.end_step();
                let has_kind = |kind| change.kind == kind && is_namespace_or_crd(&change.key);
                let is_suspect = has_kind(ChangeKind::Updated) && change.key.starts_with(REGISTRY);
                self.step = Some(Step {
                    period,
                    keys: vec![key],
                    namespace: has_kind(ChangeKind::Terminating).then_some(key.1),
                    suspect: is_suspect.then_some(key.1),
                });
            }
        }
    }

    /// Returns the periods, oldest first. Each change is counted in exactly one.
    pub fn finish(mut self) -> Vec<Period> {
        self.end_step();
        self.end_series();
        for period in &mut self.periods {
            period.is_mass_delete &= !period.is_small();
        }
        self.periods
    }

    fn end_step(&mut self) {
        let Some(step) = self.step.take() else { return };
        if self.ends_teardown(&step) {
            return;
        }
        if self
            .series
            .as_ref()
            .is_some_and(|it| !it.continues_with(&step))
        {
            self.end_series();
        }
        if self.series.is_some() || step.deletes() {
            self.series.get_or_insert_default().add(step);
        } else {
            self.push(step.period);
        }
    }

    /// Returns true if the step deletes a suspect. All changes since its update then become one mass delete.
    fn ends_teardown(&mut self, step: &Step) -> bool {
        self.teardown
            .take_if(|it| it.suspects.is_empty() || !it.continues_with(step));
        if self.teardown.is_none() && step.suspect.is_some() {
            let mut before = self.clone();
            before.end_series();
            self.teardown = Some(Teardown {
                before: before.periods,
                ..Teardown::default()
            });
        }
        let Some(teardown) = &mut self.teardown else {
            return false;
        };
        teardown.suspects.extend(step.suspect);
        teardown.updates += u64::from(step.suspect.is_some());
        let mut period = step.period.clone().after(teardown.period.take());
        teardown.period = Some(period.clone());
        // The API server deletes one key in each revision.
        let is_deleted = match step.keys[..] {
            [(ChangeKind::Deleted, key)] => teardown.suspects.remove(&key),
            _ => false,
        };
        if is_deleted {
            self.periods.clone_from(&teardown.before);
            (self.series, period.is_mass_delete) = (None, true);
            self.push(period);
        }
        is_deleted
    }

    fn end_series(&mut self) {
        let Series {
            period,
            tail,
            mut parts,
            ..
        } = self.series.take().unwrap_or_default();
        // The mark keeps a part from being merged, and `finish` removes it.
        for part in &mut parts {
            part.is_mass_delete = part.is_small() && part.deleted > 1;
        }
        let is_split = |whole: &Period| {
            let end = parts.last().map(|it| it.last_revision);
            !whole.is_mass_delete
                && end == Some(whole.last_revision)
                && parts.iter().any(|it| it.is_mass_delete)
        };
        if !period.as_ref().is_some_and(is_split) {
            parts = Vec::from_iter(period);
        }
        for period in parts.into_iter().chain(tail) {
            self.push(period);
        }
    }

    fn push(&mut self, period: Period) {
        let periods = &mut self.periods;
        if let Some(last) = periods.last_mut()
            && last
                .width_with(&period)
                .is_some_and(|it| it <= self.width || last.resembles(&period))
        {
            last.extend(&period);
            return;
        }
        periods.push(period);
        let mut marks = periods.iter().filter(|it| it.is_mass_delete).count();
        // The user most likely looks for the newest mass delete.
        let newest = periods.len() - 1;
        let others = (periods.iter_mut().enumerate())
            .filter(|(at, it)| it.is_mass_delete && (*at != newest || it.is_small()));
        if let Some((_, smallest)) = others.min_by_key(|(_, it)| (!it.is_small(), it.deleted))
            && (marks > self.mass_deletes_max
                || (smallest.is_small() && marks > self.periods_max / 3))
        {
            smallest.is_mass_delete = false;
            marks -= 1;
        }
        let widths = (1..periods.len())
            .filter_map(|at| Some((periods[at - 1].width_with(&periods[at])?, at)));
        if periods.len() > self.periods_max.max(2 * marks + 1)
            && let Some((width, at)) = widths.min()
        {
            let later = periods.remove(at);
            periods[at - 1].extend(&later);
            self.width = width;
        }
    }
}

impl Teardown {
    fn continues_with(&self, step: &Step) -> bool {
        // Kubernetes deletes the first objects within seconds, and before it updates a namespace again.
        let is_stale = |period: &Period| {
            let times = period.from_unix_ms.zip(step.period.from_unix_ms);
            let is_repeated = step.suspect.is_some() && period.updated > self.updates;
            period.deleted == 0 && (is_repeated || times.is_some_and(|(a, b)| b - a > PAUSE_MS_MAX))
        };
        // Readable values need no guess, and a terminating namespace or CRD admits no new objects.
        step.namespace.is_none()
            && step.count(ChangeKind::Created) == 0
            && !self.period.as_ref().is_some_and(is_stale)
    }
}

impl Step {
    fn count(&self, kind: ChangeKind) -> u64 {
        self.keys.iter().filter(|it| it.0 == kind).count() as u64
    }

    fn deletes(&self) -> bool {
        self.period.deleted > 0 || self.count(ChangeKind::Terminating) > 0
    }

    fn is_bulk(&self) -> bool {
        self.period.deleted >= MASS_KEYS
    }
}

impl Series {
    fn continues_with(&self, step: &Step) -> bool {
        let Some(period) = &self.period else {
            return true;
        };
        let pause_ms = period
            .until_unix_ms
            .zip(step.period.from_unix_ms)
            .map_or(0, |(a, b)| b - a);
        if self.is_bulk {
            return step.is_bulk() && pause_ms <= BURST_MS;
        }
        let begins_namespace = step
            .namespace
            .is_some_and(|it| !self.terminating.contains(&it));
        // A rewind to the start of this series would miss the objects that were created during it.
        if begins_namespace && self.namespace.is_none() && self.replacements > 0 {
            return false;
        }
        // Finalizers and grace periods can hold a namespace for any time.
        let is_held = self.awaits_namespace() && !begins_namespace && !step.is_bulk();
        let (more_puts, more_keys) = match self.terminating.is_empty() {
            true if step.is_bulk() => return false,
            true => (0, 0),
            false => TERMINATING_SLACK,
        };
        let puts = self.tail.as_ref().map_or(0, |it| it.created + it.updated);
        (pause_ms <= PAUSE_MS_MAX || is_held)
            && puts < PUTS_BETWEEN_MAX.max(period.deleted) + more_puts
            && self.replacements + self.replacements_in(step) <= period.deleted / 2 + more_keys
    }

    fn awaits_namespace(&self) -> bool {
        self.namespace
            .is_some_and(|it| self.terminating.contains(&it))
    }

    fn replacements_in(&self, step: &Step) -> u64 {
        match self.terminating.is_empty() {
            true => step.period.created,
            false => step.count(ChangeKind::Created),
        }
    }

    fn add(&mut self, mut step: Step) {
        self.is_bulk |= self.period.is_none() && step.is_bulk();
        self.replacements += self.replacements_in(&step);
        self.namespace = self.namespace.or(step.namespace);
        for &(kind, key) in &step.keys {
            let keys = match kind {
                ChangeKind::Deleted => {
                    self.terminating.remove(&key);
                    step.period.has_lost_puts |= self.written.remove(&key);
                    continue;
                }
                ChangeKind::Leased => continue,
                // Controllers react to the deletion, and a later revision would have a terminating namespace.
                ChangeKind::Created | ChangeKind::Updated if self.awaits_namespace() => continue,
                ChangeKind::Terminating => &mut self.terminating,
                ChangeKind::Created | ChangeKind::Updated => &mut self.written,
            };
            if keys.len() < TRACKED_KEYS_MAX {
                keys.insert(key);
            }
        }
        let deletes = step.deletes();
        if deletes && self.parts.len() < PARTS_MAX {
            self.parts.extend(self.tail.clone());
            self.parts.push(step.period.clone());
        }
        let tail = step.period.after(self.tail.take());
        if deletes {
            let mut period = tail.after(self.period.take());
            period.is_mass_delete = period.deleted >= MASS_KEYS.max(2 * self.replacements)
                || (self.namespace.is_some() && !self.awaits_namespace());
            self.period = Some(period);
        } else {
            self.tail = Some(tail);
        }
    }
}

impl Period {
    /// Returns the revision just before this period, to which a rewind undoes it.
    pub fn rewind_revision(&self) -> i64 {
        self.first_revision - 1
    }

    /// Returns true for one revision that deletes too few keys to be a mass delete.
    fn is_small(&self) -> bool {
        self.first_revision == self.last_revision && self.deleted < MASS_KEYS
    }

    fn of(change: &Change) -> Self {
        let (created, updated, deleted) = match change.kind {
            ChangeKind::Created | ChangeKind::Leased => (1, 0, 0),
            ChangeKind::Updated | ChangeKind::Terminating => (0, 1, 0),
            ChangeKind::Deleted => (0, 0, 1),
        };
        Self {
            first_revision: change.revision,
            last_revision: change.revision,
            from_unix_ms: change.unix_ms,
            until_unix_ms: change.unix_ms,
            created,
            updated,
            deleted,
            common_prefix: change.key[..change.key.len().min(PREFIX_BYTES_MAX)].to_vec(),
            ..Self::default()
        }
    }

    fn extend(&mut self, later: &Self) {
        (self.last_revision, self.until_unix_ms) = (later.last_revision, later.until_unix_ms);
        self.created += later.created;
        self.updated += later.updated;
        self.deleted += later.deleted;
        self.has_lost_puts |= later.has_lost_puts;
        let pairs = self.common_prefix.iter().zip(&later.common_prefix);
        let shared = pairs.take_while(|(a, b)| a == b).count();
        self.common_prefix.truncate(shared);
    }

    fn after(self, earlier: Option<Self>) -> Self {
        let Some(mut period) = earlier else {
            return self;
        };
        period.extend(&self);
        period
    }

    /// Returns `None` if the periods must stay apart.
    fn width_with(&self, later: &Self) -> Option<i64> {
        (!self.is_mass_delete && !later.is_mass_delete)
            .then_some(later.last_revision - self.first_revision)
    }

    fn resembles(&self, later: &Self) -> bool {
        let kinds = |it: &Self| [it.created, it.updated, it.deleted].map(|count| count > 0);
        let is_close = match self.from_unix_ms.zip(later.until_unix_ms) {
            Some((from, until)) => until - from <= BURST_MS,
            None => later.first_revision == self.last_revision + 1,
        };
        is_close && kinds(self) == kinds(later)
    }
}
