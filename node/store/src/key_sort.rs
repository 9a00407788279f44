//! Sorts millions of keys, as a start does.
//!
//! Comparing two keys follows two pointers that miss the processor's cache. So the keys are sorted by copies of
//! their first bytes, those that are equal there by the next bytes, and so on.

use crate::key::Key;

/// The bytes of a key in one digit. Its last byte says how many of them the key has.
const DIGIT_BYTES: usize = 7;
/// So few keys stay in the cache while they are compared.
const COMPARED_MAX: usize = 8;

/// Returns the items in the order of their keys, which must differ.
pub(crate) fn sort_by_key<T>(
    items: impl Iterator<Item = (Key, T)>,
    count: usize,
) -> impl Iterator<Item = (Key, T)> {
    let mut all = Vec::with_capacity(count);
    all.extend(items.map(|(key, value)| (0, key, value)));
    // Ranges of keys that agree in so many bytes.
    let mut unsorted = vec![(0..all.len(), 0)];
    while let Some((range, agreed)) = unsorted.pop() {
        let mut start = range.start;
        let part = &mut all[range];
        if part.len() <= COMPARED_MAX {
            part.sort_unstable_by(|a, b| a.1[agreed..].cmp(&b.1[agreed..]));
            continue;
        }
        for item in part.iter_mut() {
            item.0 = digit(&item.1[agreed..]);
        }
        part.sort_unstable_by_key(|item| item.0);
        for equal in part.chunk_by(|a, b| a.0 == b.0) {
            if equal.len() > 1 {
                unsorted.push((start..start + equal.len(), agreed + DIGIT_BYTES));
            }
            start += equal.len();
        }
    }
    all.into_iter().map(|(_, key, value)| (key, value))
}

fn digit(rest: &[u8]) -> u64 {
    let (mut bytes, length) = ([0; DIGIT_BYTES + 1], rest.len().min(DIGIT_BYTES));
    bytes[..length].copy_from_slice(&rest[..length]);
    bytes[DIGIT_BYTES] = length as u8;
    u64::from_be_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn prefixes_and_zeros_sort_as_bytes_do() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut expected = BTreeSet::new();
        for _ in 0..20_000 {
            let mut key = vec![0; random.usize(..30)];
            let rest = (0..random.usize(..9)).map(|_| [0, 1, 7, 255][random.usize(..4)]);
            key.extend(rest.collect::<Vec<u8>>());
            expected.insert(key);
        }
        let mut keys: Vec<_> = expected
            .iter()
            .map(|key| Key::from(&key[..]))
            .zip(0..)
            .collect();
        random.shuffle(&mut keys);
        let sorted = sort_by_key(keys.into_iter(), 0).map(|(key, at)| (key.to_vec(), at));
        assert!(sorted.eq(expected.into_iter().zip(0..)));
    }
}
