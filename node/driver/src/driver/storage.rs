//! Inputs from the member's log and state.

use std::time::Duration;

use raftery_raft::{Entry, Instant, LogId, LogIndex, MemberId, PersistSeq, ReadyHandler};
use raftery_state::command::ClientRequestId;
use raftery_state::{Leadership, Members};

use super::Driver;
use crate::clients::Clients;
use crate::divergence::Stamp;
use crate::effect::Effect;
use crate::link::Outgoing;

impl<C: Clients> Driver<C> {
    pub(super) fn on_durable(&mut self, now: Instant, seq: PersistSeq, sync_time: Duration) {
        self.work.behaviour.on_durable(seq, sync_time);
        self.work.admission.on_sync(now, sync_time);
        self.raft.on_persisted(now, seq);
    }

    /// Called when the entries up to `index` are applied.
    pub fn on_applied(&mut self, now: Instant, index: LogIndex) {
        self.work.applied = index;
        self.work.behaviour.service.on_applied(now, index);
        self.raft.on_applied(now, index);
        self.evict_excess(now);
        self.work.serve_reads();
    }

    /// Called for each applied command that has renewed leases, with their times to live. A leader passes them on,
    /// since the member whose clients wait may lag.
    pub fn on_renewed(&mut self, now: Instant, id: ClientRequestId, ttls: Vec<u64>) {
        if id.origin == self.work.me {
            self.answer_renewals(now, id.request, &ttls);
        } else if self.work.is_leader() {
            (self.work).send_to(id.origin, Outgoing::Renewed(id.request, ttls));
        }
    }

    /// Called while a large entry is being applied.
    pub fn on_apply_progress(&mut self, now: Instant) {
        self.raft.on_apply_progress(now);
        self.work.pace.on_apply_progress();
    }

    /// Called when a snapshot up to `last`, with this value of the lease clock, has replaced the state.
    pub fn on_installed(&mut self, now: Instant, last: LogId, lease_clock_ms: u64) {
        self.work.applied = last.index;
        self.work.behaviour.service.on_applied(now, last.index);
        (self.work.lease_clock).on_installed(now, last, lease_clock_ms);
        self.raft.on_installed(now, last);
        self.work.marks.on_installed(last);
        self.work.serve_reads();
    }

    /// Called after a start, and when the applied record of a member has changed.
    pub fn on_members_changed(&mut self, members: &Members) {
        let me = members.get(&self.work.me);
        self.is_added_as_voter = me.is_some_and(|me| me.promote_when_ready);
    }

    /// Called when the entries up to `durable` are durable in the store, whose snapshot would have `snapshot_bytes`.
    /// The log drops them, except for those that lagging members may need.
    pub fn on_stored(
        &mut self,
        now: Instant,
        durable: LogIndex,
        snapshot_bytes: u64,
        free_bytes: u64,
    ) {
        // The store's maintenance may report entries before the driver learns that they are applied.
        let durable = durable.min(self.work.applied);
        let retention = &mut self.work.retention;
        let cut = retention.cut(now, &mut self.raft, durable, snapshot_bytes, free_bytes);
        self.work.effects.extend(cut.map(Effect::CutLog));
    }

    /// Called when old entries were read for member `to`; none if the log's files no longer contain them.
    pub fn on_old_entries(&mut self, now: Instant, to: MemberId, entries: Vec<Entry>) {
        self.raft.on_old_entries(now, to, entries);
    }

    /// Sends a snapshot to a member that has all entries, but cannot apply them. Only a leader does.
    pub fn send_snapshot_to_stalled(&mut self, to: MemberId) {
        if self.work.is_leader() && to != self.work.me && self.raft.membership().contains(to) {
            self.work.send_snapshot(to);
        }
    }

    /// Returns true if a snapshot up to `last` with these marks is the result of entries that this member has committed.
    /// Raft never installs such a snapshot, but the state may take it instead of applying them.
    pub fn has_committed(&mut self, last: LogId, marks: &[Leadership]) -> bool {
        self.work.marks.update(&self.raft);
        let stamp = Stamp {
            at: last,
            mark: marks.last().copied(),
        };
        last.index <= self.raft.commit() && !self.work.marks.contradicts(&self.raft, &stamp)
    }

    /// Called when a snapshot up to `last` was sent; `None` if that failed.
    pub fn on_snapshot_sent(&mut self, now: Instant, to: MemberId, last: Option<LogId>) {
        self.work.sending.remove(&to);
        self.raft.on_snapshot_sent(now, to, last);
    }
}
