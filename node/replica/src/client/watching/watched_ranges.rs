//! The ranges of a stream's watchers, which are checked again after each change of users or roles.

use std::collections::HashMap;

use bytes::Bytes;
use raftery_store::KeyRange;

/// Invariant: `hull` contains all `ranges`. It is `None` exactly if there are none.
#[derive(Debug, Default)]
pub(super) struct WatchedRanges {
    ranges: HashMap<i64, KeyRange>,
    hull: Option<KeyRange>,
}

impl WatchedRanges {
    pub(super) fn insert(&mut self, watch_id: i64, range: KeyRange) {
        let hull = self.hull.as_ref().unwrap_or(&range);
        let start = hull.start().min(range.start()).clone();
        self.hull = Some(match end_of(hull).zip(end_of(&range)) {
            Some((old, new)) => KeyRange::Span {
                start,
                end: old.max(new),
            },
            None => KeyRange::From(start),
        });
        self.ranges.insert(watch_id, range);
    }

    pub(super) fn remove(&mut self, watch_id: i64) {
        self.ranges.remove(&watch_id);
        self.ranges
            .shrink_to(self.ranges.len() + self.ranges.len() / 8);
        self.hull.take_if(|_| self.ranges.is_empty());
    }

    /// Checks that all ranges may be read. They usually lie in one granted range, and then take one check.
    pub(super) fn check<E>(
        &self,
        mut may_read: impl FnMut(&KeyRange) -> Result<(), E>,
    ) -> Result<(), E> {
        let at_once = self.hull.iter().try_for_each(&mut may_read);
        at_once.or_else(|_| self.ranges.values().try_for_each(may_read))
    }
}

/// Returns the first key after the range.
fn end_of(range: &KeyRange) -> Option<Bytes> {
    match range {
        KeyRange::Key(key) => Some([&key[..], &[0]].concat().into()),
        KeyRange::From(_) => None,
        KeyRange::Span { end, .. } => Some(end.clone()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of checks if the stream passes without the right to this key.
    fn checks_without(watched: &WatchedRanges, key: &str) -> Option<usize> {
        let mut checks = 0;
        let checked = watched.check(|range| {
            checks += 1;
            (!range.contains(key.as_bytes())).then_some(()).ok_or(())
        });
        checked.ok().map(|()| checks)
    }

    #[test]
    fn one_check_suffices_and_misses_no_watched_key() {
        let mut watched = WatchedRanges::default();
        for (id, key, end) in [(0, "d", "f"), (1, "h", ""), (2, "b", "")] {
            watched.insert(id, KeyRange::from_etcd(key.into(), end.into()));
        }
        let found = ["a", "b", "c", "e", "h", "h\0"].map(|key| checks_without(&watched, key));
        assert_eq!(found, [Some(1), None, Some(4), None, None, Some(1)]);
        watched.insert(3, KeyRange::From("x".into()));
        watched.insert(4, KeyRange::Key("c".into()));
        assert_eq!(checks_without(&watched, "z"), None);
        (0..5).for_each(|id| watched.remove(id));
        assert_eq!(checks_without(&watched, "z"), Some(0));
    }
}
