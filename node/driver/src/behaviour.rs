//! Measures the behaviour of this member and of others. A follower reports its measurements to the
//! leader. The leader judges all members. Both adjust their timers to the measured delays. A leader that
//! is too slow gives leadership away.
//!
//! The driver passes it the same events as Raft.

mod held;
mod judging;
mod own_disk;
mod timing;

#[cfg(test)]
mod hour_test;

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_behaviour::{
    self as behaviour, Event, MaxTimers, Score, TransferPolicy, election_delays,
};
use raftery_ledger::LedgerBatch;
use raftery_raft::{
    Instant, MemberId, PeerMessage, PersistBatch, PersistSeq, ProposeError, Raft, Status, Timers,
    TransferError,
};
use raftery_state::{ClusterVersion, Settings};

use self::judging::{MemberJudge, behaviour_id};
use self::own_disk::OwnDiskMonitor;
use self::timing::TimerAdjuster;
use crate::reports::{FollowerReport, VerdictNotice};

/// A follower that lacks at most this many entries can take over leadership at once. Under full load,
/// about as many entries are in flight.
const TAKE_OVER_LAG_MAX: u64 = 1_000;

/// Measures and judges behaviour on one member.
#[derive(Debug)]
pub(crate) struct BehaviourTracker {
    me: MemberId,
    judging: MemberJudge,
    timing: TimerAdjuster,
    own_disk: OwnDiskMonitor,
    hand_over: TransferPolicy,
}

/// What the driver must do at the end of a measuring window.
#[derive(Debug)]
pub(crate) enum WindowEnd {
    /// Send this report to the leader.
    Report(MemberId, FollowerReport),
    /// Record this batch in the ledger.
    Propose(LedgerBatch),
}

impl BehaviourTracker {
    /// Creates the tracker. `ceiling` contains the configured timers. If `is_adaptive` is set, the
    /// tracker may choose shorter ones.
    #[must_use]
    pub(crate) fn new(started: &Status, ceiling: MaxTimers, is_adaptive: bool) -> Self {
        let mut judging = MemberJudge::new(started.id, ceiling.election_timeout);
        if started.repairing {
            judging.on_repair();
        }
        Self {
            me: started.id,
            judging,
            timing: TimerAdjuster::new(started.term, ceiling, is_adaptive),
            own_disk: OwnDiskMonitor::default(),
            hand_over: TransferPolicy::default(),
        }
    }

    /// Called when Raft's role, term or membership has changed.
    pub(crate) fn on_raft_status_changed(&mut self, now: Instant, status: &Status) {
        self.judging.on_raft_status_changed(now, status);
        self.timing.on_raft_status_changed(status);
    }

    /// Called before a message is sent. If the message is a heartbeat, returns the verdict to send with
    /// it.
    pub(crate) fn on_send(&mut self, now: Instant, message: &PeerMessage) -> Option<VerdictNotice> {
        self.judging.on_send(now, message)
    }

    /// Called when a message has arrived.
    pub(crate) fn on_receive(&mut self, now: Instant, message: &PeerMessage) {
        if let Some(took) = self.judging.on_receive(now, message) {
            self.timing.on_round_trip(took);
        }
        self.timing.on_receive(now, message);
    }

    /// Called when a batch is handed to this member's disk.
    pub(crate) fn on_write(&mut self, now: Instant, batch: &PersistBatch) {
        self.own_disk.on_write(now, batch);
    }

    /// Called when all batches up to `seq` are durable. The last sync took `sync_time`.
    pub(crate) fn on_durable(&mut self, seq: PersistSeq, sync_time: Duration) {
        self.own_disk.on_durable(seq);
        self.timing.on_sync(sync_time);
        self.judging.on_sync(sync_time);
    }

    /// Called when a follower's report has arrived.
    pub(crate) fn on_report(&mut self, from: MemberId, report: FollowerReport) {
        self.judging.on_report(from, report);
    }

    /// Called when a peer has answered a ping, after the time `took`.
    pub(crate) fn on_ping_answered(&mut self, peer: MemberId, took: Duration) {
        self.judging.on_round_trip(peer, took);
        self.timing.on_ping_answered(peer, took);
    }

    /// Called when an event of `peer` is known that costs or earns it points.
    pub(crate) fn on_event(&mut self, peer: MemberId, event: Event) {
        self.judging.on_event(peer, event);
    }

    /// Called when a peer has connected. `start` is the ID of its node's present start.
    pub(crate) fn on_peer_connected(&mut self, peer: MemberId, start: u64) {
        self.judging.on_peer_connected(peer, start);
    }

    /// Ends the measuring window if it is over. A leader judges only if the cluster is open and an entry
    /// of the leader's term is committed.
    pub(crate) fn end_window(
        &mut self,
        now: Instant,
        raft: &Raft,
        settings: &Settings,
        at_unix_ms: u64,
    ) -> Option<WindowEnd> {
        if self
            .judging
            .window_ends(settings.window())
            .is_none_or(|ends| now < ends)
        {
            return None;
        }
        let oldest_write = self.own_disk.oldest_write_age(now);
        let timers = raft.timers();
        if !self.judging.is_leader() {
            let scoring = &settings.scoring;
            let report = self
                .judging
                .end_follower_window(now, oldest_write, timers, scoring);
            return report.map(|(leader, report)| WindowEnd::Report(leader, report));
        }
        let status = raft.status();
        if !settings.is_open || !status.has_committed_in_term {
            return None;
        }
        self.judging
            .judge_members(now, &status, oldest_write, timers, settings, at_unix_ms)
            .map(WindowEnd::Propose)
    }

