//! Translates errors to etcd's gRPC codes and messages. Clients recognise errors by the message, so it
//! must be exactly that of etcd's `rpctypes/error.go`.

use raftery_proto::failure::{self, Failure, QUOTA_TRAILER, TOO_MANY_REQUESTS};
use raftery_raft::ConfChangeError;
use raftery_state::auth::AuthError;
use raftery_state::{ImportError, LeaseError, MembershipError, QuotaRuleError};
use raftery_store::{RequestError as InvalidRequest, StoreError};
use tonic::{Code, Status};

use crate::error::RequestError;

/// The message by which a follower recognises that the member it asked isn't the leader, so that the
/// request had no effect there.
pub const NOT_LEADER: &str = "etcdserver: not leader";

impl From<RequestError> for Status {
    fn from(error: RequestError) -> Self {
        to_status(&error)
    }
}

/// Returns the status that a client gets. If etcd has no such error, the message is Raftery's own.
pub fn to_status(error: &RequestError) -> Status {
    let (code, text) = match error {
        RequestError::Invalid(invalid) => invalid_request(*invalid),
        RequestError::Store(StoreError::KeyNotFound) => (Code::InvalidArgument, "key not found"),
        RequestError::Store(StoreError::LeaseNotFound { .. })
        | RequestError::Lease(LeaseError::NotFound(_)) => {
            (Code::NotFound, failure::LEASE_NOT_FOUND)
        }
        RequestError::Lease(LeaseError::Exists(_)) => {
            (Code::FailedPrecondition, "lease already exists")
        }
        RequestError::Lease(LeaseError::TtlOutOfRange(_)) => {
            (Code::OutOfRange, "too large lease TTL")
        }
        RequestError::NoMemory | RequestError::ProcessFull => {
            return Failure::MemoryFull.mark(raftery_status(Code::ResourceExhausted, error));
        }
        RequestError::Lease(LeaseError::TooMany) | RequestError::DeleteExceedsMemory => {
            return raftery_status(Code::ResourceExhausted, error);
        }
        RequestError::Store(StoreError::Compacted { .. }) => (Code::OutOfRange, failure::COMPACTED),
        RequestError::Store(StoreError::FutureRevision { .. }) => {
            (Code::OutOfRange, failure::FUTURE_REVISION)
        }
        RequestError::TooLarge { .. } => (Code::InvalidArgument, failure::REQUEST_TOO_LARGE),
        RequestError::Store(
            StoreError::DeletesTooMuch { .. } | StoreError::KeepsTooMuch { .. },
        ) => {
            return raftery_status(Code::ResourceExhausted, error);
        }
        RequestError::AnswerTooLarge { .. } | RequestError::AnswerExceedsMemory { .. } => {
            return raftery_status(Code::ResourceExhausted, error);
        }
        RequestError::TxnReadsTooMuch(_) => return raftery_status(Code::InvalidArgument, error),
        RequestError::PoolFull(pool) => {
            // Clients recognise the message, so the name of the pool travels beside it.
            let mut status = to_status(&RequestError::TooManyRequests);
            let pool = tonic::metadata::MetadataValue::from_static(pool);
            status.metadata_mut().insert("raftery-pool", pool);
            return status;
        }
        RequestError::NoSpace => (Code::ResourceExhausted, failure::NO_SPACE),
        RequestError::PrefixFull(rule) => return prefix_full(rule),
        RequestError::QuotaRule(refusal) => return quota_change(refusal),
        RequestError::Corrupt => (Code::DataLoss, "corrupt cluster"),
        RequestError::TooManyRequests => (Code::ResourceExhausted, TOO_MANY_REQUESTS),
        RequestError::NoLeader => (Code::Unavailable, failure::NO_LEADER),

        RequestError::InvalidClientVersion => (Code::InvalidArgument, "invalid client api version"),

        RequestError::Learner => (Code::FailedPrecondition, failure::LEARNER),
        RequestError::NotLeader { .. } => {
            return Status::failed_precondition(NOT_LEADER);
        }
        RequestError::BadTransferee(_) => (Code::FailedPrecondition, "bad leader transferee"),
        RequestError::Membership(membership) => return membership_change(membership),
        RequestError::FromLeader { code, message } => {
            return Status::new(Code::from_i32(*code), message.clone());
        }
        RequestError::UnreadableResponse(_) => return raftery_status(Code::DataLoss, error),
        RequestError::Import(refusal) => {
            let status = Status::new(import_code(refusal), refusal.to_string());
            return match refusal {
                ImportError::NoMemory(_) => Failure::ImportExceedsMemory.mark(status),
                _ => status,
            };
        }
        RequestError::Auth(refusal) => return raftery_status(auth_code(*refusal), refusal),
        RequestError::LeaderChanged
        | RequestError::TimedOut
        | RequestError::LeaderFailed
        | RequestError::ConnectionLost
        | RequestError::NotAppliedInTime
        | RequestError::Stopped => {
            // These errors have etcd's texts.
            return etcd_status(Code::Unavailable, &error.to_string());
        }
        RequestError::NotOpen
        | RequestError::RightLost
        | RequestError::Importing
        | RequestError::Moved
        | RequestError::Quarantined
        | RequestError::Unreadable(_)
        | RequestError::Behind => {
            return raftery_status(Code::Unavailable, error);
        }
        RequestError::Store(StoreError::WriteInReadTxn | StoreError::AnswerTooLarge { .. }) => {
            return raftery_status(Code::Internal, error);
        }
    };
    etcd_status(code, text)
}

