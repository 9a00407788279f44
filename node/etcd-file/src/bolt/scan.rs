//! Reads the first tree of a file from front to back, in the layout that `write` produces.

use std::io::{self, Read};

use bytes::{Buf, Bytes};
use sha2::{Digest, Sha256};

use super::PAGE_HEADER_BYTES;
use super::read::{LEAF_BYTES_MAX, Node};
use super::write::{PAGE_BYTES, meta_pages};

/// Holds one leaf at a time.
#[derive(Debug)]
pub(crate) struct Scan<R> {
    input: R,
    unread: u64,
    hash: Sha256,
    node: Option<Node>,
}

impl<R: Read> Scan<R> {
    /// Returns `None` for a file that bbolt has written or changed, which shows in its transaction numbers.
    pub(crate) fn open(mut input: R) -> io::Result<Option<Self>> {
        let mut start = vec![0; 2 * PAGE_BYTES];
        input.read_exact(&mut start)?;
        let mut meta = &start[PAGE_HEADER_BYTES..];
        let [_, _, root, _, _, pages] = [(); 6].map(|()| meta.get_u64_le());
        let bytes = pages.saturating_mul(PAGE_BYTES as u64);
        Ok((start == meta_pages(root, bytes)).then(|| Self {
            input,
            unread: bytes.saturating_sub(start.len() as u64),
            hash: Sha256::new_with_prefix(&start),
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

    /// Reads the rest of the input, and compares the checksum.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        while self.unread > 0 {
            self.read(&mut [0; PAGE_BYTES])?;
        }
        let mut checksum = Vec::new();
        self.input
            .take(PAGE_BYTES as u64)
            .read_to_end(&mut checksum)?;
        match self.hash.finalize()[..] == checksum {
            true => Ok(()),
            false => Err(io::Error::other("its SHA-256 doesn't match")),
        }
    }

    fn read_node(&mut self) -> io::Result<Node> {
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
        Node::new(bytes.into()).ok_or_else(malformed)
    }

    fn read(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        self.unread = self
            .unread
            .checked_sub(buffer.len() as u64)
            .ok_or_else(malformed)?;
        self.input.read_exact(buffer)?;
        self.hash.update(buffer);
        Ok(())
    }
}

fn malformed() -> io::Error {
    io::Error::other("a page is malformed")
}
