//! Sorts millions of keys, as a start does.
//!
//! Comparing two keys follows two pointers that miss the processor's cache. So the keys are sorted by copies of
//! their first bytes, those that are equal there by the next bytes, and so on.

/// The bytes of a key in one digit. Its last byte says how many of them the key has.
const DIGIT_BYTES: usize = 7;
/// So few keys stay in the cache while they are compared.
const COMPARED_MAX: usize = 8;

/// Returns the items in the order of their keys, which must differ.
pub(crate) fn sort_by_key<'a, T: Copy>(
    items: impl Iterator<Item = T>,
    key_of: impl Fn(T) -> &'a [u8],
) -> impl ExactSizeIterator<Item = T> {
    // As bytes, a digit needs no padding beside a small item.
    let mut all: Vec<_> = items.map(|item| ([0; DIGIT_BYTES + 1], item)).collect();
    // Ranges of keys that agree in so many bytes.
    let mut unsorted = vec![(0..all.len(), 0)];
    while let Some((range, agreed)) = unsorted.pop() {
        let mut start = range.start;
        let part = &mut all[range];
        for item in part.iter_mut() {
            item.0 = digit(&key_of(item.1)[agreed..]).to_ne_bytes();
        }
        part.sort_unstable_by_key(|item| u64::from_ne_bytes(item.0));
        for equal in part.chunk_by_mut(|a, b| a.0 == b.0) {
            if equal.len() > COMPARED_MAX {
                unsorted.push((start..start + equal.len(), agreed + DIGIT_BYTES));
            } else {
                equal.sort_unstable_by_key(|item| &key_of(item.1)[agreed..]);
            }
            start += equal.len();
        }
    }
    all.into_iter().map(|(_, item)| item)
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
        let mut keys: Vec<_> = expected.iter().collect();
        random.shuffle(&mut keys);
        assert!(sort_by_key(keys.into_iter(), |key| &key[..]).eq(&expected));
    }
}
