//! Reads the buckets of an untrusted file.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytes::{Buf, Bytes};

use super::{
    BRANCH_PAGE, BUCKET_ELEMENT, BUCKET_HEADER_BYTES, ELEMENT_BYTES, LEAF_PAGE, MAGIC, META_BYTES,
    PAGE_HEADER_BYTES, VERSION, fnv1a,
};
use crate::error::FileError;

/// bbolt uses the page size of its machine.
const PAGE_SIZES: [u64; 8] = [
    1 << 9,
    1 << 10,
    1 << 11,
    1 << 12,
    1 << 13,
    1 << 14,
    1 << 15,
    1 << 16,
];
/// bbolt doesn't split a leaf of up to four values, and etcd's values have up to 10 MiB.
pub(super) const LEAF_BYTES_MAX: u64 = 64 << 20;
/// The names of users are keys, and may take 4 MiB together.
const BRANCH_BYTES_MAX: u64 = 5 << 20;
/// Each branch has two children or more, so no file is deeper.
const DEPTH_MAX: usize = 40;
/// etcd has about a dozen buckets.
const BUCKETS_MAX: usize = 64;
/// The most that is read ahead. It stays in the processor's cache until its nodes are visited.
const WINDOW_BYTES: u64 = 128 << 10;

/// An opened file.
#[derive(Debug)]
pub(crate) struct Database {
    file: File,
    path: PathBuf,
    meta: Meta,
}

#[derive(Clone, Copy, Debug)]
struct Meta {
    page_bytes: u64,
    root: u64,
    pages: u64,
    transaction: u64,
}

/// Where a bucket's tree begins.
#[derive(Clone, Debug)]
pub(crate) enum Bucket {
    Page(u64),
    Inline(Bytes),
}

/// Visits the pairs of one bucket, in order. It ends after an error.
#[derive(Debug)]
pub(crate) struct Cursor<'a> {
    database: &'a Database,
    /// The root, until it is read.
    root: Option<Bucket>,
    /// The nodes from the root to the present leaf.
    path: Vec<Node>,
    /// A tree visits no page twice. This limit ends cycles and shared children.
    pages_left: u64,
    last_key: Option<Bytes>,
    /// The flags that all pairs must have.
    flags: u32,
    window: Window,
}

/// Consecutive pages from one read. Nodes are copied out of it, so that a pair keeps only its own node in memory.
#[derive(Debug, Default)]
struct Window {
    buffer: Vec<u8>,
    pages: Range<u64>,
    /// The size of the previous node, as an estimate for the next ones.
    node_pages: u64,
}

/// A branch or a leaf, with its further pages.
#[derive(Debug)]
pub(super) struct Node {
    bytes: Bytes,
    pub(super) is_leaf: bool,
    count: usize,
    next: usize,
    /// Where the previous pair ends. Overlapping pairs would multiply the size of a file.
    used: usize,
}

impl Database {
    /// `bytes` is the size of the file without a checksum.
    pub(crate) fn open(file: File, path: &Path, bytes: u64) -> Result<Self, FileError> {
        let meta_at = |offset| {
            let mut page = [0; PAGE_HEADER_BYTES + META_BYTES + 8];
            file.read_exact_at(&mut page, offset).ok()?;
            Meta::decode(&page[PAGE_HEADER_BYTES..])
        };
        let second = |size| meta_at(size).filter(|meta| meta.page_bytes == size);
        let metas = [PAGE_SIZES.into_iter().find_map(second), meta_at(0)];
        let Some(meta) = metas
            .into_iter()
            .flatten()
            .max_by_key(|meta| meta.transaction)
        else {
            return Err(explain_start(&file));
        };
        let expected = meta.pages.saturating_mul(meta.page_bytes);
        if bytes < expected {
            return Err(FileError::Cut { bytes, expected });
        }
        let path = path.to_path_buf();
        Ok(Self { file, path, meta })
    }

    /// Returns the size of the pages in use, free ones included.
    pub(crate) fn bytes(&self) -> u64 {
        self.meta.pages * self.meta.page_bytes
    }

    pub(crate) fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<(), FileError> {
        let read = self.file.read_exact_at(buffer, offset);
        read.map_err(|source| FileError::io(&self.path)(source))
    }

    /// Returns all buckets with their names, in order.
    pub(crate) fn buckets(&self) -> Result<Vec<(Bytes, Bucket)>, FileError> {
        let mut buckets = Vec::new();
        for pair in self.cursor(Some(Bucket::Page(self.meta.root)), BUCKET_ELEMENT) {
            let (name, value) = pair?;
            let is_small = (name.len() + value.len()) as u64 <= self.meta.page_bytes;
            if value.len() < BUCKET_HEADER_BYTES || !is_small || buckets.len() == BUCKETS_MAX {
                return Err(FileError::damaged("the list of buckets is malformed"));
            }
            // Copies don't keep a large page in memory.
            let bucket = match (&value[..]).get_u64_le() {
                0 => Bucket::Inline(Bytes::copy_from_slice(&value[BUCKET_HEADER_BYTES..])),
                page => Bucket::Page(page),
            };
            buckets.push((Bytes::copy_from_slice(&name), bucket));
        }
        Ok(buckets)
    }

