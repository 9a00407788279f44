//! Judges the windows of one term. It adds what one window can't show to the rules of [`crate::judge`].

use std::collections::{BTreeMap, BTreeSet};

use crate::causes::{explain, in_first_rules, judge_lapse};
use crate::circumstances::{Circumstances, Excuse, Restart};
use crate::clocks::{CLOCK_DIFFERENCE_MAX_MS, agreed_offset_ms};
use crate::judge::{Allowances, TimingLimits, is_slower_than_others, judge_with, sync_micros};
use crate::links::Links;
use crate::observation::{MemberId, Observation, Report};
use crate::placement::{Mandate, Misplacement, Placement};
use crate::recent::{Recent, count_run};
use crate::relapses::{LASTING_WINDOWS, Relapses, slow_micros};
use crate::score::FAST_FIT_MAX;
use crate::scoring::Scoring;
use crate::shedding::{Felt, Shedder};
use crate::verdict::{Reason, Verdict};

/// A disk is known to be fast if it was in each of so many windows with a sync.
const STEADY_WINDOWS: usize = 10;
/// A wrong clock is recorded in the third window, and then only once in so many, so that an idle cluster stays calm.
const CLOCK_WINDOWS: usize = 60;
const FIRST_CLOCK_WINDOW: usize = 3;
/// Late timers are recorded from so many windows in a row on, even if the member responds in time.
const STARVED_WINDOWS: usize = 4;

/// A leader creates it when it is elected.
#[derive(Debug, Clone, Default)]
pub struct TermJudge {
    me: MemberId,
    places_leader: bool,
    placement: Placement,
    misplacement: Option<Misplacement>,
    shedder: Shedder,
    relapses: Relapses,
    /// The reports of the last window.
    reports: BTreeMap<MemberId, Report>,
    syncs: BTreeMap<MemberId, Recent<u64, STEADY_WINDOWS>>,
    links: Links,
    /// For how many windows in a row each member has had slow links, late timers, and a wrong clock.
    slow_links: BTreeMap<MemberId, usize>,
    starved: BTreeMap<MemberId, usize>,
    wrong_clocks: BTreeMap<MemberId, usize>,
    /// The members that have paid for an absence in this term.
    were_absent: BTreeSet<MemberId>,
}

impl TermJudge {
    /// Creates the judge of the leader `me`. Unless it `places_leader`, only its disk can make the leader slow.
    #[must_use]
    pub fn new(me: MemberId, mandate: Option<Mandate>, places_leader: bool) -> Self {
        Self {
            me,
            places_leader,
            placement: Placement::new(me, mandate),
            links: Links::new(me),
            ..Self::default()
        }
    }

    /// Judges one window of all members. The leader comes first in `seen`.
    pub fn judge(
        &mut self,
        seen: &[Observation],
        around: &Circumstances,
        limits: &TimingLimits,
        scoring: &Scoring,
    ) -> Vec<Verdict> {
        let seen = &self.completed(seen);
        self.links.on_window(seen, around, scoring);
        let loses_packets = self.links.loses_packets(self.me);
        let found = (self.placement).on_window(seen, around, loses_packets, scoring);
        self.shedder.on_window(seen, around, limits, scoring);
        let own_micros = found.as_ref().map_or(0, |found| found.own_micros);
        let own_micros = own_micros.max(self.shared_delay_micros(seen).unwrap_or(0));
        let late_micros = |one: &Observation| match around.is_busy(one.member, scoring) {
            true => u64::MAX,
            false => (own_micros.max(around.of(one.member).distance_micros.unwrap_or(0)))
                .saturating_mul(scoring.slow_ratio.into())
                .max(one.round_trip_min_micros.unwrap_or(0)),
        };
        let allowances = Allowances {
            late_micros: seen.iter().map(|it| (it.member, late_micros(it))).collect(),
            steady_sync_micros: self.steadiest_sync(seen, around),
        };
        let mut all = judge_with(seen, &allowances, limits, scoring);
        for one in seen.iter().filter(|it| !it.is_leader) {
            self.links.excuse(one, &mut all);
        }
        let judged = (seen.iter()).filter(|it| around.of(it.member).excuse.is_none());
        self.relapses.on_window(&Vec::from_iter(judged), &all);
        self.misplacement =
            found.filter(|found| self.places_leader && !self.placement.tolerates(found, scoring));
        let mut verdicts = Vec::new();
        for one in seen {
            let mut own = Vec::from_iter(all.iter().filter(|it| it.member == one.member).cloned());
            self.weigh_slow_links(one, around, scoring, &mut own);
            match around.of(one.member).excuse {
                Some(excuse) => apply_excuse(excuse, around.of(one.member).last_restart, &mut own),
                None => self.weigh_slowness(one, around, scoring, &mut own),
            }
            if let Some(found) = self
                .misplacement
                .as_ref()
                .filter(|_| one.is_leader && !loses_packets)
            {
                own.insert(0, neutral(self.me, self.placement.reason(found)));
            }
            explain(one, around, scoring, &mut own);
            self.add_findings(one, around, scoring, &mut own);
            if around.has_first_rules {
                let older = |it: Verdict| {
                    Some(Verdict {
                        reason: in_first_rules(it.reason)?,
                        ..it
                    })
                };
                own = own.into_iter().filter_map(older).collect();
            }
            verdicts.extend((own.is_empty()).then(|| neutral(one.member, Reason::NotMeasured)));
            verdicts.extend(own);
        }
        verdicts
    }

