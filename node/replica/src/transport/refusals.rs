//! Refuses callers of the peer port without telling them anything about the cluster.

use raftery_raft::MemberId;
use tonic::Status;
use tracing::warn;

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

/// Returns the reason why no stream is kept with a member of the release e2a9e84.
pub(super) fn old_release_reason(member: MemberId) -> String {
    format!(
        "member {member} runs the release e2a9e84, which can't form a cluster with later ones; stop it and start it \
         with the new binary"
    )
}
