//! Measures this member and, on the leader, all others. At the end of each window, a follower's
//! measurements become a report to the leader. The leader combines its own measurements with these
//! reports in a batch for the ledger, with a verdict for each member.

use std::collections::BTreeMap;
use std::time::Duration;

use raftery_behaviour::{
    self as behaviour, Calm, Event, Events, LeaderRating, LeaderRatings, LocalMonitor, Mandate,
    Observation, Observer, Reason, Report, Rules, Scoring, TermJudge, TimingLimits, Verdict,
    Window,
};
use raftery_ledger::LedgerBatch;
use raftery_raft::{
    Entry, Heartbeat, Instant, MemberId, MessageBody, PeerMessage, RoleKind, Status, Term, Timers,
};
use raftery_state::{ClusterVersion, Settings};

use super::acquaintances::Acquaintances;
use super::behaviour_id;
use super::held::HeldWindows;
use super::surroundings::Surroundings;
use crate::reports::{FollowerReport, Service, VerdictNotice};

/// The window of a term in which the leader judges the previous leader. By then, the followers have
/// reported how they rated that leader.
const FORMER_LEADER_JUDGED_IN: Window = Window(3);

#[derive(Debug)]
pub(super) struct MemberJudge {
    me: MemberId,
    limits: TimingLimits,
    meter: LocalMonitor,
    views: LeaderRatings,
    term: Term,
    /// The present leader, which may be this member.
    leader: Option<MemberId>,
    /// When the present measuring window began.
    began: Instant,
    leading: Option<LeaderState>,
    /// The term in which the leader asked this member to take over.
    asked_to_lead_in: Option<Term>,
    pub(super) peers: Acquaintances,
    /// Why the leader of this term has asked this member to take over.
    mandate: Option<(Term, Mandate)>,
    /// The damaged values that members have fetched, until they are in a batch or in this member's report.
    repaired_values: BTreeMap<MemberId, u32>,
    pub(super) places_leader: bool,
}

/// What the judge keeps only while this member is the leader.
#[derive(Debug)]
struct LeaderState {
    observer: Observer,
    /// The number of the present measuring window.
    window: Window,
    /// Verdicts that their members haven't confirmed yet.
    unconfirmed_verdicts: BTreeMap<MemberId, UnconfirmedVerdict>,
    /// How this member and its followers rated the previous leader.
    former_leader_ratings: BTreeMap<MemberId, LeaderRating>,
    /// The scoring settings in the last batch of this term; `None` if there was no batch yet.
    recorded_scoring: Option<Scoring>,
    /// The leader's own events in the present window.
    events: Events,
    /// Whether the leader's disk was slow in the last window.
    has_slow_disk: bool,
    judge: TermJudge,
    surroundings: Surroundings,
    calm: Calm,
    held: HeldWindows,
}

/// A verdict for a member that hasn't answered the heartbeat that carried it.
#[derive(Debug)]
struct UnconfirmedVerdict {
    notice: VerdictNotice,
    /// The number of the heartbeat that carried the verdict; `None` if the next one has to.
    sent_with: Option<u64>,
}

impl MemberJudge {
    /// Creates the judge of member `me`. `election_timeout` is the configured one, which is the longest
    /// that any member uses.
    #[must_use]
    pub(super) fn new(me: MemberId, election_timeout: Duration) -> Self {
        Self {
            me,
            limits: TimingLimits { election_timeout },
            meter: LocalMonitor::default(),
            views: LeaderRatings::default(),
            term: Term(0),
            leader: None,
            began: Instant::default(),
            leading: None,
            asked_to_lead_in: None,
            peers: Acquaintances::default(),
            mandate: None,
            repaired_values: BTreeMap::new(),
            places_leader: true,
        }
    }

