//! Finds the gets of a transaction that repeat an earlier one.

use std::collections::HashMap;
use std::hash::Hash;

/// Returns for each item the position of the first one that equals it.
pub(super) fn first_positions<T: Hash + Eq>(items: &[T]) -> impl Iterator<Item = usize> {
    let mut first = HashMap::with_capacity(items.len());
    (items.iter().enumerate()).map(move |(at, item)| *first.entry(item).or_insert(at))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::hash::Hasher;

    use super::*;

    struct Counted<'a>(usize, &'a Cell<usize>);

    impl PartialEq for Counted<'_> {
        fn eq(&self, other: &Self) -> bool {
            self.1.set(self.1.get() + 1);
            self.0 == other.0
        }
    }

    impl Eq for Counted<'_> {}

    impl Hash for Counted<'_> {
        fn hash<H: Hasher>(&self, state: &mut H) {
            self.0.hash(state);
        }
    }

    #[test]
    fn each_get_is_compared_with_about_one_other() {
        let comparisons = Cell::new(0);
        let items = Vec::from_iter((0..2_000).map(|at| Counted(at % 1_000, &comparisons)));
        assert!(first_positions(&items).eq((0..1_000).chain(0..1_000)));
        assert!(comparisons.get() < items.len(), "{comparisons:?}");
    }
}
