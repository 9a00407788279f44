//! Replication from the leader to the other members, and their answers.

use std::time::Duration;

use super::{Outbox, Raft};
use crate::limits::{MESSAGE_BYTES_MAX, REPEATED_PROBE_BYTES_MAX};
use crate::log::Log;
use crate::role::Role;
use crate::tracker::{Progress, ProgressState};
use crate::{Entry, Instant, LogId, LogIndex, MemberId, MessageBody, OldEntries, Term};

impl Raft {
    /// Sends each member the entries that it lacks, as far as its replication state allows. Does
    /// nothing unless this member leads.
    pub(super) fn replicate(&mut self) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let mut sender = AppendSender {
            log: &self.log,
            term: self.term,
            now: self.now,
            outbox: &mut self.outbox,
            old_entries: &mut self.old_entries,
        };
        let base = self.log.base().index;
        for (to, progress) in &mut leader.progress {
            if progress.next <= base && progress.may_send_appends() {
                // The next entry is compacted, so the member needs a snapshot. Don't send one to a
                // member that doesn't answer.
                if progress.has_answered(self.now, self.config.election_timeout) {
                    progress.switch_to_snapshot(base);
                    self.snapshots.push(*to);
                }
                continue;
            }
            while sender.send_next(*to, progress) {}
        }
    }

    /// Tells a removed member that its removal is committed, and forgets it.
    pub(super) fn send_final_append(&mut self, to: MemberId) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let Some(mut progress) = leader.progress.remove(&to) else {
            return;
        };
        if matches!(progress.state, ProgressState::Replicate { .. }) {
            let mut sender = AppendSender {
                log: &self.log,
                term: self.term,
                now: self.now,
                outbox: &mut self.outbox,
                old_entries: &mut self.old_entries,
            };
            sender.send_append(to, &mut progress, Vec::new());
        }
    }

    /// The host has read old entries from disk that [`crate::Ready::old_entries`] asked for.
    /// `entries` begins with the first requested entry and may contain fewer than requested. If the
    /// disk no longer has them, `entries` is empty.
    pub fn on_old_entries(&mut self, now: Instant, to: MemberId, entries: Vec<Entry>) {
        self.advance_clock(now);
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let Some(progress) = leader.progress.get_mut(&to) else {
            return;
        };
        progress.is_reading = false;
        let Some(first) = entries.first() else {
            // The member needs a snapshot, unless the log was compacted in the meantime.
            if self.log.old_entries_after(progress.next.prev()).is_some() {
                self.log.forget_evicted();
            }
            return;
        };
        // The member may have answered in the meantime, so that it needs other entries now.
        if first.id.index == progress.next {
            let mut sender = AppendSender {
                log: &self.log,
                term: self.term,
                now: self.now,
                outbox: &mut self.outbox,
                old_entries: &mut self.old_entries,
            };
            sender.send_entries(to, progress, entries);
        }
    }

    pub(super) fn on_append_accepted(&mut self, from: MemberId, matched: LogIndex) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let Some(progress) = leader.progress.get_mut(&from) else {
            return;
        };
        if progress.on_accepted(matched, self.log.base().index) {
            // `act_on_durable_state` checks whether this commits entries.
            self.maybe_send_timeout_now();
        }
    }

    pub(super) fn on_append_rejected(&mut self, from: MemberId, rejected: LogIndex, hint: LogId) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let Some(progress) = leader.progress.get_mut(&from) else {
            return;
        };
        // Skip several entries at once. The two logs can't match after the hint, and before it only
        // at entries whose term is not later than the hint's. If those are compacted, the member
        // needs a snapshot.
        let below = self.log.base().index.prev();
        let may_match = self
            .log
            .find_conflict_by_term(hint.index, hint.term)
            .map_or(hint.index.min(below), |id| id.index);
        progress.on_rejected(rejected, may_match);
    }

    pub(super) fn on_heartbeat_response(&mut self, from: MemberId, number: u64, promise: Duration) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let Some(progress) = leader.progress.get_mut(&from) else {
            return;
        };
        progress.heartbeat_answered = progress.heartbeat_answered.max(number);
        // A longer promise is useless. If the follower restarts, it forgets the promise and waits
        // only for `promise_max`.
        let promise = promise.min(self.config.promise_max);
        leader.lease.record_promise(from, number, promise);
        let has_waited = progress
            .appended_at
            .is_some_and(|at| self.now.since(at) >= self.timers.heartbeat_interval);
        if has_waited {
            let needs_snapshot = progress.next <= self.log.base().index;
            let is_cheap = progress.probe_bytes <= REPEATED_PROBE_BYTES_MAX;
            let may_be_lost = match &mut progress.state {
                ProgressState::Probe { waiting } if needs_snapshot || is_cheap => {
                    *waiting = false;
                    false
                }
                ProgressState::Probe { waiting } => *waiting,
                ProgressState::Replicate { .. } => progress.matched < self.log.last_index(),
                ProgressState::Snapshot { .. } => false,
            };
            // The last appends or their answers may have been lost, or the heartbeat has only overtaken
            // them. An empty append tells which, and adds no second copy to a slow link.
            if may_be_lost {
                let mut sender = AppendSender {
                    log: &self.log,
                    term: self.term,
                    now: self.now,
                    outbox: &mut self.outbox,
                    old_entries: &mut self.old_entries,
                };
                sender.send_append(from, progress, Vec::new());
            }
        }
        self.confirm_reads();
    }
}

