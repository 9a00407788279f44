//! A map from keys to values that is ordered, and also finds a single key by its hash.
//!
//! A search in a B-tree follows the pointers of some twenty keys, and many of them miss the processor's
//! cache. Nearly all requests name single keys, so the tree is only used for ranges, and when a key is created
//! or deleted.

use std::hash::{BuildHasher, RandomState};
use std::ops::Bound;

use hashbrown::HashTable;

use crate::key::Key;
use crate::key_range::KeyBounds;
use crate::key_sort::sort_by_key;
use crate::key_tree::{Edit, Item, KeyTree, TREE_BYTES_PER_KEY, Walk};
use crate::size_class::allocated_bytes;

/// A hash table copies all its items when it grows, while the store is locked. Each of these has only a
/// small part of the keys.
const TABLE_COUNT: usize = 64;
/// The most entries of a chunk. Chunks are never copied once they are full, and are freed when they are empty.
const CHUNK_LEN: usize = if cfg!(test) { 4 } else { 1024 };
/// A table is halved when it has more buckets than this for each item.
const BUCKETS_PER_ITEM_MAX: usize = 5;
/// An item, its control byte, and what the allocator adds.
const BUCKET_BYTES: usize = 10;
const ALL: KeyBounds<'_> = (Bound::Unbounded, Bound::Unbounded);

/// Nothing that a caller sees depends on the hashes, which differ from member to member.
///
/// Invariants:
/// - `tables` have one item for each entry of `chunks`, and no others. So has `tree`, once it is built
/// - no chunk is empty, and all but the last have [`CHUNK_LEN`] entries
/// - `buckets` is the sum over `tables`
#[derive(Debug)]
pub(crate) struct KeyMap<V> {
    chunks: Vec<Vec<(Key, V)>>,
    tree: Option<KeyTree>,
    tables: Vec<HashTable<(ShortHash, Position)>>,
    buckets: usize,
    /// Has a random seed, because clients choose the keys.
    hasher: RandomState,
}

/// The position of an entry in the chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Position(u32);

impl Position {
    fn new(chunk: usize, at: usize) -> Self {
        Self(u32::try_from(chunk * CHUNK_LEN + at).expect("there are fewer than 2^32 keys"))
    }

    /// Returns the number of the chunk, and the position in it.
    fn split(self) -> (usize, usize) {
        (self.0 as usize / CHUNK_LEN, self.0 as usize % CHUNK_LEN)
    }
}

/// The part of a key's hash that a table stores, so that it can grow without reading the keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ShortHash(u32);

impl ShortHash {
    /// A table uses both the highest and the lowest bits.
    fn widen(self) -> u64 {
        u64::from(self.0) << 32 | u64::from(self.0)
    }
}

impl<V> KeyMap<V> {
    /// Creates a map that has no ranges until [`KeyMap::order`] is called. Sorting all keys at
    /// once is several times as fast as adding each to the tree.
    pub(crate) fn unordered() -> Self {
        Self {
            chunks: Vec::new(),
            tree: None,
            tables: (0..TABLE_COUNT).map(|_| HashTable::new()).collect(),
            buckets: TABLE_COUNT * HashTable::<()>::new().num_buckets(),
            hasher: RandomState::new(),
        }
    }

    /// Builds the tree, which is kept current from now on. No key has changed after `revision`.
    pub(crate) fn order(&mut self, revision: i64, is_live: impl Fn(&V) -> bool) {
        if self.tree.is_some() {
            return;
        }
        let key_at = key_at(&self.chunks);
        let item = |at| Item::new(at, is_live(self.entry(Position(at)).1));
        let items = (0..self.len() as u32).map(item);
        let sorted = sort_by_key(items, |item| &key_at(item.position())[..]);
        self.tree = Some(KeyTree::from_sorted(sorted, revision, &key_at));
    }

    pub(crate) fn len(&self) -> usize {
        let last = self.chunks.last();
        last.map_or(0, |last| (self.chunks.len() - 1) * CHUNK_LEN + last.len())
    }

    /// Returns the memory that the map takes once only `len` of its keys are left. The allocations of the keys and
    /// values themselves don't count.
    pub(crate) fn memory_bytes_with(&self, len: usize) -> u64 {
        let mut buckets = self.buckets;
        while buckets > len * BUCKETS_PER_ITEM_MAX {
            buckets /= 2;
        }
        Self::bytes_of(len, buckets)
    }

    /// Returns the least and the most memory after so many inserts. Tables double when they are 7/8 full, and hardly
    /// any differs from the mean by four standard deviations.
    pub(crate) fn bytes_for(len: usize) -> (u64, u64) {
        let mean = len / TABLE_COUNT;
        let spread = 4 * (mean.isqrt() + 1);
        let buckets = |items: usize| (items * 8 / 7).next_power_of_two() * TABLE_COUNT;
        let fewest = buckets(mean.saturating_sub(spread)).min(len * BUCKETS_PER_ITEM_MAX / 2);
        (
            Self::bytes_of(len, fewest),
            Self::bytes_of(len, buckets(mean + spread)),
        )
    }

