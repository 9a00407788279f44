//! Joins the batches of the ledger into episodes of bad members, and into the changes around them.

use std::collections::BTreeMap;
use std::sync::Arc;

use raftery_behaviour::{MemberId, Reason, Scoring, Verdict};
use raftery_ledger::LedgerBatch;

/// So many good windows end an episode. Shorter pauses belong to it.
const RECOVERY_WINDOWS: u64 = 10;
/// Slowness that costs no points is worth telling from so many windows on.
const NOTABLE_WINDOWS_MIN: u64 = 5;
/// A leader may end a window late, and a new one skips its first.
const GAP_WINDOWS_MAX: u64 = 3;
/// An idle leader holds its batches back for so long, and they end with its term.
const HELD_MS_MAX: u64 = 10_000;
/// A link has become slow if its round trip has doubled, and has grown by so much.
const GROWTH_MICROS_MIN: u64 = 20_000;
/// A shorter round trip is no distance.
const DISTANT_MICROS_MIN: u64 = 5_000;

#[derive(Default)]
pub(super) struct Story {
    window_ms: u64,
    first_ms: Option<u64>,
    last: Option<Arc<LedgerBatch>>,
    /// In the order of their beginnings.
    episodes: Vec<Episode>,
    /// The position of each member's unfinished episode.
    open: BTreeMap<MemberId, usize>,
    /// The number of windows with slow links that were never seen faster.
    distant: BTreeMap<MemberId, u64>,
    /// The shortest round trip of each link so far, in microseconds.
    shortest: BTreeMap<[MemberId; 2], u64>,
    pub(super) changes: Vec<(u64, Change)>,
}

/// A time in which one member was bad.
#[derive(Default)]
pub(super) struct Episode {
    pub(super) member: MemberId,
    pub(super) from_ms: u64,
    pub(super) until_ms: u64,
    pub(super) points: i64,
    pub(super) causes: BTreeMap<&'static str, Cause>,
    /// Since the last bad window.
    pub(super) good_windows: u64,
    pub(super) has_left: bool,
}

/// The verdicts of an episode that have one reason.
pub(super) struct Cause {
    pub(super) windows: u64,
    /// The last one of the most severe.
    pub(super) worst: Verdict,
    /// The last round trip of a link that has become slow, and its shortest one, in microseconds.
    pub(super) growth: Option<(u64, u64)>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Change {
    HandOver { from: MemberId, to: MemberId },
    Election { from: MemberId, to: MemberId },
    Outage { until_ms: u64 },
    Joined(MemberId),
    Left(MemberId),
}

impl Story {
    pub(super) fn new(scoring: &Scoring) -> Self {
        Self {
            window_ms: scoring.window_ms,
            ..Self::default()
        }
    }

    pub(super) fn push(&mut self, batch: Arc<LedgerBatch>) {
        self.first_ms.get_or_insert(batch.at_unix_ms);
        if let Some(before) = self.last.clone() {
            self.compare(&before, &batch);
        }
        self.window_ms = batch.scoring.map_or(self.window_ms, |it| it.window_ms);
        for (link, micros) in round_trips(&batch) {
            let shortest = self.shortest.entry(link).or_insert(micros);
            *shortest = micros.min(*shortest);
        }
        for member in members(&batch) {
            self.follow(member, &batch);
        }
        self.last = Some(batch);
    }

    /// Returns the times of the first batch and of the last one.
    pub(super) fn span(&self) -> Option<(u64, u64)> {
        Some((self.first_ms?, self.last.as_ref()?.at_unix_ms))
    }

    /// Returns the longest time for which a sound cluster stores no batch.
    pub(super) fn pause_ms_max(&self) -> u64 {
        HELD_MS_MAX + GAP_WINDOWS_MAX * self.window_ms
    }

    pub(super) fn episodes(&self) -> impl Iterator<Item = &Episode> {
        self.episodes.iter().filter(|it| {
            it.points < 0
                || it
                    .causes
                    .values()
                    .any(|it| it.windows >= NOTABLE_WINDOWS_MIN)
        })
    }

    pub(super) fn distant(&self) -> impl Iterator<Item = (MemberId, u64)> {
        let all = self.distant.iter().map(|(id, windows)| (*id, *windows));
        all.filter(|(_, windows)| *windows >= NOTABLE_WINDOWS_MIN)
    }

    /// Returns the members that have left the cluster.
    pub(super) fn departed(&self) -> impl Iterator<Item = MemberId> {
        self.changes.iter().filter_map(|(_, change)| match change {
            Change::Left(id) => Some(*id),
            _ => None,
        })
    }

    fn compare(&mut self, before: &LedgerBatch, batch: &LedgerBatch) {
        let window_ms = batch.scoring.map_or(self.window_ms, |it| it.window_ms);
        let began_ms = batch.at_unix_ms.saturating_sub(window_ms);
        let is_handed_over = batch
            .verdicts
            .iter()
            .any(|it| it.reason == Reason::TookOver);
        let (from, to) = (leader(before), leader(batch));
        let (change, gap_ms_max) = match (batch.term == before.term, is_handed_over) {
            (true, _) => (None, GAP_WINDOWS_MAX * before.window_ms.max(window_ms)),
            (false, true) => (Some(Change::HandOver { from, to }), self.pause_ms_max()),
            (false, false) => (Some(Change::Election { from, to }), 0),
        };
        if began_ms.saturating_sub(before.at_unix_ms) > gap_ms_max {
            self.changes
                .push((before.at_unix_ms, Change::Outage { until_ms: began_ms }));
        }
        self.changes.extend(change.map(|it| (began_ms, it)));
        for member in members(batch).filter(|it| !members(before).any(|other| other == *it)) {
            self.changes.push((began_ms, Change::Joined(member)));
        }
        for member in members(before).filter(|it| !members(batch).any(|other| other == *it)) {
            self.changes.push((began_ms, Change::Left(member)));
            if let Some(at) = self.open.remove(&member) {
                self.episodes[at].has_left = true;
            }
        }
    }

