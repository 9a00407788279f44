//! Which member owns a write-ahead log, and what recovery returns.

use std::path::PathBuf;

use raftery_raft::{Entry, HardState, LogId, MemberId};

/// The member that owns a log; stored in every segment's header.
#[derive(Clone, Copy, PartialEq, Eq, Debug, derive_more::Display)]
#[display("member {member_id} of cluster {cluster_id:x}, lineage {lineage:x}")]
pub struct WalIdentity {
    /// The cluster's ID.
    pub cluster_id: u64,
    /// The random number that identifies the cluster's unbroken history.
    pub lineage: u64,
    /// The member's ID.
    pub member_id: MemberId,
}

/// The contents of a write-ahead log, as recovered from disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RecoveredState {
    /// The log's owner. The caller compares it with its own identity.
    pub identity: WalIdentity,
    /// Term, vote and commit index from the last complete batch. During a repair, term and vote are
    /// at least those that the member has promised, and the commit index is at most the last
    /// entry's.
    pub hard_state: HardState,
    /// The last entry before the log's first one; zero if the log is complete.
    pub base: LogId,
    /// All entries after `base`.
    pub entries: Vec<Entry>,
    /// Set while a damaged log is being repaired: the last entry that this member may have
    /// acknowledged before the damage. Until its log reaches this entry again, the member doesn't
    /// campaign and votes only for candidates whose log reaches it.
    pub repair_until: Option<LogId>,
    /// The interrupted writes that were discarded, if any.
    pub torn_tail: Option<TornTail>,
}

/// Writes that a crash interrupted. No sync covered them, so they were never acknowledged.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TornTail {
    /// The segment.
    pub file: PathBuf,
    /// Where the discarded part begins.
    pub offset: u64,
    /// Bytes from `offset` to the end of the last recognisable frame.
    pub bytes: u64,
}
