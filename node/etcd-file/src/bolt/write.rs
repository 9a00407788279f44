//! Writes trees from front to back: first the leaves, then each level of branches.

use super::{
    BRANCH_PAGE, ELEMENT_BYTES, LEAF_PAGE, MAGIC, META_PAGE, PAGE_HEADER_BYTES, VERSION, fnv1a,
};

pub(super) const PAGE_BYTES: usize = 4_096;
/// Leaves of several pages waste little space, and need few entries in memory. bbolt splits a leaf when it
/// changes it.
const LEAF_BYTES: usize = 32 << 10;
/// So many of etcd's keys fit into one page.
const BRANCH_CHILDREN_MAX: usize = 100;
/// bbolt finds the free pages itself.
const NO_FREE_LIST: u64 = u64::MAX;

/// Numbers pages, and collects their bytes until the caller takes them.
#[derive(Debug)]
pub(crate) struct PageWriter {
    pub(crate) out: Vec<u8>,
    /// The number of the next page.
    pub(crate) next: u64,
}

#[derive(Debug, Default)]
pub(crate) struct TreeWriter {
    /// The flags and the lengths of the pairs in the unfinished leaf.
    elements: Vec<(u32, usize, usize)>,
    /// Their keys and values.
    data: Vec<u8>,
    /// The first key and the page of each finished leaf.
    leaves: Vec<(Box<[u8]>, u64)>,
}

impl PageWriter {
    /// Begins after the two meta pages.
    pub(crate) fn new() -> Self {
        Self {
            out: Vec::new(),
            next: 2,
        }
    }

    /// Returns the size of the file so far.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.next * PAGE_BYTES as u64
    }

    /// Writes a node, and returns its page.
    fn node(&mut self, flags: u16, elements: &[u8], data: &[u8]) -> u64 {
        let (id, start) = (self.next, self.out.len());
        let pages = (PAGE_HEADER_BYTES + elements.len() + data.len()).div_ceil(PAGE_BYTES);
        write_header(
            &mut self.out,
            id,
            flags,
            elements.len() / ELEMENT_BYTES,
            pages,
        );
        self.out.extend_from_slice(elements);
        self.out.extend_from_slice(data);
        self.out.resize(start + pages * PAGE_BYTES, 0);
        self.next += pages as u64;
        id
    }

    fn branch(&mut self, children: &[(Box<[u8]>, u64)]) -> (Box<[u8]>, u64) {
        let (mut elements, mut data) = (Vec::new(), Vec::new());
        for (at, (key, page)) in children.iter().enumerate() {
            elements.extend(length((children.len() - at) * ELEMENT_BYTES + data.len()));
            elements.extend(length(key.len()));
            elements.extend(page.to_le_bytes());
            data.extend_from_slice(key);
        }
        (
            children[0].0.clone(),
            self.node(BRANCH_PAGE, &elements, &data),
        )
    }
}

impl TreeWriter {
    /// Appends a pair. Its key must be greater than all previous ones.
    pub(crate) fn push(&mut self, pages: &mut PageWriter, flags: u32, key: &[u8], value: &[u8]) {
        let elements = (self.elements.len() + 1) * ELEMENT_BYTES;
        let bytes = PAGE_HEADER_BYTES + elements + self.data.len() + key.len() + value.len();
        if bytes > LEAF_BYTES && !self.elements.is_empty() {
            self.finish_leaf(pages);
        }
        self.elements.push((flags, key.len(), value.len()));
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
    }

    /// Writes the rest of the tree, and returns its root page.
    pub(crate) fn finish(mut self, pages: &mut PageWriter) -> u64 {
        self.finish_leaf(pages);
        let mut level = self.leaves;
        while level.len() > 1 {
            // bbolt can't delete from a branch with one child, so the children are spread evenly.
            let count = level.len().div_ceil(BRANCH_CHILDREN_MAX);
            let bound = |branch: usize| branch * level.len() / count;
            let branch = |at| pages.branch(&level[bound(at)..bound(at + 1)]);
            level = (0..count).map(branch).collect();
        }
        level[0].1
    }

    fn finish_leaf(&mut self, pages: &mut PageWriter) {
        let mut elements = Vec::with_capacity(self.elements.len() * ELEMENT_BYTES);
        let mut offset = 0;
        for (at, (flags, key_bytes, value_bytes)) in self.elements.iter().enumerate() {
            elements.extend(flags.to_le_bytes());
            elements.extend(length((self.elements.len() - at) * ELEMENT_BYTES + offset));
            elements.extend(length(*key_bytes));
            elements.extend(length(*value_bytes));
            offset += key_bytes + value_bytes;
        }
        let first_key = self.elements.first().map_or(0, |(_, bytes, _)| *bytes);
        let page = pages.node(LEAF_PAGE, &elements, &self.data);
        self.leaves.push((self.data[..first_key].into(), page));
        self.elements.clear();
        self.data.clear();
    }
}

/// Returns the first two pages of a file of this size.
pub(crate) fn meta_pages(root: u64, file_bytes: u64) -> Vec<u8> {
    let mut out = Vec::new();
    for id in 0..2 {
        write_header(&mut out, id, META_PAGE, 0, 1);
        let start = out.len();
        for number in [MAGIC, VERSION, PAGE_BYTES as u32, 0] {
            out.extend(number.to_le_bytes());
        }
        for number in [root, 0, NO_FREE_LIST, file_bytes / PAGE_BYTES as u64, id] {
            out.extend(number.to_le_bytes());
        }
        out.extend(fnv1a(&out[start..]).to_le_bytes());
        out.resize(out.len().next_multiple_of(PAGE_BYTES), 0);
    }
    out
}

fn write_header(out: &mut Vec<u8>, id: u64, flags: u16, elements: usize, pages: usize) {
    let elements = u16::try_from(elements).expect("a node has a few thousand elements at most");
    out.extend(id.to_le_bytes());
    out.extend(flags.to_le_bytes());
    out.extend(elements.to_le_bytes());
    out.extend(length(pages - 1));
}

fn length(bytes: usize) -> [u8; 4] {
    let bytes = u32::try_from(bytes).expect("values are far smaller than 4 GiB");
    bytes.to_le_bytes()
}
