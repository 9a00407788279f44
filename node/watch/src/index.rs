//! Finds the watchers of a key.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use raftery_store::Event;

use crate::events::EventList;
use crate::id_set::IdSet;
use crate::interval_tree::IntervalTree;
use crate::range::{Span, WatchedRange};
use crate::shrink::shrink_if_sparse;
use crate::stream::WatcherId;

/// Watchers by the range that they follow.
///
/// Invariant: no list is empty.
#[derive(Debug, Default)]
pub(crate) struct WatcherIndex {
    keys: HashMap<Arc<[u8]>, IdSet<WatcherId>>,
    spans: IntervalTree<IdSet<WatcherId>>,
}

impl WatcherIndex {
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.spans.is_empty()
    }

    pub(crate) fn insert(&mut self, range: &WatchedRange, id: WatcherId) {
        if let Some(list) = self.list_mut(range) {
            list.insert(id);
            return;
        }
        let list = IdSet::One(id);
        match range {
            WatchedRange::Key(key) => drop(self.keys.insert(Arc::clone(key), list)),
            WatchedRange::Span(span) => self.spans.insert(span.clone(), list),
        }
    }

    /// Like [`WatcherIndex::insert`], and makes `range` share the index's keys. Otherwise the keys of a range's
    /// first watcher would outlive it, and count for nobody.
    pub(crate) fn insert_sharing(&mut self, range: &mut WatchedRange, id: WatcherId) {
        match range {
            WatchedRange::Key(key) => {
                if let Some((known, _)) = self.keys.get_key_value(key) {
                    key.clone_from(known);
                }
            }
            WatchedRange::Span(span) => {
                if let Some((known, _)) = self.spans.get(span) {
                    span.clone_from(known);
                }
            }
        }
        self.insert(range, id);
    }

    pub(crate) fn remove(&mut self, range: &WatchedRange, id: WatcherId) {
        if let Some(list) = self.list_mut(range) {
            list.remove(id);
            if matches!(list, IdSet::Empty) {
                self.remove_list(range);
            }
        }
    }

    fn remove_list(&mut self, range: &WatchedRange) {
        match range {
            WatchedRange::Key(key) => {
                self.keys.remove(key);
                shrink_if_sparse(&mut self.keys);
            }
            WatchedRange::Span(span) => self.spans.remove(span),
        }
    }

    fn list_mut(&mut self, range: &WatchedRange) -> Option<&mut IdSet<WatcherId>> {
        match range {
            WatchedRange::Key(key) => self.keys.get_mut(key),
            WatchedRange::Span(span) => self.spans.get_mut(span),
        }
    }

    /// Returns the watchers that follow exactly this range.
    pub(crate) fn watchers_of(
        &self,
        range: &WatchedRange,
    ) -> impl Iterator<Item = &WatcherId> + use<'_> {
        let list = match range {
            WatchedRange::Key(key) => self.keys.get(key),
            WatchedRange::Span(span) => self.spans.get(span).map(|(_, list)| list),
        };
        list.into_iter().flat_map(IdSet::iter)
    }

    /// Returns true if a watcher follows `key`.
    pub(crate) fn is_watched(&self, key: &[u8]) -> bool {
        self.keys.contains_key(key) || !self.spans.visit(key, &mut |_, _| false)
    }

    /// Returns the number of watched ranges that contain `key`.
    pub(crate) fn count_ranges_with(&self, key: &[u8]) -> usize {
        let mut count = usize::from(self.keys.contains_key(key));
        self.spans.visit(key, &mut |_, _| {
            count += 1;
            true
        });
        count
    }

    /// Returns all watched ranges that contain `key`.
    pub(crate) fn ranges_with(&self, key: &[u8]) -> Vec<WatchedRange> {
        let found = self.keys.get_key_value(key);
        let mut ranges: Vec<_> = found
            .map(|(key, _)| WatchedRange::Key(Arc::clone(key)))
            .into_iter()
            .collect();
        self.spans.visit(key, &mut |span: &Span, _| {
            ranges.push(WatchedRange::Span(span.clone()));
            true
        });
        ranges
    }

    /// Returns the events of each watched range.
    pub(crate) fn sort(&self, events: &[Arc<Event>]) -> BTreeMap<WatchedRange, Arc<EventList>> {
        let mut sorted: BTreeMap<WatchedRange, Vec<Arc<Event>>> = BTreeMap::new();
        for event in events {
            for range in self.ranges_with(&event.kv.key) {
                sorted.entry(range).or_default().push(Arc::clone(event));
            }
        }
        let lists = sorted.into_iter();
        lists
            .map(|(range, events)| (range, Arc::new(EventList::new(events))))
            .collect()
    }
}
