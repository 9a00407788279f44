//! The errors of client requests and of a member's start. [`grpc_status`](crate::grpc_status) translates the
//! former to etcd's codes and messages.

use std::io;
use std::path::PathBuf;

use raftery_driver::{Refusal, WriteError};
use raftery_raft::{LogId, MemberId, ProposeError};
use raftery_state::auth::AuthError;
use raftery_state::command::TooLarge;
use raftery_state::{
    AlarmKind, ImportError, LeaseError, MembershipError, QuotaRuleError, StateError,
};
use raftery_store::{ReadError, RequestError as InvalidRequest, StoreError};
use raftery_wal::WalError;

/// The reason why a client's request failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The request is invalid. It was refused before it was proposed.
    #[error(transparent)]
    Invalid(#[from] InvalidRequest),
    /// The state machine refused the request; all members agree on that.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The store has reached its quota or a disk is full, so writes that add data are refused.
    #[error("no space: delete keys and compact, or raise --quota-backend-bytes")]
    NoSpace,
    /// A prefix has reached the limit of the rule with this name.
    #[error("a prefix has reached quota {0:?}: delete keys, or raise the quota")]
    PrefixFull(String),
    /// A change of the quotas by prefix was refused. The box keeps the result of every request small.
    #[error(transparent)]
    QuotaRule(Box<QuotaRuleError>),
    /// The stored state has reached the memory limit of a voter. The text begins like etcd's for a full store.
    #[error(
        "mvcc: database space exceeded: the keys have reached the memory limit of a member. Delete keys and \
         compact, or raise the memory limit"
    )]
    NoMemory,
    /// The process of a voter has nearly reached its memory limit, although the stored state has not.
    #[error(
        "mvcc: database space exceeded: a member's process has nearly reached its memory limit. Raise the memory \
         limit, or restart the member that the log names"
    )]
    ProcessFull,
    /// The tombstones of a delete would exceed the memory limit of a voter.
    #[error(
        "the delete needs more memory than a member has left. Delete smaller ranges and compact after each, or \
         raise the memory limit"
    )]
    DeleteExceedsMemory,
    /// The alarm CORRUPT is active, so all writes are refused.
    #[error("corrupt cluster")]
    Corrupt,
    /// This member can't read a value from its disk.
    #[error("this member cannot read its store: {0}; use another endpoint")]
    Unreadable(String),
    /// A write is committed, but this member can't read a value that its result depends on.
    #[error("the write is committed, but this member cannot read its store for the response: {0}")]
    UnreadableResponse(String),
    /// The encoded request is larger than the limit.
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
    /// The answer exceeds this member's whole memory budget for answers.
    #[error(
        "the response has {bytes} bytes; the limit is {bytes_max}. Request fewer keys at a time, or raise \
         --max-response-bytes"
    )]
    AnswerTooLarge {
        /// The size of the answer in bytes.
        bytes: u64,
        /// This member's memory budget for answers in bytes.
        bytes_max: u64,
    },
    /// The answer needs more memory than this member has for one answer.
    #[error(
        "the response has more than {bytes_max} bytes, which is all that this member's memory allows. Request fewer \
         keys at a time, or raise the memory limit or --pool-memory-bytes"
    )]
    AnswerExceedsMemory {
        /// The size of the largest such answer in bytes.
        bytes_max: u64,
    },
    /// A transaction reads more keys than this while all other writes wait.
    #[error(
        "the transaction compares or reads more than {0} keys in one step, even if it returns fewer. Use \
         narrower ranges, or raise --max-txn-keys"
    )]
    TxnReadsTooMuch(usize),
    /// The client has its share of the pool with this name, or others have the rest. It should retry later.
    #[error("too many requests for the pool {0}")]
    PoolFull(&'static str),
    /// Too many requests wait to be committed, applied or answered. The client should retry later.
    #[error("too many requests")]
    TooManyRequests,
    /// This member lags too far behind its cluster. The request had no effect, unless it was waiting
    /// for a lock.
    #[error("this member cannot keep up with the cluster; use another endpoint")]
    Behind,
    /// This member has committed other entries than its leader. The request had no effect, unless it was waiting
    /// for a lock.
    #[error(
        "{}, because its history has diverged from the cluster's; use another endpoint",
        raftery_proto::QUARANTINED
    )]
    Quarantined,
    /// This member knows no leader.
    #[error("no leader")]
    NoLeader,
    /// The leader changed during the request. A write may or may not be applied.
    #[error("leader changed")]
    LeaderChanged,
    /// The request wasn't completed in time. A write may or may not be applied.
    #[error("request timed out")]
    TimedOut,
    /// The request wasn't completed in time, and the leader changed meanwhile. A write may or may not be
    /// applied.
    #[error("request timed out, possibly due to previous leader failure")]
    LeaderFailed,
    /// The connection to the leader broke while it handled a forwarded request. The request may or may
    /// not have had an effect.
    #[error("request timed out, possibly due to connection lost")]
    ConnectionLost,
    /// This member hasn't applied in time what the read must see.
    #[error("request timed out, waiting for the applied index took too long")]
    NotAppliedInTime,
    /// The client's metadata contains an API version that isn't text.
    #[error("invalid client api version")]
    InvalidClientVersion,
    /// The node is stopping.
    #[error("server stopped")]
    Stopped,
    /// The cluster isn't open for clients yet, or this node has no identity yet.
    #[error("the cluster is being created and is not open for clients yet")]
    NotOpen,
    /// The cluster isn't open for clients until its import is finished.
    #[error("the cluster is waiting for an import to finish, and is not open for clients yet")]
    Importing,
    /// A step of an import was refused.
    #[error(transparent)]
    Import(#[from] ImportError),
    /// The node's data is a copy from other addresses; see [`crate::data::moved`].
    #[error("this member's data is a copy from another address, and waits to be recovered")]
    Moved,
    /// This member is a learner. Learners serve only serializable reads and their status.
    #[error("rpc not supported for learner")]
    Learner,
    /// The request needs the leader, but this member isn't the leader.
    #[error("not leader (leader: {leader:?})")]
    NotLeader {
        /// The leader, if this member knows it.
        leader: Option<MemberId>,
    },
    /// Leadership can't be transferred to a member that isn't a voter.
    #[error("member {0} is not a voter")]
    BadTransferee(MemberId),
    /// A membership change was refused.
    #[error(transparent)]
    Membership(#[from] MembershipError),
    /// A change of a lease was refused.
    #[error(transparent)]
    Lease(#[from] LeaseError),
    /// The client lacks a right, or a change of users or roles was refused.
    #[error(transparent)]
    Auth(#[from] AuthError),
    /// The login of a stream has ended, or lost a right that the stream uses. Clients open the stream again, and
    /// then get the exact error.
    #[error(
        "users or roles have changed, and this stream no longer has a permission that it needs"
    )]
    RightLost,
    /// The leader refused a request that this member had forwarded. The client gets the leader's own
    /// code and message.
    #[error("{message}")]
    FromLeader {
        /// The gRPC status code.
        code: i32,
        /// The status message.
        message: String,
    },
}

impl From<AlarmKind> for RequestError {
    fn from(alarm: AlarmKind) -> Self {
        match alarm {
            AlarmKind::NoSpace => Self::NoSpace,
            AlarmKind::Corrupt => Self::Corrupt,
        }
    }
}

impl From<QuotaRuleError> for RequestError {
    fn from(error: QuotaRuleError) -> Self {
        Self::QuotaRule(Box::new(error))
    }
}

impl From<ReadError> for RequestError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Refused(refusal) => refusal.into(),
            ReadError::Io(error) => Self::Unreadable(error.to_string()),
        }
    }
}