    /// Returns the pairs of a bucket. A missing bucket has none.
    pub(crate) fn pairs(&self, bucket: Option<&Bucket>) -> Cursor<'_> {
        self.cursor(bucket.cloned(), 0)
    }

    fn cursor(&self, root: Option<Bucket>, flags: u32) -> Cursor<'_> {
        Cursor {
            database: self,
            root,
            path: Vec::new(),
            pages_left: self.meta.pages,
            last_key: None,
            flags,
            window: Window::default(),
        }
    }

    /// Returns the page `id` and perhaps more. A read includes the next children of `parent` while they lie close.
    fn read_ahead<'a>(
        &self,
        id: u64,
        parent: Option<&Node>,
        window: &'a mut Window,
    ) -> Result<&'a [u8], FileError> {
        let Meta {
            page_bytes, pages, ..
        } = self.meta;
        let bytes = |pages: u64| (pages * page_bytes) as usize;
        if !window.pages.contains(&id) {
            let limit = pages.min(id + WINDOW_BYTES / page_bytes);
            let (node_pages, mut last) = (window.node_pages.max(1), id);
            for next in parent.into_iter().flat_map(Node::next_children) {
                if !(last + 1..=last + 2 * node_pages).contains(&next) || next + node_pages > limit
                {
                    break;
                }
                last = next;
            }
            window.pages = id..limit.min(last + node_pages);
            let length = bytes(window.pages.end - id);
            window.buffer.resize(length.max(window.buffer.len()), 0);
            self.read_at(&mut window.buffer[..length], id * page_bytes)?;
        }
        let Range { start, end } = window.pages;
        Ok(&window.buffer[bytes(id - start)..bytes(end - start)])
    }

    fn read_node(
        &self,
        id: u64,
        parent: Option<&Node>,
        window: &mut Window,
        pages_left: &mut u64,
    ) -> Result<Node, FileError> {
        let Meta {
            page_bytes, pages, ..
        } = self.meta;
        let damaged = |what| FileError::damaged(format!("page {id} {what}"));
        if !(2..pages).contains(&id) {
            return Err(damaged("doesn't exist"));
        }
        let start = self.read_ahead(id, parent, window)?;
        let mut header = start;
        let (own_id, flags) = (header.get_u64_le(), header.get_u16_le());
        header.advance(2);
        let count = 1 + u64::from(header.get_u32_le());
        let bytes_max = match flags {
            LEAF_PAGE => LEAF_BYTES_MAX,
            _ => BRANCH_BYTES_MAX,
        };
        if (own_id, flags) == (id, LEAF_PAGE)
            && count <= pages - id
            && count * page_bytes > bytes_max
            && let Some(key) = self.key_of_huge_value(id * page_bytes, start)
        {
            return Err(FileError::HugeValue(key));
        }
        if own_id != id || count > pages - id || count * page_bytes > bytes_max {
            return Err(damaged("has a malformed header"));
        }
        let left = pages_left.checked_sub(count);
        *pages_left = left.ok_or_else(|| damaged("is part of a cycle"))?;
        let length = (count * page_bytes) as usize;
        let (mut bytes, present) = (Vec::with_capacity(length), start.len().min(length));
        bytes.extend_from_slice(&start[..present]);
        bytes.resize(length, 0);
        self.read_at(&mut bytes[present..], id * page_bytes + present as u64)?;
        window.node_pages = count;
        Node::new(bytes.into()).ok_or_else(|| damaged("is neither a branch nor a leaf"))
    }

    /// Returns the start of the key in the largest value of an oversized leaf, if that value explains the size.
    fn key_of_huge_value(&self, offset: u64, first_page: &[u8]) -> Option<String> {
        let mut leaf = Node::new(Bytes::copy_from_slice(first_page))?;
        let values = std::iter::from_fn(|| leaf.advance()).map(|at| {
            let mut element = &first_page[at..];
            let [_, position, key_bytes, bytes] = [(); 4].map(|()| u64::from(element.get_u32_le()));
            (bytes, offset + at as u64 + position + key_bytes)
        });
        let (_, at) = values
            .max()
            .filter(|(bytes, _)| *bytes > LEAF_BYTES_MAX / 5)?;
        let mut start = [0; 256];
        self.read_at(&mut start, at).ok()?;
        // The key is the first field of etcd's message.
        let mut field = start.strip_prefix(&[0x0a])?;
        let length = prost::decode_length_delimiter(&mut field).ok()?;
        Some(field[..length.min(field.len())].escape_ascii().to_string())
    }
}

impl Meta {
    fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut fields, mut checksum) = bytes.split_at(META_BYTES);
        let is_intact = fnv1a(fields) == checksum.get_u64_le();
        let [magic, version, page_bytes, _] = [(); 4].map(|()| fields.get_u32_le());
        let [root, _, _, pages, transaction] = [(); 5].map(|()| fields.get_u64_le());
        let page_bytes = u64::from(page_bytes);
        let is_known = (magic, version) == (MAGIC, VERSION) && PAGE_SIZES.contains(&page_bytes);
        (is_intact && is_known).then_some(Self {
            page_bytes,
            root,
            pages,
            transaction,
        })
    }
}

