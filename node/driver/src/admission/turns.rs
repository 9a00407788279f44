//! Queues that are served in turn.

use std::collections::{BTreeMap, VecDeque};

/// A queue of items `T` for each key `K`.
///
/// Invariants: `order` has each key of `queues` once, and no queue is empty.
#[derive(Debug)]
pub(super) struct Turns<K, T> {
    queues: BTreeMap<K, VecDeque<T>>,
    order: VecDeque<K>,
}

impl<K: Copy + Ord, T> Turns<K, T> {
    pub(super) fn new() -> Self {
        Self {
            queues: BTreeMap::new(),
            order: VecDeque::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(super) fn push(&mut self, key: K, item: T) {
        let queue = self.queues.entry(key).or_default();
        if queue.is_empty() {
            self.order.push_back(key);
        }
        queue.push_back(item);
    }

    /// Returns the oldest item of the key whose turn it is.
    pub(super) fn pop(&mut self) -> Option<T> {
        let key = self.order.pop_front()?;
        let queue = self.queues.get_mut(&key)?;
        let item = queue.pop_front();
        if queue.is_empty() {
            self.queues.remove(&key);
        } else {
            self.order.push_back(key);
        }
        item
    }

    /// Removes and returns the items for which `is_over` returns true.
    pub(super) fn extract(&mut self, is_over: impl Fn(&T) -> bool) -> Vec<T> {
        let mut over = Vec::new();
        self.queues.retain(|_, queue| {
            if queue.iter().any(&is_over) {
                let (gone, kept): (VecDeque<T>, _) = queue.drain(..).partition(&is_over);
                over.extend(gone);
                *queue = kept;
            }
            !queue.is_empty()
        });
        self.order.retain(|key| self.queues.contains_key(key));
        over
    }
}
