//! Reads a file from front to back, in the layout that `write` produces.

use std::collections::BTreeMap;
use std::io::{self, Read};

use aws_lc_rs::digest::{Context, SHA256, SHA256_OUTPUT_LEN};
use bytes::{Buf, Bytes};

use super::PAGE_HEADER_BYTES;
use super::read::{LEAF_BYTES_MAX, Node};
use super::write::{PAGE_BYTES, meta_pages};

/// A cluster's million leases take 41 MB, and its users and roles 8 MiB at most.
const LATER_LEAVES_BYTES_MAX: usize = 64 << 20;

/// Holds one leaf of the first tree at a time.
#[derive(derive_more::Debug)]
#[debug("Scan({unread} bytes unread)")]
pub(crate) struct Scan<R> {
    input: R,
    /// The size of the file without its checksum.
    pub(crate) bytes: u64,
    unread: u64,
    root: u64,
    pub(crate) hash: Option<Context>,
    node: Option<Node>,
    /// The first page and the bytes of the last node that was read.
    last: (u64, Bytes),
}

/// The leaves that follow the first tree, by the names of their buckets.
#[derive(Debug)]
pub(crate) struct Leaves(BTreeMap<Bytes, Vec<Bytes>>);

impl<R: Read> Scan<R> {
    /// Returns `None` for a file that bbolt has written or changed, which shows in its transaction numbers.
    pub(crate) fn open(mut input: R) -> io::Result<Option<Self>> {
        let mut start = vec![0; 2 * PAGE_BYTES];
        input.read_exact(&mut start)?;
        let mut meta = &start[PAGE_HEADER_BYTES..];
        let [_, _, root, _, _, pages] = [(); 6].map(|()| meta.get_u64_le());
        let bytes = pages.saturating_mul(PAGE_BYTES as u64);
        let mut hash = Context::new(&SHA256);
        hash.update(&start);
        Ok((start == meta_pages(root, bytes)).then(|| Self {
            input,
            unread: bytes.saturating_sub(start.len() as u64),
            bytes,
            root,
            last: (0, Bytes::new()),
            hash: Some(hash),
            node: None,
        }))
    }

    /// Returns the pairs of consecutive leaves, up to the first branch or empty leaf.
    pub(crate) fn next_pair(&mut self) -> io::Result<Option<(Bytes, Bytes)>> {
        let mut at = self.node.as_mut().and_then(Node::advance);
        if at.is_none() {
            self.node = Some(self.read_node()?).filter(|node| node.is_leaf);
            at = self.node.as_mut().and_then(Node::advance);
        }
        let Some((node, at)) = self.node.as_mut().zip(at) else {
            return Ok(None);
        };
        let (_, key, value) = node.pair(at).ok_or_else(malformed)?;
        Ok(Some((key, value)))
    }

    /// Reads the rest of the input, and compares the checksum. The result begins with the present node.
    pub(crate) fn finish(mut self) -> io::Result<Leaves> {
        let mut leaves = BTreeMap::from_iter(self.node.take().map(|_| self.last.clone()));
        let mut room = LATER_LEAVES_BYTES_MAX;
        while self.unread > 0 {
            if self.read_node()?.is_leaf {
                let (page, bytes) = self.last.clone();
                room = room.checked_sub(bytes.len()).ok_or_else(malformed)?;
                leaves.insert(page, bytes);
            }
        }
        let mut checksum = Vec::new();
        self.input
            .take(PAGE_BYTES as u64)
            .read_to_end(&mut checksum)?;
        let differs = |hash: Context| hash.finish().as_ref() != checksum;
        if checksum.len() != SHA256_OUTPUT_LEN || self.hash.is_some_and(differs) {
            return Err(io::Error::other("its SHA-256 doesn't match"));
        }
        Leaves::sort(leaves, self.root).ok_or_else(malformed)
    }

    fn read_node(&mut self) -> io::Result<Node> {
        let page = (self.bytes - self.unread) / PAGE_BYTES as u64;
        let mut first = [0; PAGE_BYTES];
        self.read(&mut first)?;
        let further_pages = u64::from((&first[PAGE_HEADER_BYTES - 4..]).get_u32_le());
        let length = (1 + further_pages) * PAGE_BYTES as u64;
        if length > LEAF_BYTES_MAX {
            return Err(malformed());
        }
        let mut bytes = vec![0; length as usize];
        bytes[..PAGE_BYTES].copy_from_slice(&first);
        self.read(&mut bytes[PAGE_BYTES..])?;
        self.last = (page, bytes.into());
        Node::new(self.last.1.clone()).ok_or_else(malformed)
    }

    fn read(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.unread = self
            .unread
            .checked_sub(buffer.len() as u64)
            .ok_or_else(malformed)?;
        self.input.read_exact(buffer)?;
        if let Some(hash) = &mut self.hash {
            hash.update(buffer);
        }
        Ok(())
    }
}

impl Leaves {
    /// Each tree ends with its root, so a leaf belongs to the next root.
    fn sort(mut leaves: BTreeMap<u64, Bytes>, root: u64) -> Option<Self> {
        let (mut roots, mut buckets) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
        for pair in pairs_of(leaves.remove(&root)?) {
            let (name, value) = pair?;
            roots.insert(u64::from_le_bytes(*value.first_chunk()?), name);
        }
        for (page, leaf) in leaves {
            let (_, name) = roots.range(page..).next()?;
            buckets.entry(name.clone()).or_default().push(leaf);
        }
        Some(Self(buckets))
    }

    /// A malformed pair is `None`.
    pub(crate) fn pairs(&self, bucket: &str) -> impl Iterator<Item = Option<(Bytes, Bytes)>> {
        let leaves = self.0.get(bucket.as_bytes()).into_iter().flatten();
        leaves.cloned().flat_map(pairs_of)
    }
}

fn pairs_of(leaf: Bytes) -> impl Iterator<Item = Option<(Bytes, Bytes)>> {
    let mut node = Node::new(leaf);
    std::iter::from_fn(move || {
        let node = node.as_mut()?;
        let at = node.advance()?;
        Some(node.pair(at).map(|(_, key, value)| (key, value)))
    })
}

fn malformed() -> io::Error {
    io::Error::other("a page is malformed")
}