/// Says what a file without a valid meta page seems to be.
fn explain_start(file: &File) -> FileError {
    let mut start = [0; 512];
    let length = file.read_at(&mut start, 0).unwrap_or(0);
    let start = &start[..length];
    if start.get(PAGE_HEADER_BYTES..PAGE_HEADER_BYTES + 4) == Some(&MAGIC.to_le_bytes()) {
        return FileError::damaged("its first pages are unreadable");
    }
    FileError::Foreign(match start {
        [] => "it is empty",
        [0x1f, 0x8b, ..] => "it is compressed; decompress it with gunzip",
        [0x28, 0xb5, 0x2f, 0xfd, ..] => "it is compressed; decompress it with unzstd",
        [0xfd, b'7', b'z', b'X', b'Z', ..] => "it is compressed; decompress it with unxz",
        [b'P', b'K', 3, 4, ..] => "it is a ZIP archive; extract it",
        _ if start.get(257..262) == Some(b"ustar") => "it is a tar archive; extract it",
        _ => "it has another format. Take one with `etcdctl snapshot save`",
    })
}

impl Node {
    pub(super) fn new(bytes: Bytes) -> Option<Self> {
        let mut header = bytes.get(8..PAGE_HEADER_BYTES)?;
        let (flags, count) = (header.get_u16_le(), usize::from(header.get_u16_le()));
        let used = PAGE_HEADER_BYTES + count * ELEMENT_BYTES;
        let is_known = flags == LEAF_PAGE || (flags == BRANCH_PAGE && count > 0);
        (is_known && used <= bytes.len()).then_some(Self {
            bytes,
            is_leaf: flags == LEAF_PAGE,
            count,
            next: 0,
            used,
        })
    }

    /// Returns the offset of the next element.
    pub(super) fn advance(&mut self) -> Option<usize> {
        let at =
            (self.next < self.count).then_some(PAGE_HEADER_BYTES + self.next * ELEMENT_BYTES)?;
        self.next += 1;
        Some(at)
    }

    /// Returns the page of the branch's element at this offset.
    fn child(&self, at: usize) -> u64 {
        (&self.bytes[at + 8..]).get_u64_le()
    }

    fn next_children(&self) -> impl Iterator<Item = u64> {
        (self.next..self.count).map(|next| self.child(PAGE_HEADER_BYTES + next * ELEMENT_BYTES))
    }

    /// Returns the flags, the key and the value of the leaf's element at this offset.
    pub(super) fn pair(&mut self, at: usize) -> Option<(u32, Bytes, Bytes)> {
        let mut element = &self.bytes[at..];
        let [flags, position, key_bytes, value_bytes] = [(); 4].map(|()| element.get_u32_le());
        let key = at.checked_add(position as usize)?;
        let value = key.checked_add(key_bytes as usize)?;
        let end = value.checked_add(value_bytes as usize)?;
        (self.used <= key && end <= self.bytes.len()).then_some(())?;
        self.used = end;
        Some((
            flags,
            self.bytes.slice(key..value),
            self.bytes.slice(value..end),
        ))
    }
}

impl Cursor<'_> {
    fn next_pair(&mut self) -> Result<Option<(Bytes, Bytes)>, FileError> {
        match self.root.take() {
            Some(Bucket::Page(id)) => self.descend(id)?,
            Some(Bucket::Inline(page)) => {
                let leaf = Node::new(page).filter(|node| node.is_leaf);
                self.path
                    .push(leaf.ok_or_else(|| FileError::damaged("a bucket is malformed"))?);
            }
            None => {}
        }
        while let Some(node) = self.path.last_mut() {
            let Some(at) = node.advance() else {
                self.path.pop();
                continue;
            };
            if !node.is_leaf {
                let child = node.child(at);
                self.descend(child)?;
                continue;
            }
            let pair = node.pair(at).filter(|(flags, ..)| *flags == self.flags);
            let (_, key, value) = pair.ok_or_else(|| FileError::damaged("a leaf is malformed"))?;
            if self
                .last_key
                .replace(key.clone())
                .is_some_and(|last| last >= key)
            {
                return Err(FileError::damaged("the keys of a bucket are out of order"));
            }
            return Ok(Some((key, value)));
        }
        Ok(None)
    }

    fn descend(&mut self, id: u64) -> Result<(), FileError> {
        if self.path.len() == DEPTH_MAX {
            return Err(FileError::damaged(format!("page {id} is part of a cycle")));
        }
        let (window, left) = (&mut self.window, &mut self.pages_left);
        let node = self
            .database
            .read_node(id, self.path.last(), window, left)?;
        self.path.push(node);
        Ok(())
    }
}

impl Iterator for Cursor<'_> {
    type Item = Result<(Bytes, Bytes), FileError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_pair()
            .inspect_err(|_| self.path.clear())
            .transpose()
    }
}
