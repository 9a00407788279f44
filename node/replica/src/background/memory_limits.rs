//! Follows the memory limits of the voters, and logs when the stored state reaches the lowest one.

use std::sync::Arc;
use std::time::Duration;

use raftery_state::VoterLimits;
use tracing::{info, warn};

use crate::clock;
use crate::limits::memory::container_limit_bytes;
use crate::running::RunningMember;

const CHECK_PERIOD: Duration = Duration::from_millis(250);

/// Runs until the driver has ended.
pub(crate) async fn follow(running: Arc<RunningMember>) {
    let (mut limits, mut was_full) = (VoterLimits::default(), false);
    let reported = |id| match id == running.me.id {
        true => container_limit_bytes(),
        false => running.peer_versions.memory_limit_bytes(id),
    };
    while !running.driver.inputs.is_closed() {
        let lowest = limits.lowest(clock::now(), &running.raft_status().membership, reported);
        running
            .memory_gate
            .set_limit(lowest.map(|(bytes, _)| bytes));
        let stored = running.shared.memory.get();
        // An import reports its own error, and nobody can delete keys before it has finished.
        let is_full = !running.shared.is_importing()
            && running
                .memory_gate
                .limit()
                .is_some_and(|it| it.is_full(stored));
        match lowest {
            _ if is_full == was_full => {}
            Some((limit_bytes, member)) if is_full => warn!(
                %member,
                limit_bytes,
                stored_bytes = stored.bytes,
                live_bytes = stored.live_bytes,
                "refusing new keys and leases: the keys have reached the memory limit of a member. Delete keys \
                 and compact, or raise the memory limit"
            ),
            Some(_) | None => info!("accepting new keys and leases again"),
        }
        was_full = is_full;
        tokio::time::sleep(CHECK_PERIOD).await;
    }
}
