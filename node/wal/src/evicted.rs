//! Frees the memory of recovered entries that the caller has most likely applied.
//!
//! Recovery returns whole segments of entries, while a running member keeps only the newest ones in memory. Which of
//! them a start needs is known only once the store is open, and by then its index needs the memory.

use crc32c::crc32c_append;
use raftery_fs::Fs;
use raftery_raft::{Entry, LogId, LogIndex, OldEntries};

use crate::entry;
use crate::reader::LogReader;
use crate::types::RecoveredState;

/// Entries are read again in blocks of about this size.
const BLOCK_BYTES: usize = 256 << 10;

/// Entries at the start of a recovered log that are only in its files.
#[derive(Debug)]
pub struct EvictedEntries {
    base: LogId,
    /// Consecutive entries of one term, and their checksum.
    blocks: Vec<(OldEntries, u32)>,
}

impl EvictedEntries {
    /// Removes the committed entries from `log`, except for the newest `kept_bytes`, and moves its base accordingly.
    pub fn take(log: &mut RecoveredState, kept_bytes: usize) -> Self {
        let committed = (log.entries).partition_point(|it| it.id.index <= log.hard_state.commit);
        let count = committed - count_within(log.entries[..committed].iter().rev(), kept_bytes);
        let (base, mut blocks) = (log.base, Vec::new());
        for mut rest in log.entries[..count].chunk_by(|a, b| a.id.term == b.id.term) {
            while !rest.is_empty() {
                let block;
                (block, rest) = rest.split_at(count_within(rest.iter(), BLOCK_BYTES).max(1));
                let (first, last) = (block[0].id.index, block[block.len() - 1].id);
                blocks.push((OldEntries { first, last }, checksum(block)));
                log.base = last;
            }
        }
        if count > 0 {
            log.entries = log.entries.split_off(count);
        }
        Self { base, blocks }
    }

    /// Puts at least the entries after `applied` back into `log`. Returns false if the files don't return exactly the
    /// recovered entries; the log has to be opened again then.
    #[must_use]
    pub fn restore_after<F: Fs>(
        &mut self,
        applied: LogIndex,
        mut reader: LogReader<F>,
        log: &mut RecoveredState,
    ) -> bool {
        let unneeded = (self.blocks).partition_point(|(block, _)| block.last.index <= applied);
        if unneeded == self.blocks.len() {
            return true;
        }
        let mut entries = Vec::new();
        for (block, crc) in &self.blocks[unneeded..] {
            match reader.read(*block, usize::MAX) {
                Ok(read) if checksum(&read) == *crc => entries.extend(read),
                Ok(_) | Err(_) => return false,
            }
        }
        self.blocks.truncate(unneeded);
        entries.append(&mut log.entries);
        (log.base, log.entries) = (self.last(), entries);
        true
    }

    /// Returns the base of the log in the files.
    #[must_use]
    pub fn base(&self) -> LogId {
        self.base
    }

    /// Returns the last evicted entry, or the base if there is none.
    #[must_use]
    pub fn last(&self) -> LogId {
        self.blocks.last().map_or(self.base, |(it, _)| it.last)
    }

    /// Returns some of the evicted entries in order, including the last one of each term.
    pub fn ids(&self) -> impl Iterator<Item = LogId> {
        self.blocks.iter().map(|(block, _)| block.last)
    }
}

/// Returns how many of the first entries fit into so much memory.
fn count_within<'a>(entries: impl Iterator<Item = &'a Entry>, bytes_max: usize) -> usize {
    let mut bytes = 0;
    let fitting = entries.take_while(|entry| {
        bytes += size_of::<Entry>() + entry.payload.len();
        bytes <= bytes_max
    });
    fitting.count()
}

fn checksum(entries: &[Entry]) -> u32 {
    let mut encoded = Vec::new();
    entries.iter().fold(0, |crc, entry| {
        encoded.clear();
        entry::encode(entry, &mut encoded);
        crc32c_append(crc, &encoded)
    })
}
