//! The file format of bbolt: a B+ tree of pages for each bucket. Numbers are little-endian.
//!
//! ```text
//! page     ID (8), flags (2), number of elements (2), number of further pages (4), then the elements
//! leaf     element: flags (4), position (4), length of the key (4), length of the value (4)
//! branch   element: position (4), length of the key (4), page of the child (8)
//! meta     pages 0 and 1: magic, version, page size, flags (4 each); root page, sequence, page of the
//!          free list, number of pages, transaction, FNV-1a of all this (8 each)
//! bucket   a value in the root's tree: root page (8), sequence (8). With root page 0, its leaf follows
//! ```
//!
//! A position counts from its element, and leads to the key, which the value follows.

mod read;
mod scan;
mod write;

pub(crate) use self::read::{Bucket, Cursor, Database};
pub(crate) use self::scan::{Leaves, Scan};
pub(crate) use self::write::{PageWriter, TreeWriter, meta_pages};

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
const PAGE_HEADER_BYTES: usize = 16;
const ELEMENT_BYTES: usize = 16;
const BUCKET_HEADER_BYTES: usize = 16;
/// The part of a meta page that its checksum covers, after the header.
const META_BYTES: usize = 56;

const BRANCH_PAGE: u16 = 1;
const LEAF_PAGE: u16 = 2;
const META_PAGE: u16 = 4;
/// The flag of a leaf's element whose value is a bucket.
pub(crate) const BUCKET_ELEMENT: u32 = 1;

fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
    })
}