/// Returns the status for a call that clients need to resume a stream: the stream itself, or a login.
///
/// Go's client gives a watch up after `ResourceExhausted`. It also does so if a login fails with one of etcd's texts,
/// whatever the code is. So `too many requests` gets another code and another text. Other errors stay as they are.
#[must_use]
pub fn for_resuming(status: Status) -> Status {
    if Failure::of(&status) != Failure::Busy {
        return status;
    }
    let message = format!("{}; try again", status.message());
    Status::with_metadata(Code::Unavailable, message, status.metadata().clone())
}

fn prefix_full(rule: &str) -> Status {
    let mut status = to_status(&RequestError::NoSpace);
    // A rule's name is a DNS label, so it is valid metadata.
    if let Ok(rule) = rule.parse() {
        status.metadata_mut().insert(QUOTA_TRAILER, rule);
    }
    status
}

fn quota_change(error: &QuotaRuleError) -> Status {
    let code = match error {
        QuotaRuleError::NotEnabled | QuotaRuleError::CompactionUndecided => {
            Code::FailedPrecondition
        }
        QuotaRuleError::NotFound(_) => Code::NotFound,
        QuotaRuleError::InvalidName(_)
        | QuotaRuleError::EmptyPrefix(_)
        | QuotaRuleError::LongPrefix(_)
        | QuotaRuleError::NoLimit(_)
        | QuotaRuleError::DuplicateName(_)
        | QuotaRuleError::DuplicatePrefix(..)
        | QuotaRuleError::TooMany => Code::InvalidArgument,
    };
    Status::new(code, error.to_string())
}

fn auth_code(error: AuthError) -> Code {
    match error {
        AuthError::UserEmpty
        | AuthError::RoleEmpty
        | AuthError::LoginFailed
        | AuthError::OldRevision
        | AuthError::PermissionNotGiven
        | AuthError::NameTooLong
        | AuthError::InvalidChange => Code::InvalidArgument,
        AuthError::InvalidToken => Code::Unauthenticated,
        AuthError::PermissionDenied => Code::PermissionDenied,
        AuthError::NotEnabled
        | AuthError::NoRootUser
        | AuthError::NoRootRole
        | AuthError::UserExists
        | AuthError::UserNotFound
        | AuthError::RoleExists
        | AuthError::RoleNotFound
        | AuthError::RoleNotGranted
        | AuthError::PermissionNotGranted => Code::FailedPrecondition,
        AuthError::TooLarge => Code::ResourceExhausted,
    }
}

fn import_code(error: &ImportError) -> Code {
    match error {
        ImportError::Invalid(_) => Code::InvalidArgument,
        ImportError::NotAwaited
        | ImportError::OtherSource(_)
        | ImportError::OtherMove(_)
        | ImportError::OtherStage => Code::FailedPrecondition,
        ImportError::OtherPosition => Code::Aborted,
        ImportError::TooLarge { .. } | ImportError::NoMemory(_) | ImportError::TooManyUsers => {
            Code::OutOfRange
        }
        ImportError::NoStages => Code::Unimplemented,
        ImportError::Hash { .. } | ImportError::StageHash { .. } => Code::DataLoss,
    }
}

fn invalid_request(error: InvalidRequest) -> (Code, &'static str) {
    let text = match error {
        InvalidRequest::EmptyKey => "key is not provided",
        InvalidRequest::ValueProvided => "value is provided",
        InvalidRequest::LeaseProvided => "lease is provided",
        InvalidRequest::TooManyOps => failure::TOO_MANY_OPS,
        InvalidRequest::NestedTooDeeply => {
            "txn request has more than 49 levels of nested transactions; flatten it"
        }
        InvalidRequest::DuplicateKey => "duplicate key given in txn request",
        InvalidRequest::InvalidSortOption => "invalid sort option",
        InvalidRequest::MissingOperation => "key not found",
    };
    (Code::InvalidArgument, text)
}

