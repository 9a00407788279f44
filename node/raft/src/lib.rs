//! A Raft implementation without I/O: the caller passes in messages and the time, and carries out
//! the effects that [`Raft`] returns.
//!
//! This crate **owns** the algorithm: terms, votes, the log, commitment, membership, linearizable
//! reads, leadership and its transfer. It **never** reads a clock, a disk, a socket or a random
//! source other than its seed, and it never blocks. The same seed and the same inputs give the same
//! outputs.
//!
//! ```text
//!   tick, step, propose, propose_conf_change,          ┌──────┐   take_ready → Ready {
//!   read_index, transfer_leader,             ────────► │ Raft │ ────►  messages   → peers
//!   on_persisted ◄── disk                              └──────┘        persist    → disk
//!   on_applied   ◄── state machine                                     committed,
//!   on_installed, on_rolled_back,
//!   campaign                                                           install    → state machine
//!   on_snapshot_sent ◄── stream to a peer                              snapshots  → streams
//!   on_old_entries   ◄── disk                                          old_entries → disk
//!   evict, compact                                                     reads, status }
//! ```
//!
//! After each burst of inputs the owner calls [`dispatch`], which passes every [`Ready`] to a
//! [`ReadyHandler`]. The server and the simulator run this same loop.
//!
//! The semantics are those of etcd/raft 3.7. Section numbers (§) refer to Diego Ongaro's thesis:
//! PreVote (§9.6), CheckQuorum (§6.2), pipelined replication, learners (§4.2.1), joint consensus
//! (§4.3), ReadIndex (§6.4), leases based on promises (after §6.4.1), leadership transfer (§3.10),
//! asynchronous storage writes (§10.2.1).
//!
//! Existing engines have no place for timers that follow measurements, for verdicts that travel with heartbeats, or
//! for the choice of the next leader. raft-rs also depends on protobuf 2.28 (RUSTSEC-2024-0437), and lets a member's
//! priority veto votes. openraft keeps timers and elections inside its own task.
//!
//! Where to look first:
//! - Module `raft::persist`: why no vote and no acknowledgement is sent before
//!   [`Raft::on_persisted`].
//! - Module `raft::snapshot`: how the log is compacted. Memory holds only the newest entries. A
//!   follower that lacks older ones gets them from the leader's disk, or gets a snapshot of the
//!   state machine if the disk has dropped them, too.
//! - Modules `promise` and `lease`: how a leader may serve reads without asking a quorum.

mod config;
mod error;
mod host;
mod leader_lease;
mod limits;
mod log;
mod membership;
mod message;
mod promise;
mod quorum;
mod raft;
mod ready;
mod role;
mod status;
mod tracker;
mod types;

pub use config::{RaftConfig, ReadShortcuts, RecoveredState, ShortcutCounts, Timers};
pub use error::{ConfChangeError, ProposeError, ReadError, StepError, TransferError};
pub use host::{ReadyHandler, dispatch};
pub use limits::{
    APPLY_BYTES_IN_FLIGHT_MAX, INFLIGHT_BYTES_MAX, INFLIGHT_MESSAGES_MAX, LEASE_ROUNDS_MAX,
    MAX_CLOCK_DRIFT_PERCENT, MESSAGE_BYTES_MAX, PERSIST_BATCH_BYTES_MAX,
    PERSIST_BATCHES_IN_FLIGHT_MAX, PROMISE_MAX, READS_WAITING_MAX, STALL_BOUND_DOUBLINGS_MAX,
    STALL_BOUND_MIN, STALL_BOUND_RESET_AFTER, TERM_INCREASE_MAX, UNAPPLIED_BYTES_MAX,
    UNCOMMITTED_BYTES_MAX,
};
pub use membership::Membership;
pub use message::{Heartbeat, MessageBody, PeerMessage, SnapshotMeta};
pub use raft::Raft;
pub use ready::{OldEntries, PersistBatch, ReadGrant, Ready};
pub use status::{DiskRollback, PeerProgress, PeerState, RoleKind, Status};
pub use types::{
    ConfChange, Entry, HardState, Instant, LogId, LogIndex, MemberChange, MemberId, Payload,
    PersistSeq, ReadId, Term,
};
