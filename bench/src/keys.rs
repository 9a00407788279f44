//! The keys and values of a run.

use bytes::Bytes;
use fastrand::Rng;

/// Common prefix of all keys.
pub(crate) const KEY_PREFIX: &[u8] = b"bench/";
/// End of the range that contains all keys (exclusive).
pub(crate) const KEY_RANGE_END: &[u8] = b"bench0";
/// Length of a key: `bench/` and eight digits.
const KEY_BYTES: usize = 14;
/// A value is a slice of a pool of random bytes and starts at a random offset below this. So the
/// pool has this many bytes, plus the length of one value.
const VALUE_POOL_BYTES: usize = 64 * 1024;

/// A pool of this size is far larger than the window in which zstd finds repeated bytes.
const LARGE_POOL_BYTES: usize = 64 << 20;

/// Keys and a pool of random values, created once, so that a request allocates neither key nor
/// value.
///
/// Invariants:
/// - `names` holds `count` keys of `KEY_BYTES`
/// - `pool` is longer than `value_bytes`
#[derive(Clone)]
pub(crate) struct Keys {
    names: Bytes,
    pool: Bytes,
    count: usize,
    value_bytes: usize,
}

impl Keys {
    /// Creates `count` keys (at most 100 million) with values of `value_bytes`.
    pub(crate) fn new(count: usize, value_bytes: usize) -> Self {
        Self::with_pool(count, value_bytes, VALUE_POOL_BYTES)
    }

    /// Like `new`, with values that a backup can't compress.
    pub(crate) fn incompressible(count: usize, value_bytes: usize) -> Self {
        Self::with_pool(count, value_bytes, LARGE_POOL_BYTES)
    }

    /// Like `new`, with keys in groups of ten: key 42 is `bench/000004/2`. They have no [`Keys::number`].
    pub(crate) fn in_groups(count: usize, value_bytes: usize) -> Self {
        let name = |number: usize| format!("bench/{:06}/{}", number / 10, number % 10).into_bytes();
        Self {
            names: (0..count).flat_map(name).collect(),
            ..Self::new(count, value_bytes)
        }
    }

    fn with_pool(count: usize, value_bytes: usize, pool_bytes: usize) -> Self {
        let mut names = Vec::with_capacity(count * KEY_BYTES);
        for number in 0..count {
            names.extend_from_slice(KEY_PREFIX);
            names.extend_from_slice(format!("{number:08}").as_bytes());
        }
        // The fixed seed gives every run the same values.
        let mut pool = vec![0; pool_bytes + value_bytes];
        Rng::with_seed(1).fill(&mut pool);
        Self {
            names: names.into(),
            pool: pool.into(),
            count,
            value_bytes,
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Returns the key with this number.
    pub(crate) fn key(&self, number: usize) -> Bytes {
        self.names
            .slice(number * KEY_BYTES..(number + 1) * KEY_BYTES)
    }

    /// Returns the number of a key, or `None` if the key doesn't belong to this run.
    pub(crate) fn number(&self, key: &[u8]) -> Option<usize> {
        let digits = std::str::from_utf8(key.strip_prefix(KEY_PREFIX)?).ok()?;
        let number = digits.parse().ok()?;
        (number < self.count).then_some(number)
    }

    /// Returns a slice of the pool as a random value.
    pub(crate) fn value(&self, random: &mut Rng) -> Bytes {
        let start = random.usize(0..self.pool.len() - self.value_bytes);
        self.pool.slice(start..start + self.value_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_know_their_numbers() {
        let keys = Keys::new(1000, 16);
        assert_eq!(&keys.key(42)[..], b"bench/00000042");
        assert_eq!(keys.number(&keys.key(999)), Some(999));
        assert_eq!(keys.number(b"bench/00001000"), None);
        assert_eq!(keys.number(b"other/00000001"), None);
    }

    #[test]
    fn values_have_the_length_asked_for() {
        let keys = Keys::new(1, 256);
        let mut random = Rng::with_seed(7);
        for _ in 0..1000 {
            assert_eq!(keys.value(&mut random).len(), 256);
        }
    }

    #[test]
    fn every_key_lies_before_the_end_of_the_range() {
        let keys = Keys::new(100, 1);
        assert!((0..100).all(|number| &keys.key(number)[..] < KEY_RANGE_END));
    }
}
