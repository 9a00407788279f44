//! Revokes expired leases while this member leads.

use std::sync::Arc;
use std::time::Duration;

use raftery_raft::{RoleKind, Term};
use raftery_state::LeaseExpiry;
use tracing::debug;

use crate::clock;
use crate::running::RunningMember;

/// How often the leader looks for expired leases.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The pause between two revocations while more leases have expired. With the limit for one command, this
/// allows 20,000 leases a second.
const REVOCATION_INTERVAL: Duration = Duration::from_millis(50);

/// Revokes expired leases until the driver has ended.
pub(crate) async fn revoke_expired_leases(running: Arc<RunningMember>) {
    let mut expiry = LeaseExpiry::default();
    while !running.driver.inputs.is_closed() {
        let term = led_term(&running);
        let command = {
            // Renewals wait behind a large write. Waiting for it here gives them a grace period.
            let state = running.read_state_between_entries().await;
            expiry.next(clock::now(), term, &state)
        };
        let Some(command) = command else {
            tokio::time::sleep(CHECK_INTERVAL).await;
            continue;
        };
        if let Err(error) = running.proposer.replicate(&command).await {
            debug!(%error, "cannot revoke expired leases yet; will retry");
        }
        tokio::time::sleep(REVOCATION_INTERVAL).await;
    }
}

fn led_term(running: &RunningMember) -> Option<Term> {
    let status = running.raft_status();
    (status.role == RoleKind::Leader).then_some(status.term)
}
