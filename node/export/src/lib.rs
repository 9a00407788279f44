//! The export of the ledger to MongoDB, which the leader runs.
//!
//! ```text
//! Ledger ── batches after the export cursor ──> ExportLoop ── Exporter ──> MongoDB
//!    ^                                               │
//!    └────────── Ledger::mark_exported ── Raft log ──┘ cursor
//! ```
//!
//! This crate owns the format of the MongoDB documents and the MongoDB client. Only [`ExportLoop`]
//! waits for MongoDB, and nothing else waits for [`ExportLoop`].
//!
//! **Exactly once.** A document's `_id` is `{lineage, index, ordinal}`: the unbroken history that
//! the batch belongs to, the batch's Raft index, and the document's position in the batch.
//! - No document is missing: a batch is exported again until the replicated export cursor has
//!   passed it.
//! - No document is stored twice: the same batch always produces the same documents, so a second
//!   attempt gets a duplicate key error instead of creating a second document. That error counts as
//!   success only if the stored document has the same hash, or that of [`as_schema_2`].

mod archive;
mod clocks;
mod document;
mod error;
mod expiry;
mod export_loop;
mod exporter;
mod fork;
mod history;
mod indexes;
mod members;
mod own_thread;
mod record;
mod space;
mod tls;
mod upkeep;
mod uri;

pub use archive::Archive;
pub use clocks::OtherClock;
pub use document::{
    COLLECTIONS, Documents, Header, INTERVALS_COLLECTION, Id, Interval, REWARDS_COLLECTION, Reward,
    SCHEMA_VERSION, SCORINGS_COLLECTION, as_schema_2, documents, has_valid_hash,
};
pub use error::ExportError;
pub use expiry::Expiry;
pub use export_loop::{
    BatchSource, Batches, CursorError, ExportLoop, ExportSettings, ExportStatus, ReadError,
};
pub use exporter::Exporter;
pub use history::BriefVerdict;
pub use members::{MEMBERS_COLLECTION, Roster, StoredMember};
pub use own_thread::export_on_own_thread;
pub use record::LINEAGES_COLLECTION;
pub use tls::MongodbTls;
