//! The rules that turn measurements into points.
//!
//! **Slow means slower than the others.** If all members share a slow disk, network or processor,
//! all of them are slow and none is penalised. A member is slow if it takes several times as long
//! as the median member. If most disks are slow, they are compared with one that is steadily fast.
//!
//! **One slow window may be chance.** A window contains few syncs, and on any disk a single sync is
//! sometimes very slow. So slowness costs points only from the second consecutive window on. The
//! fast score counts every slow window.
//!
//! **A slow link has two ends.** With one slow link, nobody can tell which of its two members
//! causes it. But a member with several slow links, whose peers have only one each, is the cause
//! (as in PD's rule for network slowness). It should not lead, but it isn't penalised: a distant
//! member is not a bad one, and keeps its reward. A leader's links carry all entries, so they have
//! rules of their own (module `placement`).
//!
//! **No member can improve its own score.** What a member reports about itself can only make it
//! look worse. Its disk is judged by its own report, but also by the time until it acknowledges
//! entries, which the leader measures. A leader is judged by its followers, and the next leader
//! records their views ([`crate::LeaderRatings`]). While most followers find the leader slow, it earns no
//! points. The one exception: a member that reports far more load than the others may answer late.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::observation::{MemberId, Observation};
use crate::samples::{whole_micros, whole_millis};
use crate::scoring::{Scoring, share_rounded_up};
use crate::verdict::{Reason, Verdict};
use crate::views::finds_leader_slow;

/// Determines after what time a follower counts as unreachable, its answers as missing, and its log
/// as far behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimingLimits {
    /// A member that was silent for this long is unreachable. A heartbeat that is unanswered for
    /// half this time is missed. A member that lags by more than twice this time is far behind.
    pub election_timeout: Duration,
}

impl TimingLimits {
    /// Returns after what time an unanswered heartbeat counts as missed.
    #[must_use]
    pub fn ack_deadline(&self) -> Duration {
        self.election_timeout / 2
    }

    /// Returns the largest lag that a follower's log may have without being far behind, in
    /// milliseconds.
    #[must_use]
    pub fn lag_ms(&self) -> u64 {
        whole_millis(self.election_timeout * 2)
    }
}

/// The knowledge that earlier windows and the circumstances add to one window.
#[derive(Debug, Default)]
pub(crate) struct Allowances {
    /// The lateness of each follower that is not its fault.
    pub(crate) late_micros: BTreeMap<MemberId, u64>,
    /// The time within which one of the disks has ended all its recent syncs.
    pub(crate) steady_sync_micros: Option<u64>,
}

/// Judges one window of all members, including the leader.
pub(crate) fn judge_with(
    seen: &[Observation],
    allowances: &Allowances,
    limits: &TimingLimits,
    scoring: &Scoring,
) -> Vec<Verdict> {
    let comparison = Comparison::of(seen, allowances, scoring);
    let mut verdicts = Vec::new();
    for one in seen {
        let mut reasons = Vec::new();
        judge_events(one, scoring, &mut reasons);
        if !judge_heartbeats(one, limits, scoring, &comparison, &mut reasons) {
            judge_slowness(one, limits, scoring, &comparison, &mut reasons);
            reward_health(one, scoring, &comparison, &mut reasons);
        }
        let member = one.member;
        verdicts.extend(
            reasons
                .into_iter()
                .map(|(points, reason)| Verdict::new(member, points, reason)),
        );
    }
    verdicts
}

type VerdictReasons = Vec<(i32, Reason)>;

