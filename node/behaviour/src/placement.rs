//! Finds a leader that reaches a majority far later than another voter would.
//!
//! A leader's links carry all entries, so under load they look slow wherever it is. Only four causes count:
//!
//! - **Distance**: the shortest round trips. Under load, those of the last hour.
//! - **Worse links**: entries travel slowly, although the same load has passed quickly before. Lost packets
//!   don't count if the other voters lose some, too.
//! - **Packet loss** on its links alone, as [`crate::links`] finds it.
//! - **A starved process**: its heartbeats or timers are late, and it answers its followers' pings late.

use std::collections::BTreeMap;

use crate::circumstances::Circumstances;
use crate::judge::{is_slower_than_others, sync_micros};
use crate::observation::{MemberId, Observation, RETRANSMISSION_MICROS, pair};
use crate::recent::{Recent, middle};
use crate::scoring::Scoring;
use crate::verdict::Reason;

/// The median of so many windows counts. One window has only four pings.
const WINDOWS: usize = 7;
/// So many windows are searched for the same load,
const HISTORY_WINDOWS: usize = 300;
/// which must have passed quickly in so many of them.
const PROOF_WINDOWS_MIN: usize = 4;
/// A link loses packets if a ping was that late in one of the last [`WINDOWS`], or in a fifth of so many.
const LOSS_WINDOWS: usize = 20;
/// Up to so many bytes a second queue on no link.
pub(crate) const LIGHT_BYTES_MAX: u64 = 16 << 10;
/// A successor that is slow within so many windows is no better than its predecessor.
const TRIAL_WINDOWS: u64 = 12;
/// It then leads for so long,
const STAY_MS: u64 = 3_600_000;
/// unless it gets so many times as slow.
const WORSE_FACTOR: u64 = 2;

/// Why a member was asked to lead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mandate {
    /// A person has chosen it, when it reached a majority within so many microseconds.
    Chosen(u64),
    /// Its predecessor needed so many microseconds to reach a majority.
    Relieves(u64),
}

/// The finding that other voters would lead better.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Misplacement {
    /// The time in which the leader reaches a majority, in microseconds.
    pub own_micros: u64,
    /// The same for the best voter.
    pub best_micros: u64,
    /// The cause, in words for the log.
    pub cause: &'static str,
    /// The voters that are several times as fast.
    pub better: Vec<MemberId>,
}

/// The round trips of one link in one window, in microseconds.
#[derive(Debug, Clone, Copy, Default)]
struct Trips {
    shortest: u64,
    slow: u64,
}

/// The leader's work in one window.
#[derive(Debug, Clone, Copy)]
struct Work {
    bytes_per_second: u64,
    entry_bytes_max: u64,
    /// Whether old entries or a snapshot have used the links, too.
    feeds_a_member: bool,
    /// The time of entries to a majority and back, without the followers' disks.
    travel_micros: Option<u64>,
    /// The same with the disks.
    commit_micros: Option<u64>,
    /// Its 95th percentile. In bursts, the median jumps between the entries that queue and the others.
    slow_commit_micros: Option<u64>,
    lateness_micros: u64,
}

/// Follows the links during one term.
#[derive(Debug, Clone, Default)]
pub(crate) struct Placement {
    me: MemberId,
    mandate: Option<Mandate>,
    voters: Vec<MemberId>,
    links: BTreeMap<(MemberId, MemberId), Recent<Option<Trips>, LOSS_WINDOWS>>,
    work: Recent<Work, HISTORY_WINDOWS>,
    windows: u64,
    /// The longest time to a majority that was found during the trial.
    trial_micros: Option<u64>,
}

impl Placement {
    pub(crate) fn new(me: MemberId, mandate: Option<Mandate>) -> Self {
        Self {
            me,
            mandate,
            ..Self::default()
        }
    }

