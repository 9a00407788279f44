//! Classifies the errors of requests by their code, etcd's exact messages, and a trailer for Raftery's own errors.
//!
//! The constants are etcd's messages without their prefix `etcdserver: `.

use std::error::Error;

use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// The trailer that names the rule of a prefix quota which has refused a write.
pub const QUOTA_TRAILER: &str = "raftery-quota";
const REASON_TRAILER: &str = "raftery-reason";

pub const NO_LEADER: &str = "no leader";
pub const TOO_MANY_REQUESTS: &str = "too many requests";
pub const UNHEALTHY: &str = "unhealthy cluster";
pub const LEARNER: &str = "rpc not supported for learner";
pub const COMPACTED: &str = "mvcc: required revision has been compacted";
pub const FUTURE_REVISION: &str = "mvcc: required revision is a future revision";
pub const LEASE_NOT_FOUND: &str = "requested lease not found";
pub const REQUEST_TOO_LARGE: &str = "request is too large";
pub const TOO_MANY_OPS: &str = "too many operations in txn request";
pub const NO_SPACE: &str = "mvcc: database space exceeded";
pub const MEMBER_EXISTS: &str = "member ID already exist";
pub const PEER_URL_EXISTS: &str = "Peer URLs already exists";
pub const BAD_PEER_URLS: &str = "given member URLs are invalid";
pub const TOO_FEW_STARTED: &str = "re-configuration failed due to not enough started members";

/// The start of Raftery's reason for cancelling a watch whose events are too large. A cancellation has no trailers.
pub const LARGE_EVENTS: &str = "the events of revision";

impl crate::etcdserverpb::WatchResponse {
    /// Returns true if the next events are compacted. A revision that is too large for one response only looks so.
    #[must_use]
    pub fn is_compacted(&self) -> bool {
        self.compact_revision != 0 && !self.cancel_reason.contains(LARGE_EVENTS)
    }
}

/// The cause of a failed request. The variants up to `Unavailable` are [transient](Self::is_transient).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// There is no connection, so the request was not sent.
    Unreachable,
    /// The client's timeout has passed.
    TimedOut,
    /// Raftery also returns this for a proposal that has timed out.
    NoLeader,
    /// The member has refused the request because of its load.
    Busy,
    /// The member has refused a change of membership because too few members are connected.
    Unhealthy,
    /// Any other failure of the member or the connection.
    Unavailable,
    /// Authentication is enabled, and the request names no user.
    NoUser,
    /// The password is wrong, the token has expired, or the user is gone.
    BadLogin,
    /// A login has failed because authentication is off.
    AuthDisabled,
    PermissionDenied,
    Compacted,
    FutureRevision,
    LeaseNotFound,
    /// The request or the response exceeds a size limit.
    TooLarge,
    /// The alarm NOSPACE is active.
    NoSpace,
    /// [`QUOTA_TRAILER`] names the rule.
    PrefixFull,
    MemoryFull,
    /// A member has no room to stage an import.
    DiskFull,
    /// The data of an import does not fit into a member's memory limit.
    ImportExceedsMemory,
    /// An operator manages the membership.
    Managed,
    /// A member has this ID or peer URL.
    MemberExists,
    BadPeerUrls,
    TooFewStarted,
    /// Any other error that another attempt would also get.
    Refused,
}

/// Each failure with its name in the trailer, which never changes, and with the messages that stand for it.
#[rustfmt::skip]
const FAILURES: &[(Failure, &str, &[&str])] = &[
    (Failure::Unreachable, "unreachable", &[]),
    (Failure::TimedOut, "timed-out", &[]),
    (Failure::NoLeader, "no-leader", &[NO_LEADER]),
    (Failure::Busy, "busy", &[TOO_MANY_REQUESTS]),
    (Failure::Unhealthy, "unhealthy", &[UNHEALTHY]),
    (Failure::Unavailable, "unavailable", &[LEARNER]),
    (Failure::NoUser, "no-user", &["user name is empty"]),
    (Failure::BadLogin, "bad-login", &[
        "user name not found", "user not found", "invalid auth token", "revision of auth store is old", "revision in header is old",
    ]),
    (Failure::AuthDisabled, "auth-disabled", &["authentication is not enabled"]),
    (Failure::PermissionDenied, "permission-denied", &["permission denied"]),
    (Failure::Compacted, "compacted", &[COMPACTED]),
    (Failure::FutureRevision, "future-revision", &[FUTURE_REVISION]),
    (Failure::LeaseNotFound, "lease-not-found", &[LEASE_NOT_FOUND]),
    (Failure::TooLarge, "too-large", &[REQUEST_TOO_LARGE, TOO_MANY_OPS]),
    (Failure::NoSpace, "no-space", &[NO_SPACE]),
    (Failure::PrefixFull, "prefix-full", &[]),
    (Failure::MemoryFull, "memory-full", &[]),
    (Failure::DiskFull, "disk-full", &[]),
    (Failure::ImportExceedsMemory, "import-exceeds-memory", &[]),
    (Failure::Managed, "managed", &[]),
    (Failure::MemberExists, "member-exists", &[MEMBER_EXISTS, PEER_URL_EXISTS]),
    (Failure::BadPeerUrls, "bad-peer-urls", &[BAD_PEER_URLS]),
    (Failure::TooFewStarted, "too-few-started", &[TOO_FEW_STARTED]),
    (Failure::Refused, "refused", &[]),
];

