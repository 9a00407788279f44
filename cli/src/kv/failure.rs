//! Classifies the errors of requests, and says what the user can do about them.

use anyhow::{Error, anyhow};
use raftery_client::{Advice, describe};
use raftery_proto::QUOTA_TRAILER;
use tonic::{Code, Status};

pub(super) const MANAGED_ADVICE: &str = "To add or remove members, change spec.replicas of the RaftCluster. \
    To replace a member, run `kubectl raftery replace MEMBER`.";

/// The advice for the first text that an error contains.
const ADVICE: [(&str, &str); 17] = [
    ("an operator manages the membership", MANAGED_ADVICE),
    (
        "no leader",
        "The cluster has no quorum, or these members are partitioned from it. Run `raftery status` to see \
         which members are down. `get` and `member list` work without a quorum if you add --consistency=s.",
    ),
    (
        "reached the memory limit",
        "Find the prefixes with the most keys and versions with `raftery usage`. `raftery status` shows how much \
         memory a compaction frees.",
    ),
    (
        "database space exceeded",
        "The NOSPACE alarm is active. Find large prefixes with `raftery usage`, delete keys with `raftery del`, \
         and then run `raftery compact` with the revision that `raftery status` shows. Raftery then clears the \
         alarm. etcd also needs `etcdctl defrag` and `etcdctl alarm disarm`.",
    ),
    (
        "user name is empty",
        "Authentication is enabled. Log in with --user, or pass the certificate of a user with --cert and --key.",
    ),
    (
        "permission denied",
        "Log in with --user as a user whose roles allow this request.",
    ),
    (
        "has been compacted",
        "Choose a later revision. `raftery status` shows the current one.",
    ),
    (
        "is a future revision",
        "Choose an earlier revision. `raftery status` shows the current one.",
    ),
    (
        "requested lease not found",
        "The lease has expired, or --lease is not its hexadecimal ID.",
    ),
    ("request is too large", TOO_LARGE_ADVICE),
    ("larger than max", TOO_LARGE_ADVICE),
    // etcd derives the ID from the peer URL, so it may report either as a duplicate.
    (
        "already exist",
        "Find the member that has this URL with `raftery member list`. To replace it, remove it first.",
    ),
    (
        "member URLs are invalid",
        "A peer URL has a scheme, a host and a port, such as https://node-3:2380.",
    ),
    ("unhealthy cluster", QUORUM_RISK_ADVICE),
    ("not enough started members", QUORUM_RISK_ADVICE),
    (
        "(--command-timeout)",
        "Check the cluster with `raftery status`. If it is healthy, raise --command-timeout.",
    ),
    (
        "(--dial-timeout)",
        "Check that the member is running and reachable. On a slow network, raise --dial-timeout.",
    ),
];
const TOO_LARGE_ADVICE: &str =
    "Store a smaller value, or raise --max-request-bytes on all members.";
const QUORUM_RISK_ADVICE: &str = "This change would endanger the quorum. Check the members with `raftery status`, \
    and start or remove the failed ones first. A member that has just started needs a few seconds to count.";

/// The temporary errors with which a member refuses a write before it proposes it. `no leader` is not among
/// them, because Raftery also returns it for a proposal that has timed out.
const REFUSALS: [&str; 2] = ["unhealthy cluster", "too many requests"];

/// Returns true if another member, or the same member later, may be able to serve the request.
pub(super) fn is_transient(status: &Status) -> bool {
    match status.code() {
        // A full database or an oversized message is the same on every member.
        Code::ResourceExhausted if std::error::Error::source(status).is_none() => {
            status.message().contains("too many requests")
        }
        // This is about the member that the request names, not about the one that received it.
        Code::FailedPrecondition => status.message().ends_with("not supported for learner"),
        _ => raftery_client::is_transient(status),
    }
}

/// Returns the error of a request that has had no effect.
pub(super) fn explain(what: &str, status: &Status) -> Error {
    if let Some(Ok(rule)) = status.metadata().get(QUOTA_TRAILER).map(|it| it.to_str()) {
        return anyhow!(
            "cannot {what}: {}\nThe write exceeds the quota of its prefix, which the rule {rule} sets. Check it with \
             `raftery quota list`, as a user who may read the whole prefix. Then delete keys below that prefix, or raise the limit.",
            describe(status)
        );
    }
    with_advice(what, &describe(status))
}

/// Returns the error of a write that was sent, and then failed with a transient error.
pub(super) fn explain_write(what: &str, cause: &str) -> Error {
    if REFUSALS.iter().any(|text| cause.ends_with(text)) {
        return with_advice(what, cause);
    }
    anyhow!(
        "the request to {what} was sent, but its outcome is unknown: {cause}\n\
         It was not repeated, and it may still take effect. Check the result before you run the command again."
    )
}

fn with_advice(what: &str, cause: &str) -> Error {
    let separator = if cause.contains('\n') { "\n" } else { " " };
    let advice = ADVICE.iter().find(|(text, _)| cause.contains(text));
    let advice = advice.map_or(String::new(), |(_, advice)| format!("\n{advice}"));
    anyhow!("cannot {what}:{separator}{cause}{advice}")
}

pub(super) fn connection_advice(has_certificate: bool) -> Advice {
    Advice {
        unreachable: "check that --endpoints or $ETCDCTL_ENDPOINTS names a running member. For a RaftCluster, \
                      use --cluster NAME",
        with_tls: match has_certificate {
            true => crate::target::ADVICE.with_tls,
            false => {
                "if the member requires a client certificate, pass it with --cert and --key. Also check \
                 --cacert, and that the port has TLS"
            }
        },
        without_tls: crate::target::ADVICE.without_tls,
    }
}
