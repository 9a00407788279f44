//! Errors that several modules of this crate share.

use std::convert::Infallible;

use postcard::{DeserializerError, SerializerError, UnexpectedEnd};
use raftery_behaviour::Rules;
use raftery_raft::{ConfChangeError, MemberId};

use crate::cluster_version::ClusterVersion;

/// An entry or the recorded state can't be decoded. The process must exit: a member that skipped an
/// entry would diverge from the others.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// The entry is too short, or this build doesn't know its layout.
    #[error(
        "log entry has unknown layout {0:?}; upgrade this node if a newer version wrote the entry"
    )]
    Layout(Option<u8>),
    /// This build doesn't know the layout of the recorded state.
    #[error(
        "cluster state has unknown layout {0:?}; upgrade this node if a newer version wrote it"
    )]
    StateLayout(Option<u8>),
    /// The command is damaged, or of a kind that this build doesn't know.
    #[error(
        "log entry holds an unknown or damaged command; upgrade this node if a newer version wrote it"
    )]
    Command(#[from] DeserializerError<UnexpectedEnd, Infallible>),
    /// A value has no encoding.
    #[error("cannot encode a command")]
    Encoding(#[from] SerializerError<Infallible, Infallible>),
    /// This node doesn't support the cluster version.
    #[error(
        "cluster version is {version}, but this node supports at most {supported}; upgrade this node"
    )]
    ClusterVersion {
        /// The cluster version.
        version: ClusterVersion,
        /// The highest version that this node supports.
        supported: ClusterVersion,
    },
    /// A window was scored by a version of the scoring rules that this build doesn't know.
    #[error(
        "ledger batch was scored by rules version {rules}, but this build supports at most version {}; \
         upgrade this node",
        Rules::HIGHEST
    )]
    Rules {
        /// The version of the scoring rules of the batch.
        rules: Rules,
    },
}

/// Why a change of a lease was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum LeaseError {
    /// A lease with this ID exists already.
    #[error("lease {0:x} already exists")]
    Exists(i64),
    /// The lease doesn't exist: it was never granted, was revoked or has expired.
    #[error("requested lease {0:x} not found")]
    NotFound(i64),
    /// The time to live is longer than [`crate::LEASE_TTL_MAX_S`], or 0.
    #[error("time to live of {0} s is out of range")]
    TtlOutOfRange(u64),
    /// The cluster has [`crate::LEASES_MAX`] leases.
    #[error(
        "the cluster has as many leases as it may have; revoke some, or attach more keys to each"
    )]
    TooMany,
}

/// Why a change of membership was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// Raft refused the change: it doesn't fit the present configuration.
    #[error(transparent)]
    Conf(#[from] ConfChangeError),
    /// Another member already has this peer URL.
    #[error("peer URL {0} already belongs to another member")]
    PeerUrlTaken(String),
    /// The text isn't a URL of the form `http[s]://host:port`.
    #[error("{0:?} is not a peer URL (http[s]://host:port)")]
    InvalidUrl(String),
    /// This build doesn't understand the change that another member forwarded.
    #[error("malformed membership change: {0}")]
    Malformed(String),
    /// Only one change may be in progress, and a new leader must commit an entry of its term first.
    #[error("another membership change is in progress; try again")]
    Busy,
    /// The membership changed after the caller had planned this change.
    #[error("membership changed: expected configuration {expected}, current is {actual}")]
    MembershipChanged {
        /// Index of the configuration that the caller expected.
        expected: u64,
        /// Index of the current configuration.
        actual: u64,
    },
    /// Too few voters answer, so the change could cost the quorum.
    #[error("only {active} of the remaining {voters} voters are reachable, which is no quorum")]
    Unhealthy {
        /// Voters that answered within the last election timeout.
        active: usize,
        /// Number of voters after the change.
        voters: usize,
    },
    /// Too many of the voters that were added before have never started.
    #[error(
        "only {started} of {voters} voters would have started, which is no quorum; start those that were \
         added before"
    )]
    NotEnoughStarted {
        /// Voters that have started.
        started: usize,
        /// Number of voters after the change.
        voters: usize,
    },
    /// The cluster already has a learner, which must be promoted or removed first.
    #[error("too many learner members in cluster")]
    TooManyLearners,
    /// No member was added with any of these peer URLs.
    #[error("no member has the peer URLs {urls}; add it first: etcdctl member add")]
    NotAdded {
        /// The peer URLs that no member has, separated by commas.
        urls: String,
    },
    /// The member ID is bound to another disk. A blank disk needs a new ID.
    #[error("member {id} is bound to another disk; remove it and add a new member for this disk")]
    IncarnationTaken {
        /// The member whose ID is bound to another disk.
        id: MemberId,
    },
}
