//! Follows the memory limits and the free memory of all voters, and logs when writes begin to be refused.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raftery_state::{Growth, MemoryShares, VoterLimits};
use tracing::{info, warn};

use crate::clock;
use crate::limits::memory::{container_limit_bytes, container_shares, reread_container_limit};
use crate::memory_gate::SHORTAGE_WAIT;
use crate::running::RunningMember;
use crate::tasks::driver::Input;

const CHECK_PERIOD: Duration = Duration::from_millis(250);
/// A member without a limit rarely gets one, and looks for it only in so many periods.
const UNLIMITED_PERIODS: u32 = 20;

/// Runs until the driver has ended.
pub(crate) async fn follow(running: Arc<RunningMember>) {
    let (mut limits, mut was_full) = (VoterLimits::default(), false);
    let mut short_since = None;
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
        was_full = is_full;
        follow_free_memory(&running, &mut short_since);
        tokio::time::sleep(CHECK_PERIOD).await;
    }
}

/// Tells the gate about the voter with the least free memory. `short_since` is the time since when that has been too
/// little for new keys, without a prospect of more.
fn follow_free_memory(running: &RunningMember, short_since: &mut Option<Instant>) {
    let (gate, memory) = (&running.memory_gate, &running.shared.memory);
    let grown = memory.grown_bytes();
    let reported = |id| match id == running.me.id {
        true => Some((memory.free()?, id)),
        false => Some((running.peer_versions.free_memory(id, grown)?, id)),
    };
    let membership = &running.raft_status().membership;
    let voters = membership.members().filter(|id| membership.is_voter(*id));
    let fullest = voters.filter_map(reported).min_by_key(|it| it.0.bytes);
    let free_min =
        (gate.limit()).map_or(0, |it| MemoryShares::of(it.bytes).free_min(Growth::Create));
    let short = fullest.filter(|(free, _)| {
        free.bytes < free_min && !free.is_rising && !running.shared.is_importing()
    });
    *short_since = short.map(|_| short_since.unwrap_or_else(Instant::now));
    let full = short.filter(|_| short_since.is_some_and(|it| it.elapsed() >= SHORTAGE_WAIT));
    match full {
        _ if full.is_some() == gate.is_process_full() => {}
        Some((free, member)) => warn!(
            %member,
            free_bytes = free.bytes,
            stored_bytes = memory.get().bytes,
            "refusing writes: the process of a member has nearly reached its memory limit. Raise the memory \
             limit, or restart that member"
        ),
        None => info!("the processes of all members have free memory again, or are freeing it"),
    }
    gate.set_free(fullest.map(|(free, _)| free), grown, full.is_some());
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