    pub(crate) fn on_window(
        &mut self,
        seen: &[Observation],
        around: &Circumstances,
        loses_packets: bool,
        scoring: &Scoring,
    ) -> Option<Misplacement> {
        self.windows += 1;
        self.voters = around.voters().collect();
        self.record_links(seen);
        let of = |member| seen.iter().find(|it| it.member == member);
        self.work.add(Work {
            bytes_per_second: around.bytes_per_second,
            entry_bytes_max: around.entry_bytes_max,
            feeds_a_member: around.feeds_a_member(seen),
            travel_micros: self.to_majority(self.me, |to| travel_micros(of(to)?)),
            commit_micros: self.to_majority(self.me, |to| Some(of(to)?.appends?.p50_micros)),
            slow_commit_micros: self.to_majority(self.me, |to| slow_commit_micros(of(to)?)),
            // Heartbeats may keep in step with the periods in which a cgroup is throttled.
            lateness_micros: (around.own_lateness_micros)
                .max(around.of(self.me).timer_delay_micros),
        });
        if self.windows < WINDOWS as u64 {
            return None;
        }
        let causes = [
            ("its distance", self.distance(around)),
            (
                "links that have got worse",
                self.worse_links(around, scoring),
            ),
            (
                "packet loss",
                self.retransmission(around).filter(|_| loses_packets),
            ),
            ("a lack of CPU time", self.starvation(scoring)),
        ];
        let (cause, own) = causes.into_iter().max_by_key(|(_, micros)| *micros)?;
        let found = self.compare(own?, cause, scoring)?;
        if self.windows <= TRIAL_WINDOWS {
            self.trial_micros = self.trial_micros.max(own);
        }
        Some(found)
    }

    /// Returns true if the leader stays although others seem to be better.
    pub(crate) fn tolerates(&self, found: &Misplacement, scoring: &Scoring) -> bool {
        let accepted = match (self.mandate, self.trial_micros) {
            (Some(Mandate::Chosen(micros)), _) => micros,
            (Some(Mandate::Relieves(before)), Some(own))
                if self.windows * scoring.window_ms < STAY_MS =>
            {
                before.max(own)
            }
            (Some(Mandate::Relieves(_)) | None, _) => 0,
        };
        found.own_micros <= accepted.saturating_mul(WORSE_FACTOR)
    }

    pub(crate) fn reason(&self, found: &Misplacement) -> Reason {
        let links = self.voters.len() as u32 - 1;
        let is_slow = |to: &&MemberId| self.slow_trip(self.me, **to) > Some(found.own_micros / 2);
        let slow = self.voters.iter().filter(is_slow).count() as u32;
        Reason::SlowLinks {
            // Pings don't show a lack of bandwidth.
            slow: if slow == 0 { links } else { slow },
            links,
            fast_micros: found.best_micros,
        }
    }

    /// Returns the time in which a voter's pings reach a majority.
    pub(crate) fn reach_micros(&self, from: MemberId) -> Option<u64> {
        self.to_majority(from, |to| self.slow_trip(from, to))
    }

    fn record_links(&mut self, seen: &[Observation]) {
        let mut measured: BTreeMap<_, Trips> = BTreeMap::new();
        for one in seen {
            for link in one.report.iter().flat_map(|report| &report.links) {
                let (shortest, slow) = (link.min_micros, link.p95_micros);
                let trips = measured.entry(pair(one.member, link.peer));
                let trips = trips.or_insert(Trips { shortest, slow });
                // The pings that a starved process sends itself are fast.
                (trips.shortest, trips.slow) = (trips.shortest.min(shortest), trips.slow.max(slow));
            }
        }
        let voters = &self.voters;
        (self.links).retain(|(a, b), _| voters.contains(a) && voters.contains(b));
        for (place, a) in voters.iter().enumerate() {
            for ends in voters[..place].iter().map(|b| pair(*a, *b)) {
                let trips = measured.get(&ends).copied();
                self.links.entry(ends).or_default().add(trips);
            }
        }
    }

    fn distance(&self, around: &Circumstances) -> Option<u64> {
        let is_light = (self.present())
            .all(|work| work.bytes_per_second <= LIGHT_BYTES_MAX && !work.feeds_a_member);
        self.to_majority(self.me, |to| {
            let shortest = self.trips(self.me, to)?.map(|it| it.shortest).min()?;
            let usual = around.of(to).distance_micros;
            if is_light { Some(shortest) } else { usual }
        })
    }

