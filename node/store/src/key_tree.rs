//! A B+tree that orders the keys of the index, and counts the live ones in each subtree.
//!
//! A key is live if its newest write is a put. The leaves hold only the positions of keys, so most methods take a
//! function that returns the key at a position.
//!
//! Every range returns the number of all its keys, whatever its limit, so a list would take quadratic time if each page
//! visited them. And a lock reads a prefix with a deleted key for each earlier holder. So each node also stores the
//! newest revision at which a key below it was created or deleted. A read at that revision or later takes the count
//! from the node, and skips the node if the count is zero.
//!
//! Members have different trees, so no result may depend on the visited keys. `--max-txn-keys` is therefore checked
//! before a transaction is proposed.

mod walk;

pub(crate) use self::walk::Walk;
use crate::key::{Key, compare};

/// A node is split when it reaches so many items or children.
const CAPACITY: usize = if cfg!(test) { 4 } else { 64 };
/// A node with fewer is merged with its neighbour.
const LEN_MIN: usize = if cfg!(test) { 2 } else { 24 };
/// The memory for each key in nodes that are a little more than half full.
pub(crate) const TREE_BYTES_PER_KEY: usize = 10;

/// The position of a key, and in the lowest bit whether the key is live.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Item(u32);

impl Item {
    pub(crate) fn new(position: u32, is_live: bool) -> Self {
        let shifted = position
            .checked_mul(2)
            .expect("there are fewer than 2^31 keys");
        Self(shifted | u32::from(is_live))
    }

    pub(crate) fn position(self) -> u32 {
        self.0 >> 1
    }

    pub(crate) fn is_live(self) -> bool {
        self.0 & 1 == 1
    }
}

/// A change to one key.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Edit {
    Insert {
        is_live: bool,
        revision: i64,
    },
    SetLive {
        is_live: bool,
        revision: i64,
    },
    Move {
        to: u32,
    },
    /// The key must not exist at any readable revision.
    Remove,
}

/// Invariants:
/// - the items are in key order, and all leaves have the same depth
/// - every node has fewer than [`CAPACITY`] items or children, and all but the root at least [`LEN_MIN`]
/// - `first` and `live` describe the items below a node, and no child has a later `changed_at`
#[derive(Debug)]
pub(crate) struct KeyTree {
    root: Option<Node>,
}

#[derive(Debug)]
struct Node {
    first: Key,
    live: u32,
    /// No key below was created or deleted after this revision. So from here on, exactly the live keys exist.
    changed_at: i64,
    content: Content,
}

#[derive(Debug)]
enum Content {
    Leaf(Vec<Item>),
    Branch(Vec<Node>),
}

impl KeyTree {
    /// Builds a tree from items in key order, none of which has changed after `revision`.
    pub(crate) fn from_sorted<'a>(
        items: impl ExactSizeIterator<Item = Item>,
        revision: i64,
        key_at: &impl Fn(u32) -> &'a Key,
    ) -> Self {
        Self::above(leaves(items, revision, key_at))
    }

    fn above(mut nodes: Vec<Node>) -> Self {
        while nodes.len() > 1 {
            nodes = branches(nodes);
        }
        Self { root: nodes.pop() }
    }

    /// Changes `key`, which is at `position`. `key_at` must know all positions that the tree has afterwards.
    pub(crate) fn edit<'a>(
        &mut self,
        key: &[u8],
        position: u32,
        edit: Edit,
        key_at: &impl Fn(u32) -> &'a Key,
    ) {
        let root = self.root.get_or_insert_with(|| Node {
            first: key_at(position).clone(),
            live: 0,
            changed_at: 0,
            content: Content::Leaf(Vec::new()),
        });
        root.edit(key, position, edit, key_at);
        if let Content::Branch(children) = &mut root.content
            && children.len() == 1
        {
            self.root = children.pop();
        } else if !(1..CAPACITY).contains(&root.len()) {
            *self = Self::above(repack(self.root.take().into_iter(), key_at));
        }
    }

    /// Checks the invariants documented at [`KeyTree`], except for the order.
    pub(crate) fn check_invariants<'a>(&self, key_at: &impl Fn(u32) -> &'a Key) {
        if let Some(root) = &self.root {
            root.check_invariants(key_at);
        }
    }
}

impl Node {
    fn len(&self) -> usize {
        match &self.content {
            Content::Leaf(items) => items.len(),
            Content::Branch(children) => children.len(),
        }
    }

