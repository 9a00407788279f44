//! Storage of batches: the newest ones in memory, older ones in blocks on disk.
//!
//! Reading takes three steps, so that the ledger is locked only during the first: the ledger
//! selects [`Rows`], the caller loads their blocks from disk ([`Rows::load`]), and
//! [`EncodedRows::decode`] returns the batches.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::batch::{ChainHash, LedgerBatch, LedgerRow};

type DecodeError = postcard::DeserializerError<postcard::UnexpectedEnd, std::convert::Infallible>;

/// A batch in memory. It stays encoded as in the Raft log, which takes a fifth of the memory.
///
/// Invariant: `batch` can be decoded.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "StoredRow")]
pub(super) struct EncodedRow {
    pub(super) index: u64,
    /// The hash over all earlier batches.
    pub(super) chain_before: ChainHash,
    /// A copy of the batch's time, so that searching by time needs no decoding.
    #[serde(skip_serializing)]
    pub(super) at_unix_ms: u64,
    pub(super) batch: Arc<[u8]>,
}

/// A batch on disk.
#[derive(Deserialize)]
struct StoredRow {
    index: u64,
    chain_before: ChainHash,
    batch: Arc<[u8]>,
}

impl TryFrom<StoredRow> for EncodedRow {
    type Error = DecodeError;

    fn try_from(stored: StoredRow) -> Result<Self, DecodeError> {
        let batch: LedgerBatch = postcard::from_bytes(&stored.batch)?;
        Ok(Self {
            index: stored.index,
            chain_before: stored.chain_before,
            at_unix_ms: batch.at_unix_ms,
            batch: stored.batch,
        })
    }
}

/// Encodes the content of a block for the disk.
pub(super) fn encode_block(rows: &[EncodedRow]) -> Vec<u8> {
    postcard::to_vec(rows).expect("numbers and lists always encode")
}

/// The time range of a block on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BlockTimes {
    pub(super) oldest_unix_ms: u64,
    pub(super) newest_unix_ms: u64,
}

impl BlockTimes {
    pub(super) fn of(rows: &[EncodedRow]) -> Self {
        let times = || rows.iter().map(|row| row.at_unix_ms);
        Self {
            oldest_unix_ms: times().min().unwrap_or_default(),
            newest_unix_ms: times().max().unwrap_or_default(),
        }
    }
}

/// Selected batches of a ledger, oldest first. For batches on disk, it contains only their
/// positions.
#[must_use = "load the rows to read them"]
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rows {
    /// Number of each block on disk, and the range of selected rows in it.
    pub(super) blocks: Vec<(u64, Range<usize>)>,
    pub(super) open: Vec<EncodedRow>,
}

impl Rows {
    /// Returns the numbers of the blocks that must be read from disk.
    pub fn blocks(&self) -> impl Iterator<Item = u64> {
        self.blocks.iter().map(|(number, _)| *number)
    }

    /// Loads the rows that are on disk. `read_block` returns the content of the block with the
    /// given number.
    ///
    /// # Errors
    /// The errors of `read_block`.
    pub fn load<E>(
        self,
        mut read_block: impl FnMut(u64) -> Result<Bytes, E>,
    ) -> Result<EncodedRows, E> {
        let blocks = self.blocks.into_iter();
        let blocks = blocks.map(|(number, rows)| Ok((read_block(number)?, rows)));
        Ok(EncodedRows {
            blocks: blocks.collect::<Result<_, E>>()?,
            open: self.open,
        })
    }

    /// Appends rows that come after these in the ledger.
    pub(super) fn append(&mut self, later: Self) {
        self.blocks.extend(later.blocks);
        self.open.extend(later.open);
    }
}

/// A block can't be decoded: it is damaged, or another version wrote it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode a block of the ledger: {0}")]
pub struct BlockError(String);

impl From<DecodeError> for BlockError {
    fn from(error: DecodeError) -> Self {
        Self(error.to_string())
    }
}

/// Loaded batches that are still encoded.
#[must_use = "decode the rows to read them"]
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct EncodedRows {
    blocks: Vec<(Bytes, Range<usize>)>,
    open: Vec<EncodedRow>,
}

impl EncodedRows {
    /// Decodes the batches. This takes some microseconds for each, so callers should release their
    /// lock on the ledger before.
    ///
    /// # Errors
    /// [`BlockError`].
    pub fn decode(&self) -> Result<DecodedRows, BlockError> {
        let mut decoded = DecodedRows::default();
        for (bytes, rows) in &self.blocks {
            let block: Vec<StoredRow> = postcard::from_bytes(bytes)?;
            let rows = block.get(rows.clone());
            let rows = rows
                .ok_or_else(|| BlockError(format!("the block has only {} batches", block.len())))?;
            for row in rows {
                decoded.push(row.index, row.chain_before, &row.batch)?;
            }
        }
        for row in &self.open {
            decoded.push(row.index, row.chain_before, &row.batch)?;
        }
        Ok(decoded)
    }
}

/// Decoded batches.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct DecodedRows {
    /// The hash over all batches before the first row; `None` if there are no rows.
    pub chain_before: Option<ChainHash>,
    /// The batches, oldest first.
    pub rows: Vec<LedgerRow>,
}

impl DecodedRows {
    fn push(
        &mut self,
        index: u64,
        chain_before: ChainHash,
        batch: &[u8],
    ) -> Result<(), DecodeError> {
        self.chain_before.get_or_insert(chain_before);
        self.rows.push(LedgerRow {
            index,
            chain: chain_before.after_encoded(index, batch),
            batch: Arc::new(postcard::from_bytes(batch)?),
        });
        Ok(())
    }
}