    /// Called when Raft's role, term or membership has changed.
    pub(super) fn on_raft_status_changed(&mut self, now: Instant, status: &Status) {
        if (self.term, self.leader) != (status.term, status.leader) {
            self.meter.on_leader_changed();
            self.began = now;
        }
        self.peers.on_members_changed(status);
        (self.repaired_values).retain(|id, _| status.membership.contains(*id));
        let is_new_term = self.term != status.term;
        (self.term, self.leader) = (status.term, status.leader);
        if status.role != RoleKind::Leader {
            self.leading = None;
            return;
        }
        if self.leading.is_none() || is_new_term {
            let before = self.views.before(status.term.0);
            let asked_in = (self.asked_to_lead_in).filter(|term| term.0 + 1 == status.term.0);
            let mandate = self.mandate.filter(|(term, _)| Some(*term) == asked_in);
            let mandate = mandate.map(|(_, mandate)| mandate);
            self.leading = Some(LeaderState {
                observer: Observer::new(self.limits),
                window: Window(0),
                unconfirmed_verdicts: BTreeMap::new(),
                former_leader_ratings: before.map(|view| (self.me, view)).into_iter().collect(),
                recorded_scoring: None,
                has_slow_disk: false,
                judge: TermJudge::new(behaviour_id(self.me), mandate, self.places_leader),
                surroundings: Surroundings::default(),
                calm: Calm::default(),
                held: HeldWindows::default(),
                events: Events {
                    has_taken_over: asked_in.is_some(),
                    ..Events::default()
                },
            });
        }
        if let Some(leading) = &mut self.leading {
            let others = status.membership.members();
            let followers = others.filter(|id| *id != status.id).map(behaviour_id);
            leading.observer.set_followers(followers);
            leading.surroundings.arrivals.on_members_changed(status);
            leading.calm.disturb();
        }
    }

    /// Called before a message is sent. If the message is a regular heartbeat, returns the verdict to
    /// send with it.
    pub(super) fn on_send(&mut self, now: Instant, message: &PeerMessage) -> Option<VerdictNotice> {
        let leading = self.leading.as_mut()?;
        let to = behaviour_id(message.to);
        match &message.body {
            MessageBody::Heartbeat(beat) if !beat.interval.is_zero() => {
                leading.observer.on_sent(now.0, to, beat.number);
                (leading.surroundings).on_heartbeat(now, beat.number, beat.interval);
                let verdict = leading.unconfirmed_verdicts.get_mut(&message.to)?;
                let is_due = verdict.sent_with.is_none();
                verdict.sent_with.get_or_insert(beat.number);
                is_due.then(|| verdict.notice.clone())
            }
            MessageBody::Append { entries, .. } => {
                if let Some(last) = entries.last() {
                    leading.observer.on_append(now.0, to, last.id.index.0);
                }
                None
            }
            _ => None,
        }
    }

    /// Called when a message has arrived. Returns the round-trip time if the message answers a
    /// heartbeat.
    pub(super) fn on_receive(&mut self, now: Instant, message: &PeerMessage) -> Option<Duration> {
        let from = behaviour_id(message.from);
        if let Some(leading) = &mut self.leading {
            let observer = &mut leading.observer;
            if let MessageBody::Vote { transfer: None, .. } = message.body
                && message.term > self.term
            {
                observer.on_event(from, Event::Campaigned);
            }
            if message.term != self.term {
                return None;
            }
            return match message.body {
                MessageBody::HeartbeatResponse { number, .. } => {
                    let verdicts = &mut leading.unconfirmed_verdicts;
                    verdicts.retain(|id, verdict| {
                        *id != message.from || verdict.sent_with.is_none_or(|sent| number < sent)
                    });
                    observer.on_acknowledged(now.0, from, number)
                }
                MessageBody::AppendAccepted { matched } => {
                    observer.on_append_accepted(now.0, from, matched.0);
                    None
                }
                _ => {
                    observer.on_heard(now.0, from);
                    None
                }
            };
        }
        if message.term < self.term {
            return None;
        }
        match &message.body {
            MessageBody::Heartbeat(Heartbeat {
                interval, commit, ..
            }) => {
                if !interval.is_zero() {
                    self.meter.on_heartbeat(now.0, *interval);
                }
                self.meter.on_commit(now.0, commit.0);
            }
            MessageBody::Append {
                entries, commit, ..
            } => {
                self.meter.on_commit(now.0, commit.0);
                if let Some(last) = entries.last() {
                    self.meter.on_entries(now.0, last.id.index.0);
                }
            }
            MessageBody::TimeoutNow => self.asked_to_lead_in = Some(message.term),
            _ => {}
        }
        None
    }