fn membership_change(error: &MembershipError) -> Status {
    let text = match error {
        MembershipError::Conf(ConfChangeError::AlreadyMember(_)) => failure::MEMBER_EXISTS,
        MembershipError::Conf(ConfChangeError::WasRemoved(_) | ConfChangeError::NotMember(_)) => {
            return etcd_status(Code::NotFound, "member not found");
        }
        MembershipError::Conf(ConfChangeError::NotLearner(_)) => {
            "can only promote a learner member"
        }
        MembershipError::Conf(ConfChangeError::NotCaughtUp(_)) => {
            "can only promote a learner member which is in sync with leader"
        }
        MembershipError::Conf(ConfChangeError::LastVoter(_) | ConfChangeError::NoVoterLeft)
        | MembershipError::NotEnoughStarted { .. } => failure::TOO_FEW_STARTED,
        MembershipError::Unhealthy { .. } => {
            return etcd_status(Code::Unavailable, failure::UNHEALTHY);
        }
        MembershipError::PeerUrlTaken(_) => failure::PEER_URL_EXISTS,
        MembershipError::InvalidUrl(_) => {
            return etcd_status(Code::InvalidArgument, failure::BAD_PEER_URLS);
        }
        MembershipError::TooManyLearners => "too many learner members in cluster",
        // Clients retry after this code, which is the right thing to do here.
        MembershipError::Busy | MembershipError::Conf(ConfChangeError::Joint) => {
            return raftery_status(Code::Unavailable, error);
        }
        MembershipError::NotAdded { .. } => return raftery_status(Code::NotFound, error),
        MembershipError::Malformed(_)
        | MembershipError::Conf(ConfChangeError::Duplicate(_) | ConfChangeError::Empty) => {
            return raftery_status(Code::InvalidArgument, error);
        }
        MembershipError::Conf(
            ConfChangeError::AlreadyBootstrapped
            | ConfChangeError::TooManyVotersLost { .. }
            | ConfChangeError::NotVoter(_)
            | ConfChangeError::NotJoint,
        )
        | MembershipError::MembershipChanged { .. }
        | MembershipError::IncarnationTaken { .. } => {
            return raftery_status(Code::FailedPrecondition, error);
        }
    };
    etcd_status(Code::FailedPrecondition, text)
}

/// Returns the status of an error that etcd has, too.
fn etcd_status(code: Code, text: &str) -> Status {
    Status::new(code, format!("etcdserver: {text}"))
}

/// Returns the status of an error that only Raftery has.
fn raftery_status(code: Code, error: &impl std::error::Error) -> Status {
    Status::new(code, format!("etcdserver: {error}"))
}

#[cfg(test)]
mod tests {
    use raftery_raft::MemberId;

    use raftery_state::command::TooLarge;

    use super::*;

    const MEMBER: MemberId = MemberId(0xa);

