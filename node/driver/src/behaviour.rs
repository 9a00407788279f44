//! Measures the behaviour of this member and of others. A follower reports its measurements to the
//! leader. The leader judges all members. Both adjust their timers to the measured delays. A leader that
//! is too slow gives leadership away.
//!
//! The driver passes it the same events as Raft.

mod acquaintances;
mod arrivals;
mod hand_over;
mod held;
mod judging;
mod lapses;
mod overdue;
mod own_disk;
mod own_service;
mod surroundings;
mod timing;

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_behaviour::{
    self as behaviour, Event, Felt, Mandate, MaxTimers, Misplacement, Score, rank_members,
};
use raftery_ledger::LedgerBatch;
use raftery_raft::{
    Instant, MemberId, MessageBody, PeerMessage, PersistBatch, PersistSeq, ProposeError, Raft,
    Status, Timers,
};
use raftery_state::Settings;

use self::acquaintances::Acquaintances;
use self::hand_over::HandOver;
use self::judging::MemberJudge;
use self::lapses::Lapses;
use self::overdue::OverduePings;
use self::own_disk::OwnDiskMonitor;
use self::own_service::OwnService;
use self::timing::TimerAdjuster;
use crate::reports::{FollowerReport, Service, VerdictNotice};
use crate::successors::is_caught_up;

/// Successors that reach a majority within about this time are equally near.
const NEAR_MICROS: u64 = 1_000;

/// Converts a Raft member ID to that of the behaviour crate.
fn behaviour_id(id: MemberId) -> behaviour::MemberId {
    behaviour::MemberId(id.0)
}

/// Measures and judges behaviour on one member.
#[derive(Debug)]
pub(crate) struct BehaviourTracker {
    me: MemberId,
    judging: MemberJudge,
    timing: TimerAdjuster,
    own_disk: OwnDiskMonitor,
    hand_over: HandOver,
    lapses: Lapses,
    overdue: OverduePings,
    /// The other voters as of this member's last window as the leader, the best successor first.
    preferred: Vec<MemberId>,
    pub(crate) service: OwnService,
}

