//! The key-value store: the state machine behind etcd's KV service, and its files.
//!
//! The store holds every key with its history since the last compaction. All of it is in one
//! append-only log on disk, the **revision log**, which serves as history, database and snapshot at
//! once.
//!
//! The store never reads a clock, and uses random numbers only to name and mark files. Its answers
//! depend only on the [`WriteOp`]s that were applied, in their order. Members that applied the same
//! Raft log therefore hold the same data, even if their files differ.
//!
//! ```text
//! request ── validate() ──> op ── Raft log ──> Store::apply, record_applied ──> WriteResult
//!                            │                   │ one frame for each entry
//!                            │                 buffer ── flush() ──> segment 7   (newest)
//!                            │                                       segment 6, 5, …  (sealed)
//!                            │                   index: key -> writes, and where each value is
//!                            └──── ReadIndex ─> Store::range, Store::read_txn ── one pread
//!                                  watchers ──> Store::locate_events ──> LocatedEvent::read
//!
//! background work, which doesn't lock the store:
//!   SyncPoint::run     makes flushed entries durable; the Raft log may be cut up to there
//!   Checkpoint::run    writes a manifest: the sealed segments, and the caller's own state
//!   Rewrite::step      copies live records out of mostly dead segments, then deletes those
//!   Scan::step         verifies a sealed segment; writes the outline that a start reads instead
//!   Snapshot::read_chunk ──> SnapshotReceiver::write, finish ──> Store::install
//! ```
//!
//! # Memory and disk
//! The index is in memory: all keys, the metadata of each key's newest write, and the location of
//! each older write. A 24-byte key takes some 170 bytes, its second revision 130 bytes, and further
//! revisions 60 to 70 bytes each. Until the next compaction, the first revision of a key takes another
//! 24 bytes, so that watchers can read it.
//!
//! Values are on disk, and in the page cache while they are in use. So are blobs: numbered byte
//! strings of the caller, which stay until the caller drops them ([`Store::record_applied`],
//! [`Store::blob`]).
//!
//! # Durability
//! Each Raft entry becomes one frame with one checksum, so recovery never sees half an entry.
//! Applying an entry doesn't wait for a sync. After a crash, the store is in the state after some
//! entry: the last durable one, or a later one. The Raft log still has all entries after that.
//!
//! The modules `frame`, `record`, `segment`, `outline`, `manifest` and `snapshot` document the file formats
//! byte by byte.
//!
//! # Damage
//! A read fails if the checksum of its record doesn't match, and the other records stay readable. The store records
//! the damage, and rewrites the segment once no needed record is lost; see the module `repair` and [`Store::damage`].
//! Other stores supply the lost records; see the module `value_copies`.
//!
//! # Errors
//! - [`RequestError`]: the request is invalid. [`PutOp::validate`] and its siblings check this
//!   once, before the request is proposed.
//! - [`StoreError`]: the current state doesn't permit the operation. [`Store::apply`] decides this,
//!   with the same result on every member. The entry counts as applied, and nothing else changes.
//! - [`StoreIoError`]: reading or writing files failed on this member. It is never part of an
//!   answer.
//!
//! # How to call it
//!
//! ```text
//! apply task     lock; apply or record_applied for each entry of a batch; flush; unlock
//! maintenance    record_damage; sync_point().run(), on_synced      several times a second
//!                if wants_checkpoint(): checkpoint(meta).run(), on_checkpointed
//!                sweep() until it returns false; next_rewrite() and its steps
//!                next_outline(), next_scrub() and their steps
//! ```

mod answer;
mod applied;
mod apply;
mod blobs;
mod chunked_queue;
mod counting;
mod damage;
mod deleted_ranges;
mod delta_list;
mod dir;
mod error;
mod estimate;
mod etcd_writes;
mod event;
mod event_search;
mod export;
mod files;
mod finding;
mod flipped_bit;
mod foresight;
mod frame;
mod hash;
mod hash_kv;
mod history;
mod import;
mod index;
mod invariants;
mod key;
mod key_map;
mod key_page;
mod key_range;
mod key_sort;
mod key_tree;
mod lease_keys;
mod leases;
mod locks;
mod log;
mod manifest;
mod memory_needs;
mod op;
mod operation_counts;
mod options;
mod outline;
mod packing;
mod patch;
mod prefix_counters;
mod range;
mod receive;
mod recent_counts;
mod reclaim;
mod record;
mod recovery;
mod relocations;
mod repair;
mod repairing;
mod result;
mod revision_set;
mod rewrite;
mod rewriting;
mod salvage;
mod scan;
mod segment;
mod size_class;
mod snapshot;
mod sort;
mod stage;
mod store;
mod sync;
mod tombstone_groups;
mod txn;
mod usage;
mod validate;
mod value_copies;
mod versions;
mod write;
mod write_lock;
mod write_window;

#[cfg(test)]
mod event_search_test;
#[cfg(test)]
mod event_test;
#[cfg(test)]
mod import_test;
#[cfg(test)]
mod index_test;
#[cfg(test)]
mod leases_test;
#[cfg(test)]
mod model_test;
#[cfg(test)]
mod reclaim_test;
#[cfg(test)]
mod store_test;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod usage_test;

pub use answer::AnswerOptions;
pub use applied::AppliedId;
pub use blobs::{Blob, BlobHandle};
pub use damage::DamageStatus;
pub use error::{ReadError, RequestError, SnapshotError, StoreError, StoreIoError};
pub use estimate::RangeEstimate;
pub use etcd_writes::EtcdWrites;
pub use event::{Event, HistoryPosition, LocatedEvent, LocatedEvents};
pub use event_search::EventSearch;
pub use export::{ExportScope, ExportVisit};
pub use hash_kv::{KvHash, KvHashScope, KvHasher};
pub use import::{ImportedPut, ImportedWrite, WritePosition, logical_bytes_of};
pub use index::{IndexForecast, IndexMemory};
pub use key_page::{KeyPage, KeyPageScan};
pub use key_range::KeyRange;
pub use locks::{Claim, Contest, LockScan};
pub use op::{
    Compare, CompareResult, CompareTarget, DeleteRangeOp, PutOp, RangeOp, SortOrder, SortTarget,
    TxnOp, TxnRequestOp, WriteOp,
};
pub use operation_counts::OperationCounts;
pub use options::StoreOptions;
pub use prefix_counters::{CountScope, LiveCount, PrefixCounter};
pub use range::{ChunkedRange, ColdPairs, RangeChunk, RangeEnd, RangeRead};
pub use receive::{ReceivedSnapshot, ReplacedFiles, SnapshotReceiver};
pub use record::IMPORTED_REVISION_MAX;
pub use result::{
    DeleteRangeResult, KeyValue, PutResult, RangeResult, TxnResponseOp, TxnResult, WriteResult,
};
pub use rewrite::{Rewrite, RewriteNeeds};
pub use salvage::{Gap, Salvage};
pub use scan::Scan;
pub use snapshot::{Snapshot, SnapshotChunk};
pub use stage::{Stage, StageDir, StageSummary, StageSync};
pub use store::{Opened, Store};
pub use sync::{Checkpoint, Checkpointed, SyncPoint, Synced};
pub use usage::{Child, Children, Usage, UsageScan};
pub use validate::NESTED_TXNS_MAX;
pub use value_copies::{CopyReader, LostValue, NoCopy, Patched, ValueId};
pub use versions::{KeyVersions, Version};
pub use write_lock::WriteLock;
