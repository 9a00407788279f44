//! Queues that are served in turn. Each turn has about the same number of bytes.

use std::collections::{BTreeMap, VecDeque};

/// A turn goes on while its items fit into this size. It has at least one.
pub(super) const TURN_BYTES: usize = 4 << 10;

/// A queue of items `T` for each key `K`.
///
/// Invariants: `order` has each key of `queues` once, and no queue is empty.
#[derive(Debug)]
pub(super) struct Turns<K, T> {
    queues: BTreeMap<K, VecDeque<(usize, T)>>,
    order: VecDeque<K>,
    /// The bytes of the present turn.
    taken: usize,
}

impl<K: Copy + Ord, T> Turns<K, T> {
    pub(super) fn new() -> Self {
        Self {
            queues: BTreeMap::new(),
            order: VecDeque::new(),
            taken: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(super) fn items(&self) -> impl Iterator<Item = &T> {
        self.queues.values().flatten().map(|(_, item)| item)
    }

    pub(super) fn push(&mut self, key: K, bytes: usize, item: T) {
        let queue = self.queues.entry(key).or_default();
        if queue.is_empty() {
            self.order.push_back(key);
        }
        queue.push_back((bytes, item));
    }

    /// Returns the size of the item that [`Turns::pop`] would return.
    pub(super) fn next_bytes(&self) -> Option<usize> {
        let (bytes, _) = self.queues.get(self.order.front()?)?.front()?;
        Some(*bytes)
    }

    /// Returns the oldest item of the key whose turn it is.
    pub(super) fn pop(&mut self) -> Option<T> {
        let key = self.order.pop_front()?;
        let queue = self.queues.get_mut(&key)?;
        let (bytes, item) = queue.pop_front()?;
        let taken = std::mem::take(&mut self.taken) + bytes;
        match queue.front() {
            None => drop(self.queues.remove(&key)),
            Some((next, _)) if taken + next <= TURN_BYTES => {
                self.taken = taken;
                self.order.push_front(key);
            }
            Some(_) => self.order.push_back(key),
        }
        Some(item)
    }

    pub(super) fn extract(&mut self, is_over: impl Fn(&T) -> bool) -> Vec<T> {
        let (mut over, is_over) = (Vec::new(), |(_, item): &(usize, T)| is_over(item));
        self.queues.retain(|_, queue| {
            if queue.iter().any(is_over) {
                let (gone, kept): (VecDeque<_>, _) = queue.drain(..).partition(is_over);
                over.extend(gone.into_iter().map(|(_, item)| item));
                *queue = kept;
            }
            !queue.is_empty()
        });
        self.order.retain(|key| self.queues.contains_key(key));
        over
    }
}