    /// Leaves it to the caller to split or merge this node. Returns true if its first key may have changed.
    fn edit<'a>(
        &mut self,
        key: &[u8],
        position: u32,
        edit: Edit,
        key_at: &impl Fn(u32) -> &'a Key,
    ) -> bool {
        if let Edit::Insert { revision, .. } | Edit::SetLive { revision, .. } = edit {
            self.changed_at = self.changed_at.max(revision);
        }
        let first = match &mut self.content {
            Content::Leaf(items) => {
                let at = edit_leaf(items, key, position, edit, key_at);
                self.live = count_live(items);
                items
                    .first()
                    .filter(|_| at == 0)
                    .map(|item| key_at(item.position()))
            }
            Content::Branch(children) => {
                let at = child_for(children, key);
                let child = &mut children[at];
                self.live -= child.live;
                let is_first = child.edit(key, position, edit, key_at) && at == 0;
                self.live += child.live;
                rebalance(children, at, key_at);
                is_first.then(|| &children[0].first)
            }
        };
        if let Some(first) = first {
            self.first = first.clone();
        }
        first.is_some()
    }

    /// Returns the height of the node.
    fn check_invariants<'a>(&self, key_at: &impl Fn(u32) -> &'a Key) -> usize {
        assert!(self.len() < CAPACITY);
        match &self.content {
            Content::Leaf(items) => {
                assert_eq!(self.first, *key_at(items[0].position()));
                assert_eq!(self.live, count_live(items));
                0
            }
            Content::Branch(children) => {
                assert_eq!(self.first, children[0].first);
                assert_eq!(self.live, children.iter().map(|it| it.live).sum::<u32>());
                assert!(
                    children
                        .iter()
                        .all(|it| it.len() >= LEN_MIN && it.changed_at <= self.changed_at)
                );
                let height = children[0].check_invariants(key_at);
                assert!(
                    children[1..]
                        .iter()
                        .all(|it| it.check_invariants(key_at) == height)
                );
                height + 1
            }
        }
    }
}

/// Returns the place in the leaf that has changed.
fn edit_leaf<'a>(
    items: &mut Vec<Item>,
    key: &[u8],
    position: u32,
    edit: Edit,
    key_at: &impl Fn(u32) -> &'a Key,
) -> usize {
    let at = if matches!(edit, Edit::Insert { .. }) {
        partition_point(items, |item| compare(key_at(item.position()), key).is_lt())
    } else {
        let at = items.iter().position(|item| item.position() == position);
        at.expect("every key is in the tree")
    };
    match edit {
        Edit::Insert { is_live, .. } => items.insert(at, Item::new(position, is_live)),
        Edit::SetLive { is_live, .. } => items[at] = Item::new(position, is_live),
        Edit::Move { to } => items[at] = Item::new(to, items[at].is_live()),
        Edit::Remove => {
            items.remove(at);
        }
    }
    at
}

/// Returns the child that has `key`, or would get it.
fn child_for(children: &[Node], key: &[u8]) -> usize {
    partition_point(&children[1..], |child| compare(&child.first, key).is_le())
}

/// Like [`slice::partition_point`], in which each comparison waits for the cache misses of the previous one. Here
/// they overlap.
fn partition_point<T>(all: &[T], is_before: impl Fn(&T) -> bool) -> usize {
    let mut at = 0;
    for step in [8, 1] {
        while all.get(at + step - 1).is_some_and(&is_before) {
            at += step;
        }
    }
    at
}

fn count_live(items: &[Item]) -> u32 {
    // Without a check for overflow, the loop is vectorized.
    items
        .iter()
        .fold(0, |sum: u32, item| sum.wrapping_add(item.is_live().into()))
}

/// Splits or merges a child if it has become too large or too small.
fn rebalance<'a>(children: &mut Vec<Node>, at: usize, key_at: &impl Fn(u32) -> &'a Key) {
    let (start, count) = match children[at].len() {
        ..LEN_MIN => (at.saturating_sub(1), 2),
        LEN_MIN..CAPACITY => return,
        CAPACITY.. => (at, 1),
    };
    let packed = repack(children.drain(start..start + count), key_at);
    children.splice(start..start, packed);
}

/// Spreads the contents of adjacent nodes over as few nodes as possible.
fn repack<'a>(nodes: impl Iterator<Item = Node>, key_at: &impl Fn(u32) -> &'a Key) -> Vec<Node> {
    let (mut items, mut children, mut changed_at) = (Vec::new(), Vec::new(), 0);
    for node in nodes {
        changed_at = node.changed_at.max(changed_at);
        match node.content {
            Content::Leaf(more) => items.extend(more),
            Content::Branch(more) => children.extend(more),
        }
    }
    if children.is_empty() {
        leaves(items.into_iter(), changed_at, key_at)
    } else {
        branches(children)
    }
}

fn leaves<'a>(
    items: impl ExactSizeIterator<Item = Item>,
    changed_at: i64,
    key_at: &impl Fn(u32) -> &'a Key,
) -> Vec<Node> {
    let leaf = |items: Vec<Item>| Node {
        first: key_at(items[0].position()).clone(),
        live: count_live(&items),
        changed_at,
        content: Content::Leaf(items),
    };
    even_groups(items).map(leaf).collect()
}

fn branches(children: Vec<Node>) -> Vec<Node> {
    let branch = |children: Vec<Node>| Node {
        first: children[0].first.clone(),
        live: children.iter().map(|child| child.live).sum(),
        changed_at: children
            .iter()
            .map(|child| child.changed_at)
            .fold(0, i64::max),
        content: Content::Branch(children),
    };
    even_groups(children.into_iter()).map(branch).collect()
}

fn even_groups<T>(mut all: impl ExactSizeIterator<Item = T>) -> impl Iterator<Item = Vec<T>> {
    let count = all.len().div_ceil(CAPACITY - 1);
    (0..count).map(move |done| {
        let (mut group, len) = (Vec::with_capacity(CAPACITY), all.len() / (count - done));
        group.extend(all.by_ref().take(len));
        group
    })
}

#[cfg(test)]
thread_local! {
    /// The nodes and items that the walks of this thread have looked at.
    pub(crate) static STEPS: std::cell::Cell<usize> = const { std::cell::Cell::new(0) };
}
