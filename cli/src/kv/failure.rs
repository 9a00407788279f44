//! Says what the user can do about the errors of requests.

use anyhow::{Error, anyhow};
use raftery_client::{Advice, describe};
use raftery_proto::{Failure, QUOTA_TRAILER};
use tonic::Status;

pub(super) const MANAGED_ADVICE: &str = "To add or remove members, change spec.replicas of the RaftCluster. \
    To replace a member, run `kubectl raftery replace MEMBER`.";

/// Returns the error of a request that has had no effect.
pub(super) fn explain(what: &str, status: &Status) -> Error {
    let cause = describe(status);
    if let Some(Ok(rule)) = status.metadata().get(QUOTA_TRAILER).map(|it| it.to_str()) {
        return anyhow!(
            "cannot {what}: {cause}\nThe write exceeds the quota of its prefix, which the rule {rule} sets. Check it with \
             `raftery quota list`, as a user who may read the whole prefix. Then delete keys below that prefix, or raise the limit."
        );
    }
    let separator = if cause.contains('\n') { "\n" } else { " " };
    let advice = advice(Failure::of(status)).map_or(String::new(), |it| format!("\n{it}"));
    anyhow!("cannot {what}:{separator}{cause}{advice}")
}

/// Returns the error of a write that was attempted once.
pub(super) fn explain_write(what: &str, status: &Status) -> Error {
    match Failure::of(status) {
        Failure::TimedOut | Failure::NoLeader | Failure::Unavailable => anyhow!(
            "the request to {what} was sent, but its outcome is unknown: {}\n\
             It was not repeated, and it may still take effect. Check the result before you run the command again.",
            status.message()
        ),
        _ => explain(what, status),
    }
}

fn advice(failure: Failure) -> Option<&'static str> {
    Some(match failure {
        Failure::Managed => MANAGED_ADVICE,
        Failure::NoLeader => {
            "The cluster has no quorum, or these members are partitioned from it. Run `raftery status` to see \
             which members are down. `get` and `member list` work without a quorum if you add --consistency=s."
        }
        Failure::MemoryFull => {
            "Find the prefixes with the most keys and versions with `raftery usage`. `raftery status` shows how much \
             memory a compaction frees."
        }
        Failure::NoSpace => {
            "The NOSPACE alarm is active. Find large prefixes with `raftery usage`, delete keys with `raftery del`, \
             and then run `raftery compact` with the revision that `raftery status` shows. Raftery then clears the \
             alarm. etcd also needs `etcdctl defrag` and `etcdctl alarm disarm`."
        }
        Failure::NoUser => {
            "Authentication is enabled. Log in with --user, or pass the certificate of a user with --cert and --key."
        }
        Failure::PermissionDenied => "Log in with --user as a user whose roles allow this request.",
        Failure::Compacted => "Choose a later revision. `raftery status` shows the current one.",
        Failure::FutureRevision => {
            "Choose an earlier revision. `raftery status` shows the current one."
        }
        Failure::LeaseNotFound => "The lease has expired, or --lease is not its hexadecimal ID.",
        Failure::TooLarge => "Store a smaller value, or raise --max-request-bytes on all members.",
        Failure::MemberExists => {
            "Find the member that has this URL with `raftery member list`. To replace it, remove it first."
        }
        Failure::BadPeerUrls => {
            "A peer URL has a scheme, a host and a port, such as https://node-3:2380."
        }
        Failure::Unhealthy | Failure::TooFewStarted => {
            "This change would endanger the quorum. Check the members with `raftery status`, and start or remove the \
             failed ones first. A member that has just started needs a few seconds to count."
        }
        Failure::TimedOut => {
            "Check the cluster with `raftery status`. If it is healthy, raise --command-timeout."
        }
        _ => return None,
    })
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
