//! The watchers of one range.

use std::collections::BTreeSet;

/// A sorted set. Most ranges have a single watcher, which needs no allocation.
#[derive(Debug, Default)]
pub(crate) enum IdSet<T> {
    #[default]
    Empty,
    One(T),
    /// At least two. The box keeps the entries of all other ranges small.
    #[allow(clippy::box_collection)]
    Many(Box<BTreeSet<T>>),
}

impl<T: Ord + Copy> IdSet<T> {
    /// Adds an ID that the set doesn't have.
    pub(crate) fn insert(&mut self, id: T) {
        match self {
            Self::Empty => *self = Self::One(id),
            Self::One(first) => *self = Self::Many(Box::new(BTreeSet::from([*first, id]))),
            Self::Many(all) => _ = all.insert(id),
        }
    }

    pub(crate) fn remove(&mut self, id: T) {
        match self {
            Self::One(only) if *only == id => *self = Self::Empty,
            Self::Empty | Self::One(_) => {}
            Self::Many(all) => {
                all.remove(&id);
                if let (1, Some(only)) = (all.len(), all.first()) {
                    *self = Self::One(*only);
                }
            }
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        let (one, many) = match self {
            Self::Empty => (None, None),
            Self::One(only) => (Some(only), None),
            Self::Many(all) => (None, Some(&**all)),
        };
        one.into_iter().chain(many.into_iter().flatten())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adding_or_removing_a_watcher_moves_few_others() {
        let mut set = IdSet::Empty;
        (1..10_000).for_each(|id| set.insert(id));
        let addresses = |set: &IdSet<u32>| {
            Vec::from_iter(set.iter().filter(|id| **id > 1).map(std::ptr::from_ref))
        };
        for change in [
            |set: &mut IdSet<u32>| set.remove(1),
            |set: &mut IdSet<u32>| set.insert(0),
        ] {
            let before = addresses(&set);
            change(&mut set);
            let moved = addresses(&set)
                .into_iter()
                .zip(before)
                .filter(|(a, b)| a != b);
            assert!(moved.count() < 100);
        }
    }
}