    fn bytes_of(len: usize, buckets: usize) -> u64 {
        len.div_ceil(CHUNK_LEN) as u64 * allocated_bytes(CHUNK_LEN * size_of::<(Key, V)>())
            + (buckets * BUCKET_BYTES + len * TREE_BYTES_PER_KEY) as u64
    }

    /// Returns the map's own reference to the key, and the value.
    pub(crate) fn get(&self, key: &[u8]) -> Option<(&Key, &V)> {
        Some(self.entry(self.find(key)?))
    }

    /// Like [`KeyMap::get`], so that the value can be changed.
    pub(crate) fn get_mut(&mut self, key: &[u8]) -> Option<(&Key, &mut V)> {
        let (chunk, at) = self.find(key)?.split();
        let (key, value) = &mut self.chunks[chunk][at];
        Some((key, value))
    }

    /// Returns the entry at a position below [`KeyMap::len`]. The caller may replace the key by an equal one.
    pub(crate) fn entry_mut(&mut self, position: usize) -> &mut (Key, V) {
        &mut self.chunks[position / CHUNK_LEN][position % CHUNK_LEN]
    }

    /// Makes the tree drop its references to a key that was replaced at this position.
    pub(crate) fn refresh_tree(&mut self, position: usize) {
        let (key, to) = (self.entry_mut(position).0.clone(), position as u32);
        self.edit_tree(&key, Position(to), Edit::Move { to });
    }

    /// Returns the entries between the bounds that may exist at `revision`; see [`Walk`].
    pub(crate) fn range<'a>(
        &'a self,
        bounds: KeyBounds<'_>,
        revision: i64,
    ) -> impl DoubleEndedIterator<Item = (&'a Key, &'a V)> + use<'a, V> {
        let items = self.walk(bounds, revision);
        items.map(|item| self.entry(Position(item.position())))
    }

    /// Counts the keys that exist at `revision`. Where the tree doesn't know, it asks `exists`, which counts as a
    /// visit. If the visits run out, also returns the last key that was counted.
    pub(crate) fn count(
        &self,
        bounds: KeyBounds<'_>,
        revision: i64,
        visits_left: &mut usize,
        exists: impl Fn(&V) -> bool,
    ) -> (i64, Option<&Key>) {
        let (mut walk, mut count) = (self.walk(bounds, revision), 0);
        while let Some(item) = walk.count_to_changed(&mut count) {
            let (key, value) = self.entry(Position(item.position()));
            count += i64::from(exists(value));
            *visits_left = visits_left.saturating_sub(1);
            if *visits_left == 0 {
                return (count, Some(key));
            }
        }
        (count, None)
    }

    /// Records that a key of the map was deleted at `revision`, or created again.
    pub(crate) fn set_live(&mut self, key: &[u8], is_live: bool, revision: i64) {
        if self.tree.is_some() {
            let position = self.find(key).expect("the key is in the map");
            self.edit_tree(key, position, Edit::SetLive { is_live, revision });
        }
    }

    /// Adds a key that the map doesn't have.
    pub(crate) fn insert(&mut self, key: &Key, value: V, is_live: bool, revision: i64) {
        let (table, hash) = self.hash(key);
        let (chunk, at) = (self.len() / CHUNK_LEN, self.len() % CHUNK_LEN);
        if at == 0 {
            self.chunks.push(Vec::new());
        }
        self.chunks[chunk].push((key.clone(), value));
        let (table, position) = (&mut self.tables[table], Position::new(chunk, at));
        self.buckets -= table.num_buckets();
        table.insert_unique(hash.widen(), (hash, position), |item| item.0.widen());
        self.buckets += table.num_buckets();
        self.edit_tree(key, position, Edit::Insert { is_live, revision });
    }

    /// Removes a key and returns its value.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<V> {
        let position = self.find(key)?;
        self.edit_tree(key, position, Edit::Remove);
        let (table, hash) = self.hash(key);
        let table = &mut self.tables[table];
        let item = table.find_entry(hash.widen(), |item| item.1 == position);
        item.expect("every key is in a table").remove();
        if table.num_buckets() > table.len() * BUCKETS_PER_ITEM_MAX {
            self.buckets -= table.num_buckets();
            table.shrink_to(2 * table.len(), |item| item.0.widen());
            self.buckets += table.num_buckets();
        }
        Some(self.take_entry(position))
    }

    /// Moves the last entry into the gap, so that a few remaining keys don't keep all chunks allocated.
    fn take_entry(&mut self, position: Position) -> V {
        let last_chunk = self.chunks.len() - 1;
        let (key, value) = self.chunks[last_chunk].pop().expect("no chunk is empty");
        let last = Position::new(last_chunk, self.chunks[last_chunk].len());
        self.chunks.pop_if(|chunk| chunk.is_empty());
        if last == position {
            return value;
        }
        let (table, hash) = self.hash(&key);
        let item = self.tables[table].find_mut(hash.widen(), |item| item.1 == last);
        item.expect("every key is in a table").1 = position;
        let (chunk, at) = position.split();
        let (_, taken) = std::mem::replace(&mut self.chunks[chunk][at], (key.clone(), value));
        self.edit_tree(&key, last, Edit::Move { to: position.0 });
        taken
    }

    /// Checks the invariants documented at [`KeyMap`].
    pub(crate) fn check_invariants(&self, is_live: impl Fn(&V) -> bool) {
        let entries: usize = self.chunks.iter().map(Vec::len).sum();
        let hashed: usize = self.tables.iter().map(HashTable::len).sum();
        let ordered = self.walk(ALL, i64::MIN).count();
        assert_eq!([entries, hashed, ordered], [self.len(); 3]);
        for item in self.walk(ALL, i64::MIN) {
            let (key, value) = self.entry(Position(item.position()));
            let expected = self.find(key).map(|at| Item::new(at.0, is_live(value)));
            assert_eq!(Some(item), expected, "item of {key:?}");
        }
        assert!(self.range(ALL, i64::MIN).is_sorted_by(|a, b| a.0 < b.0));
        self.tree().check_invariants(&key_at(&self.chunks));
        let buckets = self.tables.iter().map(HashTable::num_buckets);
        assert_eq!(buckets.sum::<usize>(), self.buckets);
    }

    fn tree(&self) -> &KeyTree {
        self.tree.as_ref().expect("the keys have been ordered")
    }

    fn walk(&self, bounds: KeyBounds<'_>, revision: i64) -> Walk<'_> {
        self.tree().walk(bounds, revision, &key_at(&self.chunks))
    }

    fn edit_tree(&mut self, key: &[u8], position: Position, edit: Edit) {
        if let Some(tree) = &mut self.tree {
            tree.edit(key, position.0, edit, &key_at(&self.chunks));
        }
    }

    fn find(&self, key: &[u8]) -> Option<Position> {
        let (table, hash) = self.hash(key);
        let is_key =
            |item: &(ShortHash, Position)| item.0 == hash && **self.entry(item.1).0 == *key;
        Some(self.tables[table].find(hash.widen(), is_key)?.1)
    }

    fn entry(&self, position: Position) -> (&Key, &V) {
        let (chunk, at) = position.split();
        let (key, value) = &self.chunks[chunk][at];
        (key, value)
    }

    /// Returns the number of the key's table, and its hash there.
    fn hash(&self, key: &[u8]) -> (usize, ShortHash) {
        let hash = self.hasher.hash_one(key);
        ((hash >> 32) as usize % TABLE_COUNT, ShortHash(hash as u32))
    }
}