/// Judges the events of a member in this window.
fn judge_events(seen: &Observation, scoring: &Scoring, reasons: &mut VerdictReasons) {
    let (events, points) = (&seen.events, &scoring.points);
    let repairs = seen.report.as_ref().map_or(0, |report| report.repairs);
    for (times, each, reason) in [
        (
            events.restarts,
            points.restarted,
            Reason::Restarted {
                times: events.restarts,
            },
        ),
        (
            events.snapshots,
            points.snapshot,
            Reason::SnapshotNeeded {
                times: events.snapshots,
            },
        ),
        (
            events.campaigns,
            points.campaigned,
            Reason::Campaigned {
                times: events.campaigns,
            },
        ),
        (
            events.disk_fills,
            points.full,
            Reason::DiskFull {
                times: events.disk_fills,
            },
        ),
        (
            repairs,
            points.repaired,
            Reason::Repaired { times: repairs },
        ),
    ] {
        if times > 0 {
            let times = i32::try_from(times).unwrap_or(i32::MAX);
            reasons.push((-each.saturating_mul(times), reason));
        }
    }
    if events.has_caught_up {
        reasons.push((points.caught_up, Reason::CaughtUp));
    }
    if events.has_taken_over {
        reasons.push((points.took_over, Reason::TookOver));
    }
}

/// Judges the answers to heartbeats. Returns true if the member didn't answer or wasn't measured,
/// so that nothing else can be judged.
fn judge_heartbeats(
    seen: &Observation,
    limits: &TimingLimits,
    scoring: &Scoring,
    comparison: &Comparison,
    reasons: &mut VerdictReasons,
) -> bool {
    if seen.is_leader {
        return false;
    }
    let due = seen.heartbeats_acknowledged + seen.heartbeats_missed;
    if due == 0 {
        reasons.push((0, Reason::NotMeasured));
        return true;
    }
    let silence = seen.last_heard_ms.map(Duration::from_millis);
    if seen.heartbeats_acknowledged == 0 && silence.is_none_or(|ago| ago >= limits.election_timeout)
    {
        let last_heard_ms = seen.last_heard_ms;
        reasons.push((
            -scoring.points.unreachable,
            Reason::Unreachable { last_heard_ms },
        ));
        return true;
    }
    if seen.heartbeats_missed > 0 && comparison.is_late(seen, whole_micros(limits.ack_deadline())) {
        let reason = Reason::HeartbeatsMissed {
            missed: seen.heartbeats_missed,
            acknowledged: seen.heartbeats_acknowledged,
        };
        // If all followers miss some heartbeats, the leader's own network loses them.
        let points = if comparison.all_followers_miss {
            0
        } else {
            -share_rounded_up(scoring.points.missed, seen.heartbeats_missed, due)
        };
        reasons.push((points, reason));
    }
    false
}

fn judge_slowness(
    seen: &Observation,
    limits: &TimingLimits,
    scoring: &Scoring,
    comparison: &Comparison,
    reasons: &mut VerdictReasons,
) {
    let lag_micros = seen.lag_ms.saturating_mul(1_000);
    let lags_alone = |usual| is_slower_than_others(lag_micros, usual, scoring);
    if seen.lag_ms > limits.lag_ms()
        && comparison.is_late(seen, lag_micros)
        && comparison.append.is_none_or(lags_alone)
    {
        let reason = Reason::FarBehind {
            lag_ms: seen.lag_ms,
            limit_ms: limits.lag_ms(),
        };
        reasons.push((-scoring.points.far_behind, reason));
    }
    let by_ratio = |value: u64, median: u64| {
        let base = median.max(scoring.floor_micros);
        if value >= base.saturating_mul(8) {
            -scoring.points.very_slow
        } else if value >= base.saturating_mul(4) {
            -scoring.points.slow
        } else {
            0
        }
    };
    let mut slowness = Vec::new();
    if let Some(&(slow, links)) = comparison.slow_links.get(&seen.member) {
        let reason = Reason::SlowLinks {
            slow,
            links,
            fast_micros: comparison.fast_link.unwrap_or(0),
        };
        slowness.push((0, reason));
    }
    if let (Some(sync_micros), Some(median_micros)) = (sync_micros(seen), comparison.sync)
        && is_slower_than_others(sync_micros, median_micros, scoring)
    {
        let reason = Reason::SlowDisk {
            sync_micros,
            median_micros,
        };
        slowness.push((by_ratio(sync_micros, median_micros), reason));
    }
    if let (Some(append_micros), Some(median_micros)) = (append_micros(seen), comparison.append)
        && is_slower_than_others(append_micros, median_micros, scoring)
        && comparison.is_late(seen, append_micros)
    {
        let reason = Reason::SlowAcknowledgements {
            append_micros,
            median_micros,
        };
        slowness.push((by_ratio(append_micros, median_micros), reason));
    }
    // A single cause can slow several measurements, so only the most expensive reason counts. With
    // the first one instead, a member could hide a large problem by reporting a small one.
    reasons.extend(slowness.into_iter().min_by_key(|(points, _)| *points));
}

