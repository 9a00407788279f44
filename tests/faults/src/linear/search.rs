//! Searches a valid order of one key's steps.
//!
//! The search is depth-first. The next step can only be one that began before the first end among
//! the steps not yet ordered. A configuration is the set of ordered steps with the resulting value.
//! No configuration is tried twice, even if it is reached on another path. The set is stored as a
//! number of leading steps (sorted by their beginnings) that are all in it, plus the few later
//! ones. So it stays small, however long the history is.
//!
//! Values are unique and never return. So a value must not be replaced before all steps that read
//! it are ordered. This rule ends most wrong paths immediately, especially those that order an
//! unanswered write too early.
//!
//! A read changes nothing, so one that may come next is ordered at once. Otherwise the search would
//! try every subset of simultaneous reads when it turns back.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::{Duration, Instant};

use super::error::Violation;
use super::register::{Effect, Step, Value};

/// Number of configurations between two checks of the time limit.
const CONFIGURATIONS_PER_CHECK: usize = 1024;

/// A set of ordered steps with the resulting state of the register.
///
/// Invariants:
/// - every index in `ahead` is greater than `behind`
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct Configuration {
    /// All steps before this index are ordered. The step at this index isn't.
    behind: usize,
    /// Indices of the ordered steps after `behind`.
    ahead: BTreeSet<usize>,
    value: Value,
    /// Number of steps that read the current value and aren't ordered yet.
    pending_readers: usize,
    /// Revision of the last write with a known revision. Later writes must have greater ones.
    written_at: i64,
}

/// Number of steps that read each value.
type ReaderCounts = BTreeMap<Value, usize>;

impl Configuration {
    fn len(&self) -> usize {
        self.behind + self.ahead.len()
    }

    /// Returns the indices of the steps that may come next.
    fn candidates(&self, steps: &[Step<'_>]) -> Vec<usize> {
        let mut first_end = Duration::MAX;
        let mut candidates = Vec::new();
        for (index, step) in steps.iter().enumerate().skip(self.behind) {
            if step.invoked > first_end {
                break;
            }
            if !self.ahead.contains(&index) {
                first_end = first_end.min(step.returned);
                candidates.push(index);
            }
        }
        candidates
    }

    /// Appends a step. Returns `None` if the step's answer would be wrong.
    fn with(&self, index: usize, steps: &[Step<'_>], readers: &ReaderCounts) -> Option<Self> {
        let step = &steps[index];
        let (is_right, pending_readers, written) = match step.effect {
            Effect::Read(seen) => (
                seen == self.value,
                self.pending_readers.checked_sub(1),
                None,
            ),
            Effect::Differ(demanded, seen) => (
                seen == self.value && demanded != self.value,
                self.pending_readers.checked_sub(1),
                None,
            ),
            Effect::Swap(demanded, value) => (
                demanded == self.value,
                self.pending_readers.checked_sub(1),
                Some(value),
            ),
            Effect::Write(value) => (true, Some(self.pending_readers), Some(value)),
        };
        let pending_readers = pending_readers
            .filter(|pending_readers| is_right && (written.is_none() || *pending_readers == 0))?;
        let (value, pending_readers) = match written {
            None => (self.value, pending_readers),
            Some(_) => (written, readers.get(&written).copied().unwrap_or_default()),
        };
        let written_at = match step.written_at {
            Some(revision) if revision <= self.written_at => return None,
            Some(revision) => revision,
            None => self.written_at,
        };
        let mut next = Self {
            behind: self.behind,
            ahead: self.ahead.clone(),
            value,
            pending_readers,
            written_at,
        };
        next.ahead.insert(index);
        while next.ahead.remove(&next.behind) {
            next.behind += 1;
        }
        Some(next)
    }
}

/// Searches a valid order of the steps, which must be sorted by their beginnings.
pub(super) fn check(key: &str, steps: &[Step<'_>], limit: Duration) -> Result<(), Violation> {
    let began = Instant::now();
    let mut readers = ReaderCounts::new();
    for step in steps {
        if let Some(value) = step.effect.sees() {
            *readers.entry(value).or_default() += 1;
        }
    }
    let first = Configuration {
        behind: 0,
        ahead: BTreeSet::new(),
        value: None,
        pending_readers: readers.get(&None).copied().unwrap_or_default(),
        written_at: 0,
    };
    let mut best = first.clone();
    let mut tried = HashSet::from([first.clone()]);
    let mut open = vec![first];
    let mut tried_count = 0;
    while let Some(configuration) = open.pop() {
        if configuration.len() == steps.len() {
            return Ok(());
        }
        tried_count += 1;
        if tried_count % CONFIGURATIONS_PER_CHECK == 0 && began.elapsed() > limit {
            return Err(Violation::Undecided {
                key: key.to_owned(),
                operations: steps.len(),
                limit,
            });
        }
        let mut candidates = configuration.candidates(steps);
        // The candidate that is pushed last is tried first. Choose the one that ended first,
        // because it most likely took effect first.
        candidates.sort_by_key(|index| std::cmp::Reverse(steps[*index].returned));
        let with = |index: &usize| configuration.with(*index, steps, &readers);
        let read = (candidates.iter())
            .filter(|index| steps[**index].effect.writes().is_none())
            .find_map(with);
        let successors = match read {
            Some(read) => vec![read],
            None => candidates.iter().filter_map(with).collect(),
        };
        for next in successors {
            if tried.insert(next.clone()) {
                if next.len() > best.len() {
                    best = next.clone();
                }
                open.push(next);
            }
        }
    }
    Err(not_linearizable(key, &best, steps))
}

/// Describes why the longest order found can't be continued.
fn not_linearizable(key: &str, best: &Configuration, steps: &[Step<'_>]) -> Violation {
    let describe = |index: usize| steps[index].operation.to_string();
    let next = best.candidates(steps);
    let readers = (best.behind..steps.len())
        .filter(|index| !best.ahead.contains(index) && !next.contains(index))
        .filter(|index| steps[*index].effect.sees() == Some(best.value));
    Violation::NotLinearizable {
        key: key.to_owned(),
        explained: (best.len(), steps.len()),
        value: best
            .value
            .map_or("absent".to_owned(), |value| value.to_string()),
        readers: readers.map(describe).collect(),
        next: next.into_iter().map(describe).collect(),
    }
}
