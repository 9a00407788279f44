//! Keeps the live keys and bytes of some prefixes current while keys are written.

use std::ops::Bound;

use bytes::Bytes;

use crate::history::{KeyHistory, RecordRef};
use crate::key::{Key, compare};
use crate::key_map::KeyMap;
use crate::key_range::key_after;

/// The part of a [`KeyMap`] that does not grow with its keys.
const EMPTY_MAP_BYTES: u64 = 4 << 10;

/// The keys that exist below a prefix.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, derive_more::AddAssign, derive_more::SubAssign,
)]
pub struct LiveCount {
    /// The logical size of their newest writes.
    pub bytes: u64,
    /// Their number.
    pub keys: u64,
}

/// A prefix to count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CountScope {
    /// The beginning of the keys.
    pub prefix: Bytes,
    /// Whether each child, up to and including the next slash, has its own count.
    pub each: bool,
}

/// The counters of all scopes. Callers name a scope by its position in the list that they have set.
#[derive(Debug, Default)]
pub(crate) struct PrefixCounters {
    pub(crate) counters: Vec<PrefixCounter>,
    /// The prefixes in key order, each with the position of its counter.
    sorted: Vec<(Bytes, usize)>,
    pub(crate) memory_bytes: u64,
}

/// The counts of one [`CountScope`].
///
/// Invariants:
/// - the counts cover exactly the keys before `uncounted_from`
/// - no child is empty
#[derive(Debug)]
pub struct PrefixCounter {
    scope: CountScope,
    /// The position of the nearest earlier scope in key order whose prefix also matches all keys of this one.
    parent: Option<usize>,
    uncounted_from: Option<Bytes>,
    counts: Counts,
}

#[derive(Debug)]
enum Counts {
    Whole(LiveCount),
    Each {
        children: KeyMap<LiveCount>,
        name_bytes: u64,
    },
}

impl PrefixCounters {
    /// Replaces the scopes. Those that stay keep their counts.
    pub(crate) fn set(&mut self, scopes: impl Iterator<Item = CountScope>) {
        let mut old = std::mem::take(&mut self.counters);
        for scope in scopes {
            let kept = old.iter().position(|it| it.scope == scope);
            let counter = kept.map_or_else(|| PrefixCounter::new(scope), |at| old.swap_remove(at));
            self.counters.push(counter);
        }
        let prefixes = self.counters.iter().map(|it| it.scope.prefix.clone());
        self.sorted = prefixes.zip(0..).collect();
        self.sorted.sort_unstable();
        let mut previous = None;
        for (prefix, at) in &self.sorted {
            self.counters[*at].parent = self.first_match(previous, prefix);
            previous = Some(*at);
        }
        self.sum_memory();
    }

    /// Returns the positions of the scopes that count `key`, each with the prefix under which it does.
    pub(crate) fn matching<'k>(&self, key: &'k [u8]) -> impl Iterator<Item = (usize, &'k [u8])> {
        std::iter::successors(self.longest_match(key), |at| self.counters[*at].parent)
            .filter_map(move |at| Some((at, self.counters[at].scope.prefix_of(key)?)))
    }

    /// Called when the newest write of `key` changes.
    #[inline]
    pub(crate) fn replace(&mut self, key: &[u8], old: Option<&RecordRef>, new: Option<&RecordRef>) {
        if self.counters.is_empty() {
            return;
        }
        let (old, new) = (LiveCount::of(key, old), LiveCount::of(key, new));
        if old == new {
            return;
        }
        let mut next = self.longest_match(key);
        while let Some(at) = next {
            let counter = &mut self.counters[at];
            if counter.has_reached(key) {
                self.memory_bytes -= counter.memory_bytes();
                counter.replace(key, old, new);
                self.memory_bytes += counter.memory_bytes();
            }
            next = counter.parent;
        }
    }

    /// Counts about `visits_max` keys that existed before their scope did. Returns true if more are left.
    pub(crate) fn count(&mut self, keys: &KeyMap<KeyHistory>, visits_max: usize) -> bool {
        // Equal shares keep a large prefix from delaying the small ones.
        let counting = self.counters.iter().filter(|it| it.is_counting()).count();
        if counting == 0 {
            return false;
        }
        for counter in &mut self.counters {
            counter.count(keys, visits_max.div_ceil(counting));
        }
        self.sum_memory();
        self.counters.iter().any(PrefixCounter::is_counting)
    }

    /// Each prefix of a key is also a prefix of the last scope that sorts before the key.
    fn longest_match(&self, key: &[u8]) -> Option<usize> {
        let after = self
            .sorted
            .partition_point(|it| compare(&it.0, key).is_le());
        self.first_match(Some(self.sorted[after.checked_sub(1)?].1), key)
    }

    fn first_match(&self, from: Option<usize>, key: &[u8]) -> Option<usize> {
        std::iter::successors(from, |at| self.counters[*at].parent)
            .find(|at| key.starts_with(&self.counters[*at].scope.prefix))
    }

    fn sum_memory(&mut self) {
        self.memory_bytes = self.counters.iter().map(PrefixCounter::memory_bytes).sum();
    }
}

