//! Converts a key's operations into steps of a register, which the search then orders. Every step
//! is known to have taken effect, and has an end.
//!
//! Writes without an answer need special treatment. Values are unique, so a read of a value proves
//! that its write took effect before the read was answered. A write without an answer whose value
//! was never read is left out: if it took effect, it can be removed from any valid order without
//! changing an answer. (A failed comparison shows the value, so it counts as a read.)

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::error::Violation;
use super::history::{Action, Answer, Expected, History, Operation};

/// A value of the register. `None` if the key doesn't exist.
pub(super) type Value = Option<u64>;

/// The effect of a step, with its precondition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Effect {
    /// Reads this value.
    Read(Value),
    /// Writes this value.
    Write(u64),
    /// Replaces the first value by the second.
    Swap(Value, u64),
    /// Compares with the first value but reads the second, which is a different one.
    Differ(Value, Value),
}

impl Effect {
    /// Returns the value that the step writes, if any.
    pub(super) fn writes(self) -> Value {
        match self {
            Self::Write(value) | Self::Swap(_, value) => Some(value),
            Self::Read(_) | Self::Differ(..) => None,
        }
    }

    /// Returns the value that the register must have before the step, if the step depends on it.
    pub(super) fn sees(self) -> Option<Value> {
        match self {
            Self::Read(seen) | Self::Differ(_, seen) | Self::Swap(seen, _) => Some(seen),
            Self::Write(_) => None,
        }
    }
}

/// An operation that took effect at some time between `invoked` and `returned`.
#[derive(Clone, Debug)]
pub(super) struct Step<'a> {
    pub(super) invoked: Duration,
    pub(super) returned: Duration,
    pub(super) effect: Effect,
    /// The revision of its write, if an answer showed it.
    pub(super) written_at: Option<i64>,
    pub(super) operation: &'a Operation,
}

impl Operation {
    /// Returns the value and the revision of a write that this operation's answer shows.
    #[must_use]
    pub fn shows(&self) -> Option<(u64, i64)> {
        match (self.answer, self.action) {
            (Answer::Got { seen, .. } | Answer::Differed { seen, .. }, _) => seen,
            (
                Answer::Written { revision },
                Action::Put(value) | Action::CompareAndPut { value, .. },
            ) => Some((value, revision)),
            (Answer::Written { .. }, Action::Get) | (Answer::Unknown, _) => None,
        }
    }

    fn writes(&self) -> Option<u64> {
        match self.action {
            Action::Put(value) | Action::CompareAndPut { value, .. } => Some(value),
            Action::Get => None,
        }
    }
}

/// Everything that the history shows about a key's writes.
struct KnownWrites<'a> {
    writes: BTreeMap<u64, &'a Operation>,
    revisions: BTreeMap<u64, i64>,
    values: BTreeMap<i64, u64>,
}

impl KnownWrites<'_> {
    /// Returns the value that a comparison expects. `None` if it expects a revision whose write
    /// isn't known, so that no value of the history matches.
    fn expected_value(&self, expected: Expected) -> Option<Value> {
        match expected {
            Expected::Value(value) => Some(Some(value)),
            Expected::ModRevision(0) => Some(None),
            Expected::ModRevision(revision) => self.values.get(&revision).copied().map(Some),
        }
    }
}

