//! A search tree of ranges that finds all ranges with a given key.
//!
//! It is a treap: a binary tree that is sorted by range, and in which parents have a higher random
//! priority than their children. This keeps it balanced. Each node also knows the greatest end below
//! it, so a search can skip whole subtrees.

use std::sync::Arc;

use crate::range::Span;

/// A map from ranges to values.
#[derive(Debug, Default)]
pub(crate) struct IntervalTree<T> {
    root: Tree<T>,
}

type Tree<T> = Option<Box<Node<T>>>;

/// Invariants:
/// - all ranges in `left` are smaller than `span`, and all in `right` are greater
/// - no child has a higher priority
/// - `max_end` is the greatest end of all ranges in this subtree; `None` if one has no end
#[derive(Debug)]
struct Node<T> {
    span: Span,
    value: T,
    priority: u32,
    max_end: Option<Arc<[u8]>>,
    left: Tree<T>,
    right: Tree<T>,
}

impl<T: Default> IntervalTree<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    pub(crate) fn get(&self, span: &Span) -> Option<(&Span, &T)> {
        let mut tree = &self.root;
        while let Some(node) = tree {
            tree = match span.cmp(&node.span) {
                std::cmp::Ordering::Less => &node.left,
                std::cmp::Ordering::Greater => &node.right,
                std::cmp::Ordering::Equal => return Some((&node.span, &node.value)),
            };
        }
        None
    }

    pub(crate) fn get_mut(&mut self, span: &Span) -> Option<&mut T> {
        let mut tree = &mut self.root;
        while let Some(node) = tree {
            tree = match span.cmp(&node.span) {
                std::cmp::Ordering::Less => &mut node.left,
                std::cmp::Ordering::Greater => &mut node.right,
                std::cmp::Ordering::Equal => return Some(&mut node.value),
            };
        }
        None
    }

    /// Adds a range that the tree doesn't have.
    pub(crate) fn insert(&mut self, span: Span, value: T) {
        let max_end = span.end.clone();
        let node = Box::new(Node {
            span,
            value,
            priority: fastrand::u32(..),
            max_end,
            left: None,
            right: None,
        });
        self.root = Some(insert(self.root.take(), node));
    }

    pub(crate) fn remove(&mut self, span: &Span) {
        self.root = remove(self.root.take(), span);
    }

    /// Calls `found` for all ranges that contain `key`, until it returns false. Returns false then.
    pub(crate) fn visit<'a>(
        &'a self,
        key: &[u8],
        found: &mut impl FnMut(&'a Span, &'a T) -> bool,
    ) -> bool {
        visit(&self.root, key, found)
    }
}

impl<T> Node<T> {
    fn update_max_end(&mut self) {
        let mut max_end = &self.span.end;
        for child in self.left.iter().chain(&self.right) {
            if is_before_end(max_end, &child.max_end) {
                max_end = &child.max_end;
            }
        }
        if self.max_end != *max_end {
            self.max_end = max_end.clone();
        }
    }
}

/// Returns true if `end` is smaller than `other`.
fn is_before_end(end: &Option<Arc<[u8]>>, other: &Option<Arc<[u8]>>) -> bool {
    match (end, other) {
        (Some(end), Some(other)) => end < other,
        (Some(_), None) => true,
        (None, _) => false,
    }
}

fn is_before(key: &[u8], end: &Option<Arc<[u8]>>) -> bool {
    end.as_ref().is_none_or(|end| key < &end[..])
}

fn insert<T>(tree: Tree<T>, mut node: Box<Node<T>>) -> Box<Node<T>> {
    let Some(mut root) = tree else {
        return node;
    };
    if node.priority > root.priority {
        (node.left, node.right) = split(Some(root), &node.span);
        node.update_max_end();
        return node;
    }
    if node.span < root.span {
        root.left = Some(insert(root.left.take(), node));
    } else {
        root.right = Some(insert(root.right.take(), node));
    }
    root.update_max_end();
    root
}