/// Rewards a member without problems. A leader that its followers find slow gets no points.
fn reward_health(
    seen: &Observation,
    scoring: &Scoring,
    comparison: &Comparison,
    reasons: &mut VerdictReasons,
) {
    if reasons.iter().any(|(points, reason)| {
        *points < 0 || (reason.is_slowness() && !matches!(reason, Reason::SlowLinks { .. }))
    }) {
        return;
    }
    let points = scoring.points.healthy;
    reasons.push(if !seen.is_leader {
        let acknowledged = seen.heartbeats_acknowledged;
        (points, Reason::AcknowledgedInTime { acknowledged })
    } else if comparison.is_leader_slow {
        (0, Reason::Led)
    } else {
        (points, Reason::Led)
    });
}

/// The cluster's typical values in one window, with which each member is compared.
#[derive(Debug, Default)]
struct Comparison {
    /// Median sync time of all members, in microseconds; `None` if fewer than two reported it.
    sync: Option<u64>,
    /// Median time until followers acknowledge entries, in microseconds.
    append: Option<u64>,
    /// Round trip of a fast link between two members, in microseconds.
    fast_link: Option<u64>,
    /// The members that cause slow links, with their number of slow links and of all links.
    slow_links: BTreeMap<MemberId, (u32, u32)>,
    /// Whether there are several followers and each missed a heartbeat.
    all_followers_miss: bool,
    /// Whether most of the followers that measured commits found the leader slow.
    is_leader_slow: bool,
    /// See [`Allowances::late_micros`].
    late_micros: BTreeMap<MemberId, u64>,
}

impl Comparison {
    fn is_late(&self, seen: &Observation, micros: u64) -> bool {
        (self.late_micros.get(&seen.member)).is_none_or(|allowed| micros > *allowed)
    }

    fn of(seen: &[Observation], allowances: &Allowances, scoring: &Scoring) -> Self {
        let sync = median(seen.iter().filter_map(sync_micros));
        let are_most_slow =
            |steady: &u64| sync >= Some(steady.saturating_mul(4).max(scoring.felt_micros()));
        let leader = seen.iter().find(|one| one.is_leader).map(|one| one.member);
        let links = link_round_trips(seen);
        let fast_link = lower_quartile(links.values().copied());
        let mut followers = seen.iter().filter(|one| !one.is_leader).peekable();
        let are_several = seen.iter().filter(|one| !one.is_leader).count() > 1;
        Self {
            sync: allowances.steady_sync_micros.filter(are_most_slow).or(sync),
            late_micros: allowances.late_micros.clone(),
            append: median(seen.iter().filter_map(append_micros)),
            slow_links: members_with_slow_links(&links, leader, fast_link, scoring),
            fast_link,
            is_leader_slow: leader
                .is_some_and(|leader| is_found_slow_by_followers(seen, leader, scoring)),
            all_followers_miss: are_several && followers.all(|one| one.heartbeats_missed > 0),
        }
    }
}

fn is_found_slow_by_followers(seen: &[Observation], leader: MemberId, scoring: &Scoring) -> bool {
    let followers = seen.iter().filter(|one| !one.is_leader);
    let reports = followers.filter_map(|one| one.report.as_ref());
    let views: Vec<_> = reports
        .filter_map(|report| finds_leader_slow(leader, report, scoring))
        .collect();
    views.iter().filter(|is_slow| **is_slow).count() * 2 > views.len()
}

