//! Lists the names and sizes of keys in pages. It reads only the index.

use std::collections::VecDeque;

use bytes::Bytes;
use memchr::memmem::Finder;
use raftery_fs::Fs;

use crate::key_range::KeyRange;
use crate::store::Store;
use crate::usage::{Usage, WRITES_PER_VISIT};

/// A page ends after this many visits, even if no key has matched.
const PAGE_VISITS_MAX: usize = 100_000;
/// A page also ends once its names have this size.
const PAGE_BYTES_MAX: usize = 512 << 10;
/// Searching this many bytes of a name takes about as long as visiting another key.
const BYTES_PER_VISIT: usize = 256;

/// Existing keys in ascending order.
#[derive(Debug, Default)]
pub struct KeyPage {
    /// The name and the size of each key.
    pub keys: Vec<(Bytes, Usage)>,
    /// The key after which the next page begins, or `None` if this is the last page.
    pub next: Option<Bytes>,
}

/// Fills one page in several steps, so that writes can proceed between them.
#[derive(Debug)]
pub struct KeyPageScan {
    /// The keys that haven't been visited.
    ranges: VecDeque<KeyRange>,
    filter: Finder<'static>,
    keys_max: usize,
    keys: Vec<(Bytes, Usage)>,
    name_bytes: usize,
    visits: usize,
}

impl KeyPageScan {
    /// Looks for up to `keys_max` keys that follow `after` and contain `filter`. `ranges` are sorted and don't overlap.
    #[must_use]
    pub fn new(ranges: Vec<KeyRange>, after: &[u8], filter: &[u8], keys_max: usize) -> Self {
        let rest = |range: KeyRange| match after < &range.start()[..] {
            true => Some(range),
            // Only a range that contains `after` is rebuilt, so that a long key is copied once.
            false => range.contains(after).then(|| range.after_key(after)),
        };
        Self {
            ranges: ranges.into_iter().filter_map(rest).collect(),
            filter: Finder::new(filter).into_owned(),
            keys_max,
            keys: Vec::new(),
            name_bytes: 0,
            visits: 0,
        }
    }

    /// Visits about `visits_max` keys. Returns the page once it is complete.
    pub fn step<F: Fs>(&mut self, store: &Store<F>, visits_max: usize) -> Option<KeyPage> {
        let pause_at = self.visits.saturating_add(visits_max);
        while let Some(range) = self.ranges.pop_front() {
            let mut histories = store.index.candidates(&range, store.revision()).peekable();
            while let Some((key, history)) = histories.next() {
                self.visits += 1 + key.len() / BYTES_PER_VISIT;
                if history.at(store.revision()).is_some() && self.filter.find(key).is_some() {
                    self.visits += history.writes().len() / WRITES_PER_VISIT;
                    self.name_bytes += key.len();
                    let usage = Usage::of(key, history, store.compact_revision());
                    self.keys.push((Bytes::copy_from_slice(key), usage));
                }
                if self.is_full() {
                    let has_more = histories.peek().is_some() || !self.ranges.is_empty();
                    return Some(self.finish(has_more.then(|| Bytes::copy_from_slice(key))));
                }
                if self.visits >= pause_at {
                    self.ranges.push_front(range.after_key(key));
                    return None;
                }
            }
        }
        Some(self.finish(None))
    }

    fn is_full(&self) -> bool {
        self.keys.len() >= self.keys_max
            || self.name_bytes >= PAGE_BYTES_MAX
            || self.visits >= PAGE_VISITS_MAX
    }

    fn finish(&mut self, next: Option<Bytes>) -> KeyPage {
        let keys = std::mem::take(&mut self.keys);
        KeyPage { keys, next }
    }
}
