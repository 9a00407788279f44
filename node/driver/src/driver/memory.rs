//! Keeps the log of a member with little memory short. Writes wait for room, and none is refused for it.

use raftery_raft::Instant;

use super::Driver;
use crate::clients::Clients;

/// A leader holds writes back while so many windows of committed entries wait to be applied.
const LEADER_BACKLOG_WINDOWS: usize = 2;
/// A follower holds acknowledgements back beyond this. A follower that applies as fast as its leader never gets there,
/// so leases are still renewed while all members apply a large entry.
const FOLLOWER_BACKLOG_WINDOWS: usize = 6;
/// Applied entries leave the memory if the log has more.
const LOG_WINDOWS: usize = 3;

impl<C: Clients> Driver<C> {
    /// Lets only `window_bytes` of small writes, of large writes, and of appends to each follower be under way. All
    /// entries in memory then take about eight times as much.
    pub fn limit_memory(&mut self, window_bytes: usize) {
        self.window_bytes_max = Some(window_bytes);
        self.work.admission.limit_window(window_bytes);
        (self.raft).limit_memory(window_bytes, FOLLOWER_BACKLOG_WINDOWS * window_bytes);
    }

    /// Returns true if new writes must wait until more entries are applied.
    pub(super) fn awaits_apply(&self) -> bool {
        self.window_bytes_max.is_some_and(|window| {
            self.work.is_leader() && self.raft.unapplied_bytes() > LEADER_BACKLOG_WINDOWS * window
        })
    }

    /// Evicts applied entries that exceed the limit, however long the store takes to sync them.
    pub(super) fn evict_excess(&mut self, now: Instant) {
        if let Some(window) = self.window_bytes_max
            && let Some(last) = (self.work.retention).last_beyond((LOG_WINDOWS * window) as u64)
        {
            self.raft.evict(now, last.min(self.work.applied));
        }
    }
}

#[cfg(test)]
mod memory_test;