/// The starts of messages that continue with figures. Most come from the gRPC libraries of Go and Rust.
const TOO_LARGE_STARTS: [&str; 7] = [
    "grpc: received message",
    "grpc: trying to send message",
    "grpc: message too large",
    "trying to send message",
    "Error, decoded message length",
    "Error, encoded message length",
    LARGE_EVENTS,
];

impl Failure {
    /// Classifies an error of Raftery, of etcd, or of the connection.
    pub fn of(status: &Status) -> Self {
        // A cancelled watch gives its reason in the form in which Go prints a status.
        let text = status.message();
        let printed = text.strip_prefix("rpc error: code = ");
        let printed = printed.and_then(|it| it.split_once(" desc = "));
        let text = printed.map_or(text, |it| it.1);
        let text = text.strip_prefix("etcdserver: ").unwrap_or(text);
        let text = text.strip_prefix("auth: ").unwrap_or(text);
        let reason = status.metadata().get(REASON_TRAILER);
        let reason = reason.and_then(|it| it.to_str().ok());
        let marked = FAILURES.iter().find(|it| Some(it.1) == reason);
        let known = marked.or_else(|| FAILURES.iter().find(|it| it.2.contains(&text)));
        if status.source().is_some() {
            return Self::Unavailable;
        } else if status.metadata().contains_key(QUOTA_TRAILER) {
            return Self::PrefixFull;
        } else if let Some((failure, ..)) = known {
            return *failure;
        }
        match status.code() {
            _ if TOO_LARGE_STARTS.iter().any(|it| text.starts_with(it)) => Self::TooLarge,
            // Members before 0.12.0 send these four without the trailer.
            Code::OutOfRange if text.contains("do not fit into a member's memory limit") => {
                Self::ImportExceedsMemory
            }
            Code::ResourceExhausted if text.starts_with(NO_SPACE) => Self::MemoryFull,
            Code::ResourceExhausted if text.contains("its disk is full") => Self::DiskFull,
            Code::FailedPrecondition if text.starts_with("an operator manages the membership") => {
                Self::Managed
            }
            Code::PermissionDenied => Self::PermissionDenied,
            Code::Unauthenticated => Self::BadLogin,
            // etcd sends some errors of leader changes and of load with the code Unknown.
            Code::Unavailable
            | Code::Unknown
            | Code::Internal
            | Code::Cancelled
            | Code::DeadlineExceeded => Self::Unavailable,
            _ => Self::Refused,
        }
    }

    /// Adds the trailer, so that [`Failure::of`] returns this failure whatever the message is.
    #[must_use]
    pub fn mark(self, mut status: Status) -> Status {
        if let Some(&(_, name, _)) = FAILURES.iter().find(|it| it.0 == self) {
            let name = MetadataValue::from_static(name);
            status.metadata_mut().insert(REASON_TRAILER, name);
        }
        status
    }

    /// Returns true if another member, or a later attempt, may succeed.
    pub fn is_transient(self) -> bool {
        self as u8 <= Self::Unavailable as u8
    }

    /// Returns true if the server has refused the request because of who made it.
    pub fn is_denial(self) -> bool {
        matches!(
            self,
            Self::NoUser | Self::BadLogin | Self::AuthDisabled | Self::PermissionDenied
        )
    }

    /// Returns true if a write has exceeded a quota or the memory limit.
    pub fn lacks_space(self) -> bool {
        matches!(self, Self::NoSpace | Self::PrefixFull | Self::MemoryFull)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_codes_and_exact_messages_decide() {
        use Failure as F;
        #[rustfmt::skip]
        let cases = [
            (Code::NotFound, "no quota is named learners", F::Refused, false),
            (Code::InvalidArgument, "invalid name: permission denied", F::Refused, false),
            (Code::FailedPrecondition, "etcdserver: can only promote a learner member", F::Refused, false),
            (Code::FailedPrecondition, "etcdserver: rpc not supported for learner", F::Unavailable, true),
            (Code::ResourceExhausted, "etcdserver: too many requests", F::Busy, true),
            (Code::Unavailable, "etcdserver: no leader", F::NoLeader, true),
            (Code::Unknown, "raft proposal dropped", F::Unavailable, true),
            (Code::Unknown, "auth: revision in header is old", F::BadLogin, false),
            (Code::Aborted, "rpc error: code = InvalidArgument desc = etcdserver: user name is empty", F::NoUser, false),
            (Code::ResourceExhausted, "grpc: received message larger than max (3 vs. 2)", F::TooLarge, false),
            (Code::Unknown, "etcdserver: the events of revision 7 are too large", F::TooLarge, false),
            (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded", F::NoSpace, false),
            (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded: the keys", F::MemoryFull, false),
            (Code::ResourceExhausted, "member 1: its disk is full; free space", F::DiskFull, false),
            (Code::OutOfRange, "the keys and their revisions do not fit into a member's memory limit of", F::ImportExceedsMemory, false),
            (Code::OutOfRange, "the user \"memory limit\" is too large", F::Refused, false),
            (Code::FailedPrecondition, "etcdserver: an operator manages the membership of", F::Managed, false),
        ];
        for (code, text, expected, is_transient) in cases {
            let failure = Failure::of(&Status::new(code, text));
            assert_eq!(failure, expected, "{text}");
            assert_eq!(failure.is_transient(), is_transient, "{text}");
        }
    }

    #[test]
    fn the_trailer_outweighs_any_message() {
        assert_eq!(FAILURES.len(), Failure::Refused as usize + 1);
        for &(failure, ..) in FAILURES {
            let status = failure.mark(Status::unknown("etcdserver: no leader"));
            assert_eq!(Failure::of(&status), failure);
        }
    }
}