    fn follow(&mut self, member: MemberId, batch: &LedgerBatch) {
        let own = || batch.verdicts.iter().filter(move |it| it.member == member);
        let mut is_good = own().all(|it| it.reason != Reason::NotMeasured);
        // A distant leader gets `slow_links`. In batches that releases before 0.10.0 have stored, a distant follower has
        // only that verdict.
        let may_be_distant = match member == leader(batch) {
            true => self.is_leader_distant(batch),
            false => own().count() == 1,
        };
        let faults = Vec::from_iter(own().filter(|it| self.is_fault(it)));
        for verdict in faults {
            let is_links = matches!(verdict.reason, Reason::SlowLinks { .. });
            let growth = is_links.then(|| self.growth(member, batch)).flatten();
            if is_links && growth.is_none() && may_be_distant {
                *self.distant.entry(member).or_default() += 1;
                continue;
            }
            is_good = false;
            let at = *self.open.entry(member).or_insert_with(|| {
                let from_ms = batch.at_unix_ms.saturating_sub(batch.window_ms);
                self.episodes.push(Episode {
                    member,
                    from_ms,
                    ..Episode::default()
                });
                self.episodes.len() - 1
            });
            self.episodes[at].add(verdict, growth, batch.at_unix_ms);
        }
        if let Some(&at) = self.open.get(&member).filter(|_| is_good) {
            self.episodes[at].good_windows += 1;
            if self.episodes[at].has_recovered() {
                self.open.remove(&member);
            }
        }
    }

    /// A single slow window happens on any disk. The verdict on a former leader is about an earlier time, and so is
    /// one that repeats its figures between two episodes.
    fn is_fault(&self, verdict: &Verdict) -> bool {
        let mut before = self.last.iter().flat_map(|it| &it.verdicts);
        match verdict.reason {
            Reason::JudgedByFollowers { .. } => false,
            Reason::SlowLinks { .. }
            | Reason::LinkDown { .. }
            | Reason::LinkLossy { .. }
            | Reason::WrongClock { .. } => true,
            _ if verdict.points < 0 => true,
            _ => {
                verdict.is_slow()
                    && before.any(|it| {
                        it.member == verdict.member
                            && it.reason.name() == verdict.reason.name()
                            && it.reason != verdict.reason
                    })
            }
        }
    }

    /// Returns true if the leader has never been seen near a majority.
    fn is_leader_distant(&self, batch: &LedgerBatch) -> bool {
        let leader = leader(batch);
        let shortest = members(batch).filter_map(|it| self.shortest.get(&link(it, leader)));
        shortest
            .filter(|micros| **micros < DISTANT_MICROS_MIN)
            .count()
            < batch.intervals.len() / 2
    }

    /// Returns the present and the shortest round trip, if all of the member's measured links have become slow.
    /// If all other links have, too, the member isn't the cause.
    fn growth(&self, member: MemberId, batch: &LedgerBatch) -> Option<(u64, u64)> {
        let grown = |&(link, micros): &([MemberId; 2], u64)| {
            let shortest = *self.shortest.get(&link)?;
            (micros - shortest >= shortest.max(GROWTH_MICROS_MIN)).then_some((micros, shortest))
        };
        let (own, others): (Vec<_>, Vec<_>) =
            round_trips(batch).partition(|(link, _)| link.contains(&member));
        let is_shared = others.iter().map(grown).min().flatten().is_some();
        own.iter().map(grown).min().flatten().filter(|_| !is_shared)
    }
}

impl Episode {
    pub(super) fn has_recovered(&self) -> bool {
        self.good_windows >= RECOVERY_WINDOWS
    }

    fn add(&mut self, verdict: &Verdict, growth: Option<(u64, u64)>, at_ms: u64) {
        (self.until_ms, self.good_windows) = (at_ms, 0);
        self.points += i64::from(verdict.points);
        let first = || Cause {
            windows: 0,
            worst: verdict.clone(),
            growth,
        };
        let cause = self
            .causes
            .entry(verdict.reason.name())
            .or_insert_with(first);
        cause.windows += 1;
        cause.growth = growth.or(cause.growth);
        if verdict.points <= cause.worst.points {
            cause.worst = verdict.clone();
        }
    }
}

fn members(batch: &LedgerBatch) -> impl Iterator<Item = MemberId> {
    batch.intervals.iter().map(|it| it.member)
}

fn leader(batch: &LedgerBatch) -> MemberId {
    let own = batch.intervals.iter().find(|it| it.is_leader);
    own.map(|it| it.member).unwrap_or_default()
}

fn link(one: MemberId, other: MemberId) -> [MemberId; 2] {
    [one.min(other), one.max(other)]
}

/// The ledger has only the links of the leader.
fn round_trips(batch: &LedgerBatch) -> impl Iterator<Item = ([MemberId; 2], u64)> {
    let leader = leader(batch);
    batch
        .intervals
        .iter()
        .filter_map(move |it| Some((link(it.member, leader), it.round_trips?.p95_micros)))
}
