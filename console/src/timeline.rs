//! Turns verdicts into scores over time, and into events: streaks of verdicts, outages, changes of leader, and members
//! that join or leave.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use raftery_behaviour::{MemberId, Score, Scoring, share_kept};
use raftery_ledger::RETAINED_BATCHES_MAX;
use raftery_proto::insight::{Verdict, Window};
use serde::Serialize;

/// The most points of a line.
pub(crate) const POINTS_MAX: u64 = 360;
/// Only the newest events are listed.
const EVENTS_MAX: usize = 200;
/// Verdicts with the same reason form one streak if at most so many windows lie between them.
const STREAK_GAP_WINDOWS: u64 = 3;
/// A single slow window costs no points, and happens on any disk. So many in a streak are worth showing.
const NOTABLE_WINDOWS_MIN: u64 = 3;
/// An ordinary election leaves a shorter gap between two windows.
const OUTAGE_MS_MIN: u64 = 5_000;
/// An archive's range needs earlier windows from which the scores build up.
const WINDOWS_KEPT: usize = 2 * RETAINED_BATCHES_MAX;
/// The reasons that raise the fast score.
const SLOWNESS: [&str; 10] = [
    "heartbeats_missed",
    "unreachable",
    "slow_disk",
    "slow_acknowledgements",
    "slow_links",
    "far_behind",
    "packet_loss",
    "cpu_starved",
    "certificate_refused",
    "peer_port_blocked",
];
/// The members of these verdicts may have left already.
const OF_FORMER_LEADER: [&str; 3] = ["judged_by_followers", "paused", "disk_stalled"];

/// Consecutive windows, with the scores after each.
#[derive(Debug)]
pub(crate) struct Timeline {
    scoring: Scoring,
    /// Earlier windows are missing, so the members of the first one count as healthy until then.
    lacks_beginning: bool,
    scores: BTreeMap<u64, Score>,
    steps: VecDeque<Step>,
}

#[derive(Debug)]
struct Step {
    index: u64,
    at_ms: u64,
    window_ms: u64,
    term: u64,
    leader: u64,
    /// The members of this window.
    scores: Vec<(u64, Score)>,
    /// Without the routine ones.
    verdicts: Vec<Verdict>,
}

/// A range of time, as the page draws it.
#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Chart {
    from_ms: u64,
    to_ms: u64,
    lines: Vec<Line>,
    /// The newest first.
    events: Vec<Event>,
    omitted_events: usize,
}

/// The points are evenly spread over the range. Each is the worst value of its time; `None` if nothing was judged.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Line {
    member: MemberId,
    name: String,
    slow: Vec<Option<i32>>,
    fast: Vec<Option<i32>>,
    /// The times from which and until which it led.
    led: Vec<(u64, u64)>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Event {
    member: MemberId,
    name: String,
    at_ms: u64,
    /// The Raft index of its first window.
    index: u64,
    #[serde(flatten)]
    kind: Kind,
}

#[derive(Debug, PartialEq, Serialize)]
#[serde(
    tag = "kind",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
enum Kind {
    Verdict(Streak),
    Leader {
        previous: String,
        term: u64,
        is_handed_over: bool,
        /// The reason for which the previous leader was slow in its last window.
        cause: Option<String>,
    },
    /// The time between the windows of two terms. It belongs to no member.
    Outage {
        until_ms: u64,
    },
    Joined,
    Left,
}

#[derive(Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
struct Streak {
    reason: String,
    until_ms: u64,
    windows: u64,
    points: i64,
    /// The first window with the most severe verdict.
    evidence_index: u64,
    #[serde(skip)]
    worst_points: i32,
}

impl Timeline {
    pub(crate) fn new(scoring: Scoring, lacks_beginning: bool) -> Self {
        Self {
            scoring,
            lacks_beginning,
            scores: BTreeMap::new(),
            steps: VecDeque::new(),
        }
    }

    /// Returns the times of the first window and of the last one.
    pub(crate) fn span(&self) -> Option<(u64, u64)> {
        Some((self.steps.front()?.at_ms, self.steps.back()?.at_ms))
    }

    pub(crate) fn next_index(&self) -> u64 {
        self.steps.back().map_or(0, |step| step.index + 1)
    }

    /// Returns the time of the last window, if the next one is overdue at `now_ms`.
    pub(crate) fn silent_since(&self, now_ms: u64) -> Option<u64> {
        let last = self.steps.back()?;
        (now_ms >= last.at_ms + last.window_ms + OUTAGE_MS_MIN).then_some(last.at_ms)
    }

