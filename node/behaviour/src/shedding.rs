//! Chooses the follower that should send its clients to the other members.
//!
//! Only delays that clients feel count: stalls, links that have become slow, and entries that arrive late. A follower
//! with a slow disk serves at full speed, and one that has always been far away may be its clients' nearest.

use std::collections::BTreeMap;

use crate::circumstances::Circumstances;
use crate::judge::{TimingLimits, is_slower_than_others};
use crate::observation::{MemberId, Observation};
use crate::placement::travel_micros;
use crate::recent::{Recent, middle};
use crate::samples::whole_micros;
use crate::scoring::Scoring;

/// The delays of so many windows are compared.
const DELAY_WINDOWS: usize = 10;
/// A bad window raises a follower's level by so much, and a good one lowers it by 1.
const BAD_WINDOW: u32 = 4;
/// A follower sheds from this level on,
const LEVEL_MAX: u32 = 8 * BAD_WINDOW;
/// until it is back at this one.
const FIT_LEVEL_MAX: u32 = 3 * BAD_WINDOW;
/// So many windows of one outage count. A member that is back after it is as good as before.
const SILENT_WINDOWS_MAX: u32 = 2;
/// A busy member's delay must be so many times the usual limit, since its clients would take their load along.
const BUSY_FACTOR: u64 = 12;
/// After one member, another sheds only after so many windows. The pause doubles each time,
const PAUSE_WINDOWS: u64 = 15;
const PAUSE_DOUBLINGS_MAX: u32 = 7;
/// until none has shed for so many.
const PAUSE_RESET_WINDOWS: u64 = 3_600;

/// The delay that the clients of a member feel.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Felt {
    /// At this member, in microseconds.
    pub delay_micros: u64,
    /// At the other followers.
    pub usual_micros: u64,
}

#[derive(Debug, Clone, Default)]
struct Follower {
    delays: Recent<u64, DELAY_WINDOWS>,
    silent_windows: u32,
    level: u32,
    /// Of its last bad window.
    felt: Felt,
}

/// Follows the voters during one term.
#[derive(Debug, Clone, Default)]
pub(crate) struct Shedder {
    followers: BTreeMap<MemberId, Follower>,
    /// The member that has shed last, and the number of windows since then.
    last: Option<(MemberId, u64)>,
    doublings: u32,
    windows: usize,
}

impl Shedder {
    pub(crate) fn on_window(
        &mut self,
        seen: &[Observation],
        around: &Circumstances,
        limits: &TimingLimits,
        scoring: &Scoring,
    ) {
        let counts = |id: MemberId| around.of(id).is_voter && around.of(id).excuse.is_none();
        self.followers.retain(|id, _| counts(*id));
        let followers = || seen.iter().filter(|it| !it.is_leader && counts(it.member));
        // If entries queue at the leader, some follower gets them last.
        let queued = middle(followers().filter_map(travel_micros)).unwrap_or(0);
        let queued = queued.saturating_mul(scoring.slow_ratio.into());
        for one in followers() {
            let follower = self.followers.entry(one.member).or_default();
            follower
                .delays
                .add(delay_micros(one, around, queued, limits));
            let is_silent = one.heartbeats_acknowledged == 0;
            follower.silent_windows = (follower.silent_windows + 1) * u32::from(is_silent);
        }
        for one in followers() {
            self.rate(one.member, around, scoring);
        }
        self.choose(around.voters().count());
        self.windows += 1;
    }

    pub(crate) fn chosen(&self) -> Option<(MemberId, Felt)> {
        let (id, _) = self.last.filter(|(_, since)| *since == 0)?;
        Some((id, self.followers.get(&id)?.felt))
    }

    fn rate(&mut self, id: MemberId, around: &Circumstances, scoring: &Scoring) {
        // Noise hits all members in turn, so the worst recent window of the others counts. But it must not bring
        // clients back.
        let sheds = self.last == Some((id, 0));
        let others = self.followers.iter().filter(|(other, _)| **other != id);
        let usual = middle(others.filter_map(|(_, other)| match sheds {
            true => other.delays.iter().next(),
            false => other.delays.iter().max(),
        }));
        let is_busy = around.is_busy(id, scoring);
        let floor = scoring.felt_micros() * if is_busy { BUSY_FACTOR } else { 1 };
        let floor = floor.max(around.of(id).distance_micros.unwrap_or(0));
        let follower = self.followers.entry(id).or_default();
        let delay_micros = follower.delays.iter().next().unwrap_or(0);
        let is_bad = |usual: &u64| {
            delay_micros >= floor
                && is_slower_than_others(delay_micros, *usual, scoring)
                && follower.silent_windows <= SILENT_WINDOWS_MAX
        };
        if let Some(usual_micros) = usual.filter(is_bad) {
            // A member that has just handed over needn't be found slow all over again.
            let is_known = around.of(id).score.is_slow_now();
            let step = BAD_WINDOW << u32::from(is_known && self.windows < DELAY_WINDOWS);
            follower.level = LEVEL_MAX.min(follower.level + step);
            follower.felt = Felt {
                delay_micros,
                usual_micros,
            };
        } else {
            follower.level = follower.level.saturating_sub(1);
        }
    }

    fn choose(&mut self, voters: usize) {
        let is_fit = |it: &&Follower| it.level <= FIT_LEVEL_MAX && it.silent_windows == 0;
        let has_fit_majority = self.followers.values().filter(is_fit).count() >= voters / 2;
        let is_due = |(id, follower): &(&MemberId, &Follower)| match self.last {
            Some((last, 0)) if last == **id => follower.level > FIT_LEVEL_MAX,
            Some((last, since)) if last != **id && since < PAUSE_WINDOWS << self.doublings => false,
            Some(_) | None => follower.level == LEVEL_MAX,
        };
        let due = self.followers.iter().find(is_due);
        self.last = match (due.filter(|_| has_fit_majority), self.last) {
            (Some((id, _)), last) => {
                let has_moved = last.is_some_and(|(last, _)| last != *id);
                self.doublings = PAUSE_DOUBLINGS_MAX.min(self.doublings + u32::from(has_moved));
                Some((*id, 0))
            }
            (None, Some((id, since))) if since < PAUSE_RESET_WINDOWS => Some((id, since + 1)),
            (None, _) => {
                self.doublings = 0;
                None
            }
        };
    }
}

fn delay_micros(
    follower: &Observation,
    around: &Circumstances,
    queued_micros: u64,
    limits: &TimingLimits,
) -> u64 {
    let situation = around.of(follower.member);
    let mut answered = follower.round_trips.map_or(0, |times| times.p95_micros);
    if follower.heartbeats_missed > 0 {
        answered = answered.max(whole_micros(limits.ack_deadline()));
    }
    let distance = situation.distance_micros.or(follower.round_trip_min_micros);
    (answered.saturating_sub(distance.unwrap_or(0)))
        .max(situation.wait_micros.saturating_sub(queued_micros))
}