/// Returns the ranges before `span`, and those after it.
fn split<T>(tree: Tree<T>, span: &Span) -> (Tree<T>, Tree<T>) {
    let Some(mut root) = tree else {
        return (None, None);
    };
    if root.span < *span {
        let (left, right) = split(root.right.take(), span);
        root.right = left;
        root.update_max_end();
        (Some(root), right)
    } else {
        let (left, right) = split(root.left.take(), span);
        root.left = right;
        root.update_max_end();
        (left, Some(root))
    }
}

fn remove<T>(tree: Tree<T>, span: &Span) -> Tree<T> {
    let mut root = tree?;
    match span.cmp(&root.span) {
        std::cmp::Ordering::Less => root.left = remove(root.left.take(), span),
        std::cmp::Ordering::Greater => root.right = remove(root.right.take(), span),
        std::cmp::Ordering::Equal => return merge(root.left, root.right),
    }
    root.update_max_end();
    Some(root)
}

/// Joins two trees. All ranges of `left` are smaller than those of `right`.
fn merge<T>(left: Tree<T>, right: Tree<T>) -> Tree<T> {
    let (mut left, mut right) = match (left, right) {
        (Some(left), Some(right)) => (left, right),
        (left, right) => return left.or(right),
    };
    if left.priority > right.priority {
        left.right = merge(left.right.take(), Some(right));
        left.update_max_end();
        Some(left)
    } else {
        right.left = merge(Some(left), right.left.take());
        right.update_max_end();
        Some(right)
    }
}

fn visit<'a, T>(
    tree: &'a Tree<T>,
    key: &[u8],
    found: &mut impl FnMut(&'a Span, &'a T) -> bool,
) -> bool {
    let Some(node) = tree.as_ref().filter(|node| is_before(key, &node.max_end)) else {
        return true;
    };
    if !visit(&node.left, key, found) {
        return false;
    }
    if key < &node.span.start[..] {
        return true; // All ranges to the right start later.
    }
    (!is_before(key, &node.span.end) || found(&node.span, &node.value))
        && visit(&node.right, key, found)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn span(random: &mut fastrand::Rng) -> Span {
        let mut key = || Arc::from([random.u8(0..20), random.u8(0..3)]);
        let (a, b): (Arc<[u8]>, Arc<[u8]>) = (key(), key());
        Span {
            start: Arc::clone(&a).min(Arc::clone(&b)),
            end: (a != b).then(|| a.max(b)),
        }
    }

    fn depth<T>(tree: &Tree<T>) -> usize {
        let below = |node: &Node<T>| 1 + depth(&node.left).max(depth(&node.right));
        tree.as_deref().map_or(0, below)
    }

    #[test]
    fn it_finds_what_a_search_of_all_ranges_finds() {
        let mut random = fastrand::Rng::with_seed(1);
        let (mut tree, mut expected) = (IntervalTree::default(), BTreeMap::new());
        for step in 0..20_000_u32 {
            let span = span(&mut random);
            if expected.remove(&span).is_some() {
                assert!(tree.get(&span).is_some() && tree.get_mut(&span).is_some());
                tree.remove(&span);
            } else {
                assert!(tree.get(&span).is_none() && tree.get_mut(&span).is_none());
                tree.insert(span.clone(), step);
                expected.insert(span, step);
            }
            let key = [random.u8(0..21), random.u8(0..3)];
            let mut found = Vec::new();
            tree.visit(&key, &mut |span, value| {
                found.push((span, value));
                true
            });
            let contains =
                |(span, _): &(&Span, &u32)| span.start[..] <= key[..] && is_before(&key, &span.end);
            let right: Vec<_> = expected.iter().filter(contains).collect();
            assert_eq!(found, right, "step {step}, key {key:?}");
        }
    }

    #[test]
    fn it_stays_balanced_when_ranges_come_in_order() {
        let mut tree = IntervalTree::default();
        for number in 0..100_000_u32 {
            let start = Arc::from(number.to_be_bytes());
            tree.insert(Span { start, end: None }, ());
        }
        assert!(depth(&tree.root) < 80, "{}", depth(&tree.root));
    }
}