    /// Returns true if the member has paid for an absence in this term.
    #[must_use]
    pub fn was_absent(&self, member: MemberId) -> bool {
        self.were_absent.contains(&member)
    }

    /// Returns the finding of the last window that other voters would lead better.
    #[must_use]
    pub fn misplacement(&self) -> Option<&Misplacement> {
        self.misplacement.as_ref()
    }

    /// Returns the time in which a voter reaches a majority, in microseconds.
    #[must_use]
    pub fn reach_micros(&self, voter: MemberId) -> Option<u64> {
        self.placement.reach_micros(voter)
    }

    /// Returns the follower that should send its clients away, with the evidence.
    #[must_use]
    pub fn shedding(&self) -> Option<(MemberId, Felt)> {
        self.shedder.chosen()
    }

    /// Returns the delay that the pings of all followers have had at this leader, if several have measured it.
    fn shared_delay_micros(&self, seen: &[Observation]) -> Option<u64> {
        let reports = seen.iter().filter_map(|it| it.report.as_ref());
        let links = reports
            .flat_map(|it| &it.links)
            .filter(|it| it.peer == self.me);
        let delays = Vec::from_iter(links.map(|it| it.p95_micros.saturating_sub(it.min_micros)));
        (delays.iter().min().copied()).filter(|_| delays.len() > 1)
    }

    fn completed(&mut self, seen: &[Observation]) -> Vec<Observation> {
        let reports = (seen.iter()).filter_map(|it| Some((it.member, it.report.clone()?)));
        let mut before = std::mem::replace(&mut self.reports, reports.collect());
        let mut seen = seen.to_vec();
        for one in &mut seen {
            // The windows of all members end at about the same time, so a report often misses the leader's.
            let last = before.remove(&one.member);
            one.report = (one.report.take()).or(last.map(|last| Report { repairs: 0, ..last }));
            // A process that is stopped in the rhythm of the heartbeats answers each one late. Its own pings show
            // that the network isn't the cause.
            let mut links = one.report.iter().flat_map(|report| &report.links);
            if let Some(link) = links.find(|link| link.peer == self.me)
                && let (Some(shortest), Some(times)) =
                    (&mut one.round_trip_min_micros, &mut one.round_trips)
                && *shortest / 2 > link.min_micros
            {
                times.p50_micros = times.p50_micros.saturating_sub(*shortest - link.min_micros);
                *shortest = link.min_micros;
            }
        }
        seen
    }

    /// Slowness that may be chance costs nothing, and leaves a member fit to lead. The verdict on slowness
    /// that recurs also stands between its episodes.
    fn weigh_slowness(
        &self,
        one: &Observation,
        around: &Circumstances,
        scoring: &Scoring,
        own: &mut Vec<Verdict>,
    ) {
        let member = one.member;
        match own.iter().position(|it| slow_micros(it).is_some()) {
            Some(_) if self.relapses.is_confirmed(member) => {}
            Some(at) if around.of(member).score.fast() < FAST_FIT_MAX / 4 => own[at].points = 0,
            Some(at) => drop(own.remove(at)),
            None => {
                if let Some(reason) = self.relapses.recurring(member) {
                    own.retain(|it| !it.reason.is_health());
                    own.push(neutral(member, reason.clone()));
                }
            }
        }
        // A window whose only problem is excused earns the usual reward.
        let reason = match one.heartbeats_acknowledged {
            _ if !own.is_empty() => return,
            _ if one.is_leader => Reason::Led,
            0 => return,
            acknowledged => Reason::AcknowledgedInTime { acknowledged },
        };
        let points = scoring.points.healthy;
        own.push(Verdict::new(member, points, reason));
    }