/// Returns the steps of a key, sorted by the time of their requests.
pub(super) fn steps<'a>(history: &'a History, key: &str) -> Result<Vec<Step<'a>>, Violation> {
    let operations = history.operations.iter().filter(|one| one.key == key);
    let operations: Vec<&Operation> = operations.collect();
    let known = KnownWrites {
        writes: (operations.iter())
            .filter_map(|one| Some((one.writes()?, *one)))
            .collect(),
        revisions: operations.iter().filter_map(|one| one.shows()).collect(),
        values: (operations.iter())
            .filter_map(|one| one.shows())
            .map(|(value, revision)| (revision, value))
            .collect(),
    };
    let mut steps = Vec::new();
    for operation in operations {
        let effect = match (operation.answer, operation.action) {
            (Answer::Unknown, _) => continue,
            (Answer::Written { .. }, _) => written(operation, &known)?,
            (Answer::Got { seen, .. }, _) => Effect::Read(seen.map(|(value, _)| value)),
            (Answer::Differed { seen, .. }, Action::CompareAndPut { expected, .. }) => {
                let seen = seen.map(|(value, _)| value);
                // An expected revision without a known value differs from any value.
                let expected_value = known.expected_value(expected);
                expected_value.map_or(Effect::Read(seen), |expected_value| {
                    Effect::Differ(expected_value, seen)
                })
            }
            (Answer::Differed { .. }, Action::Get | Action::Put(_)) => {
                unreachable!("only comparisons can fail")
            }
        };
        steps.push(Step {
            invoked: operation.invoked,
            returned: operation.returned,
            effect,
            written_at: written_at(effect, &known),
            operation,
        });
    }
    add_unanswered_writes(&mut steps, &known)?;
    steps.sort_by_key(|step| step.invoked);
    Ok(steps)
}

fn written(operation: &Operation, known: &KnownWrites<'_>) -> Result<Effect, Violation> {
    match operation.action {
        Action::Put(value) => Ok(Effect::Write(value)),
        Action::CompareAndPut { expected, value } => {
            let expected_value = known.expected_value(expected);
            let expected_value = expected_value.ok_or_else(|| Violation::NeverWritten {
                operation: operation.to_string(),
            })?;
            Ok(Effect::Swap(expected_value, value))
        }
        Action::Get => unreachable!("a get writes nothing"),
    }
}

fn written_at(effect: Effect, known: &KnownWrites<'_>) -> Option<i64> {
    known.revisions.get(&effect.writes()?).copied()
}

/// Adds the unanswered writes whose values were read. An added compare-and-put has itself read a
/// value, whose write may have to be added, too. So this continues until no new writes are found.
fn add_unanswered_writes<'a>(
    steps: &mut Vec<Step<'a>>,
    known: &KnownWrites<'a>,
) -> Result<(), Violation> {
    let mut present: BTreeSet<u64> = steps
        .iter()
        .filter_map(|step| step.effect.writes())
        .collect();
    let mut position = 0;
    while position < steps.len() {
        let reader = steps[position].clone();
        position += 1;
        let Some(value) = reader.effect.sees().flatten() else {
            continue;
        };
        let Some(&write) = known.writes.get(&value) else {
            return Err(Violation::NeverWritten {
                operation: reader.operation.to_string(),
            });
        };
        if write.invoked >= reader.returned {
            return Err(Violation::BeforeItsWrite {
                operation: reader.operation.to_string(),
            });
        }
        if present.insert(value) {
            let effect = written(write, known)?;
            steps.push(Step {
                invoked: write.invoked,
                returned: Duration::MAX,
                effect,
                written_at: written_at(effect, known),
                operation: write,
            });
        }
    }
    limit_unanswered_writes(steps);
    Ok(())
}

/// Sets the end of unanswered writes: a write took effect before the first operation that read its
/// value was answered.
fn limit_unanswered_writes(steps: &mut [Step<'_>]) {
    let mut open: BTreeMap<u64, usize> = (steps.iter().enumerate())
        .filter(|(_, step)| step.returned == Duration::MAX)
        .filter_map(|(position, step)| Some((step.effect.writes()?, position)))
        .collect();
    // Process the earliest end first: a write that gets its end from it may limit another write.
    let mut ends: BTreeSet<(Duration, usize)> = (steps.iter().enumerate())
        .map(|(position, step)| (step.returned, position))
        .collect();
    while let Some((end, position)) = ends.pop_first() {
        let seen = steps[position].effect.sees().flatten();
        if let Some(write) = seen.and_then(|value| open.remove(&value)) {
            ends.remove(&(steps[write].returned, write));
            steps[write].returned = end;
            ends.insert((end, write));
        }
    }
}
