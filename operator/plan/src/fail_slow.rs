//! Handles members that respond but are much slower than the others.
//!
//! The response escalates: the operator reports such a member, moves leadership away from it, and
//! replaces it. `spec.healing.failSlow` and the veto annotation limit how far it goes.

use std::time::Duration;

use jiff::Timestamp;

use crate::decision::Decision;
use crate::notes::{Slowness, has_recovered};
use crate::spec::FailSlow;
use crate::view::{ClusterView, PlacedMember};
use crate::{gates, leadership};

/// A slow leader gets this much time to hand over leadership by itself.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(60);
/// The operator ignores the scores that a leader reports until it has led for this long.
const LEADER_SETTLED_AFTER: Duration = Duration::from_secs(120);
/// Scores are outdated after this many windows without a new verdict. An idle leader writes ten at a time.
const SCORES_VALID_WINDOWS: u32 = 20;
/// So many windows, and at least as many seconds, show where a member's scores are heading.
const TREND_WINDOWS: u32 = 15;
/// After a successor that was slow, too, the next one is tried this much later. Each copies all data.
pub(crate) const SPARED_FOR: Duration = Duration::from_hours(6);

impl<'a> ClusterView<'a> {
    /// Returns the scores, the slow minutes and the last verdict of a member, for users.
    pub fn slowness_evidence(&self, placed: PlacedMember<'a>) -> String {
        let member = placed.member;
        let minutes = self
            .note(placed)
            .map_or(0, |note| note.slowness.minutes.count());
        format!(
            "Slowness {}, Score {}, slow in {minutes} of the last 30 minutes, last verdict {:?}",
            member.fast_score.unwrap_or(1),
            member.score,
            member.last_verdict
        )
    }

    /// A leader's first observations may show the problem that ended the previous leadership. And
    /// a leader that has run out of space no longer scores the members.
    pub(crate) fn are_scores_reliable(&self) -> bool {
        self.leader.is_some_and(|leader| {
            let window = Duration::from_millis(leader.identity.scoring.window_ms);
            let judged_ago = leader.identity.ledger.judged_ago;
            self.time_in_term() >= LEADER_SETTLED_AFTER
                && judged_ago.is_some_and(|ago| ago < window * SCORES_VALID_WINDOWS)
        })
    }

    /// Returns the history of a member after its present scores.
    pub(crate) fn refreshed_slowness(&self, placed: PlacedMember<'a>) -> Slowness {
        let known = self
            .note(placed)
            .map(|note| note.slowness)
            .unwrap_or_default();
        // A member returns from a restart or an outage with the penalties for its absence.
        let has_restarted =
            (self.pod(placed.ordinal)).is_none_or(|pod| self.uptime(pod) < self.trend_time());
        if has_restarted || self.time_unreachable(placed) >= self.trend_time() {
            return known.without_trend();
        }
        if !self.is_heard(placed) || placed.member.is_learner || !self.are_scores_reliable() {
            return known;
        }
        known.after_score(placed.member.scores(), self.trend_time(), self.now)
    }

    /// Returns whether a learner is slow although it has caught up; `None` until its scores can tell.
    /// It starts without points, and one that is only far away gains some.
    pub(crate) fn is_learner_slow(&self, learner: PlacedMember<'a>) -> Option<bool> {
        let judged_for = self.time_since(self.note(learner)?.caught_up_at?);
        let score = learner.member.scores();
        (self.are_scores_reliable() && self.is_heard(learner) && judged_for >= self.trend_time())
            .then(|| score.is_slow_now() && score.slow() < 0)
    }

    fn trend_time(&self) -> Duration {
        Duration::from_millis(self.spec.scoring.window_ms.max(1000)) * TREND_WINDOWS
    }

    /// Returns since when a member has been slow, unless it has recovered or stopped responding.
    pub(crate) fn slow_since(&self, placed: PlacedMember<'a>) -> Option<Timestamp> {
        let since = self.note(placed)?.slowness.since;
        since.filter(|_| !self.is_dead(placed) && !has_recovered(placed.member.scores()))
    }
}

/// Moves leadership away from a slow leader that has not handed over by itself.
pub(crate) fn transfer_from_slow_leader(view: &ClusterView<'_>) -> Option<Decision> {
    let leader = view.member_at(view.leader?.ordinal)?;
    let is_overdue = view.time_since(view.slow_since(leader)?) >= HAND_OVER_TIMEOUT;
    if !is_overdue || !view.are_scores_reliable() || why_only_report(view, leader).is_some() {
        return None;
    }
    gates::may_disturb(view, leader).ok()?;
    let ranks = view.leadership_ranks();
    let best = view
        .other_voters(leader)
        .filter(|other| view.slow_since(*other).is_none() && other.member.scores().can_take_over())
        .filter(|other| view.difference(*other).is_none())
        .min_by_key(|other| ranks.get(&other.member.id))?;
    let why = format!("the leader is slow: {}", view.slowness_evidence(leader));
    Some(leadership::transfer(view, best, &why))
}

/// Returns why a slow member must not be replaced.
pub(crate) fn why_not_replace<'a>(
    view: &ClusterView<'a>,
    slow: PlacedMember<'a>,
) -> Option<&'static str> {
    if let Some(why) = why_only_report(view, slow) {
        return Some(why);
    }
    if view.spec.fail_slow != FailSlow::Replace {
        return Some("spec.healing.failSlow is not Replace");
    }
    if view.note(slow).is_some_and(|note| note.spared_at.is_some()) {
        return Some("a new member was slow, too, within the last six hours");
    }
    // Slowness is measured against the other members, so most of them must be fast.
    let slow = view
        .voters()
        .filter(|placed| view.slow_since(*placed).is_some());
    (slow.count() * 2 >= view.voters().count())
        .then_some("too many members are slow to tell which one is at fault")
}

fn why_only_report(view: &ClusterView<'_>, slow: PlacedMember<'_>) -> Option<&'static str> {
    if view.spec.fail_slow == FailSlow::Observe {
        return Some("spec.healing.failSlow is Observe");
    }
    let is_vetoed = view.spec.fail_slow_veto.applies_to(&slow.member.name);
    is_vetoed.then_some("the annotation raftery.dev/veto-fail-slow applies to it")
}
