//! Follows the memory limits of this member and of the other voters, and logs when the stored state reaches the lowest one.

use std::sync::Arc;
use std::time::Duration;

use raftery_state::{MemoryShares, VoterLimits};
use tracing::{info, warn};

use crate::clock;
use crate::limits::memory::{container_limit_bytes, container_shares, reread_container_limit};
use crate::running::RunningMember;
use crate::tasks::driver::Input;

const CHECK_PERIOD: Duration = Duration::from_millis(250);
/// A member without a limit rarely gets one, and looks for it only in so many periods.
const UNLIMITED_PERIODS: u32 = 20;

/// Runs until the driver has ended.
pub(crate) async fn follow(running: Arc<RunningMember>) {
    let (mut limits, mut was_full) = (VoterLimits::default(), false);
    let mut was_process_full = false;
    let reported = |id| match id == running.me.id {
        true => container_limit_bytes(),
        false => running.peer_versions.memory_limit_bytes(id),
    };
    let (mut own, mut periods) = (container_limit_bytes(), 0);
    let (started_with, mut least) = (container_shares(), own.unwrap_or(u64::MAX));
    while !running.driver.inputs.is_closed() {
        periods = (periods + 1) % UNLIMITED_PERIODS;
        if own.is_some() || periods == 0 {
            reread_container_limit();
        }
        if std::mem::replace(&mut own, container_limit_bytes()) != own {
            least = least.min(own.unwrap_or(u64::MAX));
            resize(&running, started_with, MemoryShares::of(least));
        }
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
        let is_process_full =
            !is_full && !running.shared.is_importing() && running.memory_gate.is_process_full();
        if is_process_full && !was_process_full {
            warn!(
                stored_bytes = stored.bytes,
                "refusing new keys and leases: this process has nearly reached its memory limit, although the keys \
                 have not. Deleted keys may have fragmented its memory. Restart this member, or raise the memory limit"
            );
        }
        (was_full, was_process_full) = (is_full, is_process_full);
        tokio::time::sleep(CHECK_PERIOD).await;
    }
}

/// Fits the budget and the buffers to a new limit. The buffers keep the size for the `least` limit so far.
fn resize(running: &Arc<RunningMember>, started_with: MemoryShares, least: MemoryShares) {
    let (limit, shares) = (container_limit_bytes(), container_shares());
    info!(
        container_limit_mib = limit.map(|bytes| bytes >> 20),
        "the memory limit has changed"
    );
    let clients = &running.answers.clients;
    clients.set_limit(limit);
    if let Some(bytes) = least.buffer_bytes() {
        // An error means that the driver has ended.
        let _ = running.driver.inputs.send(Input::LimitMemory(bytes));
        let state = Arc::clone(&running.state);
        tokio::task::spawn_blocking(move || state.write().store.limit_buffer(bytes));
    }
    if limit.is_some() && (!clients.is_limited() || shares.is_tight() && !started_with.is_tight()) {
        warn!(
            "this member started without a memory limit, or with one of 1 GiB or more, and may exceed the new limit \
             under a heavy load; restart it"
        );
    }
}
