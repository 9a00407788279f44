//! One running member of a cluster: its threads and tasks, and the channels between them.
//!
//! The crates `raft`, `state`, `store`, `behaviour` and `ledger` make the decisions. This crate passes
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

pub mod accounts;
pub mod answers;
mod apply;
mod auto_compaction;
pub mod availability;
mod background;
mod boot_id_key;
mod boots;
pub mod caller;
pub mod client;
mod clock;
mod driver;
pub mod error;
mod events;
mod export;
pub mod grpc_status;
pub mod handle;
pub mod identity;
mod lease_expiry;
mod lease_renewals;
pub mod log_limit;
mod maintenance;
pub mod memory;
pub mod metrics;
pub mod moved;
mod new_lineage;
mod peer_versions;
mod pieces;
mod playground;
pub mod pool;
mod proposer;
mod quota;
pub mod recovery;
mod reports;
mod requests;
pub mod reserve;
mod running;
mod shared_status;
pub mod start;
mod state_lock;
pub mod steps;
pub mod transport;
pub mod user_table;
mod verdict_metrics;
pub mod volume;
pub mod watch;

pub use self::boots::BOOT_COUNT_FILE;
pub use self::driver::ExitReason;
pub use self::running::RunningMember;