    /// A follower's links count as slow only if they have got worse, and stay so.
    fn weigh_slow_links(
        &mut self,
        one: &Observation,
        around: &Circumstances,
        scoring: &Scoring,
        own: &mut Vec<Verdict>,
    ) {
        let is_about_links = |it: &Verdict| matches!(it.reason, Reason::SlowLinks { .. });
        let are_slow = own.iter().any(is_about_links) && has_worse_links(one, around, scoring);
        if count_run(&mut self.slow_links, one.member, are_slow) < LASTING_WINDOWS {
            own.retain(|it| !is_about_links(it));
        }
    }

    /// Adds the verdicts on a member's links, its lost leadership, its timers and its clock.
    fn add_findings(
        &mut self,
        one: &Observation,
        around: &Circumstances,
        scoring: &Scoring,
        own: &mut Vec<Verdict>,
    ) {
        let (member, situation) = (one.member, around.of(one.member));
        let mut found = self.links.verdicts(member, scoring);
        if let Some(loss) = found.first_mut().filter(|it| it.is_slow()) {
            // The loss takes the place of its symptoms, and costs as much as the worst of them.
            let is_symptom = |it: &mut Verdict| {
                it.reason.is_slowness() && !matches!(it.reason, Reason::SlowDisk { .. })
            };
            loss.points = own
                .extract_if(.., is_symptom)
                .fold(loss.points, |worst, it| worst.min(it.points));
        }
        if let Some(lapse) = situation.lapse {
            own.retain(|it| {
                !matches!(
                    it.reason,
                    Reason::HeartbeatsMissed { .. } | Reason::Unreachable { .. }
                )
            });
            let (points, reason) = judge_lapse(lapse, !self.were_absent.insert(member), scoring);
            found.push(Verdict::new(member, points, reason));
        }
        if own
            .iter()
            .any(|it| matches!(it.reason, Reason::Unreachable { .. }))
        {
            self.were_absent.insert(member);
        }
        // Heartbeats and writes may happen to reach a throttled process just when it runs.
        let is_judged = !one.is_leader && !around.is_busy(member, scoring);
        let starvation = around.starvation(member, scoring).filter(|_| is_judged);
        if count_run(&mut self.starved, member, starvation.is_some()) >= STARVED_WINDOWS
            && let (Some(reason), [only]) = (starvation, own.as_mut_slice())
            && only.reason.is_health()
        {
            *only = neutral(member, reason);
        }
        if found.iter().any(|it| it.points < 0) {
            own.retain(|it| !it.reason.is_health());
        }
        let agreed = agreed_offset_ms(around.members.values().filter_map(|it| it.clock_offset_ms));
        let offset = situation
            .clock_offset_ms
            .zip(agreed)
            .map(|(own, agreed)| own.saturating_sub(agreed));
        let offset = offset.filter(|it| it.unsigned_abs() > CLOCK_DIFFERENCE_MAX_MS);
        let windows = count_run(&mut self.wrong_clocks, member, offset.is_some());
        if let Some(offset_ms) = offset.filter(|_| windows % CLOCK_WINDOWS == FIRST_CLOCK_WINDOW) {
            found.push(neutral(member, Reason::WrongClock { offset_ms }));
        }
        own.extend(found);
    }

    /// Returns the longest recent sync of the voter for which that is shortest.
    fn steadiest_sync(&mut self, seen: &[Observation], around: &Circumstances) -> Option<u64> {
        self.syncs.retain(|id, _| around.of(*id).is_voter);
        let longest = seen.iter().filter_map(|one| {
            one.report.as_ref()?.syncs?;
            let syncs = self.syncs.entry(one.member).or_default();
            syncs.add(sync_micros(one)?);
            (syncs.iter().max()).filter(|_| syncs.iter().len() == STEADY_WINDOWS)
        });
        longest.min()
    }
}

/// A distance that was always there decides only who leads.
fn has_worse_links(follower: &Observation, around: &Circumstances, scoring: &Scoring) -> bool {
    let before = around.of(follower.member).distance_micros;
    let times = follower.round_trip_min_micros.zip(before);
    times.is_some_and(|(now, before)| is_slower_than_others(now, before, scoring))
        && !around.is_busy(follower.member, scoring)
}

fn apply_excuse(excuse: Excuse, last_restart: Restart, verdicts: &mut Vec<Verdict>) {
    let forgives_snapshot = excuse == Excuse::Joins || last_restart == Restart::Planned;
    verdicts.retain(|it| {
        let is_forgiven = forgives_snapshot && matches!(it.reason, Reason::SnapshotNeeded { .. });
        !(is_forgiven || it.reason.is_slowness() || it.reason.is_health())
    });
}

fn neutral(member: MemberId, reason: Reason) -> Verdict {
    Verdict::new(member, 0, reason)
}