    fn worse_links(&self, around: &Circumstances, scoring: &Scoring) -> Option<u64> {
        let travel = middle(self.present().map(|work| work.travel_micros.unwrap_or(0)))?;
        let slow = (self.present()).filter(|work| work.travel_micros >= Some(travel));
        let bytes = slow.clone().map(|it| it.bytes_per_second).sum::<u64>();
        let bytes = bytes.checked_div(slow.count() as u64)?;
        if travel < scoring.felt_micros()
            || bytes <= LIGHT_BYTES_MAX / 2
            || self.present().any(|work| work.feeds_a_member)
            || self.is_loss_everywhere(travel)
        {
            return None;
        }
        let entry_bytes = self.present().map(|work| work.entry_bytes_max).max()?;
        let distance = self.to_majority(self.me, |to| around.of(to).distance_micros)?;
        let unqueued = distance.saturating_add(scoring.felt_micros());
        let is_quick = |it: &Work| it.slow_commit_micros.is_some_and(|it| it < travel / 2);
        // The last entries of a window arrive in the next one.
        let pairs = self.work.iter().skip(1).zip(self.work.iter());
        let is_proof = |(then, next): &(Work, Work)| {
            then.bytes_per_second >= bytes / 10 * 9
                && then.entry_bytes_max >= entry_bytes / 2
                && then.commit_micros.is_some_and(|it| it < unqueued)
                && is_quick(then)
                && is_quick(next)
                && (then.commit_micros).is_some_and(|it| is_slower_than_others(travel, it, scoring))
        };
        (pairs.filter(is_proof).count() >= PROOF_WINDOWS_MIN).then_some(travel)
    }

    /// Returns true if lost packets would delay any leader's entries by about `travel`. A loss holds up everything
    /// behind it. So it delays most entries on a busy link, but only a few of the pings between followers.
    fn is_loss_everywhere(&self, travel: u64) -> bool {
        let late = RETRANSMISSION_MICROS.max(travel / 2);
        let is_late = |trips: &Trips| trips.slow >= late && trips.shortest < travel / 2;
        let loses = |from, to| {
            let all = self.links.get(&pair(from, to))?.iter().flatten();
            let is_frequent = all.filter(is_late).count() >= LOSS_WINDOWS / 5;
            Some(u64::from(
                is_frequent || self.trips(from, to)?.any(|it| is_late(&it)),
            ))
        };
        (self.voters.iter()).all(|&from| self.to_majority(from, |to| loses(from, to)) == Some(1))
    }

    fn retransmission(&self, around: &Circumstances) -> Option<u64> {
        let distance = self.to_majority(self.me, |to| around.of(to).distance_micros)?;
        Some(distance.saturating_add(RETRANSMISSION_MICROS))
    }

    fn starvation(&self, scoring: &Scoring) -> Option<u64> {
        let lateness = middle(self.present().map(|work| work.lateness_micros))?;
        (self.reach_micros(self.me)).filter(|_| lateness >= scoring.felt_micros())
    }

    fn compare(
        &self,
        own_micros: u64,
        cause: &'static str,
        scoring: &Scoring,
    ) -> Option<Misplacement> {
        let others = self.voters.iter().filter(|id| **id != self.me);
        let better = Vec::from_iter(others.filter_map(|&from| {
            let without_me = |to| self.slow_trip(from, to).filter(|_| to != self.me);
            let micros = self.to_majority(from, without_me)?;
            is_slower_than_others(own_micros, micros, scoring).then_some((micros, from))
        }));
        Some(Misplacement {
            own_micros,
            best_micros: better.iter().min()?.0,
            cause,
            better: better.into_iter().map(|(_, id)| id).collect(),
        })
    }

    fn present(&self) -> impl Iterator<Item = Work> + Clone {
        self.work.iter().take(WINDOWS)
    }

    fn trips(&self, a: MemberId, b: MemberId) -> Option<impl Iterator<Item = Trips>> {
        Some(self.links.get(&pair(a, b))?.iter().take(WINDOWS).flatten())
    }

    fn slow_trip(&self, a: MemberId, b: MemberId) -> Option<u64> {
        middle(self.trips(a, b)?.map(|it| it.slow))
    }

    /// Returns the time within which so many voters answer `from` that they form a majority with it.
    fn to_majority(&self, from: MemberId, time: impl Fn(MemberId) -> Option<u64>) -> Option<u64> {
        let others = self.voters.iter().copied().filter(|id| *id != from);
        let mut times = Vec::from_iter(others.filter_map(time));
        times.sort_unstable();
        times.get((self.voters.len() / 2).checked_sub(1)?).copied()
    }
}

/// Entries wait for the sync that is under way, and then for their own.
pub(crate) fn travel_micros(follower: &Observation) -> Option<u64> {
    let waited = (follower.lag_ms > 0).then(|| follower.lag_ms.saturating_mul(1_000));
    let took = follower.appends.map(|times| times.p50_micros).or(waited)?;
    let sync = sync_micros(follower)?;
    Some(took.saturating_sub(sync.saturating_mul(2)))
}

fn slow_commit_micros(follower: &Observation) -> Option<u64> {
    let waiting = follower.lag_ms.saturating_mul(1_000);
    Some(follower.appends?.p95_micros.max(waiting))
}