    /// Appends the batch of a window to the log, or holds it while the cluster is calm and writes nothing. Its
    /// verdicts are sent with the next heartbeats. Returns the verdict on this member itself.
    pub(crate) fn record_window(
        &mut self,
        now: Instant,
        raft: &mut Raft,
        batch: LedgerBatch,
        settings: &Settings,
    ) -> Result<Option<VerdictNotice>, ProposeError> {
        let may_wait = settings.cluster_version >= ClusterVersion::IDLES
            && self.is_calm()
            && batch.scoring.is_none()
            && raft.last_index() == raft.commit();
        let (verdicts, scoring) = (batch.verdicts.clone(), settings.scoring);
        let held = self.judging.held_windows();
        let held = held.ok_or(ProposeError::NotLeader { leader: None })?;
        held.add(now, raft, batch, may_wait, scoring.window_ms)?;
        Ok(self.judging.on_batch_recorded(scoring, verdicts))
    }

    /// Returns true if this member leads, and has seen nothing but healthy members for a while.
    pub(crate) fn is_calm(&self) -> bool {
        self.judging.is_calm()
    }

    /// Ends the calm for a reason that no verdict shows.
    pub(crate) fn disturb(&mut self) {
        self.judging.disturb();
    }

    pub(crate) fn holds_windows(&mut self) -> bool {
        (self.judging.held_windows()).is_some_and(|held| !held.is_empty())
    }

    /// Appends the batches that wait for another write.
    pub(crate) fn write_held_windows(
        &mut self,
        now: Instant,
        raft: &mut Raft,
    ) -> Result<(), ProposeError> {
        (self.judging.held_windows()).map_or(Ok(()), |held| held.write(now, raft))
    }

    /// Called when the members' scores have changed. A leader updates the preferred order of its
    /// successors. If only the leader is slow, it transfers leadership to a member for which `can_lead`
    /// returns true. Returns that member and the result.
    pub(crate) fn act_on_scores(
        &mut self,
        now: Instant,
        raft: &mut Raft,
        scores: &BTreeMap<behaviour::MemberId, Score>,
        can_lead: impl Fn(MemberId) -> bool,
    ) -> Option<(MemberId, Result<(), TransferError>)> {
        if !self.judging.is_leader() {
            return None;
        }
        let status = raft.status();
        let score_of = |id: &MemberId| {
            let id = behaviour_id(*id);
            (id, scores.get(&id).copied().unwrap_or_default())
        };
        let voters: BTreeMap<_, _> = status.membership.voters.iter().map(score_of).collect();
        let me = behaviour_id(self.me);
        let mut others = voters.clone();
        others.remove(&me);
        let delays_by_member = election_delays(&others, self.timing.campaign_delay_step());
        let delays_by_member = delays_by_member
            .into_iter()
            .map(|(id, delay)| (MemberId(id.0), delay));
        raft.set_election_delays(delays_by_member.collect());
        let can_take_over = |id: behaviour::MemberId| {
            let id = MemberId(id.0);
            can_lead(id) && is_caught_up(&status, id)
        };
        let to = self.hand_over.decide(now.0, me, &voters, can_take_over)?;
        let to = MemberId(to.0);
        Some((to, raft.transfer_leader(now, to)))
    }

    /// Makes the leader step down if its disk has stalled while a majority makes progress. Waiting would
    /// not help, and the requests that this leader serves would soon stall, too. Returns how long the
    /// disk has been stalled, and the member that was asked to campaign.
    pub(crate) fn step_down_if_disk_stalled(
        &mut self,
        now: Instant,
        raft: &mut Raft,
    ) -> Option<(Duration, Option<MemberId>)> {
        self.own_disk.reset_after_a_while(now);
        let election_timeout = raft.timers().election_timeout;
        let is_slower_than_majority = self.judging.is_leader()
            && self
                .own_disk
                .is_slower_than_majority(now, raft.commit(), election_timeout);
        if !is_slower_than_majority {
            return None;
        }
        self.own_disk.on_stepped_down(now);
        Some((self.own_disk.oldest_write_age(now), raft.resign(now)))
    }

    /// Sets Raft's timers to the measured values. Returns them if they have changed.
    pub(crate) fn adjust_timers(&mut self, now: Instant, raft: &mut Raft) -> Option<Timers> {
        let timers = self.timing.changed_timers(raft.timers())?;
        raft.set_timers(now, timers);
        Some(timers)
    }
}

fn is_caught_up(status: &Status, id: MemberId) -> bool {
    status
        .progress
        .get(&id)
        .is_some_and(|peer| status.last_index.0.saturating_sub(peer.matched.0) <= TAKE_OVER_LAG_MAX)
}
