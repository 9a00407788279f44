//! Executes Raft's effects: passes them on to the tasks of this member. Never waits.

use std::collections::BTreeSet;
use std::sync::Arc;

use raftery_behaviour::Event;
use raftery_raft::{
    Entry, Instant, LogIndex, MemberId, OldEntries, PeerMessage, PersistBatch, ReadGrant,
    ReadyHandler, RoleKind, SnapshotMeta, Status, Term,
};
use raftery_state::{EntryWaiters, Fate, LeaseClock, LogRetention, applied_id};
use raftery_wal::WalWriter;
use tokio::sync::mpsc;
use tracing::{error, info};

use super::behaviour::BehaviourTracker;
use super::metrics::DriverMetrics;
use super::old_entries::OldEntryReader;
use super::read_waiters::ReadWaiters;
use crate::apply::{ApplyWork, CommittedEntry};
use crate::availability::Pace;
use crate::error::RequestError;
use crate::requests::ProposalReply;
use crate::shared_status::SharedStatus;
use crate::transport::{ReceivedState, SnapshotSender, Transport};

/// Executes Raft's effects.
#[derive(Debug)]
pub(super) struct Effects {
    pub(super) me: MemberId,
    pub(super) now: Instant,
    pub(super) wal: WalWriter,
    pub(super) transport: Transport,
    pub(super) apply: mpsc::UnboundedSender<ApplyWork>,
    pub(super) entries: EntryWaiters<ProposalReply>,
    pub(super) readers: ReadWaiters,
    pub(super) pace: Pace,
    pub(super) behaviour: BehaviourTracker,
    pub(super) metrics: DriverMetrics,
    pub(super) leader: Option<MemberId>,
    pub(super) applied: LogIndex,
    /// Whether so many entries wait to be applied that a leader refuses renewals.
    pub(super) has_apply_backlog: bool,
    /// Whether the previous leader was lost in this turn of the driver's loop.
    pub(super) lost_leader: bool,
    pub(super) is_removed: bool,
    pub(super) is_rolled_back: bool,
    /// The new status, to be published at the end of this turn.
    pub(super) changed_status: Option<Status>,
    pub(super) shared: Arc<SharedStatus>,
    pub(super) term: Term,
    pub(super) retention: LogRetention,
    pub(super) old_entries: OldEntryReader,
    /// A received snapshot, while Raft decides about installing it.
    pub(super) received: Option<Box<ReceivedState>>,
    /// Peers to which a snapshot is being sent.
    pub(super) sending: BTreeSet<MemberId>,
    pub(super) snapshots: SnapshotSender,
    pub(super) lease_clock: LeaseClock,
}

impl Effects {
    /// Answers the clients whose commands are lost or have an unknown outcome.
    pub(super) fn fail_unanswered(&mut self) {
        for (client, fate) in self.entries.take_unanswered() {
            let _ = client.send(Err(match fate {
                // The request handler proposes the command again.
                Fate::Lost => RequestError::NotLeader { leader: None },
                Fate::Unknown => RequestError::LeaderChanged,
            }));
        }
    }
}

impl ReadyHandler for Effects {
    fn persist(&mut self, batch: PersistBatch) {
        self.retention.on_written(&batch);
        self.behaviour.on_write(self.now, &batch);
        self.lease_clock.on_written(self.now, &batch.entries);
        self.wal.append(batch);
    }

    fn send(&mut self, message: PeerMessage) {
        let notice = self.behaviour.on_send(self.now, &message);
        self.transport.send(message, notice);
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        for entry in &entries {
            self.lease_clock.on_committed(self.now, entry);
        }
        self.shared.set_lease_clock(&self.lease_clock);
        let committed = entries.into_iter().map(|entry| CommittedEntry {
            reply: self.entries.on_committed(self.me, &entry),
            entry,
        });
        let committed = committed.collect();
        // An error means that the apply task has failed. The process exits then.
        let _ = self.apply.send(ApplyWork::Entries(committed));
    }

    fn install(&mut self, meta: SnapshotMeta) {
        let received = self.received.take();
        let received = received.expect("Raft only installs a snapshot that was just received");
        debug_assert_eq!(received.state.at(), applied_id(meta.last));
        self.entries.on_snapshot_installed(meta.last);
        let _ = self.apply.send(ApplyWork::Install(received));
    }

    fn read_old_entries(&mut self, to: MemberId, entries: OldEntries) {
        self.old_entries.read(to, entries);
    }

    fn send_snapshot(&mut self, to: MemberId) {
        if self.sending.insert(to) {
            self.behaviour.on_event(to, Event::NeedsSnapshot);
            self.snapshots.send(to, self.term, self.transport.urls(to));
        }
    }

    fn serve_read(&mut self, grant: ReadGrant) {
        // The lease's end (`valid_until`) needs no second check. The lease was valid at a time that was
        // sampled after each of these requests had been taken from its queue
        // (`Driver::start_read_round`). At that time no other member led, so every write that had been
        // acknowledged to any client is at or before the index. This member may answer once it has
        // applied that index, however late that is and whoever leads by then: its state contains every
        // write that ended before the request began, and only committed ones.
        self.readers.on_confirmed(grant.id, grant.index);
        self.pace.on_confirmed(grant.index);
        if !self.has_apply_backlog {
            self.lease_clock.on_confirmed(self.now, grant.index);
            self.shared.set_lease_clock(&self.lease_clock);
        }
        self.readers.on_applied(self.applied);
    }

    fn on_raft_status_changed(&mut self, status: Status) {
        // If the same leader leads in a later term, entries may have been lost, too.
        let is_other_term = status.term != self.term && self.leader.is_some();
        self.term = status.term;
        if status.leader != self.leader || is_other_term {
            info!(role = ?status.role, term = %status.term, leader = ?status.leader, "leader changed");
            self.lost_leader |= self.leader.is_some();
            if status.leader.is_some() {
                self.metrics.leader_changes.inc();
                self.lease_clock.on_leader_known(status.term);
            }
            self.leader = status.leader;
        }
        if let Some(evidence) = status.rolled_back
            && !std::mem::replace(&mut self.is_rolled_back, true)
        {
            error!(
                ?evidence,
                "the data directory was rolled back to an earlier state: this member can no longer \
                 vote and must be replaced"
            );
        }
        self.is_removed |=
            status.membership.removed.contains(&self.me) && status.role != RoleKind::Leader;
        self.behaviour.on_raft_status_changed(self.now, &status);
        self.transport.set_removed(&status.membership.removed);
        self.shared.set_raft(&status);
        self.changed_status = Some(status);
    }
}