/// Everything that is needed to send appends, apart from the receiver.
struct AppendSender<'a> {
    log: &'a Log,
    term: Term,
    now: Instant,
    outbox: &'a mut Outbox,
    old_entries: &'a mut Vec<(MemberId, OldEntries)>,
}

impl AppendSender<'_> {
    /// Sends the next append if there is one, or asks the host to read its entries from disk.
    /// Returns true if there may be another one.
    fn send_next(&mut self, to: MemberId, progress: &mut Progress) -> bool {
        let wants_entries = match &progress.state {
            ProgressState::Probe { waiting } => !*waiting,
            ProgressState::Replicate { inflight } => {
                progress.next <= self.log.last_index()
                    && !inflight.is_full()
                    && inflight.bytes() < self.log.inflight_bytes_max
            }
            ProgressState::Snapshot { .. } => false,
        };
        if progress.is_reading {
            return false;
        }
        if wants_entries {
            let after = progress.next.prev();
            if let Some(entries) = self.log.old_entries_after(after) {
                progress.is_reading = true;
                self.old_entries.push((to, entries));
                return false;
            }
            let entries = self.log.copy_after(after, MESSAGE_BYTES_MAX);
            return self.send_entries(to, progress, entries);
        }
        let is_replicating = matches!(progress.state, ProgressState::Replicate { .. });
        if is_replicating && self.log.commit().min(progress.next.prev()) > progress.commit_sent {
            self.send_append(to, progress, Vec::new());
        }
        false
    }

    /// Sends the entries from `progress.next` on, unless the member's state forbids it. Returns
    /// true if more may follow immediately.
    fn send_entries(&mut self, to: MemberId, progress: &mut Progress, entries: Vec<Entry>) -> bool {
        match &mut progress.state {
            ProgressState::Probe { waiting } => {
                if !std::mem::replace(waiting, true) {
                    progress.probe_bytes = entries.iter().map(Entry::cost).sum();
                    self.send_append(to, progress, entries);
                }
                false
            }
            ProgressState::Replicate { inflight } => {
                let last = LogIndex(progress.next.prev().0 + entries.len() as u64);
                inflight.add(last, entries.iter().map(Entry::cost).sum());
                self.send_append(to, progress, entries);
                progress.next = last.next();
                true
            }
            ProgressState::Snapshot { .. } => false,
        }
    }

    /// Sends an append. Does nothing if the previous entry has just been compacted. The member will
    /// then get a snapshot.
    fn send_append(&mut self, to: MemberId, progress: &mut Progress, entries: Vec<Entry>) {
        let prev = progress.next.prev();
        let Some(term) = self.log.term(prev) else {
            return;
        };
        let commit = self.log.commit();
        progress.commit_sent = commit.min(LogIndex(prev.0 + entries.len() as u64));
        progress.appended_at = Some(self.now);
        let body = MessageBody::Append {
            prev: LogId { term, index: prev },
            entries,
            commit,
        };
        self.outbox.send(to, self.term, body);
    }
}