impl From<Refusal> for RequestError {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NotLeader => Self::NotLeader { leader: None },
            Refusal::TooManyRequests => Self::TooManyRequests,
            Refusal::NoSpace => Self::NoSpace,
        }
    }
}

impl From<WriteError> for RequestError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Refused(refusal) => refusal.into(),
            WriteError::Raft(error) => error.into(),
            WriteError::FateUnknown => Self::LeaderChanged,
        }
    }
}

impl From<ProposeError> for RequestError {
    fn from(error: ProposeError) -> Self {
        match error {
            ProposeError::NotLeader { leader } => RequestError::NotLeader { leader },
            // The entry wasn't appended, and a new leader is about to be elected.
            ProposeError::Transferring { .. } => RequestError::NotLeader { leader: None },
            ProposeError::TooManyUncommitted { .. } => RequestError::TooManyRequests,
            ProposeError::ConfChangePending { .. } | ProposeError::NothingCommittedInTerm => {
                MembershipError::Busy.into()
            }
            ProposeError::MembershipChanged { expected, actual } => {
                MembershipError::MembershipChanged {
                    expected: expected.0,
                    actual: actual.0,
                }
                .into()
            }
            ProposeError::InvalidConfChange(error) => MembershipError::Conf(error).into(),
        }
    }
}

/// The reason why a member can't start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory or the system's random number generator failed. See also
    /// [`StartError::is_unusable_log`].
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The write-ahead log is damaged, belongs to another member, or failed.
    #[error("write-ahead log: {0}")]
    Wal(WalError),
    /// The state can't be read, or a newer version wrote it.
    #[error(transparent)]
    State(#[from] StateError),
    /// The store lacks entries that were cut from the log after the store had made them durable.
    #[error(
        "the store contains entries up to {applied}, but the write-ahead log begins after {base}: the store \
         was lost or replaced by an older copy. This disk can't be used any more; replace the member"
    )]
    StateBehindLog {
        /// The last entry in the store.
        applied: LogId,
        /// The entry before the first one in the log.
        base: LogId,
    },
    /// There is a store without a log.
    #[error(
        "the data directory contains a store, but there is no write-ahead log in {}: set --wal-dir to the \
         directory that contains it, or replace the member", .dir.display()
    )]
    LogMissing {
        /// The expected directory of the log.
        dir: PathBuf,
    },
    /// `--bump-revision` was changed after other members had joined the new lineage.
    #[error(
        "--force-new-cluster was already applied with another --bump-revision, and members have joined since. Remove \
         both flags. To raise the revision and remove those members, start once without the flags, and then with them"
    )]
    BumpTooLate,
    /// This member can't continue its cluster alone.
    #[error(
        "member {0} was removed from its cluster, or had not joined it yet, so --force-new-cluster can't continue it: \
         use the data of another member, or restore a backup"
    )]
    NotMember(MemberId),
}

impl StartError {
    /// Returns true if the only voter has lost entries of its log, or if the log and the store are from different
    /// clusters. The text of such an error ends with its remedy.
    #[must_use]
    pub fn is_unusable_log(&self) -> bool {
        matches!(self, Self::Io(error) if error.get_ref().is_some_and(|it| it.is::<UnusableLog>()))
    }
}

/// The cause of a [`StartError::Io`], since that enum is public and exhaustive.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct UnusableLog(pub(crate) String);
