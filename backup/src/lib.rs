//! Follows an etcd-compatible cluster as a plain client: continuous backups, restores, and the live move.
//!
//! ```text
//! cluster ──> client::Follower ──┬──> run ──> Bucket ──> Catalog ──> replay ──┬──> restore: file or cluster
//!                                │                                            └──> verify, excerpt
//!                                └──> moving ──> a cluster that imports
//! ```
//!
//! `name` and `format` describe the objects. The futures of this crate stay on one thread; work that blocks
//! gets a thread of its own.

mod base;
mod bucket;
mod client;
mod downloads;
pub mod excerpt;
mod fault;
mod format;
mod keys;
mod listing;
pub mod moving;
mod name;
mod replay;
pub mod restore;
pub mod run;
mod survey;
pub mod verify;
mod workplace;

pub use raftery_catalog as catalog;

pub use self::bucket::{Bucket, IfAbsent};
pub use self::keys::Keys;
pub use self::workplace::{Reporter, Unit, Workplace};