impl PrefixCounter {
    fn new(scope: CountScope) -> Self {
        let counts = if scope.each {
            let mut children = KeyMap::unordered();
            children.order(0, |_| true);
            Counts::Each {
                children,
                name_bytes: 0,
            }
        } else {
            Counts::Whole(LiveCount::default())
        };
        Self {
            uncounted_from: Some(scope.prefix.clone()),
            scope,
            parent: None,
            counts,
        }
    }

    /// Returns true while the counts may be too low, because older keys are still being visited.
    #[must_use]
    pub fn is_counting(&self) -> bool {
        self.uncounted_from.is_some()
    }

    /// Returns the count of a prefix that [`crate::Store::counted_prefixes_of`] has returned.
    #[must_use]
    pub fn get(&self, prefix: &[u8]) -> LiveCount {
        match &self.counts {
            Counts::Whole(count) => *count,
            Counts::Each { children, .. } => {
                children.get(prefix).map(|it| *it.1).unwrap_or_default()
            }
        }
    }

    /// Returns the counted prefixes from `first` on, in key order. Children without keys are left out.
    pub fn starting_at<'a>(
        &'a self,
        first: &[u8],
    ) -> impl Iterator<Item = (&'a [u8], LiveCount)> + use<'a> {
        let (whole, children) = match &self.counts {
            Counts::Whole(count) => (Some((&self.scope.prefix[..], *count)), None),
            Counts::Each { children, .. } => {
                let bounds = (Bound::Included(first), Bound::Unbounded);
                (None, Some(children.range(bounds, i64::MIN)))
            }
        };
        let children = children.into_iter().flatten();
        let children = children.map(|(name, count)| (&name[..], *count));
        children.chain(whole.filter(|it| it.0 >= first))
    }

    fn has_reached(&self, key: &[u8]) -> bool {
        self.uncounted_from.as_deref().is_none_or(|from| key < from)
    }

    fn count(&mut self, keys: &KeyMap<KeyHistory>, visits_max: usize) {
        let Some(from) = self.uncounted_from.take() else {
            return;
        };
        let rest = keys.range((Bound::Included(&from[..]), Bound::Unbounded), i64::MAX);
        for (visited, (key, history)) in rest.enumerate() {
            if !key.starts_with(&self.scope.prefix) {
                return;
            }
            if history.is_live() {
                let count = LiveCount::of(key, history.writes().last());
                self.replace(key, LiveCount::default(), count);
            }
            if visited + 1 >= visits_max {
                self.uncounted_from = Some(key_after(key));
                return;
            }
        }
    }

    fn replace(&mut self, key: &[u8], old: LiveCount, new: LiveCount) {
        let Some(prefix) = self.scope.prefix_of(key) else {
            return;
        };
        match &mut self.counts {
            Counts::Whole(count) => {
                *count += new;
                *count -= old;
            }
            Counts::Each {
                children,
                name_bytes,
            } => {
                let Some((name, count)) = children.get_mut(prefix) else {
                    let name = Key::from(prefix);
                    *name_bytes += name.memory_bytes();
                    children.insert(&name, new, true, 0);
                    return;
                };
                *count += new;
                *count -= old;
                if count.keys == 0 {
                    *name_bytes -= name.memory_bytes();
                    children.remove(prefix);
                }
            }
        }
    }

    fn memory_bytes(&self) -> u64 {
        match &self.counts {
            Counts::Whole(_) => 0,
            Counts::Each {
                children,
                name_bytes,
            } => EMPTY_MAP_BYTES + name_bytes + children.memory_bytes_with(children.len()),
        }
    }
}

impl CountScope {
    /// Returns the counted prefix of a key that begins with this scope's prefix.
    fn prefix_of<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        let mut length = self.prefix.len();
        if self.each {
            length += memchr::memchr(b'/', &key[length..])? + 1;
        }
        Some(&key[..length])
    }
}

impl LiveCount {
    pub(crate) fn of(key: &[u8], newest: Option<&RecordRef>) -> Self {
        let put = newest.filter(|write| !write.is_tombstone());
        put.map_or(Self::default(), |put| Self {
            bytes: put.logical_bytes(key),
            keys: 1,
        })
    }
}