    /// Called when a sync of this member's log has finished.
    pub(super) fn on_sync(&mut self, took: Duration) {
        self.meter.on_sync(took);
    }

    /// Called when the repair of this member's damaged log begins.
    pub(super) fn on_repair(&mut self) {
        self.meter.on_repair();
    }

    /// Called when a peer, or else this member, has fetched damaged values.
    pub(super) fn on_values_repaired(&mut self, peer: Option<MemberId>, values: u32) {
        if values > 0 {
            let sum = (self.repaired_values.entry(peer.unwrap_or(self.me))).or_default();
            *sum = sum.saturating_add(values);
        }
    }

    /// Called when a peer has answered after the time `took`.
    pub(super) fn on_round_trip(&mut self, now: Instant, peer: MemberId, took: Duration) {
        self.meter.on_round_trip(behaviour_id(peer), took);
        self.peers.on_round_trip(now, peer, took);
    }

    /// Called when a follower, or this member, tells that its pings to `peer` are overdue.
    pub(super) fn on_missed(&mut self, by: MemberId, peer: MemberId) {
        if let Some(leading) = &mut self.leading {
            (leading.surroundings.misses).insert((behaviour_id(by), behaviour_id(peer)));
        }
    }

    pub(super) fn on_write(&mut self, entries: &[Entry]) {
        if let Some(leading) = &mut self.leading {
            leading.surroundings.on_appended(entries);
        }
    }

    pub(super) fn on_scores(&mut self, scores: &BTreeMap<behaviour::MemberId, behaviour::Score>) {
        if let Some(leading) = &mut self.leading {
            leading.surroundings.scores.clone_from(scores);
        }
    }

    pub(super) fn on_mandate(&mut self, mandate: Mandate) {
        self.mandate = Some((self.term, mandate));
    }

    /// Called with the service of a follower, or with that of this member.
    pub(super) fn on_service(&mut self, now: Instant, from: MemberId, service: Service) {
        if service.has_restarted {
            (self.peers.lives).on_restart_reported(now.0, behaviour_id(from), service.was_planned);
        }
        let Some(leading) = &mut self.leading else {
            return;
        };
        leading.surroundings.on_service(from, service);
        if from == self.me {
            leading.events.restarts += u32::from(service.has_restarted);
        } else if service.has_restarted && !leading.surroundings.restarted.contains(&from) {
            self.on_event(from, Event::Restarted);
        }
    }

    /// Returns `None` unless this member leads.
    pub(super) fn term_judge(&self) -> Option<&TermJudge> {
        Some(&self.leading.as_ref()?.judge)
    }

    /// Returns true if this member leads, and its disk was slow in the last window.
    pub(super) fn has_slow_disk(&self) -> bool {
        (self.leading.as_ref()).is_some_and(|leading| leading.has_slow_disk)
    }

    /// Called when a follower's report has arrived.
    pub(super) fn on_report(&mut self, from: MemberId, report: FollowerReport) {
        self.on_values_repaired(Some(from), report.repaired_values);
        if let Some(leading) = &mut self.leading
            && report.term == self.term
        {
            leading
                .observer
                .on_report(behaviour_id(from), report.report);
            if let Some(view) = report.former_leader.filter(|view| view.term < self.term.0) {
                leading.former_leader_ratings.insert(from, view);
            }
        }
    }