/// What the driver must do at the end of a measuring window.
#[derive(Debug)]
pub(crate) enum WindowEnd {
    /// Send this report to the leader.
    Report(MemberId, FollowerReport, Service),
    /// Record this batch in the ledger, and ask this follower to shed its clients.
    Propose(LedgerBatch, Option<(behaviour::MemberId, Felt)>),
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
            hand_over: HandOver::default(),
            lapses: Lapses::default(),
            overdue: OverduePings::default(),
            preferred: Vec::new(),
            service: OwnService::default(),
        }
    }

    /// Called when Raft's role, term or membership has changed.
    pub(crate) fn on_raft_status_changed(&mut self, now: Instant, status: &Status) {
        self.judging.on_raft_status_changed(now, status);
        self.timing.on_raft_status_changed(status);
        self.overdue.on_members_changed(now, status);
    }

    /// Called before a message is sent. If the message is a heartbeat, returns the verdict to send with
    /// it.
    pub(crate) fn on_send(&mut self, now: Instant, message: &PeerMessage) -> Option<VerdictNotice> {
        if matches!(message.body, MessageBody::TimeoutNow) {
            self.lapses.on_transfer();
        }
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
        self.judging.on_write(&batch.entries);
    }

    /// Called when all batches up to `seq` are durable. The last sync took `sync_time`.
    pub(crate) fn on_durable(&mut self, seq: PersistSeq, sync_time: Duration) {
        self.own_disk.on_durable(seq);
        self.timing.on_sync(sync_time);
        self.judging.on_sync(sync_time);
    }

    pub(crate) fn oldest_write_age(&self, now: Instant) -> Duration {
        self.own_disk.oldest_write_age(now)
    }

    /// Called when a follower's report has arrived.
    pub(crate) fn on_report(&mut self, from: MemberId, report: FollowerReport) {
        self.judging.on_report(from, report);
    }

    pub(crate) fn on_values_repaired(&mut self, values: u32) {
        self.judging.on_values_repaired(None, values);
    }

    pub(crate) fn on_service(&mut self, now: Instant, from: MemberId, service: Service) {
        self.judging.on_service(now, from, service);
    }

    pub(crate) fn on_missed(&mut self, by: MemberId, peer: MemberId) {
        self.judging.on_missed(by, peer);
    }

    pub(crate) fn peers(&mut self) -> &mut Acquaintances {
        &mut self.judging.peers
    }

    /// Called in each turn. Returns the peers whose pings have become overdue.
    pub(crate) fn on_turn(&mut self, now: Instant, raft: &Raft, has_hung: bool) -> Vec<MemberId> {
        let interval = (raft.last_id_if_leader()).map(|_| raft.timers().heartbeat_interval);
        let disk_lag = self.own_disk.behind_majority(now, raft.commit());
        self.lapses.on_turn(now, interval, disk_lag, has_hung);
        self.overdue.take_overdue(now)
    }

    pub(crate) fn on_mandate(&mut self, mandate: Mandate) {
        self.judging.on_mandate(mandate);
    }

    pub(crate) fn disable_placement(&mut self) {
        self.judging.places_leader = false;
    }

    pub(crate) fn preferred(&self) -> &[MemberId] {
        &self.preferred
    }

    pub(crate) fn misplacement(&self) -> Option<&Misplacement> {
        self.judging.term_judge()?.misplacement()
    }

    /// Returns the time in which a voter reaches a majority. Before the first window, that to this member stands in.
    pub(crate) fn reach_micros(&self, voter: MemberId) -> u64 {
        let judge = self.judging.term_judge();
        let measured = judge.and_then(|judge| judge.reach_micros(behaviour_id(voter)));
        measured.unwrap_or_else(|| self.timing.last_ping_micros(voter))
    }

    pub(crate) fn distance_to(&self, peer: MemberId) -> Duration {
        self.judging.peers.distance_to(peer).unwrap_or_default()
    }

    pub(crate) fn distance_to_majority(&self) -> Duration {
        self.judging.peers.distance_to_majority()
    }

    /// Called when a peer has answered a ping, after the time `took`.
    pub(crate) fn on_ping_answered(&mut self, now: Instant, peer: MemberId, took: Duration) {
        self.judging.on_round_trip(now, peer, took);
        self.timing.on_ping_answered(peer, took);
        self.overdue.on_answered(now, peer);
    }

    /// Called when an event of `peer` is known that costs or earns it points.
    pub(crate) fn on_event(&mut self, peer: MemberId, event: Event) {
        self.judging.on_event(peer, event);
    }

    /// Called when a peer has connected. `start` is the ID of its node's present start.
    pub(crate) fn on_peer_connected(&mut self, now: Instant, peer: MemberId, start: u64) {
        self.judging.on_peer_connected(now, peer, start);
    }

    /// Ends the measuring window if it is over. A leader judges only if the cluster is open and an entry
    /// of the leader's term is committed.
    pub(crate) fn end_window(
        &mut self,
        now: Instant,
        raft: &mut Raft,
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
            return report.map(|(leader, report)| {
                WindowEnd::Report(
                    leader,
                    report,
                    self.service.end_window(now, self.lapses.take()),
                )
            });
        }
        let status = raft.status();
        if !settings.is_open || !status.has_committed_in_term {
            return None;
        }
        let judging = &mut self.judging;
        judging.on_service(
            now,
            self.me,
            self.service.end_window(now, self.lapses.take()),
        );
        let batch =
            judging.judge_members(now, &status, oldest_write, timers, settings, at_unix_ms)?;
        if let Some(limit) = self.timing.silence_limit(now, &batch.intervals) {
            raft.set_silence_limit(limit);
        }
        Some(WindowEnd::Propose(batch, judging.term_judge()?.shedding()))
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
        let may_wait =
            self.is_calm() && batch.scoring.is_none() && raft.last_index() == raft.commit();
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
    /// successors. If it is slow, returns the best fit one for which `can_lead` returns true.
    pub(crate) fn act_on_scores(
        &mut self,
        now: Instant,
        raft: &mut Raft,
        scores: &BTreeMap<behaviour::MemberId, Score>,
        scoring: &behaviour::Scoring,
        can_lead: impl Fn(MemberId) -> bool,
    ) -> Option<MemberId> {
        if !self.judging.is_leader() {
            return None;
        }
        let status = raft.status();
        self.judging.on_scores(scores);
        let score_of = |id: &MemberId| {
            let id = behaviour_id(*id);
            (id, scores.get(&id).copied().unwrap_or_default())
        };
        let voters: BTreeMap<_, _> = status.membership.voters.iter().map(score_of).collect();
        let me = behaviour_id(self.me);
        let ranked = rank_members(&voters).into_iter().filter(|id| *id != me);
        let mut preferred = Vec::from_iter(ranked.map(|id| MemberId(id.0)));
        let is_fit = |id: MemberId| voters[&behaviour_id(id)].can_take_over();
        // Only a factor of two changes the order.
        let distance = |id| (self.reach_micros(id) / NEAR_MICROS).checked_ilog2();
        preferred.sort_by_key(|id| (!is_fit(*id), is_fit(*id).then(|| distance(*id))));
        let step = self.timing.campaign_delay_step();
        let delays = preferred.iter().zip(0..).map(|(id, at)| (*id, step * at));
        raft.set_election_delays(delays.collect());
        // A score may be left over from the time as a follower. And a slow disk delays clients less than a distant leader.
        let reach_max = self.reach_micros(self.me).max(scoring.floor_micros);
        let reach_max = reach_max.saturating_mul(scoring.slow_ratio.into());
        let is_better = |id| match self.misplacement() {
            Some(found) => found.better.contains(&behaviour_id(id)),
            None => self.judging.has_slow_disk() && self.reach_micros(id) <= reach_max,
        };
        let best = (preferred.iter().copied())
            .find(|id| is_better(*id) && can_lead(*id) && is_caught_up(&status, *id));
        self.preferred = preferred;
        (self.hand_over).decide(now, (self.me, status.term), &voters, best)
    }

    pub(crate) fn continue_hand_over(&mut self, now: Instant, raft: &mut Raft) {
        self.hand_over.go_on(now, raft);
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
        self.lapses.on_stepped_down();
        Some((self.own_disk.oldest_write_age(now), raft.resign(now)))
    }

    /// Sets Raft's timers to the measured values. Returns them if they have changed.
    pub(crate) fn adjust_timers(&mut self, now: Instant, raft: &mut Raft) -> Option<Timers> {
        let timers = self.timing.changed_timers(raft.timers())?;
        raft.set_timers(now, timers);
        Some(timers)
    }
}
