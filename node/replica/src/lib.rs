//! One running member of a cluster: its threads and tasks, and the channels between them.
//!
//! The crates `driver`, `state` and `store` make the decisions. This crate passes
//! them messages, the time and the results of writes, and executes what they decide.
//!
//! ```text
//!  client ─> api ─> Client ─> driver ─> WAL thread ─┐
//!                               │  └──> peer tasks  │ durable on a quorum
//!                               └<──────────────────┘
//!                               │ committed
//!                               └──> apply ─> state ─> the client is answered
//!                                               └────> watch ─> watchers
//! ```

pub mod actions;
mod background;
pub mod client;
mod clock;
pub mod data;
mod disk_share;
pub mod error;
mod events;
pub mod grpc_status;
pub mod handle;
mod limits;
mod memory_gate;
pub mod metrics;
mod prefix_gate;
mod repair_wait;
pub mod request_threads;
mod requests;
mod running;
mod shared_status;
mod staging;
pub mod start;
mod tasks;
pub mod transport;
pub mod user_table;
pub mod watch;

pub use raftery_config::FORCED_LINEAGE_FILE;
pub use raftery_driver::{Divergence, availability};

pub use self::data::boots::BOOT_COUNT_FILE;
pub use self::data::new_lineage::note_forced_lineage;
pub use self::data::volume_record::VOLUME_RECORD_FILE;
pub use self::data::{identity, moved, recovery, reserve, salvage, volume};
pub use self::limits::{accounts, answers, caller, log_limit, memory, pool};
pub use self::metrics::steps;
pub use self::running::RunningMember;
pub use self::tasks::driver::ExitReason;
