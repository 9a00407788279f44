//! Judges the windows of one term. It adds what one window can't show to the rules of [`crate::judge_window`].

use std::collections::BTreeMap;

use crate::circumstances::{Circumstances, Excuse};
use crate::judge::{Allowances, TimingLimits, is_slower_than_others, judge_with, sync_micros};
use crate::observation::{MemberId, Observation, Report};
use crate::placement::{Mandate, Misplacement, Placement};
use crate::recent::Recent;
use crate::relapses::{Relapses, slow_micros};
use crate::score::FAST_FIT_MAX;
use crate::scoring::Scoring;
use crate::shedding::{Felt, Shedder};
use crate::verdict::{Reason, Verdict};

/// A disk is known to be fast if it was in each of so many windows with a sync.
const STEADY_WINDOWS: usize = 10;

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
}

impl TermJudge {
    /// Creates the judge of the leader `me`. Unless it `places_leader`, only its disk can make the leader slow.
    #[must_use]
    pub fn new(me: MemberId, mandate: Option<Mandate>, places_leader: bool) -> Self {
        Self {
            me,
            places_leader,
            placement: Placement::new(me, mandate),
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
        let found = self.placement.on_window(seen, around, scoring);
        self.shedder.on_window(seen, around, limits, scoring);
        let own_micros = found.as_ref().map_or(0, |found| found.own_micros);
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
        let all = judge_with(seen, |_| true, &allowances, limits, scoring);
        let of = |member| all.iter().filter(move |it| it.member == member);
        let judged = (seen.iter()).filter(|it| around.of(it.member).excuse.is_none());
        self.relapses.on_window(&Vec::from_iter(judged), &all);
        let mut verdicts = Vec::new();
        for one in seen {
            let mut own = Vec::from_iter(of(one.member).cloned());
            if !has_worse_links(one, around, scoring) {
                own.retain(|it| !matches!(it.reason, Reason::SlowLinks { .. }));
            }
            match around.of(one.member).excuse {
                Some(excuse) => apply_excuse(excuse, &mut own),
                None => self.weigh_slowness(one.member, around, &mut own),
            }
            verdicts.extend((own.is_empty()).then(|| neutral(one.member, Reason::NotMeasured)));
            verdicts.extend(own);
        }
        self.misplacement =
            found.filter(|found| self.places_leader && !self.placement.tolerates(found, scoring));
        if let Some(found) = &self.misplacement {
            verdicts.insert(0, neutral(self.me, self.placement.reason(found)));
        }
        verdicts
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

    /// Slowness that may be chance costs nothing, and doesn't keep a member from recovering. The verdict on slowness
    /// that recurs also stands between its episodes.
    fn weigh_slowness(&self, member: MemberId, around: &Circumstances, own: &mut Vec<Verdict>) {
        match own.iter().position(|it| slow_micros(it).is_some()) {
            Some(_) if self.relapses.is_confirmed(member) => {}
            Some(at) if around.of(member).score.fast() <= FAST_FIT_MAX => own[at].points = 0,
            Some(at) => drop(own.remove(at)),
            None => {
                if let Some(reason) = self.relapses.recurring(member) {
                    own.retain(|it| !is_health(&it.reason));
                    own.push(neutral(member, reason.clone()));
                }
            }
        }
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

fn apply_excuse(excuse: Excuse, verdicts: &mut Vec<Verdict>) {
    verdicts.retain(|it| {
        let is_forgiven =
            excuse == Excuse::Joins && matches!(it.reason, Reason::SnapshotNeeded { .. });
        !(is_forgiven || it.reason.is_slowness() || is_health(&it.reason))
    });
}

fn is_health(reason: &Reason) -> bool {
    matches!(reason, Reason::AcknowledgedInTime { .. } | Reason::Led)
}

fn neutral(member: MemberId, reason: Reason) -> Verdict {
    Verdict {
        member,
        points: 0,
        reason,
    }
}
