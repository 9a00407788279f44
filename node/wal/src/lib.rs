//! The write-ahead log of a Raft node.
//!
//! This crate owns the log's files: the format of a batch on disk, when a batch counts as durable,
//! and what recovery restores after a crash. `raftery-raft` decides what the log contains. The WAL
//! never discards acknowledged data: it reports damage, and lost entries come only from the
//! leader. [`LogTail`] finds the entries that are still intact behind the damage.
//!
//! ```text
//!   PersistBatch ──▶ WalWriter (queue) ──▶ Wal::append* ─▶ Wal::sync ──▶ Durable { seq }
//!                                              │               │
//!                                        frames in a     idle for 5 ms: Wal::seal
//!                                          segment       after every burst: Wal::housekeep
//!   cut(up_to) ──▶ oldest segments released ──▶ read for lagging members: LogReader
//!                                           ──▶ recycled ──▶ the next segment
//!   start:  Wal::open ──▶ replay ──▶ RecoveredState, or damage ──▶ Wal::begin_repair ──▶ RecoveredState
//! ```
//!
//! Recovery restores a batch completely or not at all, in the order written. A later batch replaces
//! the entries of earlier batches from its first index on. The log starts after its `base`, the
//! last entry that was removed from it. Two operations move the base forward: a cut releases the
//! segments that hold only entries up to an index, and a batch with a base (Raft installed a
//! snapshot) empties the log and restarts it after that base.
//!
//! The library raft-engine is not used, because it is built for many Raft groups in one process, and needs a second log
//! format.

mod alone;
mod contents;
mod create;
mod directory;
mod entry;
mod error;
mod evicted;
mod frame;
mod log_segments;
mod options;
mod prepare;
mod reader;
mod recover;
mod released;
mod repair;
mod replay;
mod scan;
mod segment;
mod tail;
mod types;
mod wal;
mod writer;

pub use alone::continue_alone;
pub use contents::LogContents;
pub use error::{Damage, WalError};
pub use evicted::EvictedEntries;
pub use options::WalOptions;
pub use reader::LogReader;
pub use tail::LogTail;
pub use types::{RecoveredState, TornTail, WalIdentity};
pub use wal::{HousekeepingResult, Wal};
pub use writer::{WalEvent, WalWriter};
