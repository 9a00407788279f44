//! The values of the last few windows.

use std::collections::{BTreeMap, VecDeque};

use crate::observation::MemberId;

/// At most `N` values, the newest first.
#[derive(Debug, Clone)]
pub(crate) struct Recent<T, const N: usize>(VecDeque<T>);

impl<T, const N: usize> Default for Recent<T, N> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T: Copy, const N: usize> Recent<T, N> {
    pub(crate) fn add(&mut self, value: T) {
        self.0.truncate(N - 1);
        self.0.push_front(value);
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = T> + Clone {
        self.0.iter().copied()
    }
}

/// Returns the median; of an even number of values, the lower middle one.
pub(crate) fn middle(values: impl Iterator<Item = u64>) -> Option<u64> {
    let mut values = Vec::from_iter(values);
    values.sort_unstable();
    Some(values[values.len().checked_sub(1)? / 2])
}

/// Returns for how many windows in a row something has held for a member.
pub(crate) fn count_run(
    runs: &mut BTreeMap<MemberId, usize>,
    member: MemberId,
    holds: bool,
) -> usize {
    let before = runs.remove(&member).unwrap_or(0);
    match holds {
        true => *runs.entry(member).or_insert(before + 1),
        false => 0,
    }
}
