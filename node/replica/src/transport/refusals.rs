//! Refuses callers of the peer port without telling them anything about the cluster.

use raftery_config::VERSION;
use raftery_raft::MemberId;
use raftery_state::ClusterVersion;
use tonic::Status;
use tracing::warn;

use crate::data::identity::LocalMember;
use crate::limits::log_limit::LogLimit;
use crate::metrics::{Counter, Metrics};

/// Counts and logs refused calls.
#[derive(Debug)]
pub struct RefusedCalls {
    refused: Counter,
    limit: LogLimit,
}

impl RefusedCalls {
    /// Each value has its own limit of log messages.
    #[must_use]
    pub fn new(metrics: &Metrics) -> Self {
        Self {
            refused: metrics.get(
                "raftery_peers_refused",
                "Number of refused peer connections: from another cluster, for another member, or malformed",
            ),
            limit: LogLimit::default(),
        }
    }

    /// Records a refusal, and returns an answer that is the same for all reasons.
    pub fn deny(&self, reason: &str) -> Status {
        self.record(reason);
        Status::permission_denied("not authorised; the log of the called member has the reason")
    }

    /// Records a refusal that only the caller logs.
    pub(super) fn count(&self) {
        self.refused.inc();
    }

    pub(super) fn record(&self, reason: &str) {
        /// A reason may quote megabytes of a caller's text.
        const REASON_BYTES_MAX: usize = 1_024;
        let reason = &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)];
        self.count();
        if self.limit.allows(reason) {
            warn!(reason, "refused a request from a peer");
        }
    }
}

/// Checks that a peer supports the cluster version, and all entries that this member may write below it. Otherwise the
/// first entry of an unknown kind would make it exit.
pub(super) fn check_version(
    me: &LocalMember,
    applied: ClusterVersion,
    peer: MemberId,
    highest: ClusterVersion,
) -> Result<(), String> {
    if highest < ClusterVersion::OLDEST_PEER.min(me.cluster_version_max) {
        return Err(format!(
            "member {peer} runs a release before 0.11.0, which cannot form a cluster with release {VERSION}. Stop all members, and \
             start all of them on {VERSION}. To avoid that downtime, first upgrade every member to 0.12.0, \
             including those that already run {VERSION}"
        ));
    }
    if highest < applied {
        return Err(format!(
            "the cluster version is {applied}, but member {peer} supports only up to {highest}; upgrade that member"
        ));
    }
    Ok(())
}
