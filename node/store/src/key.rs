//! A key that the index and its list of changes share.

use std::borrow::Borrow;
use std::ops::Deref;

use triomphe::ThinArc;

use crate::size_class::allocated_bytes;

/// A reference-counted key. It takes one machine word, because its length is stored with its bytes.
/// The index has one reference for almost every write that it keeps.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, derive_more::Debug)]
#[debug("{:?}", &**self)]
pub(crate) struct Key(ThinArc<(), u8>);

impl Key {
    /// Returns the size of the allocation, which also holds the length and the reference count.
    pub(crate) fn memory_bytes(&self) -> u64 {
        allocated_bytes(2 * size_of::<usize>() + self.len())
    }

    /// Returns true if the allocation has another reference.
    pub(crate) fn is_shared(&self) -> bool {
        ThinArc::strong_count(&self.0) > 1
    }
}

impl From<&[u8]> for Key {
    fn from(bytes: &[u8]) -> Self {
        Self(ThinArc::from_header_and_slice((), bytes))
    }
}

impl Deref for Key {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0.slice
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        self
    }
}

/// Orders keys as slices do, but mostly without a call of `memcmp`, which is slow for short keys.
#[inline]
pub(crate) fn compare(left: &[u8], right: &[u8]) -> std::cmp::Ordering {
    for (left, right) in left.as_chunks().0.iter().zip(right.as_chunks().0) {
        if left != right {
            return u64::from_be_bytes(*left).cmp(&u64::from_be_bytes(*right));
        }
    }
    left.cmp(right)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn keys_compare_as_slices_do() {
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..5_000 {
            let [left, right] = [(); 2].map(|()| {
                let mut key = vec![0; 30];
                key[random.usize(..30)] = random.u8(..);
                key.truncate(random.usize(..30));
                key
            });
            assert_eq!(compare(&left, &right), left.cmp(&right));
        }
    }

    #[test]
    fn a_key_is_one_word_and_found_by_its_bytes() {
        assert_eq!(size_of::<Key>(), 8);
        let keys = [&b"b"[..], b"", b"a\0", b"a"];
        let map: BTreeMap<Key, usize> = keys.iter().map(|key| Key::from(*key)).zip(0..).collect();
        let in_order: Vec<_> = map.keys().map(|key| key.to_vec()).collect();
        assert_eq!(in_order, [&b""[..], b"a", b"a\0", b"b"]);
        assert_eq!(map.get(&b"a\0"[..]), Some(&2));
        assert_eq!(map.get(&b"c"[..]), None);
    }
}
