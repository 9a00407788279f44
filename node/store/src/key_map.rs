//! A map from keys to values that is ordered, and also finds a single key by its hash.
//!
//! A search in a B-tree follows the pointers of some thirty keys, and many of them miss the processor's
//! cache. Nearly all requests name single keys, so the tree is only used for ranges and for new keys.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::Bound;

use hashbrown::HashTable;

use crate::key::Key;
use crate::key_sort::sort_by_key;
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
const TREE_BYTES_PER_KEY: usize = 22;

/// Nothing that a caller sees depends on the hashes, which differ from member to member.
///
/// Invariants:
/// - `tables` have one item for each entry of `chunks`, and no others. So has `ordered`, if `is_ordered`
/// - no chunk is empty, and all but the last have [`CHUNK_LEN`] entries
/// - `buckets` is the sum over `tables`
#[derive(Debug)]
pub(crate) struct KeyMap<V> {
    chunks: Vec<Vec<(Key, V)>>,
    ordered: BTreeMap<Key, Position>,
    is_ordered: bool,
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
            ordered: BTreeMap::new(),
            is_ordered: false,
            tables: (0..TABLE_COUNT).map(|_| HashTable::new()).collect(),
            buckets: TABLE_COUNT * HashTable::<()>::new().num_buckets(),
            hasher: RandomState::new(),
        }
    }

    /// Builds the tree, which is kept current from now on.
    pub(crate) fn order(&mut self) {
        let entries = self.chunks.iter().enumerate().flat_map(|(chunk, entries)| {
            let entries = entries.iter().enumerate();
            entries.map(move |(at, (key, _))| (key.clone(), Position::new(chunk, at)))
        });
        let count = self.chunks.iter().map(Vec::len).sum();
        self.ordered = sort_by_key(entries, count).collect();
        self.is_ordered = true;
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

    /// Returns the entries between the bounds, in key order.
    pub(crate) fn range<'a>(
        &'a self,
        bounds: (Bound<&[u8]>, Bound<&[u8]>),
    ) -> impl Iterator<Item = (&'a Key, &'a V)> + use<'a, V> {
        assert!(self.is_ordered);
        let positions = self.ordered.range::<[u8], _>(bounds);
        positions.map(|(key, position)| (key, self.entry(*position).1))
    }

    /// Adds a key that the map doesn't have.
    pub(crate) fn insert(&mut self, key: Key, value: V) {
        let (table, hash) = self.hash(&key);
        let (chunk, at) = (self.len() / CHUNK_LEN, self.len() % CHUNK_LEN);
        if at == 0 {
            self.chunks.push(Vec::new());
        }
        self.chunks[chunk].push((key.clone(), value));
        let (table, position) = (&mut self.tables[table], Position::new(chunk, at));
        self.buckets -= table.num_buckets();
        table.insert_unique(hash.widen(), (hash, position), |item| item.0.widen());
        self.buckets += table.num_buckets();
        if self.is_ordered {
            let replaced = self.ordered.insert(key, position);
            assert!(replaced.is_none(), "the key was in the map already");
        }
    }

    /// Removes a key and returns its value.
    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<V> {
        let position = match self.is_ordered {
            true => self.ordered.remove(key)?,
            false => self.find(key)?,
        };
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
        if self.is_ordered {
            self.ordered.insert(key.clone(), position);
        }
        let (chunk, at) = position.split();
        std::mem::replace(&mut self.chunks[chunk][at], (key, value)).1
    }

    /// Checks the invariants documented at [`KeyMap`].
    pub(crate) fn check_invariants(&self) {
        let entries: usize = self.chunks.iter().map(Vec::len).sum();
        let hashed: usize = self.tables.iter().map(HashTable::len).sum();
        assert_eq!([entries, hashed], [self.len(); 2]);
        for (key, position) in &self.ordered {
            assert_eq!(self.find(key), Some(*position), "position of {key:?}");
        }
        let buckets = self.tables.iter().map(HashTable::num_buckets);
        assert_eq!(buckets.sum::<usize>(), self.buckets);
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

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: (Bound<&[u8]>, Bound<&[u8]>) = (Bound::Unbounded, Bound::Unbounded);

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
                    None => map.insert(Key::from(&key[..]), step),
                }
                expected.insert(key, step);
            }
            if step == 7_000 {
                map.order();
            }
            if step >= 7_000 && step % 500 == 0 {
                map.check_invariants();
                let found = map.range(ALL).map(|(key, value)| (key.to_vec(), *value));
                assert!(found.eq(expected.clone()));
            }
        }
    }

    #[test]
    fn memory_is_freed_with_the_keys() {
        let mut map = KeyMap::unordered();
        let keys = (0..10_000_u32).map(u32::to_be_bytes);
        keys.clone()
            .for_each(|key| map.insert(Key::from(&key[..]), ()));
        keys.for_each(|key| map.remove(&key).unwrap());
        assert!(map.chunks.is_empty());
        assert!(map.tables.iter().all(|table| table.capacity() < 8));
    }
}