    /// Called when an event of `peer` is known that costs or earns it points.
    pub(super) fn on_event(&mut self, peer: MemberId, event: Event) {
        if let Some(leading) = &mut self.leading {
            leading.observer.on_event(behaviour_id(peer), event);
            if event == Event::Restarted {
                leading.surroundings.restarted.insert(peer);
                leading.surroundings.arrivals.on_restarted(peer);
            }
            leading.calm.disturb();
        }
    }

    /// Called when a peer has connected. Another start ID than before means that the peer was restarted.
    pub(super) fn on_peer_connected(&mut self, now: Instant, peer: MemberId, start: u64) {
        if let Some(leading) = &mut self.leading
            && let Some(verdict) = leading.unconfirmed_verdicts.get_mut(&peer)
        {
            // The heartbeat that carried the verdict may be lost with the earlier connection.
            verdict.sent_with = None;
        }
        if self.peers.on_connected(now, peer, start) {
            self.on_event(peer, Event::Restarted);
        }
    }

    #[must_use]
    pub(super) fn is_leader(&self) -> bool {
        self.leading.is_some()
    }

    pub(super) fn is_calm(&self) -> bool {
        (self.leading.as_ref()).is_some_and(|leading| leading.calm.is_calm())
    }

    pub(super) fn disturb(&mut self) {
        if let Some(leading) = &mut self.leading {
            leading.calm.disturb();
        }
    }

    /// Returns `None` unless this member leads.
    pub(super) fn held_windows(&mut self) -> Option<&mut HeldWindows> {
        Some(&mut self.leading.as_mut()?.held)
    }

    /// Returns when the present measuring window ends; `None` if no leader is known.
    #[must_use]
    pub(super) fn window_ends(&self, window: Duration) -> Option<Instant> {
        self.leader.map(|_| self.began + window)
    }

    /// Ends the measuring window of a follower. Returns the leader and the report for the leader; `None`
    /// if this member leads or knows no leader.
    pub(super) fn end_follower_window(
        &mut self,
        now: Instant,
        oldest_write: Duration,
        timers: Timers,
        scoring: &Scoring,
    ) -> Option<(MemberId, FollowerReport)> {
        let leader = self.leader.filter(|leader| *leader != self.me)?;
        self.began = now;
        let report = self.finish_window(now, oldest_write, timers);
        let former_leader = self.views.before(self.term.0);
        self.views
            .add(behaviour_id(leader), self.term.0, &report, scoring);
        let report = FollowerReport {
            term: self.term,
            report,
            former_leader,
            repaired_values: self.repaired_values.remove(&self.me).unwrap_or(0),
        };
        Some((leader, report))
    }

    fn finish_window(&mut self, now: Instant, oldest_write: Duration, timers: Timers) -> Report {
        self.meter.finish_window(
            now.0,
            oldest_write,
            timers.heartbeat_interval,
            timers.election_timeout,
        )
    }

