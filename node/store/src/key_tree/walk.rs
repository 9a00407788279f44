//! Visits a range of the tree, and passes over the subtrees whose counts are sufficient.

use std::collections::VecDeque;
use std::ops::{Bound, RangeBounds};

use super::{Content, Item, KeyTree, Node, child_for, partition_point};
use crate::key::Key;
use crate::key_range::KeyBounds;

/// Returns the keys that may exist at a revision, in key order: the live ones, and all in leaves that changed later.
#[derive(Debug)]
pub(crate) struct Walk<'a> {
    revision: i64,
    /// The unvisited parts of the range. The last part comes first.
    parts: VecDeque<Part<'a>>,
}

#[derive(Debug)]
enum Part<'a> {
    Items { items: &'a [Item], changed_at: i64 },
    Nodes(&'a [Node]),
}

impl<'a> Part<'a> {
    fn of(node: &'a Node) -> Self {
        let changed_at = node.changed_at;
        match &node.content {
            Content::Leaf(items) => Self::Items { items, changed_at },
            Content::Branch(children) => Self::Nodes(children),
        }
    }
}

impl KeyTree {
    /// With the revision [`i64::MIN`], the walk returns all keys.
    pub(crate) fn walk<'k>(
        &self,
        bounds: KeyBounds<'_>,
        revision: i64,
        key_at: &impl Fn(u32) -> &'k Key,
    ) -> Walk<'_> {
        let mut walk = Walk {
            revision,
            parts: VecDeque::with_capacity(8),
        };
        if let Some(root) = &self.root {
            walk.push_range(root, bounds, key_at);
        }
        walk
    }
}

impl<'a> Walk<'a> {
    /// Returns the next key of a leaf that changed after the revision. Adds the other live keys before it to `count`.
    pub(crate) fn count_to_changed(&mut self, count: &mut i64) -> Option<Item> {
        self.advance(Some(count))
    }

    #[inline]
    fn advance(&mut self, mut count: Option<&mut i64>) -> Option<Item> {
        let revision = self.revision;
        let mut passes_over = |live: u32, changed_at: i64| {
            #[cfg(test)]
            super::STEPS.set(super::STEPS.get() + 1);
            match &mut count {
                _ if changed_at > revision => false,
                Some(count) => {
                    **count += i64::from(live);
                    true
                }
                None => live == 0,
            }
        };
        loop {
            match self.parts.back_mut()? {
                Part::Items { items, changed_at } => {
                    while let Some(item) = items.split_off_first() {
                        if !passes_over(item.is_live().into(), *changed_at) {
                            return Some(*item);
                        }
                    }
                }
                Part::Nodes(nodes) => {
                    if let Some(node) = nodes.split_off_first() {
                        if !passes_over(node.live, node.changed_at) {
                            self.parts.push_back(Part::of(node));
                        }
                        continue;
                    }
                }
            }
            self.parts.pop_back();
        }
    }

    /// Adds the parts of `node` that lie within the bounds, so that the walk itself compares no keys.
    fn push_range<'k>(
        &mut self,
        node: &'a Node,
        (start, end): KeyBounds<'_>,
        key_at: &impl Fn(u32) -> &'k Key,
    ) {
        let (from_start, to_end) = ((start, Bound::Unbounded), (Bound::Unbounded, end));
        match &node.content {
            _ if (start, end) == (Bound::Unbounded, Bound::Unbounded) => {
                self.parts
                    .push_back(Part::Nodes(std::slice::from_ref(node)));
            }
            Content::Leaf(items) => {
                let is_in = |bounds: KeyBounds<'_>, item: &Item| {
                    RangeBounds::<[u8]>::contains(&bounds, &**key_at(item.position()))
                };
                let items = &items[partition_point(items, |item| !is_in(from_start, item))..];
                let items = &items[..partition_point(items, |item| is_in(to_end, item))];
                let changed_at = node.changed_at;
                self.parts.push_back(Part::Items { items, changed_at });
            }
            Content::Branch(children) => {
                let child = |bound, otherwise| match bound {
                    Bound::Included(key) | Bound::Excluded(key) => child_for(children, key),
                    Bound::Unbounded => otherwise,
                };
                let (first, last) = (child(start, 0), child(end, children.len() - 1));
                if first < last {
                    self.push_range(&children[last], to_end, key_at);
                    self.parts
                        .push_back(Part::Nodes(&children[first + 1..last]));
                    self.push_range(&children[first], from_start, key_at);
                } else {
                    self.push_range(&children[first], (start, end), key_at);
                }
            }
        }
    }
}

impl Iterator for Walk<'_> {
    type Item = Item;

    #[inline]
    fn next(&mut self) -> Option<Item> {
        self.advance(None)
    }
}

impl DoubleEndedIterator for Walk<'_> {
    fn next_back(&mut self) -> Option<Item> {
        loop {
            match self.parts.front_mut()? {
                Part::Items { items, changed_at } => {
                    while let Some(item) = items.split_off_last() {
                        if item.is_live() || *changed_at > self.revision {
                            return Some(*item);
                        }
                    }
                }
                Part::Nodes(nodes) => {
                    if let Some(node) = nodes.split_off_last() {
                        if node.live > 0 || node.changed_at > self.revision {
                            self.parts.push_front(Part::of(node));
                        }
                        continue;
                    }
                }
            }
            self.parts.pop_front();
        }
    }
}
