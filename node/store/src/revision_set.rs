//! A set of revisions that takes two to three bytes for each, so that a hash or a snapshot fits beside a full index.

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::record::Revision;

/// A block of this size is sorted and split. It exceeds the size of one revision.
const BLOCK_BYTES_MAX: usize = if cfg!(test) { 32 } else { 1_000 };
const GROWTH_BYTES: usize = 128;
const ENCODED_BYTES_MAX: usize = 16;
const ZERO: Revision = Revision { main: 0, sub: 0 };

/// Each block has the revisions from its key up to the next block's key, and at least one.
#[derive(Debug, Default)]
pub(crate) struct RevisionSet {
    blocks: BTreeMap<Revision, Block>,
}

/// A position in a [`RevisionSet`], which moves in ascending order.
#[derive(Default)]
pub(crate) struct RevisionCursor {
    block: Option<Revision>,
    /// The rest of that block, in descending order.
    rest: Vec<Revision>,
}

/// Revisions in any order. Each is stored as three times its difference from the previous one, plus:
///
/// - 0 if the difference is that of `sub`, and `main` is the same
/// - 1 if it is that of `main`, and `sub` is 0
/// - 2 if it is that of `main`, and `sub` follows
#[derive(Debug)]
struct Block {
    encoded: Vec<u8>,
    last: Revision,
}

impl RevisionSet {
    /// Adds a revision that isn't in the set yet.
    pub(crate) fn insert(&mut self, revision: Revision) {
        let Some((_, block)) = self.blocks.range_mut(..=revision).next_back() else {
            self.blocks.insert(ZERO, Block::new(&[revision]));
            return;
        };
        block.push(revision);
        if block.encoded.len() >= BLOCK_BYTES_MAX {
            let all = block.sorted();
            let (lower, upper) = all.split_at(all.len() / 2);
            *block = Block::new(lower);
            self.blocks.insert(upper[0], Block::new(upper));
        }
    }
}

impl RevisionCursor {
    pub(crate) fn peek(&mut self, set: &RevisionSet) -> Option<Revision> {
        if self.rest.is_empty() {
            let after = self.block.map_or(Bound::Unbounded, Bound::Excluded);
            let (key, block) = set.blocks.range((after, Bound::Unbounded)).next()?;
            (self.block, self.rest) = (Some(*key), block.sorted());
            self.rest.reverse();
        }
        self.rest.last().copied()
    }

    /// Moves on and returns true if `revision` is the next one.
    pub(crate) fn take(&mut self, set: &RevisionSet, revision: Revision) -> bool {
        self.peek(set) == Some(revision) && self.rest.pop().is_some()
    }
}

impl Block {
    fn new(revisions: &[Revision]) -> Self {
        let (encoded, last) = (Vec::new(), ZERO);
        let mut block = Self { encoded, last };
        for revision in revisions {
            block.push(*revision);
        }
        block
    }

    fn push(&mut self, revision: Revision) {
        let out = &mut self.encoded;
        if out.capacity() - out.len() < ENCODED_BYTES_MAX {
            out.reserve_exact(out.capacity() - out.len() + GROWTH_BYTES);
        }
        let last = std::mem::replace(&mut self.last, revision);
        let written = match (i128::from(revision.main - last.main), revision.sub) {
            (0, sub) => postcard::to_extend(&(3 * (i128::from(sub) - i128::from(last.sub))), out),
            (delta, 0) => postcard::to_extend(&(3 * delta + 1), out),
            (delta, sub) => postcard::to_extend(&(3 * delta + 2, sub), out),
        };
        written.expect("numbers always encode");
    }

    fn sorted(&self) -> Vec<Revision> {
        let (mut all, mut at, mut rest) = (Vec::new(), ZERO, &self.encoded[..]);
        while !rest.is_empty() {
            let number: i128;
            (number, rest) = postcard::take_from_bytes(rest).expect("`push` has encoded it");
            let delta = number.div_euclid(3) as i64;
            match number.rem_euclid(3) {
                0 => at.sub = at.sub.wrapping_add_signed(delta as i32),
                1 => (at.main, at.sub) = (at.main + delta, 0),
                _ => {
                    at.main += delta;
                    (at.sub, rest) = postcard::take_from_bytes(rest).expect("`sub` follows");
                }
            }
            all.push(at);
        }
        all.sort_unstable();
        all
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn revisions_of_any_size_come_back_in_order() {
        let mut random = fastrand::Rng::with_seed(1);
        let (mut set, mut expected) = (RevisionSet::default(), BTreeSet::new());
        for _ in 0..10_000 {
            let revision = Revision {
                main: random.i64(0..) >> random.u32(..64),
                sub: random.u32(..) >> random.u32(..32),
            };
            if expected.insert(revision) {
                set.insert(revision);
            }
        }
        let mut cursor = RevisionCursor::default();
        for revision in expected {
            assert!(cursor.take(&set, revision) && !cursor.take(&set, revision));
        }
        assert_eq!(cursor.peek(&set), None);
    }
}