    /// Ends the measuring window of a leader and judges all members. Call
    /// [`MemberJudge::on_batch_recorded`] once the batch is in the log or held. Until then, the window keeps its
    /// number, so that the recorded windows are contiguous.
    pub(super) fn judge_members(
        &mut self,
        now: Instant,
        status: &Status,
        oldest_write: Duration,
        timers: Timers,
        settings: &Settings,
        at_unix_ms: u64,
    ) -> Option<LedgerBatch> {
        let scoring = &settings.scoring;
        let took = now.since(self.began);
        self.began = now;
        let own = self.finish_window(now, oldest_write, timers);
        let leading = self.leading.as_mut()?;
        for (id, progress) in &status.progress {
            let lag = status.last_index.0.saturating_sub(progress.matched.0);
            leading.observer.on_progress(behaviour_id(*id), lag);
        }
        let events = std::mem::take(&mut leading.events);
        let mut observations = vec![Observation::of_leader(behaviour_id(self.me), events, own)];
        observations.extend(leading.observer.finish_window(now.0));
        let timeout = self.limits.election_timeout;
        let known = |id| {
            let mut situation = self.peers.situation(now, id, took + timeout);
            // The clocks of all others are measured against this one, as long as they respond.
            let responds = |it: &Observation| it.member.0 == id.0 && it.heartbeats_acknowledged > 0;
            situation.clock_offset_ms = match id == self.me {
                true => Some(0),
                false => (situation.clock_offset_ms).filter(|_| observations.iter().any(responds)),
            };
            situation
        };
        let mut around = (leading.surroundings).end_window(now, took, status, timeout, known);
        around.has_first_rules = settings.cluster_version < ClusterVersion::NAMES_CAUSES;
        let mut verdicts = (leading.judge).judge(&observations, &around, &self.limits, scoring);
        leading.has_slow_disk = (verdicts.iter())
            .any(|it| it.member.0 == self.me.0 && matches!(it.reason, Reason::SlowDisk { .. }));
        if leading.window == FORMER_LEADER_JUDGED_IN {
            let views: Vec<_> = leading.former_leader_ratings.values().copied().collect();
            // The last window of a leader that failed is slow, too, and it has paid for that.
            let is_repeated = |it: &Verdict| {
                matches!(it.reason, Reason::JudgedByFollowers { slow: 1, .. })
                    && leading.judge.was_absent(it.member)
            };
            verdicts.extend(
                behaviour::judge_former_leader(&views, scoring).filter(|it| !is_repeated(it)),
            );
        }
        if settings.cluster_version >= ClusterVersion::REPAIRS_VALUES {
            verdicts.extend(self.repaired_values.iter().map(|(id, values)| Verdict {
                member: behaviour_id(*id),
                points: 0,
                reason: Reason::ValuesRepaired { values: *values },
            }));
        }
        leading.calm.on_window(&observations, &verdicts, scoring);
        let intervals = observations
            .into_iter()
            .map(Observation::for_ledger)
            .collect();
        Some(LedgerBatch {
            rules: if around.has_first_rules {
                Rules::FIRST
            } else {
                Rules::CAUSES
            },
            term: self.term.0,
            window: leading.window,
            at_unix_ms,
            window_ms: u64::try_from(took.as_millis()).unwrap_or(u64::MAX),
            scoring: (leading.recorded_scoring != Some(*scoring)).then_some(*scoring),
            verdicts,
            intervals,
        })
    }

    /// Called when a batch is in the log or held. Its verdicts are sent with the next heartbeats. Returns the
    /// verdict on this member itself.
    pub(super) fn on_batch_recorded(
        &mut self,
        scoring: Scoring,
        verdicts: Vec<Verdict>,
    ) -> Option<VerdictNotice> {
        let leading = self.leading.as_mut()?;
        leading.recorded_scoring = Some(scoring);
        for verdict in verdicts {
            let member = MemberId(verdict.member.0);
            if let Reason::ValuesRepaired { .. } = verdict.reason {
                self.repaired_values.remove(&member);
            }
            let unconfirmed = UnconfirmedVerdict {
                notice: VerdictNotice {
                    term: self.term,
                    window: leading.window,
                    verdict,
                },
                sent_with: None,
            };
            // If there are several verdicts on a member, only the worst is sent.
            let worst = leading.unconfirmed_verdicts.get(&member);
            if worst.is_none_or(|worst| {
                unconfirmed.notice.verdict.points <= worst.notice.verdict.points
            }) {
                leading.unconfirmed_verdicts.insert(member, unconfirmed);
            }
        }
        leading.window = leading.window.next();
        let own = leading.unconfirmed_verdicts.remove(&self.me);
        own.map(|own| own.notice)
    }
}
