//! The score and the last verdict of each member.

use std::collections::BTreeMap;

use raftery_behaviour::{MemberId, Score, Scoring, Verdict, Window};
use serde::{Deserialize, Serialize};

use crate::batch::LedgerBatch;

/// A member's score and the last verdict on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStanding {
    /// The sum of all verdicts, with older ones counting less.
    pub score: Score,
    /// The most severe verdict of the last window in which the member was judged.
    pub last_verdict: Verdict,
    /// The term in which the last verdict was given.
    pub term: u64,
    /// The number of the window that the last verdict is about.
    pub window: Window,
}

/// Score and last verdict of each member that was judged.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(super) struct Standings(pub(super) BTreeMap<MemberId, MemberStanding>);

impl Standings {
    /// Adds the verdicts of a new batch to the scores.
    pub(super) fn apply_verdicts(&mut self, batch: &LedgerBatch, scoring: &Scoring) {
        let mut by_member: BTreeMap<MemberId, Vec<&Verdict>> = BTreeMap::new();
        for verdict in &batch.verdicts {
            by_member.entry(verdict.member).or_default().push(verdict);
        }
        for (member, verdicts) in by_member {
            let previous = self.0.get(&member);
            let previous = previous.map_or_else(Score::default, |standing| standing.score);
            let points = verdicts
                .iter()
                .fold(0_i32, |sum, verdict| sum.saturating_add(verdict.points));
            let is_slow = verdicts.iter().any(|verdict| verdict.is_slow());
            let most_severe = verdicts.into_iter().min_by_key(|verdict| verdict.points);
            let Some(most_severe) = most_severe else {
                continue;
            };
            let standing = MemberStanding {
                score: previous.after_window(points, is_slow, batch.window_ms, scoring),
                last_verdict: most_severe.clone(),
                term: batch.term,
                window: batch.window,
            };
            self.0.insert(member, standing);
        }
    }
}