    /// Returns the verdicts from a Raft index on, without the routine ones, each with its index.
    pub(crate) fn verdicts_from(&self, index: u64) -> Vec<(u64, Verdict)> {
        let steps = self
            .steps
            .range(self.steps.partition_point(|it| it.index < index)..);
        Vec::from_iter(
            steps.flat_map(|step| step.verdicts.iter().map(|it| (step.index, it.clone()))),
        )
    }

    pub(crate) fn push(&mut self, mut window: Window) {
        if !window.scoring_json.is_empty() {
            self.scoring = serde_json::from_str(&window.scoring_json).unwrap_or(self.scoring);
        }
        let first = match self.lacks_beginning && self.steps.is_empty() {
            true => self.healthy_score(),
            false => Score::default(),
        };
        let mut scores: Vec<(u64, Score)> = Vec::new();
        for (at, verdict) in window.verdicts.iter().enumerate() {
            let member = verdict.member;
            if window.verdicts[..at]
                .iter()
                .any(|earlier| earlier.member == member)
            {
                continue;
            }
            let own = || {
                window.verdicts[at..]
                    .iter()
                    .filter(|it| it.member == member)
            };
            let points = own().fold(0_i32, |sum, it| sum.saturating_add(it.points));
            let score = self.scores.entry(member).or_insert(first);
            *score =
                score.after_window(points, own().any(is_slow), window.window_ms, &self.scoring);
            if own().any(|it| !OF_FORMER_LEADER.contains(&&*it.reason)) {
                scores.push((member, *score));
            }
        }
        window.verdicts.retain(|verdict| !verdict.reason.is_empty());
        window.verdicts.shrink_to_fit();
        if self.steps.len() == WINDOWS_KEPT {
            self.steps.pop_front();
        }
        self.steps.push_back(Step {
            index: window.index,
            at_ms: window.at_unix_ms,
            window_ms: window.window_ms,
            term: window.term,
            leader: window.leader,
            scores,
            verdicts: window.verdicts,
        });
    }

    /// Returns the score at which a reward for each window equals the decay.
    fn healthy_score(&self) -> Score {
        let lost = 1.0 - share_kept(self.scoring.window_ms, &self.scoring);
        Score::from_points(1, (f64::from(self.scoring.points.healthy) / lost) as i64)
    }

    pub(crate) fn chart(&self, range: Range<u64>, name: impl Fn(u64) -> String) -> Chart {
        let mut events = self.events(&range, &name);
        let omitted_events = events.len().saturating_sub(EVENTS_MAX);
        events.reverse();
        events.truncate(EVENTS_MAX);
        let mut lines = self.lines(&range, &name);
        lines.sort_by(|a, b| (a.name.len(), &a.name).cmp(&(b.name.len(), &b.name)));
        Chart {
            from_ms: range.start,
            to_ms: range.end,
            lines,
            events,
            omitted_events,
        }
    }

    fn lines(&self, range: &Range<u64>, name: &impl Fn(u64) -> String) -> Vec<Line> {
        let length = range.end - range.start;
        // Each point gets a window, although windows are a little longer than their setting.
        let count = (length / (2 * self.scoring.window_ms.max(1))).clamp(1, POINTS_MAX);
        let mut lines: BTreeMap<u64, Line> = BTreeMap::new();
        let blank = |member| Line {
            member: MemberId(member),
            name: name(member),
            slow: vec![None; count as usize],
            fast: vec![None; count as usize],
            led: Vec::new(),
        };
        let mut last_leader = None;
        for step in self.steps.iter().filter(|step| range.contains(&step.at_ms)) {
            let point = ((step.at_ms - range.start) * count / length) as usize;
            for &(member, score) in &step.scores {
                let line = lines.entry(member).or_insert_with(|| blank(member));
                line.slow[point] = Some(line.slow[point].unwrap_or(i32::MAX).min(score.slow()));
                line.fast[point] = line.fast[point].max(Some(score.fast()));
                match line.led.last_mut() {
                    _ if member != step.leader => {}
                    Some((_, until)) if last_leader == Some((member, step.term)) => {
                        *until = step.at_ms;
                    }
                    _ => line.led.push((
                        step.at_ms.saturating_sub(step.window_ms).max(range.start),
                        step.at_ms,
                    )),
                }
            }
            last_leader = Some((step.leader, step.term));
        }
        // During an outage nobody is judged, but the page still draws the members' requests and resources.
        if lines.is_empty()
            && let Some(step) = self.steps.iter().rfind(|it| it.at_ms < range.start)
        {
            return step.members().map(blank).collect();
        }
        lines.into_values().collect()
    }

