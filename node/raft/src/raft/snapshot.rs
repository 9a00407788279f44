//! Log compaction and snapshots (Ongaro's thesis, §5.1). Entries that the state machine has stored
//! durably are removed from the log. A follower that needs removed entries gets a snapshot of the
//! state machine instead.
//!
//! Entries are removed from memory first ([`Raft::evict`]) and from disk later ([`Raft::compact`]).
//! In between, the host reads them from disk for followers that are behind. So after a long
//! snapshot transfer, the follower continues with the entries that were written in the meantime and
//! doesn't need another snapshot.
//!
//! ```text
//!   leader                               follower
//!   Ready.snapshots ─► host streams ───► host verifies and syncs it beside the live state
//!   on_snapshot_sent ◄─┘                 step(InstallSnapshot) ─► Ready.install
//!                                        host swaps the state ──► on_installed
//!                                        PersistBatch { base } ─► on_persisted
//!   AppendAccepted ◄──────────────────── acknowledges the snapshot's last entry
//! ```
//!
//! If the follower crashes before the swap, its state and its log are unchanged. If it crashes
//! after the swap and before the batch with the base is durable, the state machine is ahead of the
//! log. Recovery then starts the log after the applied entry (see [`crate::RecoveredState`]), where the
//! batch would have put it. The follower acknowledges the snapshot only after that batch is
//! durable.
//!
//! During the swap, the follower ignores appends, since its answers would describe a log that is
//! about to be replaced. It passes no entries to the state machine. It doesn't campaign either: it
//! lacks the snapshot's last entry, which is committed, so it couldn't win.

use super::Raft;
use crate::limits::APPLY_BYTES_IN_FLIGHT_MAX;
use crate::log::Log;
use crate::role::Role;
use crate::{Entry, Instant, LogId, LogIndex, MemberId, SnapshotMeta};

/// A snapshot that is about to replace the state machine.
///
/// Invariants: the snapshot is ahead of the commit index, and the log doesn't contain its last
/// entry.
#[derive(Debug)]
pub(super) struct PendingInstall {
    meta: SnapshotMeta,
    /// Whether the host has been told to install the snapshot.
    is_handed_out: bool,
}

impl PendingInstall {
    pub(super) fn check_invariants(&self, log: &Log) {
        let last = self.meta.last;
        assert!(
            last.index > log.commit(),
            "installs a snapshot that isn't ahead of the commit index"
        );
        assert!(
            !log.holds(last),
            "installs a snapshot whose last entry is in the log"
        );
    }
}

impl Raft {
    /// Drops entries up to `up_to` from memory, but none that isn't durable in the log. The state
    /// machine must have stored them durably. The disk keeps them until [`Raft::compact`]. Returns
    /// the last entry that is no longer in memory.
    ///
    /// # Panics
    /// If the entry at `up_to` is not applied.
    pub fn evict(&mut self, now: Instant, up_to: LogIndex) -> LogId {
        self.advance_clock(now);
        self.log.evict(up_to);
        self.log.evicted()
    }

    /// Drops entries up to `up_to` from the log, but none that isn't durable in the log. The state
    /// machine must have stored them durably. Returns the last dropped entry: the disk may delete
    /// everything up to there.
    ///
    /// # Panics
    /// If the entry at `up_to` is not applied.
    pub fn compact(&mut self, now: Instant, up_to: LogIndex) -> LogId {
        self.advance_clock(now);
        self.log.compact(up_to);
        self.log.base()
    }

    /// Sending a snapshot to member `to` has ended. `last` is the last entry of the snapshot if the
    /// member has received and verified it, or `None` if that failed. Replication continues after
    /// `last`. If the member couldn't use the snapshot, its answers will show that.
    pub fn on_snapshot_sent(&mut self, now: Instant, to: MemberId, last: Option<LogId>) {
        self.advance_clock(now);
        let last_index = self.log.last_index();
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.progress.get_mut(&to)
        {
            // The snapshot may have been started when this member led an earlier term.
            let last = last.map(|last| last.index.min(last_index));
            progress.on_snapshot_sent(self.now, last);
        }
    }

    /// The state machine was replaced by the snapshot from [`crate::Ready::install`], and this is
    /// durable.
    ///
    /// # Panics
    /// If there was no snapshot up to `last` to install.
    pub fn on_installed(&mut self, now: Instant, last: LogId) {
        self.advance_clock(now);
        let pending = self.pending_install.take();
        let meta = pending
            .filter(|pending| pending.is_handed_out)
            .map(|pending| pending.meta)
            .filter(|meta| meta.last == last)
            .unwrap_or_else(|| panic!("there was no snapshot up to {last} to install"));
        self.log.reset_to_snapshot(meta.last);
        self.membership = meta.membership;
        if let Role::Follower(follower) = &mut self.role {
            // The snapshot's entries are committed, so each later leader has them.
            follower.accepted = last.index;
            follower.needs_response = true;
        }
    }

    /// Returns true while a snapshot is about to replace the state machine.
    #[must_use]
    pub fn is_installing(&self) -> bool {
        self.pending_install.is_some()
    }

    /// A snapshot has arrived. It is installed unless another one is being installed or the log
    /// already contains its last entry.
    ///
    /// In the latter case the leader learns how far this log matches. The commit index advances to
    /// the end of the snapshot.
    pub(super) fn on_install_snapshot(&mut self, from: MemberId, meta: SnapshotMeta) {
        self.record_leader_contact(from);
        if self.pending_install.is_some() {
            return;
        }
        let last = meta.last;
        if last.index > self.log.commit() && !self.log.holds(last) {
            self.pending_install = Some(PendingInstall {
                meta,
                is_handed_out: false,
            });
            return;
        }
        self.commit_to(last.index);
        let commit = self.log.commit();
        if let Role::Follower(follower) = &mut self.role {
            // Each leader has all committed entries.
            follower.accepted = follower.accepted.max(commit);
            follower.needs_response = true;
        }
    }

    /// Returns the snapshot to install. Each one is returned only once.
    pub(super) fn next_snapshot_to_install(&mut self) -> Option<SnapshotMeta> {
        let pending = self.pending_install.as_mut()?;
        let is_handed_out = std::mem::replace(&mut pending.is_handed_out, true);
        (!is_handed_out).then(|| pending.meta.clone())
    }

    /// Returns committed entries for the state machine. None while a snapshot is being installed.
    pub(super) fn next_entries_to_apply(&mut self) -> Vec<Entry> {
        if self.pending_install.is_some() {
            return Vec::new();
        }
        self.log.take_unapplied(APPLY_BYTES_IN_FLIGHT_MAX)
    }
}