fn key_at<'a, V>(chunks: &'a [Vec<(Key, V)>]) -> impl Fn(u32) -> &'a Key {
    move |position| {
        let (chunk, at) = Position(position).split();
        &chunks[chunk][at].0
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn it_holds_what_a_plain_map_holds() {
        let mut random = fastrand::Rng::with_seed(1);
        let (mut map, mut expected) = (KeyMap::unordered(), BTreeMap::new());
        for step in 0..20_000 {
            let key = random.u16(0..2_000).to_string().into_bytes();
            assert_eq!(map.get(&key).map(|found| found.1), expected.get(&key));
            // The map grows and shrinks in turns.
            if random.u8(0..10) < [1, 9][step / 5_000 % 2] {
                assert_eq!(map.remove(&key), expected.remove(&key));
            } else {
                match map.get_mut(&key) {
                    Some((_, value)) => *value = step,
                    None => map.insert(&Key::from(&key[..]), step, true, 1),
                }
                expected.insert(key, step);
            }
            if step == 7_000 {
                map.order(1, |_| true);
            }
            if step >= 7_000 && step % 500 == 0 {
                map.check_invariants(|_| true);
                let found = map.range(ALL, 1).map(|(key, value)| (key.to_vec(), *value));
                assert!(found.eq(expected.clone()));
            }
        }
    }

    #[test]
    fn memory_is_freed_with_the_keys() {
        let mut map = KeyMap::unordered();
        let keys = (0..10_000_u32).map(u32::to_be_bytes);
        keys.clone()
            .for_each(|key| map.insert(&Key::from(&key[..]), (), true, 1));
        keys.for_each(|key| map.remove(&key).unwrap());
        assert!(map.chunks.is_empty());
        assert!(map.tables.iter().all(|table| table.capacity() < 8));
    }
}
