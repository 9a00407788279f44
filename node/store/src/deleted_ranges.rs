//! The ranges that a transaction has deleted. Its further deletes skip them, so that it visits each key
//! only once, even if a hundred of its deletes cover the whole store.

use bytes::Bytes;

use crate::key_range::{KeyRange, key_after};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum End {
    Before(Bytes),
    Unbounded,
}

impl End {
    /// Returns true if a range with this end that starts at `key` or before contains `key`.
    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => end > key,
            Self::Unbounded => true,
        }
    }
}

/// Ranges without any key: the transaction has deleted all keys there, and has put none since.
///
/// Invariants: no range is empty, they are sorted, and they don't overlap.
#[derive(Debug, Default)]
pub(crate) struct DeletedRanges(Vec<(Bytes, End)>);

impl DeletedRanges {
    /// Adds a range. Returns its parts that may still contain keys, in key order.
    pub(crate) fn insert(&mut self, range: &KeyRange) -> Vec<KeyRange> {
        let (mut start, mut end) = match range {
            // Looking up a single key is as cheap as remembering it.
            KeyRange::Key(_) => return vec![range.clone()],
            KeyRange::From(start) => (start.clone(), End::Unbounded),
            KeyRange::Span { start, end } => (start.clone(), End::Before(end.clone())),
        };
        if !end.is_after(&start) {
            return Vec::new();
        }
        let from = self.0.partition_point(|(_, last)| !last.is_after(&start));
        let to = self.0.partition_point(|(first, _)| end.is_after(first));
        let mut parts = Vec::new();
        let mut rest = Some(start.clone());
        for (first, last) in &self.0[from..to] {
            if let Some(rest) = rest.filter(|rest| rest < first) {
                parts.push(KeyRange::Span {
                    start: rest,
                    end: first.clone(),
                });
            }
            start = start.min(first.clone());
            rest = match last {
                End::Before(key) => Some(key.clone()),
                End::Unbounded => None,
            };
        }
        if let Some(rest) = rest.filter(|rest| end.is_after(rest)) {
            parts.push(match &end {
                End::Before(end) => KeyRange::Span {
                    start: rest,
                    end: end.clone(),
                },
                End::Unbounded => KeyRange::From(rest),
            });
        }
        if let Some((_, last)) = self.0[from..to].last() {
            end = end.max(last.clone());
        }
        self.0.splice(from..to, [(start, end)]);
        parts
    }

    /// Records that `key` was put.
    pub(crate) fn remove(&mut self, key: &Bytes) {
        let at = self.0.partition_point(|(_, last)| !last.is_after(key));
        let Some((first, last)) = self.0.get(at).filter(|(first, _)| first <= key).cloned() else {
            return;
        };
        let next = key_after(key);
        let before = (first < key).then(|| (first, End::Before(key.clone())));
        let after = last.is_after(&next).then_some((next, last));
        self.0.splice(at..=at, before.into_iter().chain(after));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn key(rng: &mut fastrand::Rng) -> Bytes {
        let length = rng.usize(1..4);
        (0..length).map(|_| rng.u8(b'a'..b'd')).collect()
    }

    #[test]
    fn each_delete_visits_exactly_the_keys_that_are_left() {
        let mut rng = fastrand::Rng::with_seed(5);
        let all: BTreeSet<Bytes> = (0..2_000).map(|_| key(&mut rng)).collect();
        let mut skipped = 0;
        for _ in 0..2_000 {
            let (mut deleted, mut left) = (DeletedRanges::default(), all.clone());
            for _ in 0..12 {
                let range = match rng.u8(0..8) {
                    0 => KeyRange::From(key(&mut rng)),
                    1..5 => KeyRange::Span {
                        start: key(&mut rng),
                        end: key(&mut rng),
                    },
                    _ => {
                        let put = key(&mut rng);
                        deleted.remove(&put);
                        left.insert(put);
                        continue;
                    }
                };
                let parts = deleted.insert(&range);
                let visited = parts
                    .iter()
                    .flat_map(|part| all.iter().filter(|key| part.contains(key)));
                let expected = left.iter().filter(|key| range.contains(key));
                assert!(visited.eq(expected), "{range:?}: {parts:?}, {deleted:?}");
                let before = left.len();
                left.retain(|key| !range.contains(key));
                let in_range = all.iter().filter(|key| range.contains(key)).count();
                skipped += in_range - (before - left.len());
            }
        }
        assert!(skipped > 10_000, "{skipped}");
    }
}