    /// Returns the events in the order of their beginnings.
    fn events(&self, range: &Range<u64>, name: &impl Fn(u64) -> String) -> Vec<Event> {
        let mut events: Vec<Event> = Vec::new();
        let mut streaks: BTreeMap<(u64, &str), usize> = BTreeMap::new();
        let befores = std::iter::once(None).chain(self.steps.iter().map(Some));
        for (before, step) in befores.zip(&self.steps) {
            let outage = before.and_then(|before| step.outage_since(before));
            if let Some(it) = outage.filter(|it| it.start < range.end && it.end > range.start) {
                events.push(Event {
                    member: MemberId(0),
                    name: "The cluster".to_owned(),
                    at_ms: it.start,
                    index: step.index,
                    kind: Kind::Outage { until_ms: it.end },
                });
            }
            if !range.contains(&step.at_ms) {
                continue;
            }
            let event = |member, kind| Event {
                member: MemberId(member),
                name: name(member),
                at_ms: step.at_ms,
                index: step.index,
                kind,
            };
            if let Some(before) = before {
                // These happened before the window began.
                let at_ms = step.at_ms.saturating_sub(step.window_ms).max(before.at_ms);
                events.extend(step.changes_since(before, name).into_iter().map(
                    |(member, kind)| Event {
                        at_ms,
                        ..event(member, kind)
                    },
                ));
            }
            for verdict in step
                .verdicts
                .iter()
                .filter(|verdict| verdict.reason != "took_over")
            {
                let known = streaks.get(&(verdict.member, &*verdict.reason));
                if let Some(Kind::Verdict(streak)) = known.map(|at| &mut events[*at].kind)
                    && step.at_ms <= streak.until_ms + (STREAK_GAP_WINDOWS + 1) * step.window_ms
                {
                    streak.extend(step, verdict.points);
                    continue;
                }
                streaks.insert((verdict.member, &verdict.reason), events.len());
                events.push(event(
                    verdict.member,
                    Kind::Verdict(Streak::new(step, verdict)),
                ));
            }
        }
        events.retain(|event| match &event.kind {
            Kind::Verdict(it) => {
                it.points != 0
                    || it.windows >= NOTABLE_WINDOWS_MIN
                    || !SLOWNESS.contains(&&*it.reason)
            }
            Kind::Leader { .. } | Kind::Outage { .. } | Kind::Joined | Kind::Left => true,
        });
        events
    }
}

impl Step {
    fn outage_since(&self, before: &Self) -> Option<Range<u64>> {
        let gap = before.at_ms..self.at_ms.saturating_sub(self.window_ms);
        (self.term != before.term && gap.end >= gap.start + OUTAGE_MS_MIN).then_some(gap)
    }

    fn changes_since(&self, before: &Self, name: &impl Fn(u64) -> String) -> Vec<(u64, Kind)> {
        let mut changes = Vec::new();
        if !self.members().eq(before.members()) {
            let [now, earlier] = [self, before].map(|step| BTreeSet::from_iter(step.members()));
            changes.extend(earlier.difference(&now).map(|member| (*member, Kind::Left)));
            changes.extend(
                now.difference(&earlier)
                    .map(|member| (*member, Kind::Joined)),
            );
        }
        if self.term != before.term {
            let kind = Kind::Leader {
                previous: name(before.leader),
                term: self.term,
                is_handed_over: self
                    .verdicts
                    .iter()
                    .any(|verdict| verdict.reason == "took_over"),
                cause: before.slowness_of_leader(),
            };
            changes.push((self.leader, kind));
        }
        changes
    }

    fn slowness_of_leader(&self) -> Option<String> {
        let (_, score) = self.scores.iter().find(|(id, _)| *id == self.leader)?;
        let own = (self.verdicts.iter()).filter(|it| it.member == self.leader && is_slow(it));
        let worst = own.min_by_key(|it| it.points)?;
        score.is_slow_now().then(|| worst.reason.clone())
    }

    fn members(&self) -> impl Iterator<Item = u64> {
        self.scores.iter().map(|(member, _)| *member)
    }
}

impl Streak {
    fn new(step: &Step, verdict: &Verdict) -> Self {
        Self {
            reason: verdict.reason.clone(),
            until_ms: step.at_ms,
            windows: 1,
            points: verdict.points.into(),
            evidence_index: step.index,
            worst_points: verdict.points,
        }
    }

    fn extend(&mut self, step: &Step, points: i32) {
        // A member gets one verdict for each of its broken links.
        self.windows += u64::from(self.until_ms != step.at_ms);
        self.until_ms = step.at_ms;
        self.points += i64::from(points);
        if points < self.worst_points {
            (self.worst_points, self.evidence_index) = (points, step.index);
        }
    }
}

/// Like [`raftery_behaviour::Verdict::is_slow`], by the name of the reason.
fn is_slow(verdict: &Verdict) -> bool {
    SLOWNESS.contains(&&*verdict.reason)
        && (verdict.points, &*verdict.reason) != (0, "heartbeats_missed")
}

#[cfg(test)]
mod timeline_test;