/// Returns how long an fsync takes on a member, as the member reports it. A false report doesn't
/// help the member, because the leader also measures how long the member takes to acknowledge
/// entries.
pub(crate) fn sync_micros(seen: &Observation) -> Option<u64> {
    let report = seen.report.as_ref()?;
    let syncs = report.syncs.map(|times| times.p95_micros);
    match report.oldest_write_micros {
        0 => syncs,
        oldest => Some(syncs.unwrap_or(0).max(oldest)),
    }
}

/// Returns how long a follower takes to acknowledge entries, including those still unacknowledged
/// and without the network's round trip.
pub(crate) fn append_micros(seen: &Observation) -> Option<u64> {
    let appends = seen.appends.map(|times| times.p95_micros);
    let took = match seen.lag_ms {
        0 => appends?,
        lag_ms => appends.unwrap_or(0).max(lag_ms.saturating_mul(1_000)),
    };
    let round_trip = seen.round_trips.map_or(0, |times| times.p50_micros);
    Some(took.saturating_sub(round_trip))
}

/// Returns the round trip of each link between two members, in microseconds; the slower one if both
/// ends measured it.
fn link_round_trips(seen: &[Observation]) -> BTreeMap<(MemberId, MemberId), u64> {
    let leader = seen.iter().find(|one| one.is_leader);
    let mut links = BTreeMap::new();
    let mut add = |a: MemberId, b: MemberId, micros: u64| {
        let slower: &mut u64 = links.entry((a.min(b), a.max(b))).or_default();
        *slower = micros.max(*slower);
    };
    for one in seen {
        // For the leader's links, use its own heartbeats, of which there are many. The few samples
        // of a follower may all be delayed by entries on the same link.
        if let (Some(leader), Some(micros)) = (leader, one.round_trip_min_micros) {
            add(leader.member, one.member, micros);
        }
        for link in one.report.iter().flat_map(|report| &report.links) {
            let is_followers = |other: &Observation| other.member == link.peer && !other.is_leader;
            if !one.is_leader && link.peer != one.member && seen.iter().any(is_followers) {
                add(one.member, link.peer, link.min_micros);
            }
        }
    }
    links
}

fn members_with_slow_links(
    links: &BTreeMap<(MemberId, MemberId), u64>,
    leader: Option<MemberId>,
    fast: Option<u64>,
    scoring: &Scoring,
) -> BTreeMap<MemberId, (u32, u32)> {
    let Some(fast) = fast else {
        return BTreeMap::new();
    };
    let mut counts: BTreeMap<MemberId, (u32, u32)> = BTreeMap::new();
    for (&(a, b), &micros) in links {
        for end in [a, b] {
            let (slow, all) = counts.entry(end).or_default();
            *all += 1;
            *slow += u32::from(is_slower_than_others(micros, fast, scoring));
        }
    }
    let most = counts.values().map(|(slow, _)| *slow).max().unwrap_or(0);
    counts.retain(|id, (slow, all)| {
        Some(*id) != leader && *slow > 1 && *slow == most && *slow * 2 > *all
    });
    counts
}

pub(crate) fn is_slower_than_others(value: u64, median: u64, scoring: &Scoring) -> bool {
    let limit = median.saturating_mul(scoring.slow_ratio.into());
    value > limit.max(scoring.floor_micros)
}

/// Returns the round trip of a fast link: the lower quartile, because in a small cluster a single
/// slow member slows most of the links.
fn lower_quartile(values: impl Iterator<Item = u64>) -> Option<u64> {
    let mut values: Vec<u64> = values.collect();
    values.sort_unstable();
    (values.len() > 1).then(|| values[(values.len() - 1) / 4])
}

/// Returns the median of `values`; of an even number of values, the lower middle one. `None` for
/// fewer than two values.
pub(crate) fn median(values: impl Iterator<Item = u64>) -> Option<u64> {
    let mut values: Vec<u64> = values.collect();
    values.sort_unstable();
    (values.len() > 1).then(|| values[(values.len() - 1) / 2])
}

#[cfg(test)]
mod judge_test;