    /// All errors, with the code and the message that clients must receive.
    fn table() -> Vec<(RequestError, Code, &'static str)> {
        use Code::{
            DataLoss, FailedPrecondition, Internal, InvalidArgument, NotFound, OutOfRange,
            ResourceExhausted, Unavailable,
        };
        use RequestError as E;
        let conf = |error| E::Membership(MembershipError::Conf(error));
        vec![
            (
                InvalidRequest::EmptyKey.into(),
                InvalidArgument,
                "key is not provided",
            ),
            (
                InvalidRequest::ValueProvided.into(),
                InvalidArgument,
                "value is provided",
            ),
            (
                InvalidRequest::LeaseProvided.into(),
                InvalidArgument,
                "lease is provided",
            ),
            (
                InvalidRequest::TooManyOps.into(),
                InvalidArgument,
                "too many operations in txn request",
            ),
            (
                InvalidRequest::DuplicateKey.into(),
                InvalidArgument,
                "duplicate key given in txn request",
            ),
            (
                InvalidRequest::InvalidSortOption.into(),
                InvalidArgument,
                "invalid sort option",
            ),
            (
                InvalidRequest::MissingOperation.into(),
                InvalidArgument,
                "key not found",
            ),
            (
                StoreError::KeyNotFound.into(),
                InvalidArgument,
                "key not found",
            ),
            (
                StoreError::LeaseNotFound { lease: 1 }.into(),
                NotFound,
                "requested lease not found",
            ),
            (
                LeaseError::NotFound(1).into(),
                NotFound,
                "requested lease not found",
            ),
            (
                LeaseError::Exists(1).into(),
                FailedPrecondition,
                "lease already exists",
            ),
            (
                LeaseError::TtlOutOfRange(9_000_000_001).into(),
                OutOfRange,
                "too large lease TTL",
            ),
            (
                LeaseError::TooMany.into(),
                ResourceExhausted,
                "the cluster has as many leases as it may have; revoke some, or attach more keys to each",
            ),
            (
                StoreError::Compacted {
                    requested: 1,
                    compact_revision: 2,
                }
                .into(),
                OutOfRange,
                "mvcc: required revision has been compacted",
            ),
            (
                StoreError::FutureRevision {
                    requested: 2,
                    current_revision: 1,
                }
                .into(),
                OutOfRange,
                "mvcc: required revision is a future revision",
            ),
            (
                StoreError::WriteInReadTxn.into(),
                Internal,
                "a transaction that writes was handed to the read path",
            ),
            (
                TooLarge {
                    bytes: 2,
                    bytes_max: 1,
                }
                .into(),
                InvalidArgument,
                "request is too large",
            ),
            (
                E::AnswerTooLarge {
                    bytes: 2,
                    bytes_max: 1,
                },
                ResourceExhausted,
                "the response has 2 bytes; the limit is 1. Request fewer keys at a time, or raise \
                 --max-response-bytes",
            ),
            (
                E::NoMemory,
                ResourceExhausted,
                "mvcc: database space exceeded: the keys have reached the memory limit of a member. Delete keys and \
                 compact, or raise the memory limit",
            ),
            (
                E::NoSpace,
                ResourceExhausted,
                "mvcc: database space exceeded",
            ),
            (E::Corrupt, DataLoss, "corrupt cluster"),
            (E::TooManyRequests, ResourceExhausted, "too many requests"),
            (E::NoLeader, Unavailable, "no leader"),
            (E::LeaderChanged, Unavailable, "leader changed"),
            (E::TimedOut, Unavailable, "request timed out"),
            (
                E::LeaderFailed,
                Unavailable,
                "request timed out, possibly due to previous leader failure",
            ),
            (
                E::ConnectionLost,
                Unavailable,
                "request timed out, possibly due to connection lost",
            ),
            (
                E::NotAppliedInTime,
                Unavailable,
                "request timed out, waiting for the applied index took too long",
            ),
            (
                E::InvalidClientVersion,
                InvalidArgument,
                "invalid client api version",
            ),
            (E::Stopped, Unavailable, "server stopped"),
            (
                E::NotOpen,
                Unavailable,
                "the cluster is being created and is not open for clients yet",
            ),
            (
                E::Learner,
                FailedPrecondition,
                "rpc not supported for learner",
            ),
            (
                E::NotLeader {
                    leader: Some(MEMBER),
                },
                FailedPrecondition,
                "not leader",
            ),
            (
                E::BadTransferee(MEMBER),
                FailedPrecondition,
                "bad leader transferee",
            ),
            (
                conf(ConfChangeError::AlreadyMember(MEMBER)),
                FailedPrecondition,
                "member ID already exist",
            ),
            (
                conf(ConfChangeError::WasRemoved(MEMBER)),
                NotFound,
                "member not found",
            ),
            (
                conf(ConfChangeError::NotMember(MEMBER)),
                NotFound,
                "member not found",
            ),
            (
                conf(ConfChangeError::NotLearner(MEMBER)),
                FailedPrecondition,
                "can only promote a learner member",
            ),
            (
                conf(ConfChangeError::NotCaughtUp(MEMBER)),
                FailedPrecondition,
                "can only promote a learner member which is in sync with leader",
            ),
            (
                conf(ConfChangeError::LastVoter(MEMBER)),
                FailedPrecondition,
                "re-configuration failed due to not enough started members",
            ),
            (
                conf(ConfChangeError::NoVoterLeft),
                FailedPrecondition,
                "re-configuration failed due to not enough started members",
            ),
            (
                conf(ConfChangeError::TooManyVotersLost { lose: 2, voters: 3 }),
                FailedPrecondition,
                "this change would take the vote from 2 of 3 voters, and one change may take it only \
                 from a minority: split it into several changes",
            ),
            (
                conf(ConfChangeError::NotVoter(MEMBER)),
                FailedPrecondition,
                "member a is not a voter",
            ),
            (
                conf(ConfChangeError::Duplicate(MEMBER)),
                InvalidArgument,
                "member a appears twice in this change",
            ),
            (
                conf(ConfChangeError::Empty),
                InvalidArgument,
                "this change names no member",
            ),
            (
                conf(ConfChangeError::Joint),
                Unavailable,
                "the previous membership change is still in progress (joint configuration); retry \
                 when it is complete",
            ),
            (
                conf(ConfChangeError::NotJoint),
                FailedPrecondition,
                "there is no joint configuration to leave",
            ),
            (
                conf(ConfChangeError::AlreadyBootstrapped),
                FailedPrecondition,
                "the cluster is already bootstrapped",
            ),
            (
                MembershipError::PeerUrlTaken("u".into()).into(),
                FailedPrecondition,
                "Peer URLs already exists",
            ),
            (
                MembershipError::InvalidUrl("u".into()).into(),
                InvalidArgument,
                "given member URLs are invalid",
            ),
            (
                MembershipError::Busy.into(),
                Unavailable,
                "another membership change is in progress; try again",
            ),
            (
                MembershipError::MembershipChanged {
                    expected: 1,
                    actual: 2,
                }
                .into(),
                FailedPrecondition,
                "membership changed: expected configuration 1, current is 2",
            ),
            (
                MembershipError::Unhealthy {
                    active: 1,
                    voters: 3,
                }
                .into(),
                Unavailable,
                "unhealthy cluster",
            ),
            (
                MembershipError::NotEnoughStarted {
                    started: 3,
                    voters: 6,
                }
                .into(),
                FailedPrecondition,
                "re-configuration failed due to not enough started members",
            ),
            (
                MembershipError::TooManyLearners.into(),
                FailedPrecondition,
                "too many learner members in cluster",
            ),
            (
                MembershipError::Malformed("m".into()).into(),
                InvalidArgument,
                "malformed membership change: m",
            ),
            (
                MembershipError::NotAdded { urls: "u".into() }.into(),
                NotFound,
                "no member has the peer URLs u; add it first: etcdctl member add",
            ),
            (
                MembershipError::IncarnationTaken { id: MEMBER }.into(),
                FailedPrecondition,
                "member a is bound to another disk; remove it and add a new member for this disk",
            ),
        ]
    }

    #[test]
    fn every_error_has_the_code_and_message_of_etcd() {
        for (error, code, text) in table() {
            let status = Status::from(error.clone());
            assert_eq!(status.code(), code, "{error:?}");
            assert_eq!(status.message(), format!("etcdserver: {text}"), "{error:?}");
        }
    }

    #[test]
    fn an_import_that_exceeds_the_memory_has_a_reason() {
        let status = to_status(&ImportError::NoMemory(64 << 20).into());
        let reworded = Status::with_metadata(status.code(), "other", status.metadata().clone());
        assert_eq!(Failure::of(&reworded), Failure::ImportExceedsMemory);
    }

    #[test]
    fn clients_classify_the_errors_of_a_member() {
        for (error, failure) in [
            (RequestError::NoMemory, Failure::MemoryFull),
            (RequestError::ProcessFull, Failure::MemoryFull),
            (RequestError::PrefixFull("a".into()), Failure::PrefixFull),
            (RequestError::PoolFull("logins"), Failure::Busy),
            (RequestError::Auth(AuthError::UserEmpty), Failure::NoUser),
            (
                RequestError::Auth(AuthError::OldRevision),
                Failure::BadLogin,
            ),
            (
                RequestError::Auth(AuthError::NotEnabled),
                Failure::AuthDisabled,
            ),
        ] {
            assert_eq!(Failure::of(&to_status(&error)), failure, "{error:?}");
        }
    }

    #[test]
    fn only_passing_refusals_change_for_resumed_streams() {
        let resumed = |error: RequestError| for_resuming(error.into());
        for error in [
            RequestError::TooManyRequests,
            RequestError::PoolFull("logins"),
        ] {
            let status = resumed(error);
            assert_eq!(status.code(), Code::Unavailable);
            assert_eq!(status.message(), "etcdserver: too many requests; try again");
        }
        let status = resumed(RequestError::PoolFull("logins"));
        assert_eq!(status.metadata().get("raftery-pool").unwrap(), "logins");
        assert_eq!(
            resumed(RequestError::NoSpace).code(),
            Code::ResourceExhausted
        );
    }

    #[test]
    fn a_status_from_the_leader_is_passed_on_unchanged() {
        let error = RequestError::FromLeader {
            code: 9,
            message: "etcdserver: x".into(),
        };
        let status = Status::from(error);
        assert_eq!(
            (status.code(), status.message()),
            (Code::FailedPrecondition, "etcdserver: x")
        );
    }
}
